//! Starts the due runs of one workflow.

use futures::future::try_join_all;
use meson_core::ids::RunId;
use meson_core::schedule::{Overlap, Timetable};
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::RunSummary;
use tracing::warn;

use super::entries::{Backfill, Version, WorkflowEntry, read_version};
use super::scheduler::Planned;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::machine::{Change, Reader, Stored};
use crate::runs::submit::{BY_SCHEDULE, Submission, scheduled_run_id, submit};
use crate::runs::{Leader, Node, control};

/// How often a workflow checks whether the runs that it waits for have ended.
const CHECK_RUNS: Duration = Duration::from_secs(1);

impl Planned for WorkflowEntry {
    const ACTION: &'static str = "start scheduled runs";

    fn due(&self, name: &str, now: Timestamp) -> Option<Timestamp> {
        next_start(name, self, now)
    }

    async fn advance(leader: &Leader, name: &str) -> Result<Option<Timestamp>, EngineError> {
        advance(leader, name).await
    }
}

/// Returns when the workflow has to start its next run. `None`: never.
fn next_start(name: &str, workflow: &WorkflowEntry, now: Timestamp) -> Option<Timestamp> {
    if workflow.paused.is_some() {
        return None;
    }
    if !workflow.backfills.is_empty() || !workflow.progress.queue.is_empty() {
        return Some(now.after(CHECK_RUNS));
    }
    let schedule = workflow.automation.schedule.as_ref()?;
    let timetable = Timetable::new(&schedule.times).ok()?;
    schedule.due(&timetable, &workflow.progress, seed(name))
}

/// Spreads the jitter of workflows with the same schedule.
fn seed(name: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    name.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

/// Starts the due runs of a workflow and stores its progress. Returns when to call it again.
async fn advance(leader: &Leader, name: &str) -> Result<Option<Timestamp>, EngineError> {
    let reader = Reader::local(&leader.shard).await?;
    let Some(Stored {
        revision, value, ..
    }) = reader.entry::<WorkflowEntry>(name)?
    else {
        return Ok(None);
    };
    if value.paused.is_some() {
        return Ok(None);
    }
    let version = read_version(&reader, leader.node.definitions(), name, value.version)?;
    drop(reader);
    let Some(version) = version else {
        return Ok(None);
    };
    let mut starts = Starts {
        leader,
        name,
        version,
        now: leader.node.now(),
        workflow: value.clone(),
    };
    starts.follow_schedule().await?;
    starts.follow_backfills().await?;
    let after = starts.workflow;
    if after != value
        && !leader
            .write(vec![Change::put(name, revision, &after)?])
            .await?
    {
        // The workflow was changed in the meantime. The runs exist, and starting them again has no
        // effect.
        return Ok(Some(Timestamp(0)));
    }
    Ok(next_start(name, &after, leader.node.now()))
}

struct Starts<'l> {
    leader: &'l Leader,
    name: &'l str,
    version: Version,
    now: Timestamp,
    workflow: WorkflowEntry,
}

