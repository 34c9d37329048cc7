//! Requests of executors about their tasks.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_broker::messages::Signal;
use meson_core::ids::TaskId;
use meson_core::residency::Residency;
use meson_core::run::journal::Request;
use meson_core::run::{Gathered, SavedFolder};
use meson_core::search::{Logged, Score};
use meson_core::units::Timestamp;
use meson_protocol::calls::{Answer, Exchange};
use meson_protocol::task::{ExecutorMessage, TrainingState};
use meson_protocol::token::Secret;
use serde_json::{Value, json};

use super::Engine;
use crate::actors::calls::attempts::{JoinGang, LeaveFiles, MarkReport, TellStep};
use crate::actors::calls::dynamic::CallSteps;
use crate::actors::calls::training::Save;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::digests_in;
use crate::runs::attempts::{AttemptAccess, ReadAccess, ReadPool};
use crate::runs::earlier::journals;

impl Engine {
    /// Returns the URLs of the coordinators, in the order in which the executor of a task should try them.
    #[boxed]
    pub async fn urls_for(&self, task: TaskId, residency: &Residency) -> Vec<String> {
        let mut pool = String::new();
        if self.node.has_regional_pools()
            && let Some(shard) = self.node.shard_at(&ShardKey::run(&task.run))
        {
            // Without an answer, only the order is worse.
            let (call, limit) = (ReadPool { task: task.clone() }, Duration::from_secs(1));
            let read = self.node.call_unless_lost(&shard, call, limit);
            pool = read.await.unwrap_or_default();
        }
        self.node.urls(Some((&task, &pool)), residency)
    }

    /// Returns what an attempt may read. `None`: the attempt has ended or does not exist.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn attempt(&self, task: &TaskId) -> Result<Option<AttemptAccess>, EngineError> {
        self.access(task, false).await
    }

    /// Does the same for a request that appends to a log, which is allowed for two hours after the end.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn attempt_for_log(
        &self,
        task: &TaskId,
    ) -> Result<Option<AttemptAccess>, EngineError> {
        self.access(task, true).await
    }

    async fn access(
        &self,
        task: &TaskId,
        for_log: bool,
    ) -> Result<Option<AttemptAccess>, EngineError> {
        let call = ReadAccess {
            task: task.clone(),
            for_log,
        };
        self.node.call(&ShardKey::run(&task.run), call).await
    }

    /// Records that a task has stored the text of its report, so that clients know of it.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn report_written(&self, task: TaskId) -> Result<(), EngineError> {
        let key = ShardKey::run(&task.run);
        self.node.ask(&key, MarkReport { task }).await
    }

    /// Records the files of a task that ends without a success.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn leave_files(&self, task: TaskId, folder: SavedFolder) -> Result<(), EngineError> {
        let key = ShardKey::run(&task.run);
        self.node.ask(&key, LeaveFiles { task, folder }).await
    }

    /// Commits the folder of a task for the checkpoint with this number, and the score and the epochs of a trial.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn save_training(
        &self,
        task: TaskId,
        folder: Option<(u32, SavedFolder)>,
        score: Option<Score>,
        logged: Option<Vec<Logged>>,
        reads: Option<Box<meson_core::run::Reads>>,
    ) -> Result<TrainingState, EngineError> {
        let key = ShardKey::run(&task.run);
        self.node
            .ask(
                &key,
                Save {
                    task,
                    folder,
                    score,
                    logged,
                    reads,
                },
            )
            .await
    }

    /// Commits a request of a dynamic function, and returns the news in its journal. `None`: the task is not its current attempt.
    ///
    /// # Errors
    /// The call is invalid, or the run's shard is unavailable.
    #[boxed]
    pub async fn call_steps(
        &self,
        task: TaskId,
        entered_at: Option<Timestamp>,
        mut exchange: Exchange,
    ) -> Result<Option<Answer>, EngineError> {
        if let Some(Request::Define { callee, .. }) = &mut exchange.request {
            Box::pin(self.complete_callee(&task.run, callee)).await?;
            Box::pin(self.resolve_names(&task.run, callee)).await?;
        }
        let earlier = exchange.earlier.take();
        let call = CallSteps {
            task: task.clone(),
            entered_at,
            exchange,
        };
        let mut page = self.node.ask(&ShardKey::run(&task.run), call).await?;
        if let (Some(page), Some((back, seen))) = (&mut page, earlier) {
            page.earlier = Box::pin(journals::read(&self.node, &task.run, back, seen)).await?;
        }
        Ok(page.map(|page| {
            let results = Vec::from_iter(page.entries.iter().map(|(_, result)| json!(result)));
            let grants = self.grants_for(&task, &results);
            Answer { page, grants }
        }))
    }

    /// Returns the grants with which an attempt reads what these values refer to.
    pub(super) fn grants_for(&self, task: &TaskId, values: &[Value]) -> BTreeMap<String, Secret> {
        let json = serde_json::to_vec(values).unwrap_or_default();
        let digests = digests_in(&json).map(|it| it.to_string());
        let all = digests.chain(Gathered::all_in(values).into_iter().map(|it| it.id()));
        all.map(|it| (it.clone(), self.node.secret().grant(task, &it)))
            .collect()
    }

    /// Passes on a message of an executor about its task. It may get lost.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn task_message(&self, message: ExecutorMessage) -> Result<(), EngineError> {
        let Some(signal) = Signal::of_message(message) else {
            return Ok(());
        };
        let key = ShardKey::run(&signal.task().run);
        self.node.ask(&key, TellStep { signal }).await
    }

    /// Notes the address of a task of a gang. Returns the addresses of all its tasks by rank, or nothing if some are unknown.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn join_gang(&self, task: TaskId, host: String) -> Result<Vec<String>, EngineError> {
        let key = ShardKey::run(&task.run);
        self.node.ask(&key, JoinGang { task, host }).await
    }
}
