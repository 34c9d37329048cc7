//! The residency of owners, and of the workflows and files that users send.

use meson_core::definition::Definition;
use meson_core::owner::Owner;
use meson_core::residency::{ConfinedOwners, Residency};
use meson_protocol::token::DataPlace;

use super::Engine;
use crate::admission::residency::{self, ConfineOwner};
use crate::catalog::bundles::{self, Claim};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::ShardCall;
use crate::runs::ids;

fn refusal(action: &'static str, reason: String) -> EngineError {
    EngineError::BadInput {
        action,
        reason,
        remedy: "`mesonctl cluster status` lists the regions and their stores".to_owned(),
    }
}

impl Engine {
    #[must_use]
    pub fn confined_owners(&self) -> ConfinedOwners {
        self.node.topology().confined.owners.clone()
    }

    /// Returns whether this coordinator may get the data of a confined attempt.
    #[must_use]
    pub fn is_within(&self, residency: &Residency) -> bool {
        let members = || residency::members(&self.node);
        residency.is_anywhere()
            || members()
                .get(&self.node.consensus().node_id())
                .is_some_and(|it| residency.allows(&it.region))
    }

    /// Confines the new runs and uploads of an owner. When this returns, all reachable coordinators do that.
    ///
    /// # Errors
    /// A region does not exist, an upgrade is not finished, or the shard of the cluster is unavailable.
    #[boxed]
    pub async fn confine_owner(
        &self,
        owner: &Owner,
        residency: Residency,
    ) -> Result<(), EngineError> {
        let (node, action) = (&self.node, ConfineOwner::ACTION);
        if let Some(problem) = residency
            .problem()
            .or_else(|| residency::unknown_region(node, &residency))
        {
            return Err(refusal(action, problem));
        }
        let revision = node
            .call(
                &ShardKey::cluster(),
                ConfineOwner {
                    owner: owner.clone(),
                    residency,
                },
            )
            .await?;
        residency::spread(node, action, |it| it.revision >= revision).await
    }

    /// Fails if the runs of a registered workflow would be refused because of their residency.
    pub(super) async fn check_residency(
        &self,
        definition: &Definition,
        owner: &Owner,
    ) -> Result<(), EngineError> {
        let mut definition = definition.clone();
        residency::confine(&self.node, &mut definition, owner)?;
        if definition.residency.is_anywhere() {
            return Ok(());
        }
        let run = ids::new_id(&self.node, &definition)?;
        residency::check(&self.node, &definition, &run)
    }

    /// Keeps the bundle of a deployment in the shards, so that backups have it. Returns a warning if all regions have
    /// that of a confined workflow.
    pub(super) async fn keep_deployed_bundle(
        &self,
        definition: &Definition,
        owner: &Owner,
        bundle: &str,
    ) -> Result<Option<String>, EngineError> {
        let (node, mut definition) = (&self.node, definition.clone());
        residency::confine(node, &mut definition, owner)?;
        let (regions, anywhere) = (&definition.residency, Residency::default());
        let claim = Claim::Named {
            pools: regions.clone(),
        };
        if regions.is_anywhere() || node.options().is_one_machine {
            Box::pin(bundles::keep(node, bundle, None, &anywhere, &claim)).await?;
            return Ok(None);
        }
        let run = ids::new_id(node, &definition)?;
        residency::admit(node, &definition, &run).await?;
        Box::pin(bundles::keep(node, bundle, Some(&run), regions, &claim)).await?;
        // If the runs are in the first group, that group is confined.
        let is_first = node.topology().widest().group_with(&ShardKey::run(&run)) == 0;
        let is_spread = !is_first && bundles::is_shared(node, bundle).await?;
        Ok(is_spread.then(|| {
            format!(
                "the workflow is confined to {regions}, but all regions have its files from an upload without this residency; \
                 those copies stay, and changed files are confined"
            )
        }))
    }

    /// Returns the place for a file that a user sends for a workflow with this region and residency. All coordinators select the
    /// same one, because each piece may pass another coordinator.
    ///
    /// # Errors
    /// No store is in the regions that the workflow and the owner allow.
    pub fn upload_place(
        &self,
        owner: &Owner,
        region: &str,
        residency: &Residency,
    ) -> Result<DataPlace, EngineError> {
        let refuse = |problem| refusal("store the file", problem);
        let of_owner = self
            .node
            .topology()
            .confined
            .owners
            .get(owner)
            .cloned()
            .unwrap_or_default();
        let Some(residency) = residency.and(&of_owner) else {
            return Err(refuse(format!(
                "owner {owner:?} is confined to {of_owner}, and the file to {residency}"
            )));
        };
        if let Some(problem) = residency
            .problem()
            .or_else(|| residency::unknown_region(&self.node, &residency))
        {
            return Err(refuse(problem));
        }
        let allowed = self
            .node
            .stores()
            .iter()
            .filter(|it| !it.is_closed() && residency.allows(&it.region));
        let stores = self.node.options().stores.as_ref();
        let region = stores.map_or(region, |it| it.open_for(region).region.as_str());
        let store = allowed.min_by_key(|it| (!it.is_up(), it.region != region));
        let region = store.map(|it| &it.region).or(residency.first());
        self.node
            .data_place(region.map_or("", String::as_str), &residency)
            .map_err(refuse)
    }
}
