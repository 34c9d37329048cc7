//! The one optimized build, with the profile `dist`. The wheel, the image, the benchmarks and the long trials share it.

use std::env::consts::ARCH;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use crate::releases::{PROGRAMS, STARTED};
use crate::shell::{self, cache, cargo, program, root, say, target};
use crate::tools::path_with;
use crate::{setup, web};

/// The oldest glibc for the programs. Many login nodes of Slurm have RHEL 8, which has this one.
pub(crate) const GLIBC: &str = "2.28";

/// Zig can link for an older glibc than that of this machine: <https://github.com/rust-cross/cargo-zigbuild#specify-glibc-version>
const ZIG: &[&str] = &["cargo-zigbuild==0.24.1", "ziglang==0.15.2"];

/// The folders in `crates` that have the `main.rs` of each of [`PROGRAMS`].
const FOLDERS: [&str; PROGRAMS.len()] = ["mesond", "mesonctl", "executor"];

/// Compiles these programs, and returns their folder.
pub(crate) fn build(programs: &[&str]) -> anyhow::Result<PathBuf> {
    shell::run(&mut command(programs)?)?;
    Ok(folder())
}

/// Returns the command that builds these programs, and their folder. Without `release`, it is the debug build of the tests.
pub(crate) fn for_trials(release: bool, programs: &[&str]) -> anyhow::Result<(Command, PathBuf)> {
    if release {
        return Ok((command(programs)?, folder()));
    }
    let mut build = cargo();
    build.args(["build", "--quiet", "--workspace"]);
    build.args(programs.iter().map(|name| format!("--bin={name}")));
    Ok((build, target("debug")))
}

/// Returns a folder with copies of [`PROGRAMS`] that need no libraries. Only their `main.rs` is compiled again.
pub(crate) fn build_static() -> anyhow::Result<PathBuf> {
    let folder = build(&PROGRAMS)?.join("static");
    if folder.exists() {
        std::fs::remove_dir_all(&folder)
            .with_context(|| format!("cannot replace {}", folder.display()))?;
    }
    say("linking programs without libraries");
    // Cargo calls the wrapper only for a crate that seems changed.
    let mains = FOLDERS.map(|name| format!("crates/{name}/src/main.rs"));
    shell::run(program("touch").arg("-c").args(mains))?;
    let mut link = command(&PROGRAMS)?;
    link.env("RUSTC_WRAPPER", root().join("xtask/static-rustc"));
    shell::run(link.env("MESON_STATIC_PROGRAMS", &folder))?;
    Ok(folder)
}

fn command(programs: &[&str]) -> anyhow::Result<Command> {
    web::build()?;
    let venv = cache()?.join("zig");
    setup::venv(&venv, ZIG)?;
    let mut build = cargo();
    build
        .args(["zigbuild", "--profile=dist", "--locked"])
        .arg(format!("--target={}.{GLIBC}", triple()))
        // The selected packages decide the features, so they are always the same. The whole workspace would add those of tests.
        .args(STARTED.map(|name| format!("--package={name}")))
        .args(["--package=meson-benches", "--package=meson-chaos"])
        .args(programs.iter().map(|name| format!("--bin={name}")))
        .env("PATH", path_with(&venv)?);
    Ok(build)
}

fn folder() -> PathBuf {
    root().join(target(&triple())).join("dist")
}

fn triple() -> String {
    format!("{ARCH}-unknown-linux-gnu")
}
