//! Shows pools, and passes requests of operators and workers to their brokers.

use std::time::Duration;

use futures::future::join_all;
use meson_broker::messages::{Look, Reset, WORKER_WAITS, Work};
use meson_core::ids::TaskId;
use meson_protocol::api::PoolView;
use meson_protocol::worker::{WorkerAnswer, WorkerRequest};

use super::Engine;
use crate::actors::ActorLeader;
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, similar};
use crate::routing::{ShardCall, shard_call};

/// Time limit for each pool when all pools are shown.
const SHOW_TIMEOUT: Duration = Duration::from_secs(2);

impl Engine {
    /// Returns all pools. If a broker is unavailable, the view of its pool contains the problem.
    #[boxed]
    pub async fn pools(&self) -> Vec<PoolView> {
        let factory = self.node.options().brokers.as_ref();
        let names = factory.map(|factory| factory.pools()).unwrap_or_default();
        let views = names.into_iter().map(|name| async move {
            let view = self.pool_view(&name, false, SHOW_TIMEOUT).await;
            view.unwrap_or_else(|error| PoolView {
                problem: Some(error.to_string()),
                name,
                ..PoolView::default()
            })
        });
        join_all(views).await
    }

    /// Resumes launches in a pool that were paused after too many losses.
    ///
    /// # Errors
    /// The pool does not exist, or its broker is unavailable.
    #[boxed]
    pub async fn release_pool(&self, name: &str) -> Result<PoolView, EngineError> {
        self.check_pool(name)?;
        self.pool_view(name, true, self.node.timing().call).await
    }

    /// Kills all tasks of a pool and removes its framework from the resource manager. The pool
    /// starts again with a new framework, and steps that were running start again.
    ///
    /// # Errors
    /// The pool does not exist, its broker is unavailable, or the resource manager does not remove
    /// the framework.
    #[boxed]
    pub async fn reset_pool(&self, name: &str) -> Result<PoolView, EngineError> {
        self.check_pool(name)?;
        let call = ResetPool {
            pool: name.to_owned(),
        };
        self.node.ask(&self.node.pool_key(name), call).await?;
        self.pool_view(name, false, self.node.timing().call).await
    }

    /// Passes the success of a worker's attempt to its broker, and returns what the worker does next.
    ///
    /// # Errors
    /// The pool does not exist, or its broker is unavailable.
    #[boxed]
    pub async fn work(
        &self,
        worker: TaskId,
        request: WorkerRequest,
    ) -> Result<WorkerAnswer, EngineError> {
        self.check_pool(&request.pool)?;
        let key = self.node.pool_key(&request.pool);
        self.node.ask(&key, AskForWork { worker, request }).await
    }

    fn check_pool(&self, name: &str) -> Result<(), EngineError> {
        let factory = self.node.options().brokers.as_ref();
        let names = factory.map(|factory| factory.pools()).unwrap_or_default();
        if !names.iter().any(|known| known == name) {
            return Err(EngineError::PoolNotFound {
                pool: name.to_owned(),
                similar: similar(name, names.iter().map(String::as_str)),
            });
        }
        Ok(())
    }

    async fn pool_view(
        &self,
        name: &str,
        release_brake: bool,
        limit: Duration,
    ) -> Result<PoolView, EngineError> {
        let call = ShowPool {
            pool: name.to_owned(),
            release_brake,
        };
        let unavailable = |reason: &str| EngineError::Unavailable {
            action: ShowPool::ACTION,
            reason: reason.to_owned(),
        };
        let shard = self.node.shard_at(&self.node.pool_key(name));
        let shard = shard.ok_or_else(|| unavailable("this coordinator has no shards"))?;
        let call = self.node.attach(call);
        let view = self.node.call_shard_within(&shard, call, limit).await?;
        let mut view = view.ok_or_else(|| unavailable("its broker is starting"))?;
        if self.node.is_pool_closed(&self.node.topology(), name) {
            view.remarks
                .push("the pool is retired, and takes no new attempts".to_owned());
        }
        Ok(PoolView {
            shard: Some(shard.id().get()),
            ..view
        })
    }
}

shard_call! {
    /// Asks the broker of a pool for the state of the pool. The reply is `None` while the broker is
    /// starting.
    pub(super) struct ShowPool as Pool {
        pool: String,
        /// Whether to resume paused launches.
        release_brake: bool,
    } -> Option<PoolView>;
}

impl ShardCall<ActorLeader> for ShowPool {
    const ACTION: &'static str = "show the pool";

    async fn serve(self, leader: ActorLeader) -> Result<Option<PoolView>, EngineError> {
        // The broker of a leader without a majority is still connected, but starts nothing.
        leader.read().await?;
        let Some(broker) = leader.node.brokers().current(&self.pool) else {
            return Ok(None);
        };
        let release_brake = self.release_brake;
        let view = broker.look.send(Look { release_brake }).await;
        Ok(view.ok().flatten())
    }
}

shard_call! {
    pub(super) struct ResetPool {
        pool: String,
    };
}

impl ShardCall<ActorLeader> for ResetPool {
    const ACTION: &'static str = "reset the pool";

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        let unavailable = |reason: String| EngineError::Unavailable {
            action: Self::ACTION,
            reason,
        };
        let broker = leader.node.brokers().current(&self.pool);
        let broker = broker.ok_or_else(|| unavailable("its broker is starting".to_owned()))?;
        let reset = broker.reset.send(Reset).await;
        match reset.map_err(|error| unavailable(error.to_string()))? {
            Ok(_) => Ok(()),
            Err(reason) => Err(EngineError::BadInput {
                action: Self::ACTION,
                reason,
                remedy: "no task was killed; an operator of the resource manager can remove the framework \
                         that `mesonctl pool` shows"
                    .to_owned(),
            }),
        }
    }
}

shard_call! {
    pub(super) struct AskForWork {
        worker: TaskId,
        request: WorkerRequest,
    } -> WorkerAnswer as Work;
}

impl ShardCall<ActorLeader> for AskForWork {
    const ACTION: &'static str = "find work for the worker";

    fn wait(&self) -> Duration {
        WORKER_WAITS
    }

    async fn serve(self, leader: ActorLeader) -> Result<WorkerAnswer, EngineError> {
        let unavailable = |reason: String| EngineError::Unavailable {
            action: Self::ACTION,
            reason,
        };
        let Self { worker, request } = self;
        let broker = leader.node.brokers().current(&request.pool);
        let broker = broker.ok_or_else(|| unavailable("its broker is starting".to_owned()))?;
        let answer = broker.work.send(Work { worker, request }).await;
        answer.map_err(|error| unavailable(error.to_string()))
    }
}
