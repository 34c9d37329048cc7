//! Selects the store in which a search for logs begins, and tells the followers of a run which logs have changed.

use std::time::Duration;

use meson_core::ids::{RunId, TaskId};
use meson_core::run::RunState;
use tokio::time::{Instant, timeout};

use super::Engine;
use crate::actors::ActorLeader;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::log_news::{ChangedLogs, LogPosition};
use crate::routing::{Leader, ShardCall, shard_call};
use crate::runs::attempts::IsWanted;

/// Without an answer in this time, it is faster to ask all stores.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

impl Engine {
    /// Returns the home region of a run. Empty: it has none.
    #[must_use]
    pub fn home_of_run(&self, run: &RunId) -> String {
        let shard = self.node.shard_of(&ShardKey::run(run));
        self.node.home_of(shard).unwrap_or_default()
    }

    /// Returns whether an attempt has surely not ended. After its end, any store can have the mark that its log is incomplete.
    #[boxed]
    pub async fn is_writing_logs(&self, task: &TaskId) -> bool {
        let Some(shard) = self.node.shard_at(&ShardKey::run(&task.run)) else {
            return false;
        };
        let call = IsWanted { task: task.first() };
        let is_live = self.node.call_unless_lost(&shard, call, ANSWER_WITHIN);
        is_live.await.unwrap_or(false)
    }

    /// Wakes the followers of a task's run. If this fails, they get the new bytes with the next ones, or at the end of the attempt.
    #[boxed]
    pub async fn log_has_grown(&self, task: TaskId) {
        if let Some(shard) = self.node.shard_at(&ShardKey::run(&task.run)) {
            let noted = self
                .node
                .call_unless_lost(&shard, NoteLog { task }, ANSWER_WITHIN);
            let _ = noted.await;
        }
    }

    /// Returns the tasks whose logs may have changed after a position. If there is none, waits for one, or for the end of the run.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    #[boxed]
    pub async fn changed_logs(
        &self,
        run: &RunId,
        after: Option<LogPosition>,
        wait: Duration,
    ) -> Result<ChangedLogs, EngineError> {
        let (key, run) = (ShardKey::run(run), run.clone());
        self.node.ask(&key, AwaitLogs { run, after, wait }).await
    }
}

shard_call! {
    struct NoteLog {
        task: TaskId,
    };
}

impl ShardCall for NoteLog {
    const ACTION: &'static str = "announce a part of a log";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        leader.node.log_news().add(&self.task);
        Ok(())
    }
}

shard_call! {
    struct AwaitLogs {
        run: RunId,
        after: Option<LogPosition>,
        wait: Duration,
    } -> ChangedLogs;
}

impl ShardCall<ActorLeader> for AwaitLogs {
    const ACTION: &'static str = "wait for logs";

    fn wait(&self) -> Duration {
        self.wait
    }

    async fn serve(self, leader: ActorLeader) -> Result<ChangedLogs, EngineError> {
        let (node, run) = (&leader.node, &self.run);
        let (mut commits, mut logs) = (
            node.updates().subscribe(run),
            node.log_news().subscribe(run),
        );
        let until = Instant::now() + self.wait.min(node.timing().long_poll);
        loop {
            let has_ended = {
                let reader = leader.read().await?;
                reader.existing_header(run)?;
                reader.status(run)?.unwrap_or_default().state != RunState::Running
            };
            if has_ended {
                // This listing is the last one, so it must show which logs are incomplete.
                let _ = timeout(ANSWER_WITHIN, node.cleanup().marks_written()).await;
            }
            let changed = node.log_news().after(run, leader.term, self.after);
            let has_news = changed.tasks.as_ref().is_none_or(|it| !it.is_empty());
            let change = async {
                tokio::select! {
                    () = commits.changed() => {}
                    () = logs.changed() => {}
                }
            };
            if has_ended || has_news || !leader.wait_for(change, until).await? {
                return Ok(changed);
            }
        }
    }
}
