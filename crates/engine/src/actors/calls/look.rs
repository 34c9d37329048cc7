//! Looks at outside paths for a dry run. The actor of the ended run starts the checks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meson_core::ids::RunId;
use meson_core::run::judge::{Sights, Site};

use crate::actors::ActorLeader;
use crate::actors::control::send_to_actor;
use crate::actors::messages::{CHECK_OF_REQUEST, Look};
use crate::foundation::error::EngineError;
use crate::routing::{ShardCall, shard_call};

shard_call! {
    pub(crate) struct LookOutside {
        pub(crate) run: RunId,
        pub(crate) paths: BTreeMap<Site, BTreeSet<String>>,
    } -> BTreeMap<Site, Sights>;
}

impl ShardCall<ActorLeader> for LookOutside {
    const ACTION: &'static str = "check the outside files of the run";
    const BULK: bool = true;

    fn wait(&self) -> Duration {
        CHECK_OF_REQUEST
    }

    async fn serve(self, leader: ActorLeader) -> Result<BTreeMap<Site, Sights>, EngineError> {
        // The time limit of the call ends this loop.
        loop {
            let look = Look(self.paths.clone());
            if let Some(sights) = send_to_actor(&leader, &self.run, look).await? {
                return Ok(sights);
            }
        }
    }
}
