//! Puts the known defects of `chaos/defects` back into a copy of the last commit, and checks that each one is found.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use crate::revision::{self, Profile};
use crate::shell::{self, program};

/// A patch that puts a defect back. It is active if MESON_DEFECT has its name.
pub(crate) struct Defect {
    pub(crate) name: String,
    patch: PathBuf,
    /// A description in one sentence.
    text: String,
    finder: Finder,
}

enum Finder {
    /// The search begins at the `seed` that last found the defect, and tries this many `seeds`.
    Simulation {
        subject: String,
        seed: String,
        seeds: String,
    },
    /// A test in `tests/it` of a package, and a part of its failure.
    Test {
        package: String,
        name: String,
        failure: String,
    },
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
            finder: match value("test:") {
                Ok(name) => Finder::Test {
                    package: value("package:")?,
                    name,
                    failure: value("failure:")?,
                },
                Err(_) => Finder::Simulation {
                    subject: value("subject:")?,
                    seed: value("seed:")?,
                    seeds: value("seeds:")?,
                },
            },
            text: text.lines().next().unwrap_or_default().to_owned(),
        })
    }
}

pub(crate) fn all() -> anyhow::Result<Vec<Defect>> {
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

/// Searches for each defect, or only for one.
pub(crate) fn find(only: Option<&str>, release: bool) -> anyhow::Result<()> {
    let all = all()?;
    let chosen = Vec::from_iter(
        all.iter()
            .filter(|it| only.is_none_or(|name| name == it.name)),
    );
    ensure!(
        !chosen.is_empty(),
        "unknown defect {:?}; use the name of a file in chaos/defects, without its ending",
        only.unwrap_or_default()
    );
    let mut missed = Vec::new();
    for defect in chosen {
        shell::say(format!("{}: {}", defect.name, defect.text));
        match is_found(defect, &all, release)? {
            true => shell::say(format!("{} is found", defect.name)),
            false => missed.push(defect.name.as_str()),
        }
    }
    ensure!(missed.is_empty(), "not found: {}", missed.join(", "));
    Ok(())
}

fn is_found(defect: &Defect, all: &[Defect], release: bool) -> anyhow::Result<bool> {
    let name = &defect.name;
    match &defect.finder {
        Finder::Simulation {
            subject,
            seed,
            seeds,
        } => {
            let mut run = program(with_defects(all, release)?);
            run.args(["--until-violation", "--first", seed])
                .args(["--subject", subject, "--seeds", seeds])
                .env("MESON_DEFECT", name);
            let status = run.status().context("cannot start the simulation")?;
            match status.code() {
                Some(code @ (0 | 1)) => Ok(code == 1),
                _ => bail!("cannot search for {name}: the simulation ended with {status}"),
            }
        }
        Finder::Test {
            package,
            name: test,
            failure,
        } => {
            let source = revision::check_out("HEAD", std::slice::from_ref(&defect.patch))?;
            let mut run = revision::cargo_in(&source, "test", Profile::Debug)?;
            run.args(["-p", package, "-p", "meson-features", "--test", "it", test]);
            let output = run
                .env("MESON_DEFECT", name)
                .output()
                .context("cannot start cargo")?;
            revision::remove(&source)?;
            let printed =
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            let found = printed.lines().find(|it| it.contains(failure));
            ensure!(
                found.is_some() || output.status.success(),
                "cannot search for {name}: the test has another failure:\n{printed}"
            );
            Ok(found.inspect(|line| shell::say(line)).is_some())
        }
    }
}
