//! `cargo xtask sim`: simulates clusters with random faults, and checks the promises of the design.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Args;

use crate::dist;
use crate::revision::{self, Profile};
use crate::shell::{self, program};

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// Use the optimized build, which the wheel has too. Simulations are about five times as fast.
    #[arg(long)]
    release: bool,
    /// Put known defects back into a copy of the last commit, and check that each one is found.
    #[arg(long)]
    defects: bool,
    /// Do the same for one file of `chaos/defects`, without its ending.
    #[arg(long, value_name = "NAME")]
    defect: Option<String>,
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
    if options.defects || has("--defects") || options.defect.is_some() {
        return find_defects(options.defect.as_deref(), release);
    }
    let (mut build, folder) = dist::for_trials(release, &["sim"])?;
    shell::run(&mut build)?;
    shell::run(program(folder.join("sim")).args(arguments))
}

/// A patch that puts a defect back. It is active if MESON_DEFECT has its name.
pub(crate) struct Defect {
    pub(crate) name: String,
    patch: PathBuf,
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
            patch: patch.to_owned(),
            subject: value("subject:")?,
            seed: value("seed:")?,
            seeds: value("seeds:")?,
            text: text.lines().next().unwrap_or_default().to_owned(),
        })
    }
}

pub(crate) fn defects() -> anyhow::Result<Vec<Defect>> {
    let folder = shell::root().join("chaos/defects");
    let patches = std::fs::read_dir(&folder).context("cannot read chaos/defects")?;
    let defects = patches.map(|entry| Defect::read(&entry?.path()));
    let mut defects = defects.collect::<anyhow::Result<Vec<_>>>()?;
    defects.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(defects)
}

/// Returns the simulation with these defects. It is built again if the last commit or a patch has changed.
fn with_defects(defects: &[Defect], release: bool) -> anyhow::Result<PathBuf> {
    let patches: Vec<PathBuf> = defects.iter().map(|it| it.patch.clone()).collect();
    let commit = shell::prints(program("git").args(["rev-parse", "HEAD"]));
    let hashes = shell::prints(program("git").arg("hash-object").args(&patches));
    let sources = format!("{commit}{hashes}{release}");
    let simulation = shell::cache()?.join("sim-with-defects");
    let mark = simulation.with_extension("sources");
    if !(simulation.is_file() && std::fs::read_to_string(&mark).is_ok_and(|it| it == sources)) {
        revision::build("HEAD", &patches, "sim", Profile::of(release), &simulation)?;
        std::fs::write(&mark, sources)
            .with_context(|| format!("cannot write {}", mark.display()))?;
    }
    Ok(simulation)
}

/// Runs the simulation once for each defect, or only for one.
fn find_defects(only: Option<&str>, release: bool) -> anyhow::Result<()> {
    let all = defects()?;
    let chosen = Vec::from_iter(
        all.iter()
            .filter(|it| only.is_none_or(|name| name == it.name)),
    );
    ensure!(
        !chosen.is_empty(),
        "unknown defect {:?}; use the name of a file in chaos/defects, without its ending",
        only.unwrap_or_default()
    );
    let simulation = with_defects(&all, release)?;
    let mut missed = Vec::new();
    for defect in chosen {
        shell::say(format!("{}: {}", defect.name, defect.text));
        let mut run = program(&simulation);
        run.args(["--until-violation", "--first", &defect.seed])
            .args(["--subject", &defect.subject, "--seeds", &defect.seeds])
            .env("MESON_DEFECT", &defect.name);
        let status = run.status().context("cannot start the simulation")?;
        match status.code() {
            Some(0) => missed.push(defect.name.as_str()),
            Some(1) => shell::say(format!("the simulation has found {}", defect.name)),
            _ => bail!(
                "cannot search for {}: the simulation ended with {status}",
                defect.name
            ),
        }
    }
    ensure!(missed.is_empty(), "not found: {}", missed.join(", "));
    Ok(())
}
