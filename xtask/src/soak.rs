//! `cargo xtask soak`: runs the long trials one after the other, until its time is over.
//!
//! Each trial is a command of `cargo xtask`, so the printed line repeats it.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;

use crate::phases::Phases;
use crate::shell::{self, cache, program, say};
use crate::{defects, dist, releases};

#[derive(Args)]
pub(crate) struct Options {
    /// Start no further trial after this time. The first build does not count.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Use the optimized build, which the wheel has too.
    #[arg(long)]
    release: bool,
    /// Build the programs and print the trials, beginning with the next one.
    #[arg(long)]
    list: bool,
}

const LONG_TESTS: &str = "test --long";

struct Trial {
    /// The arguments that identify it.
    name: String,
    /// The other arguments, with a fresh seed.
    arguments: String,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    // Read before the build, which may replace the file of this program.
    let xtask = std::env::current_exe()?;
    let position = cache()?.join("soak-position");
    let last = std::fs::read_to_string(&position).unwrap_or_default();
    let trials = after(last.trim(), trials(options.release)?);
    if options.list {
        trials.iter().for_each(|trial| println!("{}", trial.name));
        return Ok(());
    }
    let (phases, budget) = (Phases::new(), Duration::from_mins(options.minutes.into()));
    let (mut ended, mut failed) = (0, Vec::new());
    for trial in trials.iter().take_while(|_| phases.elapsed() < budget) {
        // Tests always use a debug build.
        let release = if options.release && trial.name != LONG_TESTS {
            " --release"
        } else {
            ""
        };
        let line = format!("{}{}{release}", trial.name, trial.arguments);
        let run = || shell::run(program(&xtask).args(line.split(' ')));
        if phases.run(&trial.name, run).is_err() {
            failed.push(format!("   cargo xtask {line}"));
        }
        std::fs::write(&position, &trial.name)
            .with_context(|| format!("cannot write {}", position.display()))?;
        ended += 1;
    }
    phases.print();
    let (all, next) = (trials.len(), &trials[ended % trials.len()].name);
    say(format!(
        "{ended} of {all} trials ran; the next call begins with `{next}`"
    ));
    ensure!(
        failed.is_empty(),
        "these trials failed, or could not run:\n{}",
        failed.join("\n")
    );
    Ok(())
}

/// Builds the programs, and returns all trials.
fn trials(release: bool) -> anyhow::Result<Vec<Trial>> {
    let programs = [&releases::STARTED[..], &["chaos", "combinations", "sim"]].concat();
    let (mut build, folder) = dist::for_trials(release, &programs)?;
    shell::run(&mut build)?;
    let list = |name: &str| {
        let names = shell::prints(program(folder.join(name)).arg("--list"));
        ensure!(
            !names.is_empty(),
            "cannot list the trials: `{name} --list` prints none"
        );
        Ok(names)
    };
    let seed = RandomState::new().hash_one(()) % 1_000_000_000;
    let mut trials = vec![
        Trial {
            name: LONG_TESTS.to_owned(),
            arguments: String::new(),
        },
        Trial {
            name: "combinations".to_owned(),
            arguments: format!(" --first {seed} --shrink"),
        },
    ];
    trials.extend(list("chaos")?.lines().map(|name| Trial {
        name: format!("chaos --scenario {name}"),
        // `upgrade` finishes the upgrade only after an odd number of rounds, and `growth` has five stages.
        arguments: format!(" --shipped-timing --rounds 5 --seed {seed}"),
    }));
    trials.extend(list("sim")?.lines().map(|name| Trial {
        name: format!("sim --subject {name}"),
        arguments: format!(
            " --first {seed} --seeds {}",
            if name == "scale" { 100 } else { 1_000 }
        ),
    }));
    trials.extend(defects::all()?.iter().map(|defect| Trial {
        name: format!("sim --defect {}", defect.name),
        arguments: String::new(),
    }));
    Ok(trials)
}

/// Returns all trials, beginning after the one that ended last. If that one does not exist, the order stays.
fn after(last: &str, mut trials: Vec<Trial>) -> Vec<Trial> {
    if let Some(index) = trials.iter().position(|trial| trial.name == last) {
        trials.rotate_left(index + 1);
    }
    trials
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trials_continue_after_the_last_one() {
        for (last, expected) in [("", "abc"), ("a", "bca"), ("c", "abc"), ("gone", "abc")] {
            let trial = |name: char| Trial {
                name: name.into(),
                arguments: String::new(),
            };
            let trials = after(last, "abc".chars().map(trial).collect());
            assert_eq!(
                String::from_iter(trials.into_iter().map(|it| it.name)),
                expected
            );
        }
    }
}
