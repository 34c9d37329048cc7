//! Calls that read the state of a run, or wait for its end.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_core::ids::RunId;
use meson_core::run::view::PauseView;
use meson_core::run::{RunHeader, RunState, RunStatus};
use meson_core::units::Timestamp;
use meson_protocol::api::RunSummary;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::layout::ShardKey;
use crate::machine::{Reader, Stuck};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// The state of a stuck run in the API.
pub(crate) const STUCK: &str = "stuck";

shard_call! {
    /// Reads the attempt that runs this workflow as its step. `None`: a user submitted the run.
    pub(crate) struct ReadParent as Parent {
        pub(crate) run: RunId,
    } -> Option<String>;
}

impl ShardCall for ReadParent {
    const ACTION: &'static str = "find the caller of the run";

    async fn serve(self, leader: Leader) -> Result<Option<String>, EngineError> {
        let header = leader.read().await?.existing_header(&self.run)?;
        Ok(header.parent)
    }
}

shard_call! {
    /// Reads the entry of a run in the list of runs.
    pub(crate) struct ReadSummary as Summary {
        pub(crate) run: RunId,
    } -> RunSummary;
}

impl ShardCall for ReadSummary {
    const ACTION: &'static str = "show the run";

    async fn serve(self, leader: Leader) -> Result<RunSummary, EngineError> {
        summary(&leader.read().await?, &self.run)
    }
}

pub(crate) fn summary(reader: &Reader, run: &RunId) -> Result<RunSummary, EngineError> {
    Ok(RunInfo::read(reader, run, |_| false)?.summary())
}

/// Returns the summary of a run in any shard. `None`: the run does not exist.
pub(crate) async fn find(node: &Node, run: &RunId) -> Result<Option<RunSummary>, EngineError> {
    let call = ReadSummary { run: run.clone() };
    match node.call(&ShardKey::run(run), call).await {
        Ok(summary) => Ok(Some(summary)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The data about a run that lists and their filters need.
pub(crate) struct RunInfo {
    pub(crate) header: RunHeader,
    pub(crate) status: RunStatus,
    pub(crate) stuck: Option<Stuck>,
    pub(crate) shard: u16,
}

impl RunInfo {
    /// The header may lack the parameters that are not `needed`.
    pub(crate) fn read(
        reader: &Reader,
        run: &RunId,
        needed: impl Fn(&str) -> bool,
    ) -> Result<Self, EngineError> {
        let (header, status) = match reader.brief(run)? {
            Some(it) if !it.omitted.iter().any(|name| needed(name)) => (it.header, it.status),
            _ => (
                reader.existing_header(run)?,
                reader.status(run)?.unwrap_or_default(),
            ),
        };
        Ok(Self {
            header,
            status,
            stuck: reader.stuck(run)?,
            shard: reader.shard().get(),
        })
    }

    pub(crate) fn state(&self) -> &'static str {
        match self.stuck {
            Some(_) => STUCK,
            None => self.header.state_name(&self.status),
        }
    }

    pub(crate) fn summary(self) -> RunSummary {
        let state = self.state().to_owned();
        let Self {
            header,
            status,
            shard,
            ..
        } = self;
        let started_at = header.started_at(&status);
        let time = header.scheduled_at.map(|_| header.time().to_string());
        RunSummary {
            time,
            id: header.id,
            workflow: header.workflow,
            state,
            owner: header.owner,
            created_at: header.created_at.to_rfc3339(),
            started_at: started_at.map(Timestamp::to_rfc3339),
            finished_at: status.finished_at.map(Timestamp::to_rfc3339),
            retries: status.generation,
            shard,
            version: header.version,
            tags: header.tags,
            scheduled_at: header.scheduled_at.map(Timestamp::to_rfc3339),
            due_at: header.due_at.map(Timestamp::to_rfc3339),
            started_by: header.started_by,
            paused: status.paused.as_ref().map(PauseView::from),
        }
    }
}

shard_call! {
    /// Waits until a run has ended or is stuck, but at most for `wait`.
    pub(crate) struct AwaitEnd {
        pub(crate) run: RunId,
        pub(crate) wait: Duration,
        /// The step whose outputs the reply contains.
        #[serde(default)]
        pub(crate) outputs_of: Option<meson_core::ids::NodeId>,
    } -> RunEnd as Ended;
}

/// The state of a run after [`AwaitEnd`]. The run may still be running.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RunEnd {
    pub(crate) state: RunState,
    pub(crate) error: Option<String>,
    /// Set if the run is stuck.
    pub(crate) stuck: Option<String>,
    #[serde(default, with = "meson_core::json")]
    pub(crate) outputs: BTreeMap<String, serde_json::Value>,
}

impl ShardCall for AwaitEnd {
    const ACTION: &'static str = "wait for the run";

    fn wait(&self) -> Duration {
        self.wait
    }

    async fn serve(self, leader: Leader) -> Result<RunEnd, EngineError> {
        let run = &self.run;
        let mut changes = leader.node.updates().subscribe(run);
        let until = Instant::now() + self.wait.min(leader.node.timing().long_poll);
        loop {
            let end = {
                let reader = leader.read().await?;
                reader.existing_header(run)?;
                let status = reader.status(run)?.unwrap_or_default();
                RunEnd {
                    state: status.state,
                    error: status.error,
                    stuck: reader.stuck(run)?.map(|stuck| stuck.reason),
                    outputs: match self.outputs_of {
                        Some(step) => reader.outputs(run, step)?,
                        None => BTreeMap::new(),
                    },
                }
            };
            if end.state != RunState::Running
                || end.stuck.is_some()
                || !leader.next_change(&mut changes, until).await?
            {
                return Ok(end);
            }
        }
    }
}
