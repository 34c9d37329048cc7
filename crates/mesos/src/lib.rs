//! The v1 HTTP API of [Apache Mesos](https://mesos.apache.org): types, encodings and clients.
//!
//! A scheduler subscribes with [`client::scheduler`] and gets a session for its calls and a stream
//! of events. The bytes of the stream are split into records by [`recordio`] and decoded by
//! [`encoding`] into [`scheduler::Event`]s. An executor does the same with [`client::executor`].
//!
//! Each module imports only modules that are listed below it:
//!
//! * [`client`]: connections of schedulers and executors.
//! * [`zookeeper`]: elects and finds the leading master.
//! * [`encoding`], [`protobuf`]: calls and events as JSON and as protobuf, from the same types.
//! * [`executor`], [`scheduler`]: calls and events of the two APIs.
//! * [`resources`]: arithmetic on lists of resources.
//! * [`types`]: the protobuf messages of Mesos as serde structs.
//! * [`recordio`]: the framing of event streams.
//! * [`duration`], [`secret`]: durations as Mesos writes them; passwords that are never printed.

pub mod client;
pub mod duration;
pub mod encoding;
pub mod executor;
pub mod protobuf;
pub mod recordio;
pub mod resources;
pub mod scheduler;
pub mod secret;
pub mod types;
mod wire;
pub mod zookeeper;

pub use wire::MissingField;
