//! A mesh of QUIC connections between all nodes of a cluster. It transports bytes and does not
//! interpret them.
//!
//! ```text
//!          node 1                                                     node 2
//!   ┌───────────────────┐                                     ┌───────────────────┐
//!   │ Mesh::call, open ─┼──► main: votes, appends, calls ─────┼─► Handler::call   │
//!   │                 ──┼──► bulk: snapshots ─────────────────┼─► Handler::stream │
//!   │                   │                                     │                   │
//!   │   Handler       ◄─┼───────────────────── main, bulk ◄───┼── Mesh::call, open│
//!   └─────────┬─────────┘                                     └─────────┬─────────┘
//!             └───────────────── one UDP socket each ───────────────────┘
//! ```
//!
//! **Connections.** Each node opens two connections to each other member, and accepts those of the
//! others. So two nodes need not agree on which of them connects. The main connection is always
//! kept open. The bulk connection is opened when it is first needed. It is separate because the
//! streams of one connection share its congestion and flow control, and a snapshot would delay
//! votes. Failed attempts are repeated with back-off. The back-off ends early when the peer
//! connects to this node.
//!
//! **Authentication.** Both sides use TLS 1.3 with certificates of the cluster's own authority
//! (`meson-certs`). The node that connects checks that the certificate contains the number of the
//! node that it wants to reach. The node that accepts checks that the number belongs to a member.
//! Sessions are never resumed, so each connection needs a certificate that is valid now.
//!
//! **Handshake.** On the first stream, both nodes send the protocol versions that they support and
//! a random number of their process. They use the newest common version. If a peer connects with
//! another random number, it has restarted, and connections to its earlier process are closed at
//! once.
//!
//! **Streams.** Each call has its own stream. It ends on both sides when its future is dropped or
//! its deadline has passed. A frame begins with its length, which is checked before memory is
//! allocated. A malformed stream is reset, and its connection stays open.
//!
//! | module | contents |
//! |---|---|
//! | `call` | sends calls and opens streams |
//! | `mesh` | [`Mesh`]: start, stop, members |
//! | `serve` | accepts connections, and serves calls and streams |
//! | `dial` | opens connections and keeps them open |
//! | `shared` | state of all tasks: members and incoming connections |
//! | `peer` | one member and the connections to it |
//! | `handshake` | first stream of a connection |
//! | `tls` | settings of TLS and QUIC |
//! | `options`, `handler` | interface of the crate |
//! | `frames` | sends and receives frames |
//! | `rejections` | counts and logs refused connections and streams |
//! | `wire` | format of the bytes |
//! | `service`, `status`, `errors` | purpose and urgency of a message; status of a mesh; errors |
//!
//! An import points only down this table.

mod call;
mod dial;
mod errors;
mod frames;
mod handler;
mod handshake;
mod mesh;
mod options;
mod peer;
mod rejections;
mod serve;
mod service;
mod shared;
mod status;
mod tls;
mod wire;

pub use errors::{CallError, MeshError, Refusal};
pub use frames::{FrameReceiver, FrameSender};
pub use handler::Handler;
pub use mesh::Mesh;
pub use meson_certs::{Identity, PeerId};
pub use options::{Members, MeshLimits, MeshOptions, MeshTiming, bind};
pub use quinn::AsyncUdpSocket;
pub use service::{Service, Urgency};
pub use status::{MeshCounters, PeerStatus};
pub use wire::Versions;
