//! The settings and the stores of the members.

use meson_consensus::NodeId;
use meson_protocol::api::{NodeSettings, SettingsView};

use super::Engine;
use crate::cluster::other_nodes;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::jobs::agreement::stores;

impl Engine {
    /// Returns the settings and the stores in the replica of this node.
    ///
    /// # Errors
    /// The replica cannot be read.
    #[boxed]
    pub async fn settings(&self) -> Result<SettingsView, EngineError> {
        let nodes = self.node.settings().into_iter();
        Ok(SettingsView {
            nodes: nodes
                .map(|(id, values)| NodeSettings { id, values })
                .collect(),
            stores: stores::known(&self.node).await?,
        })
    }

    /// Returns the number and the URL of a node that has a store which this one lacks.
    #[must_use]
    pub fn stand_in(&self) -> Option<(NodeId, String)> {
        let own = self.node.lacks_store().then_some(self.node_id())?;
        let other = self.node.stand_in_for(own, &other_nodes(&self.node))?;
        let url = self
            .node
            .consensus()
            .members()
            .borrow()
            .get(&other)?
            .http
            .clone();
        (!url.is_empty()).then_some((other, url))
    }

    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.node.consensus().node_id()
    }

    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        self.node.is_up(node)
    }

    /// Returns the certificate authorities (PEM) that clients of the coordinators should trust now. `None`: those of their system.
    #[must_use]
    pub fn authority(&self) -> Option<String> {
        self.node.options().authority.borrow().clone()
    }
}
