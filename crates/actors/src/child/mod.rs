//! One child: its mailbox, its incarnations and the handle for senders.
//!
//! ```text
//!  handle::ChildRef ──► state::Child ──► incarnation::Incarnation ──► the actor's handlers
//!                       mailbox, phase    one tokio task per life
//! ```
//!
//! * `spec`: how a child is started and restarted.
//! * `state`: the part that survives restarts. Senders, the running incarnation and the supervisor
//!   share it.
//! * `incarnation`: one life of the actor, from the call of its factory to its end.
//! * `message`: messages in the mailbox.
//! * `handle`: [`ChildRef`].
//!
//! This module imports only `error` and `key`. Supervisors are known to it as [`OwnedSupervisor`].

mod handle;
mod incarnation;
mod message;
mod recipient;
mod spec;
mod state;

pub use self::handle::ChildRef;
pub use self::incarnation::Scope;
pub(crate) use self::incarnation::shut_down_all;
pub use self::recipient::Recipient;
pub use self::spec::{ChildSpec, Restart};
pub use self::state::Phase;
pub(crate) use self::state::{AnyChild, Child, OwnedSupervisor};
