//! Leader election of Mesos masters with ZooKeeper.
//!
//! Each master creates a node `json.info_<number>` with its `MasterInfo` as JSON. The node exists
//! as long as the session of the master. The lowest number leads. Mesos does the same in
//! [`group.cpp`](https://github.com/apache/mesos/blob/master/src/zookeeper/group.cpp).
//!
//! * [`detector`]: follows the leading master.
//!
//! * [`election`]: joins the election and reads its result.
//!
//! * [`session`]: a session with one of several servers.
//!
//! * `wire`: the few requests that are needed.
//!
//! * [`url`]: addresses such as `zk://host1:2181,host2:2181/mesos`.
//!
//! The well-kept library `zookeeper-client` would add 34 crates and a second runtime for sockets.

pub mod detector;
pub mod election;
pub mod session;
pub mod url;
mod wire;

pub use detector::{Detection, Detector};
pub use election::{Leader, join, leader};
pub use session::{Session, ZkError};
pub use url::{ZkUrl, ZkUrlError};
