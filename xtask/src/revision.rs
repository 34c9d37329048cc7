//! Builds programs of other revisions. They share this workspace's build folder, so a dependency of the same version is built once.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use crate::shell::{self, cargo, program, target};

/// A profile of `Cargo.toml`.
#[derive(Clone, Copy)]
pub(crate) enum Profile {
    Debug,
    Release,
    Dist,
}

impl Profile {
    /// Returns the profile for the option `--release`.
    pub(crate) fn of(release: bool) -> Self {
        if release { Self::Release } else { Self::Debug }
    }

    /// Returns the name of cargo's folder for it.
    pub(crate) fn folder(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Release => "release",
            Self::Dist => "dist",
        }
    }

    fn option(self) -> &'static str {
        match self {
            Self::Debug => "--profile=dev",
            Self::Release => "--profile=release",
            Self::Dist => "--profile=dist",
        }
    }
}

/// Builds a program of a revision with these patches, and copies it to `to`.
pub(crate) fn build(
    revision: &str,
    patches: &[PathBuf],
    name: &str,
    profile: Profile,
    to: &Path,
) -> anyhow::Result<()> {
    let source = check_out(revision, patches)?;
    let mut build = cargo_in(&source, "build", profile)?;
    build.args(["--workspace", "--bin", name]);
    if patches.is_empty() {
        // A release is built only once, and is not debugged.
        build.env("CARGO_PROFILE_DEV_DEBUG", "false");
        build.env("CARGO_INCREMENTAL", "0");
    }
    shell::run(&mut build)?;
    // Copied under another name first, so that an interrupted copy is not taken for a program.
    let (programs, copy) = (source.join("target"), to.with_extension("copying"));
    std::fs::copy(programs.join(profile.folder()).join(name), &copy)
        .and_then(|_| std::fs::rename(&copy, to))
        .with_context(|| format!("cannot write {}", to.display()))?;
    remove(&source)
}

/// Returns a folder with the files of a revision, and these patches.
pub(crate) fn check_out(revision: &str, patches: &[PathBuf]) -> anyhow::Result<PathBuf> {
    let source = shell::cache()?.join("source");
    // Left over from an interrupted command.
    shell::succeeds(git("remove").arg(&source));
    let mut checkout = git("add");
    shell::run_quietly(checkout.arg("--detach").arg(&source).arg(revision))?;
    for patch in patches {
        let mut apply = program("git");
        apply.arg("-C").arg(&source).arg("apply").arg(patch);
        shell::run_quietly(&mut apply).with_context(|| {
            format!(
                "{} does not fit the code any more; write it again",
                patch.display()
            )
        })?;
    }
    Ok(source)
}

/// Returns a command of cargo for such a folder.
pub(crate) fn cargo_in(source: &Path, command: &str, profile: Profile) -> anyhow::Result<Command> {
    let mut build = cargo();
    build.args([command, "--quiet", profile.option()]);
    build.arg("--manifest-path").arg(source.join("Cargo.toml"));
    // Only the finished program goes to another folder, so that it does not replace the one of this revision.
    // https://doc.rust-lang.org/cargo/reference/config.html#buildbuild-dir
    let (ours, programs) = (target(profile.folder()), source.join("target"));
    let shared = ours.parent().context("the target folder has no parent")?;
    build.env("CARGO_BUILD_BUILD_DIR", shared);
    build.arg("--target-dir").arg(&programs);
    // Cargo keeps our packages apart only if the wrapper differs. Otherwise later builds would use the patched ones.
    // https://doc.rust-lang.org/cargo/reference/config.html#buildrustc-workspace-wrapper
    build.env("RUSTC_WORKSPACE_WRAPPER", "env");
    Ok(build)
}

pub(crate) fn remove(source: &Path) -> anyhow::Result<()> {
    shell::run_quietly(git("remove").arg(source))
}

fn git(action: &str) -> Command {
    let mut git = program("git");
    git.args(["worktree", action, "--force"]);
    git
}