impl Starts<'_> {
    async fn follow_schedule(&mut self) -> Result<(), EngineError> {
        let Some(schedule) = self.workflow.automation.schedule.clone() else {
            return Ok(());
        };
        let Ok(timetable) = Timetable::new(&schedule.times) else {
            return Ok(());
        };
        let seed = seed(self.name);
        let due = schedule.due(&timetable, &self.workflow.progress, seed);
        let waits = !self.workflow.progress.queue.is_empty();
        if !waits && due.is_none_or(|due| due > self.now) {
            return Ok(());
        }
        let previous = self.workflow.progress.last;
        let is_running = match previous {
            Some(previous) if schedule.overlap != Overlap::Allow => {
                self.is_running(previous).await?
            }
            _ => false,
        };
        let progress = &mut self.workflow.progress;
        let decision = schedule.decide(&timetable, progress, self.now, seed, is_running);
        if let Some(previous) = previous.filter(|_| decision.cancel_previous) {
            let run = self.run_id(previous)?;
            let reason = "the next run of the schedule replaces it";
            match control::cancel(&self.leader.node, &run, reason).await {
                // It has ended in the meantime.
                Err(error) if error.kind() != ErrorKind::Conflict => return Err(error),
                _ => {}
            }
        }
        self.start(&decision.start, BY_SCHEDULE).await
    }

    async fn follow_backfills(&mut self) -> Result<(), EngineError> {
        let mut backfills = std::mem::take(&mut self.workflow.backfills);
        for backfill in &mut backfills {
            self.follow_backfill(backfill).await?;
        }
        backfills.retain(|backfill| backfill.until < backfill.to || !backfill.running.is_empty());
        self.workflow.backfills = backfills;
        Ok(())
    }

    async fn follow_backfill(&mut self, backfill: &mut Backfill) -> Result<(), EngineError> {
        let states = backfill.running.iter().map(|time| self.is_running(*time));
        let mut states = try_join_all(states).await?.into_iter();
        backfill.running.retain(|_| states.next().unwrap_or(false));
        let schedule = self.workflow.automation.schedule.as_ref();
        let timetable = schedule.and_then(|schedule| Timetable::new(&schedule.times).ok());
        let mut times = Vec::new();
        while backfill.running.len() + times.len() < backfill.max_parallel as usize {
            let next = timetable
                .as_ref()
                .and_then(|timetable| timetable.next(backfill.until));
            let Some(next) = next.filter(|next| *next <= backfill.to) else {
                // Also ends a backfill whose schedule was removed.
                backfill.until = backfill.to;
                break;
            };
            backfill.until = next;
            times.push(next);
        }
        self.start(&times, &backfill.by).await?;
        backfill.started += u32::try_from(times.len()).unwrap_or(u32::MAX);
        backfill.running.append(&mut times);
        Ok(())
    }

    fn run_id(&self, time: Timestamp) -> Result<RunId, EngineError> {
        scheduled_run_id(&self.leader.node, &self.version.definition, time)
    }

    async fn is_running(&self, time: Timestamp) -> Result<bool, EngineError> {
        let run = control::find(&self.leader.node, &self.run_id(time)?).await?;
        Ok(run.is_some_and(|run| is_run_of(&run, self.name) && run.finished_at.is_none()))
    }

    /// Starts a run for each of these times. An invalid request is recorded, and the schedule goes on.
    async fn start(&mut self, times: &[Timestamp], by: &str) -> Result<(), EngineError> {
        if times.is_empty() {
            return Ok(());
        }
        let starts = times.iter().map(|time| self.start_one(*time, by));
        self.workflow.problem = try_join_all(starts).await?.into_iter().flatten().next();
        Ok(())
    }

    /// Returns why the run cannot be started, if trying again would not help.
    async fn start_one(&self, time: Timestamp, by: &str) -> Result<Option<String>, EngineError> {
        let submission = Submission {
            id: Some(self.run_id(time)?),
            bundle: self.version.entry.bundle.clone(),
            owner: Some(self.workflow.owner.clone()),
            version: Some(self.version.entry.number),
            scheduled_at: Some(time),
            started_by: Some(by.to_owned()),
            ..Submission::new((*self.version.definition).clone())
        };
        start_run(&self.leader.node, self.name, submission).await
    }
}

/// Returns false for a run of a file, whose author may have chosen the id.
fn is_run_of(run: &RunSummary, workflow: &str) -> bool {
    run.version.is_some() && run.workflow == workflow
}

/// Returns why a run cannot be started, if trying again would not help.
pub(super) async fn start_run(
    node: &Node,
    workflow: &str,
    submission: Submission,
) -> Result<Option<String>, EngineError> {
    let id = submission.id.clone();
    let started = submit(node, submission).await;
    if let (Err(error), Some(id)) = (&started, &id)
        && error.code() == "run_exists"
        && control::find(node, id)
            .await?
            .is_none_or(|run| is_run_of(&run, workflow))
    {
        // Another version has started it.
        return Ok(None);
    }
    match started {
        Ok(_) => Ok(None),
        Err(error) if error.is_transient() => Err(error),
        Err(error) => {
            warn!(workflow, %error, "cannot start a run");
            Ok(Some(error.to_string()))
        }
    }
}
