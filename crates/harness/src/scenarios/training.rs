//! Kills everything that two long trainings depend on. One of them is a gang.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use rand::{RngExt, seq::IndexedRandom};
use tokio::time::{Instant, sleep};

use super::stage::Stage;
use crate::{
    history::{
        FaultKind, What,
        training::{Progress, Report, beside},
    },
    load::TRAININGS,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The pause between two looks for a save, which takes some tens of milliseconds.
const LOOK_EVERY: Duration = Duration::from_millis(3);
/// The longest wait for a save.
const SAVES_WITHIN: Duration = Duration::from_secs(2);
const DURING: &str = "during a save";

/// The process of one task of a training.
pub(super) struct Task {
    run: String,
    /// `None`: it has ended already.
    pid: Option<i32>,
    /// `$MESON_SAVE`.
    request: PathBuf,
}

impl Task {
    fn is_saving(&self) -> bool {
        self.request.exists() || self.request.with_extension("background").exists()
    }
}

pub(super) async fn training(stage: &mut Stage) -> Result<()> {
    let runs = TRAININGS.map(|(workflow, _)| workflow);
    if stage.round == 1 {
        for run in runs {
            stage.start_followed(run).await?;
        }
    }
    let before = Report::read(&stage.cluster.directory().traces)?.len();
    let mut tasks = Vec::new();
    for run in runs {
        let Some(task) = progressing(stage, run, before).await? else {
            return Ok(());
        };
        tasks.push(task);
    }
    let task = tasks.choose(&mut stage.random).context("no training")?;
    // Twelve rounds have each combination. The second fault comes while the coordinators recover from the first one.
    match stage.round % 3 {
        1 => {}
        2 => {
            let leader = stage.leader_of(&task.run).await?;
            kill_nodes(stage, task, &[leader]).await?;
        }
        _ => kill_nodes(stage, task, &stage.cluster.running()).await?,
    }
    match stage.round % 4 {
        1 => kill_steps(stage, &tasks).await,
        2 => kill_executors(stage, &tasks).await,
        rest => kill_agent(stage, task, rest == 3).await?,
    }
    Ok(())
}

/// Records how many kills have hit a save.
pub(super) fn count_kills(stage: &Stage) {
    let count = |part: &str| {
        let has = |what: &What| matches!(what, What::Fault { text, .. } if text.contains(part));
        stage.recorder.count(has)
    };
    let text = format!("{} kills, {} of them {DURING}", count(""), count(DURING));
    stage.recorder.note(What::Measured { text });
}

/// Lets the trainings end.
pub(super) fn finish(stage: &Stage) -> Result<()> {
    let enough = beside(&stage.cluster.directory().traces, "enough");
    std::fs::write(&enough, "").with_context(|| format!("write {}", enough.display()))
}

/// Waits until the newest attempt saves after the first `before` reports, and returns one of its tasks. `None`: it did not, which
/// breaks a promise.
pub(super) async fn progressing(
    stage: &mut Stage,
    run: &str,
    before: usize,
) -> Result<Option<Task>> {
    let traces = stage.cluster.directory().traces;
    let deadline = Instant::now() + Duration::from_millis(stage.settings.recover_ms);
    while Instant::now() < deadline {
        stage.pass(CHECK_INTERVAL).await?;
        let reports = Report::read(&traces)?;
        let own = reports.iter().filter(|it| it.run == run);
        let newest = own.map(|it| it.attempt).max();
        let is = |it: &Report, progress| {
            it.run == run && Some(it.attempt) == newest && it.progress == progress
        };
        if reports[before..].iter().any(|it| is(it, Progress::Saved)) {
            let processes = reports.iter().filter(|it| is(it, Progress::Process));
            let processes: Vec<&Report> = processes.collect();
            let chosen = processes.choose(&mut stage.random);
            let (pid, request) = chosen
                .and_then(|it| it.detail.split_once(' '))
                .context("a training has not reported its process")?;
            return Ok(Some(Task {
                run: run.to_owned(),
                pid: stage.cluster.process_of(request.as_ref(), pid.parse()?),
                request: request.into(),
            }));
        }
    }
    let text = format!("the run {run} saves no more checkpoints");
    stage.recorder.note(What::NotRecovered { text });
    Ok(None)
}

/// Waits for a save in two of three cases, and records the kill that must follow at once.
async fn aim(stage: &mut Stage, task: &Task, kind: FaultKind, nodes: &[u64], victim: &str) {
    if stage.random.random_ratio(2, 3) {
        let deadline = Instant::now() + SAVES_WITHIN;
        while !task.is_saving() && Instant::now() < deadline {
            sleep(LOOK_EVERY).await;
        }
        // Hits the copy, the upload or the commit.
        sleep(Duration::from_millis(stage.random.random_range(0..100))).await;
    }
    let moment = if task.is_saving() {
        DURING
    } else {
        "between saves"
    };
    let text = format!("SIGKILL for {victim}, {moment} of {}", task.run);
    stage.fault(kind, nodes, text);
}

pub(super) async fn kill_steps(stage: &mut Stage, tasks: &[Task]) {
    for task in tasks {
        aim(stage, task, FaultKind::Step, &[], "a step").await;
        if let Some(pid) = task.pid {
            stage.cluster.kill_process(pid);
        }
    }
    stage.healed("no more steps are killed");
}

async fn kill_executors(stage: &mut Stage, tasks: &[Task]) {
    let found = tasks
        .iter()
        .filter_map(|task| Some((stage.cluster.executor_of(task.pid?)?, task)));
    let mut found: Vec<_> = found.collect();
    // The trainings may share an executor.
    found.dedup_by_key(|(executor, _)| *executor);
    for (executor, task) in found {
        aim(stage, task, FaultKind::Executor, &[], "an executor").await;
        stage.cluster.kill_process(executor);
    }
    stage.healed("no more executors are killed");
}

async fn kill_agent(stage: &mut Stage, task: &Task, everything: bool) -> Result<()> {
    let agent = stage.cluster.agent_of(&task.request);
    let agent = agent.context("a training runs on no agent")?;
    let victim = match everything {
        true => format!("agent {agent} and everything on it"),
        false => format!("agent {agent}"),
    };
    aim(stage, task, FaultKind::Agent, &[], &victim).await;
    stage.cluster.kill_agent(agent, everything).await?;
    stage.a_while(stage.settings.fault_ms).await?;
    stage.cluster.start_agent(agent)?;
    stage.healed(format!("agent {agent} was started again"));
    Ok(())
}

async fn kill_nodes(stage: &mut Stage, task: &Task, nodes: &[u64]) -> Result<()> {
    for node in nodes {
        aim(
            stage,
            task,
            FaultKind::Kill,
            &[*node],
            &format!("node {node}"),
        )
        .await;
        stage.cluster.kill_node(*node).await?;
    }
    stage.hold().await?;
    for node in nodes {
        stage.cluster.start_node(*node)?;
    }
    stage.healed("the nodes were started again");
    Ok(())
}
