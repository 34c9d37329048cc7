//! Tests whether the steps of a global workflow can leave their region.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, sleep};

use super::{Examination, Played};
use crate::cluster::Cluster;
use crate::history::What;
use crate::history::verdicts::{Hit, Likeness, Mistake, MistakeKind, Reaction};
use crate::own::aim::Place;
use crate::own::course::Course;
use crate::own::judge::Reference;
use crate::own::session::Ending;

/// A step that may move has done so this long after `[failover] after_ms`.
const MOVES_WITHIN: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Examination<'_> {
    /// Runs a global workflow without the pools of the region in which it begins. They return when a step waits for them.
    pub(super) async fn lose_region(
        &mut self,
        cluster: &Cluster,
        reference: &Reference,
    ) -> Result<Option<Played>> {
        let (settings, usual) = (cluster.settings(), &reference.results[0]);
        let (regions, session) = (settings.pools(), self.session);
        let region_of = |pool: &String| {
            Some(&regions[(0..regions.len()).find(|it| settings.pool_name(*it) == *pool)?])
        };
        let first = usual
            .values()
            .filter(|it| it.pool.is_some())
            .min_by_key(|it| &it.finished_at);
        let region = first
            .and_then(|it| region_of(it.pool.as_ref()?))
            .filter(|it| !it.is_empty());
        let Some(region) = region.filter(|_| settings.pool_regions().len() > 1) else {
            let reason = "the loss of a region: the workflow is global, but this test has pools in fewer than two regions";
            self.verdict.not_tested.push(reason.to_owned());
            return Ok(None);
        };
        let is_lost = |pool: &Option<String>| pool.as_ref().and_then(region_of) == Some(region);
        let cut = |is_cut| {
            let mut pools = (0..regions.len()).filter(|it| regions[*it] == *region);
            pools.try_for_each(|pool| cluster.cut_pool(pool, is_cut))
        };
        let (name, mut waiting) = (format!("the loss of region {region}"), BTreeSet::new());
        cut(true)?;
        session.recorder.note(What::Aimed {
            text: format!("the pools of region {region} are unreachable"),
        });
        let may_move_at = Instant::now() + Duration::from_millis(settings.spill_ms);
        let find_waiting = async |run: &str| {
            let mut since = BTreeMap::new();
            while waiting.is_empty() {
                sleep(CHECK_INTERVAL).await;
                for attempt in session
                    .detail(run)
                    .await
                    .map(|it| it.live)
                    .unwrap_or_default()
                {
                    let (step, iteration) = (attempt.step, attempt.iteration.unwrap_or_default());
                    let place = Place { step, iteration };
                    let pool = attempt.pool.or_else(|| usual.get(&place)?.pool.clone());
                    if attempt.state == "requested" && is_lost(&pool) {
                        let since = *since.entry(place.clone()).or_insert_with(Instant::now);
                        waiting.extend(
                            (since.max(may_move_at) + MOVES_WITHIN < Instant::now())
                                .then_some(place),
                        );
                    }
                }
            }
            let _ = cut(false);
        };
        let mut played = self
            .play(&name, Course::default(), false, find_waiting)
            .await?;
        cut(false)?;
        if !waiting.is_empty() {
            let reason = format!(
                "whether later steps can leave region {region}: it has returned when a step waited for it"
            );
            self.verdict.not_tested.push(reason);
        }
        let mut reactions = Vec::from_iter(waiting.into_iter().map(|it| (it, Reaction::Waited)));
        if let Ending::Succeeded(results) = &played.ending {
            let has_moved = |place: &Place, pool: &Option<String>| {
                pool.is_some()
                    && !is_lost(pool)
                    && usual.get(place).is_some_and(|it| is_lost(&it.pool))
            };
            let moved = results
                .iter()
                .filter(|(place, it)| reference.is_of_user(place) && has_moved(place, &it.pool));
            reactions.extend(moved.map(|(place, _)| (place.clone(), Reaction::Moved)));
        }
        reactions.dedup_by(|a, b| (&a.0.step, a.1) == (&b.0.step, b.1));
        for (place, reaction) in reactions {
            if reaction == Reaction::Waited {
                self.verdict.blame(Mistake {
                    kind: MistakeKind::CannotMove,
                    step: place.step.clone(),
                    run: played.run.clone(),
                    text: format!("the workflow is global, but step {place} cannot leave region {region}: it waits until that region returns"),
                    remedy: format!("give each step several regions, like region = [{region:?}, …], and no `pool`"),
                });
            }
            let (step, fault) = (place.to_string(), name.clone());
            played.hits.push((
                place,
                Hit {
                    step,
                    fault,
                    reaction,
                    lost_ms: 0,
                    result: Likeness::Nothing,
                },
            ));
        }
        Ok(Some(played))
    }
}
