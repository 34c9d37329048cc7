//! The objects that outlive a run. They are in the first group of shards, whose leaders can be in any region.
//! Regional [`groups`] have their own results, and an [`outbox`] for artifacts.
//!
//! The first argument of a read states what it needs:
//!
//! * [`Node`](crate::routing::Node), and each call: the leader. The read has all acknowledged changes, and fails without a majority.
//! * The same with [`Node::read`](crate::routing::Node::read): a replica in this region. It lags only while the region is cut off.
//! * [`Cluster`](crate::cluster::Cluster) or [`Reader`](crate::machine::Reader): only the local replica, which can lag.

pub(crate) mod aliases;
pub(crate) mod artifacts;
pub(crate) mod bundles;
pub(crate) mod copies;
pub(crate) mod groups;
pub(crate) mod leaks;
pub(crate) mod limits;
pub(crate) mod news;
pub(crate) mod outbox;
pub(crate) mod owners;
pub(crate) mod present;
pub(crate) mod profiles;
pub(crate) mod promotion;
pub(crate) mod records;
pub(crate) mod results;
pub(crate) mod secrets;
pub(crate) mod signals;
pub(crate) mod topology;
