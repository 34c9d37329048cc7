//! Measures how long work pauses when one of three nodes is killed, loses its power, or freezes. Each part has its own machine.
//!
//! Each endless piece of work appends the time to a file of its own. A trial reports the longest gap in any of these files.

mod meson;
mod restate;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use meson_launcher::machines::Machine;
use meson_tests::{DEADLINE, wait_for};
use nix::sys::signal::Signal;

use crate::cluster::Plan;
use crate::figures::{Table, quantile};

pub(crate) const TRIALS: u32 = 20;
/// A fault lasts at least this long, and until all work continues.
const FAULT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
enum Fault {
    Kill,
    PowerCut,
    Freeze,
}

const FAULTS: [(Fault, &str); 3] = [
    (Fault::Kill, "a kill"),
    (Fault::PowerCut, "a power cut"),
    (Fault::Freeze, "a freeze"),
];

/// Three nodes with running work.
trait Engine {
    const NAME: &str;
    /// The name of the server on each node.
    const SERVER: &str;

    fn nodes(&mut self) -> &mut [Machine];
    /// Waits until all nodes do their share of the work.
    fn wait_until_whole(&self, marks: &Marks);
}

fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]);
    shell
}

#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
fn now() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

/// The files of all pieces of work. All machines have the same clock.
struct Marks {
    folder: PathBuf,
    names: &'static [&'static str],
}

impl Marks {
    fn new(parent: &Path, names: &'static [&'static str]) -> Result<Self> {
        let folder = parent.canonicalize()?.join("marks");
        fs::create_dir(&folder)?;
        Ok(Self { folder, names })
    }

    fn read(&self, name: &str) -> Vec<Duration> {
        let text = fs::read_to_string(self.folder.join(name)).unwrap_or_default();
        let lines = text
            .split_inclusive('\n')
            .filter_map(|it| it.strip_suffix('\n'));
        lines
            .filter_map(|it| it.parse().ok())
            .map(Duration::from_secs_f64)
            .collect()
    }

    /// Waits until each piece of work has a mark after this time.
    fn wait_beyond(&self, time: Duration) {
        for name in self.names {
            wait_for(&format!("{name} continue"), DEADLINE, || {
                (now() > time && self.read(name).last() > Some(&time)).then_some(())
            });
        }
    }

    /// Returns the longest gap that ends after this time.
    fn longest_gap(&self, name: &str, since: Duration) -> Duration {
        let marks = self.read(name);
        let pairs = marks
            .iter()
            .zip(marks.iter().skip(1))
            .filter(|(_, end)| **end > since);
        pairs
            .map(|(start, end)| end.saturating_sub(*start))
            .max()
            .unwrap_or_default()
    }
}

/// Injects a fault and ends it. Returns the pause of each piece of work.
fn trial<E: Engine>(
    engine: &mut E,
    marks: &Marks,
    fault: Fault,
    victim: usize,
) -> Result<Vec<Duration>> {
    engine.wait_until_whole(marks);
    let (node, start) = (&mut engine.nodes()[victim], now());
    let signal =
        |node: &mut Machine, signal| node.process(E::SERVER).context("no server")?.signal(signal);
    match fault {
        Fault::Kill => signal(node, Signal::SIGKILL)?,
        Fault::PowerCut => node.cut_power()?,
        Fault::Freeze => signal(node, Signal::SIGSTOP)?,
    }
    marks.wait_beyond(start + FAULT);
    let pauses = marks
        .names
        .iter()
        .map(|it| marks.longest_gap(it, start))
        .collect();
    if matches!(fault, Fault::Freeze) {
        signal(node, Signal::SIGCONT)?;
    } else {
        node.cut_power()?;
        node.power_on()?;
    }
    Ok(pauses)
}

/// Adds the pauses of an engine. Returns the longest one of each piece of work.
fn compare<E: Engine>(
    table: &mut Table,
    plan: &Plan,
    mut engine: E,
    marks: &Marks,
) -> Result<BTreeMap<&'static str, Duration>> {
    let mut longest = BTreeMap::new();
    marks.wait_beyond(now());
    for (fault, name) in FAULTS {
        let mut pauses = Vec::new();
        for number in 0..(f64::from(TRIALS) * plan.work).ceil() as usize {
            let of_each = trial(&mut engine, marks, fault, number % 3)?;
            println!(
                "{}, {name} of node {}: {of_each:.2?}",
                E::NAME,
                number % 3 + 1
            );
            pauses.extend(of_each.iter().max());
            for (name, pause) in marks.names.iter().zip(of_each) {
                let known = longest.entry(*name).or_default();
                *known = pause.max(*known);
            }
        }
        for (figure, share, goal) in [("median", 0.5, "2 s"), ("maximum", 1.0, "4 s")] {
            let seconds = quantile(&mut pauses, share).as_secs_f64();
            table.compare(
                &format!("pause after {name}, {figure}"),
                E::NAME,
                &format!("{seconds:.2} s"),
                goal,
            );
        }
    }
    Ok(longest)
}

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let marks = Marks::new(folder.path(), &meson::WORK)?;
    let engine = meson::start(folder.path(), plan, &marks)?;
    for (name, pause) in compare(table, plan, engine, &marks)? {
        let figure = format!("Meson: longest pause of {}", name.replace('-', " "));
        table.add(figure, format!("{:.2} s", pause.as_secs_f64()), "4 s");
    }

    let folder = tempfile::tempdir()?;
    let marks = Marks::new(folder.path(), &restate::WORK)?;
    let engine = restate::start(folder.path(), &marks)?;
    compare(table, plan, engine, &marks).map(drop)
}
