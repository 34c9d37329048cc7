//! Starts the brokers of a shard's pools, and implements what the engine does for them.

use std::sync::Arc;

use actix::prelude::*;
use meson_actors::BoxError;
use meson_backoff::Backoff;
use meson_broker::{BrokerContext, BrokerHost, BrokerLink};
use meson_consensus::{Shard, Term};
use meson_core::ids::TaskId;
use meson_core::units::Timestamp;
use tracing::error;

use super::{Guardian, step_down};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::topology::Topology;
use crate::machine::{self, Command, Reader, Response};
use crate::pools::LocalBroker;
use crate::routing::{Leader, Node, ShardCall, shard_call};
use crate::runs::attempts::IsWanted;

/// The pause between two attempts to start a broker grows by this factor: from 50 ms to 100 s.
const PAUSE_GROWTH: u32 = 2048;

impl Guardian {
    /// Starts the brokers of all pools that belong to this shard. If a change of the groups gives the shard other pools, the
    /// leader steps down, and the next term begins with those.
    pub(super) fn start_brokers(&self, term: Term, ctx: &mut Context<Self>) {
        let (node, shard) = (self.node.clone(), self.shard.clone());
        let all = node.options().brokers.iter().flat_map(|it| it.pools());
        let (keys, id) = (
            Vec::from_iter(all.map(|it| (node.pool_key(&it), it))),
            shard.id(),
        );
        let pools = move |topology: &Topology| {
            let here = keys.iter().filter(|(key, _)| topology.shard_of(key) == id);
            Vec::from_iter(here.map(|(_, pool)| pool.clone()))
        };
        let topology = node.topology();
        for pool in pools(&topology) {
            let host = Host {
                local: node.brokers().replace_local(&pool),
                pool,
                term,
                node: Node::clone(&node),
                shard: shard.clone(),
            };
            self.start_broker(Arc::new(host), 0, ctx);
        }
        let renewal = async move {
            let mut leadership = shard.leadership();
            let renew = async {
                node.topology_changes(&topology, pools).await;
                loop {
                    step_down(&shard).await;
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                biased;
                _ = leadership.wait_for(|now| now.term != term || !now.local) => {}
                () = renew => {}
            }
        };
        ctx.spawn(renewal.into_actor(self));
    }

    /// Starts the broker of a pool. If that fails, tries again after a pause that grows with each
    /// failure.
    fn start_broker(&self, host: Arc<Host>, failures: u32, ctx: &mut Context<Self>) {
        let team = self.team.as_ref().filter(|team| team.term == host.term);
        let (Some(factory), Some(team)) = (&self.node.options().brokers, team) else {
            return;
        };
        let context = BrokerContext {
            pool: host.pool.clone(),
            clock: Arc::clone(&self.node.options().clock),
            metrics: self.node.metrics().broker.clone(),
            host: Arc::<Host>::clone(&host),
        };
        let started = match self.node.can_serve(&host.pool) {
            true => factory.start(&team.supervisor, context),
            false => Err("only the coordinators of its region reach the pool".into()),
        };
        if let Err(error) = started {
            let first = self.node.timing().broker_retry;
            let pause = Backoff::new(first, first * PAUSE_GROWTH).delay_after(failures);
            error!(pool = %host.pool, %error, ?pause, "cannot start the pool's broker, trying again");
            ctx.run_later(pause, move |guardian, ctx| {
                guardian.start_broker(host, failures + 1, ctx);
            });
        }
    }
}

/// Connects the broker of one pool to the engine, for one term of its shard.
struct Host {
    pool: String,
    local: LocalBroker,
    /// Commits of the broker are rejected when this term is over.
    term: Term,
    node: Node,
    shard: Shard,
}

impl Host {
    async fn store(&self, pool: String, id: &str, replace: bool) -> Result<String, BoxError> {
        let id = id.to_owned();
        let command = Command::SetFrameworkId { pool, id, replace };
        match machine::propose(&self.shard, self.term, &command).await? {
            Response::FrameworkId(stored) => Ok(stored),
            other => Err(other.unexpected("store the pool's framework id").into()),
        }
    }
}

#[async_trait::async_trait]
impl BrokerHost for Host {
    async fn framework_id(&self) -> Result<Option<String>, BoxError> {
        let own = Reader::latest(&self.shard)
            .await?
            .framework_id(&self.pool)?;
        if own.is_some() {
            return Ok(own);
        }
        // A broker that has moved to another shard continues its session, and so keeps its tasks.
        let (topology, key) = (self.node.topology(), self.node.pool_key(&self.pool));
        let former = topology
            .layout
            .former(Timestamp(0))
            .map(|it| it.shard_of(&key));
        let former = former.filter(|it| *it != self.shard.id());
        for shard in Vec::from_iter(former.filter_map(|it| self.node.consensus().shard(it))) {
            let call = ReadFrameworkId {
                pool: self.pool.clone(),
            };
            if let Some(id) = self.node.call_shard(&shard, call).await? {
                return self.set_framework_id(&id, false).await.map(Some);
            }
        }
        Ok(None)
    }

    async fn set_framework_id(&self, id: &str, replace: bool) -> Result<String, BoxError> {
        self.store(self.pool.clone(), id, replace).await
    }

    async fn keep_identity(
        &self,
        settings: &str,
        name: &str,
        replace: bool,
    ) -> Result<String, BoxError> {
        // The name of a pool has no space.
        let key = format!("{} {settings}", self.pool);
        self.store(key, name, replace).await
    }

    async fn is_wanted(&self, task: &TaskId) -> Result<bool, BoxError> {
        let call = IsWanted { task: task.clone() };
        Ok(self.node.call(&ShardKey::run(&task.run), call).await?)
    }

    fn publish(&self, link: Option<BrokerLink>) {
        self.local.publish(link);
    }

    fn publish_session(&self, session: bool) {
        self.local.publish_session(session);
    }

    fn publish_lack_of_agents(&self, lacks: bool) {
        self.local.publish_lack_of_agents(lacks);
    }

    fn restarted(&self) {
        self.node.metrics().restarted("broker");
    }
}

shard_call! {
    struct ReadFrameworkId {
        pool: String,
    } -> Option<String>;
}

impl ShardCall for ReadFrameworkId {
    const ACTION: &'static str = "read the pool's framework id";

    async fn serve(self, leader: Leader) -> Result<Option<String>, EngineError> {
        leader.read().await?.framework_id(&self.pool)
    }
}
