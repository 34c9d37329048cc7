//! Messages between the client and the server of a remote broker. See
//! [`messages`](meson_broker::messages) of the broker for their meaning.
//!
//! The names of variants and fields are part of the protocol with the previous release.

use std::mem::discriminant;

use meson_broker::messages::{Acknowledge, Confirm, Signal};
use meson_core::ids::TaskId;
use meson_core::matching::Shape;
use meson_core::run::Allocation;
use meson_core::run::Seat;
use meson_core::run::backlog::Backlog;
use meson_core::units::Timestamp;
use meson_protocol::backup::Part;
use serde::{Deserialize, Serialize};

use super::flow::Outgoing;

/// The first message of a stream between coordinators.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Opening {
    /// Connects to the broker of a pool.
    Broker { pool: String },
    /// Requests a copy of a shard, for a coordinator without a replica.
    Backup {
        shard: u16,
        part: Part,
        unconfirmed: bool,
    },
}

/// From a step actor to the broker.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum ToBroker {
    Enqueue(Box<Request>),
    Confirm(Confirm),
    Adopt {
        task: TaskId,
        agent: Seat,
        claim: Option<Box<Allocation>>,
        term: u64,
    },
    Kill {
        task: TaskId,
        agent: Option<Seat>,
    },
    Acknowledge(Acknowledge),
    /// The attempt has no step actor on this coordinator any more.
    Unheard {
        task: TaskId,
    },
}

/// [`Enqueue`](meson_broker::messages::Enqueue) without its observer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) task: TaskId,
    pub(super) shape: Shape,
    pub(super) deadline: Option<Timestamp>,
    pub(super) owner: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) backlog: Option<Backlog>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_recount: bool,
    pub(super) term: u64,
}

/// From the broker to step actors.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum FromBroker {
    /// The broker is ready for messages. Sent first.
    Up,
    /// Whether the broker has a session with the resource manager.
    Session(bool),
    /// The broker has a session, but no agents.
    NoAgents,
    Signal(Signal),
}

impl Outgoing for ToBroker {
    fn task(&self) -> Option<&TaskId> {
        Some(match self {
            Self::Enqueue(request) => &request.task,
            Self::Confirm(Confirm { task, .. })
            | Self::Adopt { task, .. }
            | Self::Kill { task, .. }
            | Self::Acknowledge(Acknowledge { task, .. })
            | Self::Unheard { task } => task,
        })
    }

    fn replaces(&self, earlier: &Self) -> bool {
        self == earlier
    }
}

impl Outgoing for FromBroker {
    fn task(&self) -> Option<&TaskId> {
        match self {
            Self::Signal(signal) => Some(signal.task()),
            Self::Up | Self::Session(_) | Self::NoAgents => None,
        }
    }

    fn replaces(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Signal(Signal::Update(new)), Self::Signal(Signal::Update(old))) => new == old,
            // Of each other kind, only the newest signal counts.
            (Self::Signal(new), Self::Signal(old)) => discriminant(new) == discriminant(old),
            (Self::Session(_) | Self::NoAgents, Self::Session(_) | Self::NoAgents) => true,
            _ => false,
        }
    }
}
