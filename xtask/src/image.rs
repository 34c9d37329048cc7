//! `cargo xtask image`: builds a container image with all programs, for Kubernetes.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;

use crate::releases::PROGRAMS;
use crate::shell::{self, cache, program, root, say};
use crate::{dist, releases, setup};

const AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The same version as in `sdk/python/pyproject.toml`.
const UV: &str = "uv==0.13.15";

#[derive(Args)]
pub(crate) struct Options {
    /// Name of the image.
    #[arg(long, default_value = concat!("meson:", env!("CARGO_PKG_VERSION")))]
    tag: String,
    /// Also write the image to this file, for `docker load`.
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
}

pub(crate) fn build(options: &Options) -> anyhow::Result<()> {
    releases::check_tag()?;
    let _engine = setup::docker()?;
    let programs = dist::build_static()?;
    let folder = cache()?.join("image");
    std::fs::create_dir_all(&folder)?;
    let copy = |from: &Path| {
        let name = from.file_name().unwrap_or_default();
        std::fs::copy(from, folder.join(name))
            .with_context(|| format!("cannot copy {}", from.display()))
    };
    for name in PROGRAMS {
        copy(&programs.join(name))?;
    }
    copy(&root().join("cluster-config/kubernetes/Dockerfile"))?;
    ensure!(
        Path::new(AUTHORITIES).is_file(),
        "there is no file {AUTHORITIES}; install the package ca-certificates"
    );
    copy(Path::new(AUTHORITIES))?;
    add_uv(&folder)?;
    say(format!("building the image {}", options.tag));
    let mut image = program("docker");
    // The classic builder: the newer one is a separate package.
    image
        .env("DOCKER_BUILDKIT", "0")
        .args(["build", "--tag", &options.tag])
        .arg(&folder);
    shell::run(&mut image)?;
    let Some(file) = &options.save else {
        return Ok(());
    };
    let file = std::path::absolute(file)?;
    shell::run(
        program("docker")
            .args(["save", &options.tag, "--output"])
            .arg(file),
    )
}

/// Unpacks the wheel of uv for musl, whose program needs no libraries.
fn add_uv(folder: &Path) -> anyhow::Result<()> {
    let (venv, target) = (cache()?.join("pip"), folder.join("uv"));
    setup::venv(&venv, &["pip"])?;
    if target.exists() {
        std::fs::remove_dir_all(&target)?;
    }
    shell::run(
        program(venv.join("bin/pip"))
            .args(["install", "--quiet", "--no-deps", UV])
            .arg(format!(
                "--platform=musllinux_1_1_{}",
                std::env::consts::ARCH
            ))
            .arg("--target")
            .arg(target),
    )
}
