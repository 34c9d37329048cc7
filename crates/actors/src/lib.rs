//! Supervision for actix actors, after Erlang/OTP.
//!
//! actix catches a panic in a handler but does not restart the actor. Its own `Supervisor` reacts
//! only to `ctx.stop()`, and keeps the *same* state. This crate replaces a crashed actor by a new
//! one with **fresh** state. If an actor crashes too often, its supervisor gives up and the parent
//! decides.
//!
//! # How messages and crashes pass through the crate
//!
//! ```text
//!  ChildRef::send ──► mailbox (bounded; survives restarts) ──► Handler<M>
//!                                                              │ one tokio task per incarnation
//!  supervisor task ◄── end of that task: normal, panic, abort ◄┘
//!        │
//!        ├─ restart: the factory builds the next incarnation
//!        ├─ end: the child is removed; its senders get `Gone`
//!        └─ too many restarts: stop all children, then crash the actor that owns the supervisor
//! ```
//!
//! * [`ChildSpec`]: key, [`Restart`] policy, factory, mailbox size and grace period of a child. The
//!   factory is async and may fail; it usually loads the state from the store. An error or a panic
//!   in it counts as a crash.
//! * [`Supervisor`]: starts children, restarts crashed ones within a limit ([`Intensity`]), and
//!   stops them in reverse order of start.
//! * [`ChildRef`]: the handle for senders. It stays valid when the child restarts.
//! * [`Scope`]: the argument of the factory. [`Scope::supervisor`] makes a supervisor that belongs
//!   to this incarnation. It is stopped *before* the next incarnation starts. If it gives up, the
//!   incarnation crashes.
//!
//! Actors run with `spawn_local` on the thread of their supervisor. A [`Spawner`] chooses that
//! thread.
//!
//! # Limits
//!
//! * Messages that are sent to actix's own `Addr` bypass the bounded mailbox.
//! * A handler that blocks its thread blocks all actors on that thread.
//! * A restart follows at once. If a pause is needed, the factory can sleep.
//!
//! # Example
//!
//! ```
//! use actix::prelude::*;
//! use meson_actors::{ChildSpec, Restart, Supervisor, SupervisorOptions};
//!
//! struct Counter(u64);
//! impl Actor for Counter {
//!     type Context = Context<Self>;
//! }
//!
//! #[derive(Message)]
//! #[rtype(result = "u64")]
//! struct Add(u64);
//! impl Handler<Add> for Counter {
//!     type Result = u64;
//!     fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
//!         self.0 = self.0.checked_add(n).unwrap(); // an overflow crashes the actor
//!         self.0
//!     }
//! }
//!
//! # let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
//! # tokio::task::LocalSet::new().block_on(&runtime, async {
//! let supervisor = Supervisor::start(SupervisorOptions::new("counters"));
//! let counter = supervisor.start_child(
//!     ChildSpec::new("hits", |_scope| async { Ok(Counter(0)) }).restart(Restart::Permanent),
//! )?;
//! assert_eq!(counter.send(Add(2)).await?, 2);
//!
//! let crashed = counter.send(Add(u64::MAX)).await.unwrap_err();
//! assert!(crashed.is_retryable());
//! assert_eq!(counter.send(Add(1)).await?, 1, "a new incarnation, fresh state");
//!
//! supervisor.shutdown().await;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Modules
//!
//! An import points only down this list: `supervisor`, `child`, `spawner`, `error`, `key`.

mod child;
mod error;
mod key;
mod spawner;
mod supervisor;

pub use child::{ChildRef, ChildSpec, Phase, Recipient, Restart, Scope};
pub use error::{BoxError, EndReason, Failure, SendError, StartError, crash};
pub use key::ChildKey;
pub use spawner::{ArbiterSpawner, LocalSpawner, Spawner, SpawnerTask};
pub use supervisor::{Event, Intensity, Observer, Supervisor, SupervisorOptions, SupervisorState};
