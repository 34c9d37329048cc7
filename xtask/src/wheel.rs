//! `cargo xtask wheel`: builds two Python wheels, one with all programs for Linux and one without them for all systems.
//!
//! `sdk/python/hatch_build.py` adds the programs, and derives the tag of the wheel from them.

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use crate::dist::{self, GLIBC};
use crate::releases::{self, PROGRAMS};
use crate::setup;
use crate::shell::{self, cache, program, root, say, target};

const PACKAGES: &[&str] = &["build==1.6.1", "auditwheel==6.8.2"];

pub(crate) fn build() -> anyhow::Result<()> {
    releases::check_tag()?;
    let venv = cache()?.join("wheel");
    setup::venv(&venv, PACKAGES)?;
    let folder = dist::build(&PROGRAMS)?;
    let tag = format!("manylinux_{}_{ARCH}", GLIBC.replace('.', "_"));
    pack(&venv, Path::new("none"), "any")?;
    audit(&venv, &pack(&venv, &folder, &tag)?, &tag)
}

/// Builds a wheel with this value of `MESON_PROGRAMS`, and returns its file. Fails if it gets another tag.
fn pack(venv: &Path, programs: &Path, tag: &str) -> anyhow::Result<PathBuf> {
    let version = env!("CARGO_PKG_VERSION");
    let name = format!("meson_workflows-{version}-py3-none-{tag}.whl");
    say(format!("building {name}"));
    let wheel = target("wheels").join(&name);
    if wheel.exists() {
        std::fs::remove_file(&wheel).with_context(|| format!("cannot replace {name}"))?;
    }
    let mut build = program(venv.join("bin/python"));
    build
        .args(["-m", "build", "--wheel", "--outdir"])
        .arg(target("wheels"))
        .arg(root().join("sdk/python"))
        .env("MESON_PROGRAMS", programs);
    shell::run(&mut build)?;
    ensure!(
        wheel.exists(),
        "cannot build {name}: the programs need other libraries; list them with `auditwheel show` for the wheel above"
    );
    Ok(wheel)
}

/// Checks the tag independently of the code that has chosen it.
fn audit(venv: &Path, wheel: &Path, tag: &str) -> anyhow::Result<()> {
    let mut show = program(venv.join("bin/auditwheel"));
    let report = shell::prints(show.args(["show", "--json"]).arg(wheel));
    let found: serde_json::Value = report.parse().unwrap_or_default();
    ensure!(
        found["overall_tag"] == tag,
        "cannot confirm the tag {tag}: auditwheel reports {report:?}; run `auditwheel show {}`",
        wheel.display()
    );
    say(format!("auditwheel confirms the tag {tag}"));
    Ok(())
}
