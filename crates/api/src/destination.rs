//! Selects the owner and the place of each file and bundle that a user sends.

use bytes::Bytes;
use meson_artifacts::BlobStore;
use meson_core::definition::Replication;
use meson_core::owner::Owner;
use meson_core::residency::Residency;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::{Caller, Place, Sight};
use crate::error::Refusal;
use crate::options::ApiOptions;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Destination {
    /// The owner of the upload. Default: that of `workflow` if it is registered, or else the first owner of the token.
    #[param(value_type = Option<String>)]
    owner: Option<Owner>,
    /// The region whose store gets the upload. Default: the default store.
    #[serde(default)]
    region: String,
    /// The regions in which the upload must stay, like `eu,eu-west`. Those of the owner apply too.
    #[serde(default)]
    residency: String,
    /// The name of the workflow, if the upload is for its deployment.
    workflow: Option<String>,
    /// The owners of steps and called workflows, separated by commas. Their regions apply too.
    #[serde(default)]
    step_owners: String,
    /// The replication of the run. With `region`, it selects the shards for a bundle.
    #[serde(default)]
    #[param(inline)]
    replication: Replication,
}

impl Destination {
    /// Stores a bundle that is not confined, in the shards for its deployment or its run.
    pub(crate) async fn put_bundle(
        &self,
        state: &ApiOptions,
        digest: &str,
        bytes: Bytes,
    ) -> Result<(), Refusal> {
        let engine = &state.engine;
        match self.workflow {
            Some(_) => engine.put_bundle(digest, bytes).await?,
            None => {
                engine
                    .put_bundle_for_run(digest, bytes, &self.region, self.replication)
                    .await?
            }
        }
        Ok(())
    }

    pub(crate) async fn area(
        &self,
        state: &ApiOptions,
        caller: &Caller,
        sight: &Sight,
    ) -> Result<BlobStore, Refusal> {
        let (owner, place) = self.resolve(state, caller, sight).await?;
        place.files(&owner)
    }

    pub(crate) async fn resolve(
        &self,
        state: &ApiOptions,
        caller: &Caller,
        sight: &Sight,
    ) -> Result<(Owner, Place), Refusal> {
        let mut owner = caller.chosen_owner(self.owner.as_ref())?;
        if let Some(workflow) = &self.workflow {
            sight.check_deployment(caller, workflow).await?;
            let named = self.owner.clone().unwrap_or_default();
            let deployed = state
                .engine
                .owner_of_deployment(workflow, &named, Some(owner));
            owner = deployed.await?.unwrap_or_default();
        }
        let mut residency = Residency::from(self.residency.as_str());
        // The name of an owner can have a comma.
        let listed = format!(",{},", self.step_owners);
        for (other, regions) in state.engine.confined_owners() {
            if !other.is_default() && listed.contains(&format!(",{other},")) {
                residency = residency.and(&regions).ok_or_else(|| {
                    Refusal::bad_request(
                        format!("cannot store the file: owner {other:?} is confined to {regions}, and the file to {residency}"),
                        "change `residency`, or the owner of the step",
                    )
                })?;
            }
        }
        let place = state
            .engine
            .upload_place(&owner, &self.region, &residency)?;
        Ok((owner, Place::open(state, place)?))
    }
}
