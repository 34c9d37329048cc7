//! Clients for the scheduler API and the executor API.
//!
//! Each client opens one connection for the event stream and others for its calls. A call on the
//! connection of the stream would break the framing of events.
//!
//! * `scheduler`, `executor`: the two clients.
//!
//! * `stream`: decodes events and detects lost connections.
//!
//! * `masters`: finds the leading master.
//!
//! * `connection`: HTTP and TLS.
//!
//! A client retries only until it is subscribed. When a stream ends, the caller decides what to do:
//! a scheduler that was replaced must not subscribe again.

mod connection;
pub mod executor;
mod masters;
pub mod scheduler;
mod stream;

pub use connection::{HttpClientError, Tls, http_client};
pub use masters::{MasterFinder, Masters, MastersError, leader_changed};
pub use stream::StreamError;
