//! Machines that share nothing, made of Linux namespaces with `unshare`, `nsenter` and `ip`.
//!
//! A [`Machine`] has its own address, host name, processes, variables and root folder. Of the host, it sees `/usr`, `/etc`
//! and the programs of its [`Network`], all read-only, and the [`Setup::mounts`]. The host has no address in the network,
//! so a client needs a machine too. A [`Cluster`] installs Meson on such machines, and [`Spark`] its cluster.
//!
//! The caller needs root. All machines share the kernel: they have one clock and no control groups, and a power cut
//! keeps the writes that were not synced.

mod cluster;
mod disk;
mod holder;
mod machine;
mod network;
mod relay;
mod spark;

pub use self::cluster::{Cluster, Plan};
pub use self::machine::{Machine, Setup};
pub use self::network::Network;
pub use self::spark::{Options as SparkOptions, Spark};
