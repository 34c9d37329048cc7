//! Calls to the leader of a shard, on this coordinator or on another one.
//!
//! ```text
//!   Node::call ──► leader is here ─────────────────────────────► ShardCall::serve
//!        │                                                             ▲
//!        └───────► leader is elsewhere ── PeerCall ──► Engine::answer ─┘
//! ```
//!
//! To add a call, declare it with [`shard_call!`] next to the code that uses it, and implement [`ShardCall`].
//! If it needs actors, implement `ShardCall<ActorLeader>`, and send it with `ActorNode::ask`.
//!
//! A call is repeated until a leader has answered or its time limit is over. So all calls must be
//! idempotent: runs have ids, and bundles and artifacts have names.
//!
//! [`Node::read`] serves a [`ReadCall`] from a replica in this region; see [`replicas`].

mod declare;
pub(crate) mod inbox;
mod leader;
mod leases;
pub(crate) mod log_news;
mod message;
pub(crate) mod node;
mod offers;
mod publish;
mod read;
mod receive;
mod replicas;
mod send;
pub(crate) mod updates;
pub(crate) mod version;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::declare::{on_replicas, shard_call};
pub(crate) use self::leader::{Leader, moved};
pub(crate) use self::message::{DONE, Declared, ReceivedCall};
pub(crate) use self::node::Node;
pub(crate) use self::read::{OnReplicas, ReadCall};
pub(crate) use self::receive::{Handler, Serve, receive};
pub(crate) use self::send::ShardCall;

/// A reply with JSON values. It travels as JSON text (see [`meson_core::json`]).
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(transparent, bound = "T: Serialize + DeserializeOwned")]
pub(crate) struct Json<T>(#[serde(with = "meson_core::json")] pub(crate) T);
