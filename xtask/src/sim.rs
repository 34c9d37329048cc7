//! `cargo xtask sim`: simulates clusters with random faults, and checks the promises of the design.

use std::path::Path;

use anyhow::Context;
use clap::Args;

use crate::revision;
use crate::shell::{self, cargo, program, target};

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// Build with optimizations. The build takes some minutes longer, and simulations are five times as fast.
    #[arg(long)]
    release: bool,
    /// Put known defects back into a copy of the last commit, and check that each one is found.
    #[arg(long)]
    defects: bool,
    /// Arguments of the program; `-- --help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    // clap takes options behind others for arguments of the program.
    let (own, arguments): (Vec<&String>, Vec<&String>) = options
        .arguments
        .iter()
        .partition(|argument| ["--release", "--defects"].contains(&argument.as_str()));
    let has = |name: &str| own.iter().any(|argument| *argument == name);
    let release = options.release || has("--release");
    if options.defects || has("--defects") {
        return find_defects(release);
    }
    let mut build = cargo();
    build.args(["build", "--quiet", "--workspace", "--bin", "sim"]);
    if release {
        build.arg("--release");
    }
    shell::run(&mut build)?;
    let simulation = target(if release { "release" } else { "debug" }).join("sim");
    shell::run(program(simulation).args(arguments))
}

/// A patch that puts a defect back. It is active if MESON_DEFECT has its name.
struct Defect {
    name: String,
    /// A description in one sentence.
    text: String,
    /// The simulated part that finds it.
    subject: String,
    /// The seed that last found it. The search begins there.
    seed: String,
    /// The defect must be found within this many seeds.
    seeds: String,
}

impl Defect {
    fn read(patch: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(patch)
            .with_context(|| format!("cannot read {}", patch.display()))?;
        let value = |key: &str| {
            let value = text.lines().find_map(|line| line.strip_prefix(key));
            let value = value.map(|value| value.trim().to_owned());
            value.with_context(|| format!("{} has no line {key:?}", patch.display()))
        };
        Ok(Self {
            name: patch
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned(),
            subject: value("subject:")?,
            seed: value("seed:")?,
            seeds: value("seeds:")?,
            text: text.lines().next().unwrap_or_default().to_owned(),
        })
    }
}

/// Builds the simulation with all defects, and runs it once for each.
fn find_defects(release: bool) -> anyhow::Result<()> {
    let folder = shell::root().join("chaos/defects");
    let patches = std::fs::read_dir(&folder).context("cannot read chaos/defects")?;
    let patches = patches.map(|entry| Ok(entry?.path()));
    let mut patches = patches.collect::<anyhow::Result<Vec<_>>>()?;
    patches.sort();
    let simulation = shell::cache()?.join("sim-with-defects");
    revision::build("HEAD", &patches, "sim", release, &simulation)?;
    let mut missed = Vec::new();
    for patch in &patches {
        let defect = Defect::read(patch)?;
        shell::say(format!("{}: {}", defect.name, defect.text));
        let mut run = program(&simulation);
        run.args(["--until-violation", "--first", &defect.seed])
            .args(["--subject", &defect.subject, "--seeds", &defect.seeds])
            .env("MESON_DEFECT", &defect.name);
        if shell::run(&mut run).is_ok() {
            missed.push(defect.name);
        }
    }
    anyhow::ensure!(missed.is_empty(), "not found: {}", missed.join(", "));
    shell::say(format!("all {} defects were found", patches.len()));
    Ok(())
}
