//! Calls that only read, so that a replica can serve them in place of the leader.

use super::leader::Leader;
use super::message::Declared;
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::machine::Reader;

/// The implementation of a call for one snapshot of a shard. It gets no [`Leader`], so it cannot write.
pub(crate) trait ReadCall: Declared + OnReplicas {
    fn read(self, reader: &Reader, cluster: &Cluster) -> Result<Self::Reply, EngineError>;
}

/// Shows that [`on_replicas!`](super::on_replicas) has registered a call.
pub(crate) trait OnReplicas {}

/// The state of a local replica, while it serves a [`ReadCall`].
pub(crate) struct Replica {
    pub(super) reader: Reader,
    pub(super) cluster: Cluster,
}

impl Replica {
    pub(super) fn serve<C: ReadCall>(&self, call: C) -> Result<C::Reply, EngineError> {
        call.read(&self.reader, &self.cluster)
    }
}

impl Leader {
    /// Serves a call with everything that was committed before.
    pub(crate) async fn serve_read<C: ReadCall>(&self, call: C) -> Result<C::Reply, EngineError> {
        call.read(&self.read().await?, &self.node)
    }
}
