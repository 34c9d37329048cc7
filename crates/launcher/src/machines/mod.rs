//! Machines that share nothing, made of Linux namespaces with `unshare`, `nsenter` and `ip`.
//!
//! A [`Machine`] has its own address, host name, processes, variables and root folder. Of the host, it sees `/usr`, `/etc`
//! and the programs of its [`Network`], all read-only, and the [`Setup::mounts`]. A [`Cluster`] installs Meson on such
//! machines, and [`Spark`] its cluster. A [`Placement`] has machines for the servers of any test, and connects the host to them.
//!
//! The caller needs root. All machines share the kernel: they have one clock and no control groups, and a power cut
//! keeps the writes that were not synced.

mod cluster;
mod disk;
mod holder;
mod machine;
mod network;
mod placement;
mod relay;
mod spark;

pub use self::cluster::{Cluster, Plan, python_folders};
pub use self::machine::{Machine, Setup};
pub use self::network::Network;
pub use self::placement::Placement;
pub use self::spark::{Options as SparkOptions, Spark};
