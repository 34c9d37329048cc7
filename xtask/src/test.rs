//! `cargo xtask test`: every check and every test, with the real Spark, R and Docker.

use clap::Args;

use crate::setup;
use crate::shell::{self, cargo, has, program, root, say};
use crate::{verify, web};

#[derive(Args)]
pub(crate) struct Options {
    /// Skip the checks of `cargo xtask verify`.
    #[arg(long)]
    no_verify: bool,
    /// Run only tests whose names contain this text.
    filter: Option<String>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let tools = setup::tools()?;
    let kubernetes = setup::kubernetes()?;
    if !options.no_verify {
        verify::verify()?;
    }
    web::build()?;
    say("building");
    // The system tests start the binaries of other packages, which cargo does not build for them.
    shell::run(cargo().args(["build", "--workspace", "--bins"]))?;
    say("tests");
    let mut test = cargo();
    if has("cargo-nextest") {
        test.args(["nextest", "run", "--workspace", "--no-fail-fast"]);
    } else {
        test.args(["test", "--workspace", "--no-fail-fast"]);
    }
    test.args(&options.filter)
        .env("PATH", &tools.path)
        .env("MESON_TEST_RATINGS", &tools.ratings);
    // Tests may skip if a program is missing. Here these are installed, so skipping is a failure.
    let mut required =
        "chromium,docker,metaflow,spark,r,schemathesis,slurm,standardwebhooks,unshare,uv,zookeeper"
            .to_owned();
    if let Some(programs) = &kubernetes {
        test.env("MESON_KUBERNETES", programs);
        required.push_str(",kubernetes");
    }
    shell::run(test.env("MESON_TEST_REQUIRE", required))?;
    if options.filter.is_none() {
        web::test()?;
        say("tests of Python code");
        for folder in ["sdk/python", "examples/sweep", "examples/recommendations"] {
            let mut pytest = program("python3");
            pytest
                .args(["-m", "pytest", "-q", "-p", "no:cacheprovider"])
                .current_dir(root().join(folder))
                .env("PATH", &tools.path)
                .env("PYTHONDONTWRITEBYTECODE", "1");
            shell::run(&mut pytest)?;
        }
    }
    if has("cargo-nextest") && options.filter.is_none() {
        say("examples in the documentation");
        shell::run(cargo().args(["test", "--workspace", "--doc", "--quiet"]))?;
    }
    Ok(())
}
