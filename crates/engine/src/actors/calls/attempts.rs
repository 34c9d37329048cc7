//! Calls that pass reports to the actors of attempts, and stop forgotten ones.

use meson_actors::ChildRef;
use meson_broker::messages::Signal;
use meson_core::ids::{Attempt, Instance, TaskId};
use meson_core::run::{AttemptPlacement, Input, LateReport, RunEvent, SavedFolder, StepState};
use tracing::debug;

use crate::actors::ActorLeader;
use crate::actors::control::ChangeRun;
use crate::actors::messages::{GetSteps, StopAttempt};
use crate::actors::step::{Join, StepActor};
use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::{ShardCall, shard_call};
use crate::runs::attempts::StepOf;

/// Events read at a time.
const EVENTS: usize = 1_000;

shard_call! {
    /// Records that a task has stored the text of its report. Does nothing if the run does not need the
    /// task.
    pub(crate) struct MarkReport {
        pub(crate) task: TaskId,
    };
}

impl ShardCall<ActorLeader> for MarkReport {
    const ACTION: &'static str = "record the report of a step";

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        let task = self.task;
        let found = StepOf::find_wanted(&leader, &leader.read().await?, &task)?;
        let Some(step) = found.filter(|found| !found.record.has_report) else {
            return Ok(());
        };
        let input = Input::ReportWritten {
            instance: step.instance,
            attempt: step.record.attempt,
        };
        let run = task.run;
        ChangeRun { run, input }.serve(leader).await
    }
}

shard_call! {
    /// See [`Input::FilesLeft`].
    pub(crate) struct LeaveFiles {
        pub(crate) task: TaskId,
        pub(crate) folder: SavedFolder,
    };
}

impl ShardCall<ActorLeader> for LeaveFiles {
    const ACTION: &'static str = "record the files of a step";

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        let Self { task, folder } = self;
        let found = StepOf::find(&leader, &leader.read().await?, &task)?;
        let Some(StepOf { instance, .. }) = found else {
            return Ok(());
        };
        let input = Input::FilesLeft {
            instance,
            attempt: task.attempt,
            folder,
        };
        let run = task.run;
        ChangeRun { run, input }.serve(leader).await
    }
}

shard_call! {
    /// Passes a message of an executor to the actor of its attempt. It may get lost.
    pub(crate) struct TellStep {
        pub(crate) signal: Signal,
    };
}

impl ShardCall<ActorLeader> for TellStep {
    const ACTION: &'static str = "report the progress of a step";

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        if let Some(step) = leader.step(self.signal.task()).await {
            let _ = step.try_send(self.signal);
        }
        Ok(())
    }
}

shard_call! {
    /// Notes the address of a task of a gang. The reply is the addresses of all its tasks by rank, or nothing if some
    /// are unknown.
    pub(crate) struct JoinGang {
        pub(crate) task: TaskId,
        pub(crate) host: String,
    } -> Vec<String> as GangHosts;
}

impl ShardCall<ActorLeader> for JoinGang {
    const ACTION: &'static str = "find the tasks of a gang";

    async fn serve(self, leader: ActorLeader) -> Result<Vec<String>, EngineError> {
        let Some(step) = leader.step(&self.task).await else {
            return Ok(Vec::new());
        };
        let join = Join {
            rank: self.task.rank,
            host: self.host,
        };
        // The executor asks again.
        Ok(step.send(join).await.unwrap_or_default())
    }
}

impl ActorLeader {
    /// Returns the actor of a live attempt.
    pub(super) async fn step(&self, task: &TaskId) -> Option<ChildRef<StepActor>> {
        let steps = self.actor(&task.run).await?.send(GetSteps).await.ok()?;
        steps.child(&task.first().to_string())
    }
}

shard_call! {
    /// Asks whether the process of an attempt has ended.
    ///
    /// The run may have stopped waiting for it, for example because its agent was unreachable. Then the
    /// run's actor looks for the process and stops it, and the reply is false.
    pub(crate) struct HasEnded {
        pub(crate) task: TaskId,
    } -> bool;
}

impl ShardCall<ActorLeader> for HasEnded {
    const ACTION: &'static str = "check whether an attempt has ended";

    async fn serve(self, leader: ActorLeader) -> Result<bool, EngineError> {
        let task = self.task;
        let found = StepOf::find(&leader, &leader.read().await?, &task)?;
        let Some(step) = found else {
            // Only runs that have ended can be deleted.
            return Ok(true);
        };
        if step.is_live(&task) {
            return Ok(false);
        }
        let mut trace = Trace::new(step.instance, task.attempt);
        let mut seen = 0;
        loop {
            let reader = Reader::local(&leader.shard).await?;
            let page = reader.events(&task.run, seen, EVENTS)?;
            page.iter().for_each(|entry| trace.add(&entry.event));
            match page.last() {
                Some(last) => seen = last.seq,
                None => break,
            }
        }
        let Some(place) = trace.place.filter(|_| !trace.has_ended) else {
            return Ok(true);
        };
        if let Some(actor) = leader.actor(&task.run).await {
            let stop = StopAttempt {
                instance: trace.instance,
                attempt: task.attempt,
                place: Box::new(place),
            };
            if let Err(error) = actor.try_send(stop) {
                debug!(%task, %error, "cannot stop an attempt now");
            }
        }
        Ok(false)
    }
}

/// What the history of a run contains about an attempt.
struct Trace {
    instance: Instance,
    attempt: Attempt,
    /// Where it was launched. `None`: it was not.
    place: Option<AttemptPlacement>,
    /// The attempt is the newest of its step.
    is_newest: bool,
    /// The run stopped waiting for it.
    given_up: bool,
    /// Its end was reported.
    has_ended: bool,
}

impl Trace {
    fn new(instance: Instance, attempt: Attempt) -> Self {
        Self {
            instance,
            attempt,
            place: None,
            is_newest: false,
            given_up: false,
            has_ended: false,
        }
    }

    fn add(&mut self, event: &RunEvent) {
        if event.instance() != Some(&self.instance) {
            return;
        }
        match event {
            RunEvent::AttemptStarted { attempt, .. } => self.is_newest = *attempt == self.attempt,
            RunEvent::AttemptLaunching {
                attempt,
                pool,
                agent,
                host,
                mates,
                ..
            } if *attempt == self.attempt => {
                self.place = Some(AttemptPlacement {
                    pool: pool.clone(),
                    agent: agent.clone(),
                    host: host.clone(),
                    url: None,
                    mates: mates.clone(),
                });
            }
            RunEvent::AttemptFailed {
                attempt, given_up, ..
            } if *attempt == self.attempt => {
                self.given_up = *given_up;
                self.has_ended |= !given_up;
            }
            RunEvent::AttemptReturned { attempt, .. } if *attempt == self.attempt => {
                self.place = None
            }
            RunEvent::AttemptSuspended { attempt, .. } => {
                self.has_ended |= *attempt == self.attempt
            }
            // A run can end a step as killed without a report.
            RunEvent::StepEnded { state, .. } if self.is_newest && !self.given_up => {
                self.has_ended |= *state != StepState::Killed;
            }
            RunEvent::LateUpdate {
                attempt, update, ..
            } if *attempt == self.attempt => self.has_ended |= *update != LateReport::Alive,
            _ => {}
        }
    }
}
