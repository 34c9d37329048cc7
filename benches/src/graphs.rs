//! Graphs of steps that sleep, beside their critical path: the time that the longest chain of steps needs.
//!
//! The recorded graphs are the folder `nextflow` of <https://github.com/wfcommons/WfInstances>, in version 1.5 of
//! <https://github.com/wfcommons/WfFormat>.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use meson_core::order::Order;
use meson_tests::Dev;
use serde::Deserialize;

use crate::figures::Table;
use crate::functions::duration;

const GOAL: &str = "at most 1.05";
/// Each recorded graph is scaled to a critical path of this length, or keeps a shorter one. That makes the goal harder.
const SECONDS: f64 = 20.0;

/// A step of a graph.
struct Task {
    seconds: f64,
    /// The positions of the steps whose outputs it uses.
    uses: Vec<usize>,
}

#[derive(Deserialize)]
struct Recorded {
    name: String,
    workflow: Parts,
}

#[derive(Deserialize)]
struct Parts {
    specification: Tasks<Specified>,
    execution: Tasks<Executed>,
}

#[derive(Deserialize)]
struct Tasks<T> {
    tasks: Vec<T>,
}

#[derive(Deserialize)]
struct Specified {
    id: String,
    parents: Vec<String>,
}

#[derive(Deserialize)]
struct Executed {
    id: String,
    #[serde(rename = "runtimeInSeconds")]
    seconds: f64,
}

/// `folder` has the recorded graphs. `None`: only the two lanes are measured.
pub(crate) fn measure(table: &mut Table, folder: Option<&Path>) -> anyhow::Result<()> {
    let files = folder.map(files).transpose()?.unwrap_or_default();
    let graphs = files.iter().map(|file| {
        read(file).with_context(|| format!("cannot read the graph in {}", file.display()))
    });
    let graphs = graphs.collect::<anyhow::Result<Vec<_>>>()?;
    let dev = Dev::start(&["--agents", "1", "--resources", "cpus:8;mem:16384"]);
    // The first run starts the executor.
    ratio(&dev, "first", &lanes(), 0.1)?;
    let found = ratio(&dev, "lanes", &lanes(), SECONDS)?;
    let figure = "eight steps in two lanes, to their critical path";
    table.add(figure, format!("{found:.3}"), GOAL);
    if folder.is_none() {
        let remedy = "not measured; pass --graphs with the folder `nextflow` of github.com/wfcommons/WfInstances";
        table.add("recorded graphs, to their critical path", remedy, GOAL);
    }
    for (name, tasks) in graphs {
        let found = ratio(&dev, "recorded", &tasks, SECONDS)?;
        let figure = format!("{name}, {} steps, to its critical path", tasks.len());
        table.add(figure, format!("{found:.3}"), GOAL);
    }
    Ok(())
}

/// Returns two lanes of four steps. The second lane also uses the first. One has its long step last, the other first.
fn lanes() -> Vec<Task> {
    let steps: [(f64, &[usize]); 8] = [
        (0.1, &[]),
        (0.1, &[0]),
        (0.1, &[1]),
        (5.0, &[2]),
        (5.0, &[]),
        (0.1, &[0, 4]),
        (0.1, &[1, 5]),
        (0.1, &[2, 6]),
    ];
    let task = |(seconds, uses): (f64, &[usize])| Task {
        seconds,
        uses: uses.to_vec(),
    };
    steps.map(task).into()
}

fn files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(folder)
        .with_context(|| format!("cannot read the folder {}", folder.display()))?;
    let mut files = Vec::new();
    for entry in entries {
        files.extend(Some(entry?.path()).filter(|it| it.extension() == Some("json".as_ref())));
    }
    ensure!(
        !files.is_empty(),
        "{} has no .json file; pass the folder `nextflow` of WfInstances",
        folder.display()
    );
    files.sort();
    Ok(files)
}

/// Returns the name and the steps of a recorded graph.
fn read(file: &Path) -> anyhow::Result<(String, Vec<Task>)> {
    let Recorded { name, workflow } = serde_json::from_slice(&std::fs::read(file)?)?;
    let (specified, executed) = (workflow.specification.tasks, workflow.execution.tasks);
    let positions: BTreeMap<_, _> = specified.iter().map(|it| &it.id).zip(0..).collect();
    let times: BTreeMap<_, _> = executed.iter().map(|it| (&it.id, it.seconds)).collect();
    let task = |Specified { id, parents }: &Specified| {
        let uses: Option<_> = parents
            .iter()
            .map(|it| positions.get(it).copied())
            .collect();
        Ok(Task {
            seconds: *times.get(id).with_context(|| format!("{id} has no time"))?,
            uses: uses.with_context(|| format!("{id} has an unknown parent"))?,
        })
    };
    let tasks: anyhow::Result<_> = specified.iter().map(task).collect();
    Ok((name, tasks?))
}

fn critical_path(tasks: &[Task]) -> anyhow::Result<f64> {
    let uses: Vec<_> = tasks.iter().map(|task| task.uses.clone()).collect();
    let order = Order::new(&uses).ok().context("the graph has a cycle")?;
    let mut ends = vec![0.0; tasks.len()];
    for &task in order.sorted() {
        let start = uses[task].iter().map(|it| ends[*it]).fold(0.0, f64::max);
        ends[task] = start + tasks[task].seconds;
    }
    Ok(ends.into_iter().fold(0.0, f64::max))
}

/// Runs a graph with a critical path of at most `seconds`. Returns the time of the run, divided by that path.
fn ratio(dev: &Dev, name: &str, tasks: &[Task], seconds: f64) -> anyhow::Result<f64> {
    let path = critical_path(tasks)?;
    ensure!(path > 0.0, "the steps of the graph take no time");
    let scale = (seconds / path).min(1.0);
    let mut text = String::new();
    for (number, task) in tasks.iter().enumerate() {
        let uses = task.uses.iter().map(|it| format!(" ${{{{ s{it}.done }}}}"));
        writeln!(
            text,
            r#"s{number} = command(run = "sleep {:.4}; echo done=1 > $MESON_OUTPUT", env = {{"USES": "{}"}}, outputs = ["done"], resources = {{"cpus": 0.02, "mem": "32m"}})"#,
            task.seconds * scale,
            uses.collect::<String>()
        )?;
    }
    let all: Vec<String> = (0..tasks.len()).map(|it| format!("s{it}")).collect();
    let all = all.join(", ");
    writeln!(text, r#"workflow(name = "{name}", flow = [{all}])"#)?;
    let file = dev.workflow(name, &[("graph.star", &text)]);
    let run = dev.succeeds(&dev.submit(&file, &[]));
    Ok(duration(&run)?.as_secs_f64() / (path * scale))
}
