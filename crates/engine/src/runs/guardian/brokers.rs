//! Starts the brokers of a shard's pools, and implements what the engine does for them.

use std::sync::Arc;

use actix::prelude::*;
use meson_actors::BoxError;
use meson_broker::{BrokerContext, BrokerHost, BrokerLink};
use meson_consensus::{Shard, Term};
use meson_core::ids::TaskId;
use meson_core::version::ClusterVersion;
use tracing::error;

use super::Guardian;
use crate::foundation::layout::ShardKey;
use crate::machine::{self, Command, Reader, Response};
use crate::runs::attempts::IsWanted;
use crate::runs::node::Node;

/// The pause between two attempts to start a broker doubles this many times: from 50 ms to 100 s.
const PAUSE_DOUBLINGS: u32 = 11;

impl Guardian {
    /// Starts the brokers of all pools that belong to this shard.
    pub(super) fn start_brokers(&self, term: Term, ctx: &mut Context<Self>) {
        let factory = self.node.options().brokers.as_ref();
        for pool in factory.map(|factory| factory.pools()).unwrap_or_default() {
            if self.node.layout().shard_of(&self.node.pool_key(&pool)) == self.shard.id() {
                self.start_broker(pool, term, 0, ctx);
            }
        }
    }

    /// Starts the broker of a pool. If that fails, tries again after a pause that grows with each
    /// failure.
    fn start_broker(&self, pool: String, term: Term, failures: u32, ctx: &mut Context<Self>) {
        let team = self.team.as_ref().filter(|team| team.term == term);
        let (Some(factory), Some(team)) = (&self.node.options().brokers, team) else {
            return;
        };
        let host = Host {
            pool: pool.clone(),
            term,
            node: self.node.clone(),
            shard: self.shard.clone(),
        };
        let context = BrokerContext {
            pool: pool.clone(),
            clock: Arc::clone(&self.node.options().clock),
            metrics: self.node.metrics().broker.clone(),
            host: Arc::new(host),
        };
        if let Err(error) = factory.start(&team.supervisor, context) {
            let pause = self.node.timing().broker_retry * (1 << failures.min(PAUSE_DOUBLINGS));
            error!(%pool, %error, ?pause, "cannot start the pool's broker, trying again");
            ctx.run_later(pause, move |guardian, ctx| {
                guardian.start_broker(pool, term, failures + 1, ctx);
            });
        }
    }
}

/// Connects the broker of one pool to the engine, for one term of its shard.
struct Host {
    pool: String,
    /// Commits of the broker are rejected when this term is over.
    term: Term,
    node: Node,
    shard: Shard,
}

#[async_trait::async_trait]
impl BrokerHost for Host {
    async fn framework_id(&self) -> Result<Option<String>, BoxError> {
        Ok(Reader::latest(&self.shard)
            .await?
            .framework_id(&self.pool)?)
    }

    async fn set_framework_id(&self, id: &str, replace: bool) -> Result<String, BoxError> {
        let command = Command::SetFrameworkId {
            pool: self.pool.clone(),
            id: id.to_owned(),
            replace,
        };
        match machine::propose(&self.shard, self.term, &command).await? {
            Response::FrameworkId(stored) => Ok(stored),
            other => Err(other.unexpected("store the pool's framework id").into()),
        }
    }

    async fn is_wanted(&self, task: &TaskId) -> Result<bool, BoxError> {
        let call = IsWanted { task: task.clone() };
        Ok(self.node.call(&ShardKey::run(&task.run), call).await?)
    }

    fn publish(&self, link: Option<BrokerLink>) {
        self.node.brokers().publish(&self.pool, link);
    }

    fn publish_session(&self, session: bool) {
        self.node.brokers().publish_session(&self.pool, session);
    }

    fn publish_lack_of_agents(&self, lacks: bool) {
        let lacks = lacks && self.node.peer_table().version() >= Some(ClusterVersion::V4);
        self.node
            .brokers()
            .publish_lack_of_agents(&self.pool, lacks);
    }

    fn restarted(&self) {
        self.node.metrics().restarted("broker");
    }
}
