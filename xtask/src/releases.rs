//! Builds programs of earlier releases once, and keeps them in `.meson/releases`. Checks the tag of a new release.

use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::revision::{self, Profile};
use crate::shell::{self, program, root};

/// The programs in the wheel and in the image.
pub(crate) const PROGRAMS: [&str; 3] = ["mesond", "mesonctl", "meson-executor"];
/// The programs that tests and benchmarks start. Each has a package of the same name.
pub(crate) const STARTED: [&str; 4] = [PROGRAMS[0], PROGRAMS[1], PROGRAMS[2], "minimesos"];

/// Returns a folder with these programs of a release, and with its Python package in `python`.
fn provide(
    version: &str,
    revision: &str,
    names: &[&str],
    profile: Profile,
) -> anyhow::Result<PathBuf> {
    let kind = profile.folder();
    let folder = shell::cache()?.join(format!("releases/{version}-{revision}-{kind}"));
    std::fs::create_dir_all(&folder)
        .with_context(|| format!("cannot make {}", folder.display()))?;
    for name in names.iter().filter(|name| !folder.join(name).is_file()) {
        shell::say(format!("building {name} of release {version}, once"));
        revision::build(revision, &[], name, profile, &folder.join(name)).with_context(|| {
            format!(
                "cannot build {name} of release {version}; it needs a clone with the whole history"
            )
        })?;
    }
    let archive = folder.join("python.tar");
    let mut pack = program("git");
    pack.args(["archive", "--prefix", "python/", "--output"]);
    shell::run_quietly(pack.arg(&archive).arg(format!("{revision}:sdk/python/src")))?;
    shell::run_quietly(program("tar").arg("-xf").arg(&archive).current_dir(&folder))?;
    Ok(folder)
}

/// Does the same for the release in `chaos/previous-release`.
pub(crate) fn previous(names: &[&str], profile: Profile) -> anyhow::Result<PathBuf> {
    let text = read(&root().join("chaos/previous-release"))?;
    let (version, revision) = text
        .trim()
        .split_once(' ')
        .context("chaos/previous-release must have a version and a revision")?;
    provide(version, revision, names, profile)
}

/// Provides the programs of that release, for long tests.
pub(crate) fn for_tests() -> anyhow::Result<()> {
    previous(&PROGRAMS, Profile::Debug).map(drop)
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
