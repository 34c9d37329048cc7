//! Builds programs of earlier releases once, and keeps them in `.meson/releases`. Checks the tag of a new release.

use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::revision;
use crate::shell::{self, program, root};

/// Returns the folder of a release, after it has built the program `name` into it.
pub(crate) fn with_program(
    version: &str,
    revision: &str,
    name: &str,
    optimized: bool,
) -> anyhow::Result<PathBuf> {
    let profile = if optimized { "release" } else { "debug" };
    let folder = shell::cache()?.join(format!("releases/{version}-{revision}-{profile}"));
    if folder.join(name).is_file() {
        return Ok(folder);
    }
    shell::say(format!("building {name} of release {version}, once"));
    std::fs::create_dir_all(&folder)
        .with_context(|| format!("cannot make {}", folder.display()))?;
    revision::build(revision, &[], name, optimized, &folder.join(name)).with_context(|| {
        format!("cannot build {name} of release {version}; it needs a clone with the whole history")
    })?;
    Ok(folder)
}

/// Provides `mesonctl` and the Python package of each release in `tests/released/clients.txt`.
/// `tests/system/released` uses them.
pub(crate) fn clients() -> anyhow::Result<()> {
    let released = root().join("tests/released");
    for version in read(&released.join("clients.txt"))?.lines() {
        let revision = read(&released.join(version).join("revision"))?;
        let revision = revision.trim();
        let folder = with_program(version, revision, "mesonctl", false)?;
        let archive = folder.join("python.tar");
        let mut pack = program("git");
        pack.args(["archive", "--prefix", "python/", "--output"]);
        shell::run_quietly(pack.arg(&archive).arg(format!("{revision}:sdk/python/src")))?;
        shell::run_quietly(program("tar").arg("-xf").arg(&archive).current_dir(&folder))?;
    }
    Ok(())
}

/// Fails if GitHub Actions builds a tag that does not name the version of this source.
pub(crate) fn check_tag() -> anyhow::Result<()> {
    const TAG: &str = concat!("v", env!("CARGO_PKG_VERSION"));
    let reference = std::env::var("GITHUB_REF").unwrap_or_default();
    let tag = reference.strip_prefix("refs/tags/").unwrap_or(TAG);
    anyhow::ensure!(
        tag == TAG,
        "cannot build the tag {tag}: Cargo.toml expects {TAG}; correct the tag or the version"
    );
    Ok(())
}

fn read(file: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}
