//! The interface between a broker and the engine: the engine starts brokers and sends messages to them, and a broker reads and
//! stores its state through the engine.

use std::sync::Arc;

use actix::prelude::*;
use async_trait::async_trait;
use meson_actors::{BoxError, ChildRef, Phase, Supervisor};
use meson_core::clock::SharedClock;
use meson_core::ids::TaskId;
use meson_core::units::Duration;

use crate::messages::{
    Acknowledge, Adopt, Confirm, Enqueue, Explain, Kill, Look, Reset, Unheard, Work,
};
use crate::metrics::BrokerMetrics;

/// Mailbox size of a broker. A loop with many iterations sends thousands of requests at once. The messages
/// of step actors may exceed it, because the number of attempts bounds them.
pub const MAILBOX: usize = 65_536;

/// Addresses for a broker's messages. They lead to one incarnation of the broker, or to an actor that
/// forwards the messages to another coordinator.
#[derive(Clone)]
pub struct BrokerLink {
    pub enqueue: Recipient<Enqueue>,
    pub confirm: Recipient<Confirm>,
    pub adopt: Recipient<Adopt>,
    pub kill: Recipient<Kill>,
    pub acknowledge: Recipient<Acknowledge>,
    pub unheard: Recipient<Unheard>,
    pub explain: Recipient<Explain>,
    pub look: Recipient<Look>,
    pub reset: Recipient<Reset>,
    pub work: Recipient<Work>,
}

impl<A> From<Addr<A>> for BrokerLink
where
    A: Actor<Context = Context<A>>
        + Handler<Enqueue>
        + Handler<Confirm>
        + Handler<Adopt>
        + Handler<Kill>
        + Handler<Acknowledge>
        + Handler<Unheard>
        + Handler<Explain>
        + Handler<Look>
        + Handler<Reset>
        + Handler<Work>,
{
    /// Returns a link to an actor that takes all messages for a broker.
    fn from(addr: Addr<A>) -> Self {
        Self {
            enqueue: addr.clone().recipient(),
            confirm: addr.clone().recipient(),
            adopt: addr.clone().recipient(),
            kill: addr.clone().recipient(),
            acknowledge: addr.clone().recipient(),
            unheard: addr.clone().recipient(),
            explain: addr.clone().recipient(),
            look: addr.clone().recipient(),
            reset: addr.clone().recipient(),
            work: addr.recipient(),
        }
    }
}

/// Starts brokers. The binary gives it to the engine, because the binary knows the configured pools.
pub trait BrokerFactory: Send + Sync + 'static {
    /// Returns the names of all pools. Every coordinator of a cluster has the same ones.
    fn pools(&self) -> Vec<String>;

    /// Returns the region of a pool, if it has one.
    fn region(&self, pool: &str) -> Option<String> {
        let _ = pool;
        None
    }

    /// Returns how long the workers of a pool take attempts. `None`: it has no workers.
    fn worker_life(&self, pool: &str) -> Option<Duration> {
        let _ = pool;
        None
    }

    /// Starts the broker of `context.pool` as a child of `supervisor`, on the current thread, and
    /// passes the child to [`BrokerContext::publish`].
    ///
    /// # Errors
    /// The broker cannot start. The engine tries again after a pause.
    fn start(&self, supervisor: &Supervisor, context: BrokerContext) -> Result<(), BoxError>;
}

/// Services of the engine for the broker of one pool.
#[async_trait]
pub trait BrokerHost: Send + Sync + 'static {
    /// Returns the stored id under which the resource manager knows this pool, if there is one.
    ///
    /// # Errors
    /// The state cannot be read now.
    async fn framework_id(&self) -> Result<Option<String>, BoxError>;

    /// Stores the id under which the resource manager knows this pool, and returns the stored id.
    /// An id that exists already is kept unless `replace` is set.
    ///
    /// # Errors
    /// The id could not be committed: another coordinator leads the shard and runs the broker.
    async fn set_framework_id(&self, id: &str, replace: bool) -> Result<String, BoxError>;

    /// Stores the name of the resource manager for these settings. An existing one is kept unless `replace` is set. Returns the stored name.
    ///
    /// # Errors
    /// As for [`set_framework_id`](Self::set_framework_id).
    async fn keep_identity(
        &self,
        _settings: &str,
        name: &str,
        _replace: bool,
    ) -> Result<String, BoxError> {
        Ok(name.to_owned())
    }

    /// Returns whether the attempt's run still needs it. The broker kills running tasks that no run needs.
    ///
    /// # Errors
    /// The run cannot be read now. The broker must leave the task alone.
    async fn is_wanted(&self, task: &TaskId) -> Result<bool, BoxError>;

    /// Makes the broker's current incarnation known to step actors. `None`: there is none.
    fn publish(&self, link: Option<BrokerLink>);

    /// Reports whether the broker has a session with the resource manager.
    fn publish_session(&self, session: bool);

    /// Reports whether attempts wait although the broker knows no agent.
    fn publish_lack_of_agents(&self, lacks: bool);

    /// Counts a restart of the broker.
    fn restarted(&self);
}

/// The environment of a broker.
#[derive(Clone)]
pub struct BrokerContext {
    /// Name of the pool that the broker serves.
    pub pool: String,
    /// Wall time.
    pub clock: SharedClock,
    /// Metrics of all brokers of this coordinator.
    pub metrics: BrokerMetrics,
    /// The engine.
    pub host: Arc<dyn BrokerHost>,
}

impl BrokerContext {
    /// Publishes the child's current incarnation until the child ends. Must be called on the child's
    /// thread.
    pub fn publish<A: Actor<Context = Context<A>>>(&self, child: &ChildRef<A>)
    where
        BrokerLink: From<Addr<A>>,
    {
        let mut phases = child.watch();
        let host = Arc::clone(&self.host);
        // It ends with the child, and has no state that a panic could lose.
        tokio::task::spawn_local(async move {
            loop {
                let (link, gone) = match &*phases.borrow_and_update() {
                    Phase::Running { addr, incarnation } => {
                        if *incarnation > 1 {
                            host.restarted();
                        }
                        (Some(BrokerLink::from(addr.clone())), false)
                    }
                    Phase::Starting { .. } | Phase::Down => (None, false),
                    Phase::Gone(_) => (None, true),
                };
                host.publish(link);
                if gone || phases.changed().await.is_err() {
                    break;
                }
            }
            host.publish(None);
        });
    }
}
