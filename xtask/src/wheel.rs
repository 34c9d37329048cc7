//! `cargo xtask wheel`: builds two Python wheels, one with all programs for Linux and one without them for all systems.
//!
//! `sdk/python/hatch_build.py` compiles the programs, as it does for `pip install`.

use crate::shell::{self, cache, program, root, say, target};
use crate::{releases, setup, web};

pub(crate) fn build() -> anyhow::Result<()> {
    releases::check_tag()?;
    web::build()?;
    let venv = cache()?.join("wheel");
    setup::venv(&venv, &["build==1.6.1"])?;
    // An empty value makes the hook compile the programs.
    for (wheel, programs) in [("without programs", "none"), ("with all programs", "")] {
        say(format!("building the wheel {wheel}"));
        let mut build = program(venv.join("bin/python"));
        build
            .args(["-m", "build", "--wheel", "--outdir"])
            .arg(target("wheels"))
            .arg(root().join("sdk/python"))
            .env("MESON_PROFILE", "release")
            .env("MESON_PROGRAMS", programs);
        shell::run(&mut build)?;
    }
    Ok(())
}
