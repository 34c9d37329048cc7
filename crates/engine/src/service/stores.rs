//! What depends on the store of a region: the logs that are missing while it is down, and the files that only it has.

use std::collections::BTreeSet;

use meson_artifacts::{OnlyCopies, Store};
use meson_core::ids::{RunId, TaskId};
use meson_protocol::api::{ShapePlaces, StoreView};

use super::Engine;
use crate::admission::residency::members;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::{Leader, ShardCall, shard_call};

const RETIRE: &str = "retire the region";

impl Engine {
    pub(super) fn store_views(&self) -> Vec<StoreView> {
        let view = |store: &Store| StoreView {
            region: store.region.clone(),
            state: if store.is_up() { "up" } else { "down" }.to_owned(),
        };
        self.node.stores().iter().map(view).collect()
    }

    /// Returns the first task of each attempt that ran in a region whose store is down, with that problem.
    ///
    /// # Errors
    /// The run's shard is unavailable.
    #[boxed]
    pub async fn attempts_without_store(
        &self,
        run: &RunId,
    ) -> Result<Vec<(TaskId, String)>, EngineError> {
        let stores = self.node.options().stores.as_ref();
        let Some(stores) =
            stores.filter(|it| it.are_several() && !it.all().iter().all(Store::is_up))
        else {
            return Ok(Vec::new());
        };
        let launches = self
            .node
            .call(&ShardKey::run(run), ReadLaunches { run: run.clone() })
            .await?;
        let problem = |(task, pool): (TaskId, String)| {
            let store =
                Some(stores.open_for(&self.node.region_of(&pool))).filter(|it| !it.is_up())?;
            Some((
                task,
                format!("the store [{}] does not respond", store.section()),
            ))
        };
        Ok(launches.into_iter().filter_map(problem).collect())
    }

    /// Returns the regions of the members that are not among these.
    fn regions_besides(&self, left: &BTreeSet<&str>) -> BTreeSet<String> {
        let mut leaving =
            BTreeSet::from_iter(members(&self.node).into_values().map(|it| it.region));
        leaving.retain(|it| !left.contains(it.as_str()) && !it.is_empty() && it != "local");
        leaving
    }

    /// Fails if only these regions would be left, and the store of another one has the only copy of a file. Returns warnings.
    pub(super) async fn check_retirement(
        &self,
        left: &BTreeSet<&str>,
        unconfine: bool,
    ) -> Result<Vec<String>, EngineError> {
        let leaving = self.regions_besides(left);
        self.check_stores(&leaving, &leaving, unconfine, false)
            .await
    }

    /// Fails if a change cannot copy the stores that it closes. Returns warnings. Empty `left`: all members stay.
    pub(super) async fn check_closing(
        &self,
        open: &ShapePlaces,
        left: &BTreeSet<&str>,
        unconfine: bool,
    ) -> Result<Vec<String>, EngineError> {
        let mut closing =
            BTreeSet::from_iter(self.node.stores().iter().map(|it| it.region.clone()));
        closing.retain(|it| !open.stores.contains(it));
        let leaving = match left.is_empty() {
            true => BTreeSet::new(),
            false => self.regions_besides(left),
        };
        self.check_stores(&closing, &leaving, unconfine, true).await
    }

    /// Compares the stores of the regions `closing` with the other open ones. `leaving` are the regions that lose all members.
    async fn check_stores(
        &self,
        closing: &BTreeSet<String>,
        leaving: &BTreeSet<String>,
        unconfine: bool,
        will_copy: bool,
    ) -> Result<Vec<String>, EngineError> {
        let (retired, others): (Vec<_>, Vec<_>) = self
            .node
            .stores()
            .iter()
            .filter(|it| !it.is_closed())
            .partition(|it| closing.contains(&it.region));
        let mut warnings = Vec::new();
        for region in leaving
            .iter()
            .filter(|_| others.iter().any(|it| it.region.is_empty()))
        {
            warnings.push(format!(
                "if the default store is in region {region}, retire it before you give that region up: apply a file whose [store] repeats another store"
            ));
        }
        for store in retired {
            let (region, section) = (&store.region, store.section());
            let (reason, remedy) = match Box::pin(store.only_copies(&others)).await {
                Ok(OnlyCopies { free: 0, confined: 0 }) => continue,
                Ok(OnlyCopies { confined: confined @ 1.., .. }) if !unconfine => (
                    format!("[{section}] has {confined} objects that are confined to regions without another store"),
                    "keep the region, or add `--unconfine` to `mesonctl cluster apply`, which leaves them there".to_owned(),
                ),
                Ok(OnlyCopies { free, confined }) if will_copy || free == 0 => {
                    if free > 0 {
                        warnings.push(format!("[{section}] has the only copy of {free} objects; keep it until the change has ended"));
                    }
                    if confined > 0 {
                        warnings.push(format!("{confined} confined objects stay in [{section}]"));
                    }
                    continue;
                }
                Ok(OnlyCopies { free, .. }) => (
                    format!("[{section}] has the only copy of {free} objects"),
                    format!("retire the region with `mesonctl cluster apply`, or stop using the pools of {region}, and run `mesond copy-store --config FILE --from {region} --to REGION`"),
                ),
                Err(error) => (
                    format!("[{section}] may have the only copy of a file, and {error}"),
                    "repair that store, or give it up: remove it from the configuration, and restart the nodes".to_owned(),
                ),
            };
            return Err(EngineError::BadInput {
                action: RETIRE,
                reason,
                remedy,
            });
        }
        Ok(warnings)
    }
}

shard_call! {
    /// Reads the first task and the pool of each attempt that a run has launched.
    struct ReadLaunches {
        run: RunId,
    } -> Vec<(TaskId, String)>;
}

impl ShardCall for ReadLaunches {
    const ACTION: &'static str = "find the stores of the run";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Self::Reply, EngineError> {
        leader
            .read()
            .await?
            .launches(&self.run, leader.node.definitions())
    }
}
