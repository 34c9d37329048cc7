//! The brokers of all pools, as seen from this coordinator, and the choice between pools.
//!
//! ```text
//!   step actors ──► BrokerDirectory ──► broker on this coordinator
//!                          │
//!                          └──► RemoteBroker ── stream ──► broker_connection ──► broker on another coordinator
//! ```
//!
//! The broker of a pool runs on the coordinator that leads the pool's shard. Step actors on all
//! coordinators need it.
//!
//! * [`directory`]: the current address of each pool's broker. Step actors watch it, so they notice
//!   a restart.
//! * [`remote_broker`]: the client side of a broker on another coordinator; [`broker_connection`]:
//!   its server side; [`messages`]: their protocol; [`flow`]: their flow control.
//! * [`reachability`]: whether a pool can be used from here, and since when not.
//! * [`regions`]: refuses steps whose regions have no pool.
//! * [`route`]: the pools that an attempt may use, and when it moves to the next one.
//!
//! Nothing here is durable. If a stream breaks, step actors send their requests again, and the task
//! id identifies them.

pub(crate) mod broker_connection;
mod directory;
mod flow;
pub(crate) mod messages;
mod reachability;
mod regions;
pub(crate) mod remote_broker;
mod route;

pub(crate) use self::directory::{BrokerDirectory, LocalBroker};
pub(crate) use self::reachability::Reachability;
pub(crate) use self::route::{Decision, Route};
