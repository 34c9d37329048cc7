//! Finds the runs of a workflow for its nominal times.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use meson_core::automation::days::Turn;
use meson_core::automation::workflows::{FormerPlace, WorkflowEntry};
use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::schedule::Overlap;
use meson_core::units::Timestamp;
use meson_protocol::api::RunSummary;

use super::workflows::{Version, read_version};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::Reader;
use crate::routing::{Leader, Node};
use crate::runs::ids::{confirm_absence, generation, scheduled_run_id};
use crate::runs::summary::{self, AwaitEnd};

/// A backfill waits for the end of this many of its runs. It looks at the others after [`LOOK_AGAIN`].
const AWAITED: usize = 16;
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// With many runs, the pause is this long for each one. So runs that wait for hours cost the same at any number.
const PAUSE_PER_RUN: Duration = Duration::from_millis(25);

/// A version of a workflow, with everything that the ids of its runs depend on.
pub(super) struct Registered<'n> {
    pub(super) node: &'n Node,
    pub(super) version: Version,
    former_places: Vec<FormerPlace>,
    /// Of the layout, before any id was derived.
    pub(super) generation: usize,
}

impl<'n> Registered<'n> {
    /// Reads a version, by default the current one. `None`: it is deleted.
    pub(super) async fn read(
        leader: &'n Leader,
        name: &str,
        number: Option<u32>,
    ) -> Result<Option<Self>, EngineError> {
        let (node, reader) = (&leader.node, Reader::local(&leader.shard).await?);
        let Some(workflow) = reader.entry::<WorkflowEntry>(name)?.map(|it| it.value) else {
            return Ok(None);
        };
        let version = read_version(
            &reader,
            node.definitions(),
            name,
            number.unwrap_or(workflow.version),
        )?;
        let former_places = workflow.former_places;
        Ok(version.map(|version| Self {
            node,
            version,
            former_places,
            generation: generation(node),
        }))
    }

    pub(super) async fn run_id(&self, turn: Turn) -> Result<RunId, EngineError> {
        let Definition {
            name,
            region,
            replication,
            ..
        } = &*self.version.definition;
        scheduled_run_id(self.node, name, (region, *replication), turn).await
    }

    /// Returns false for a run of a file, whose author may have chosen the id.
    pub(super) fn owns(&self, run: &RunSummary) -> bool {
        run.version.is_some() && run.workflow == self.version.definition.name
    }

    async fn find(&self, id: &RunId) -> Result<Option<RunSummary>, EngineError> {
        let run = summary::find(self.node, id).await?;
        if run.is_none() {
            confirm_absence(self.node, id, self.generation).await?;
        }
        Ok(run.filter(|run| self.owns(run)))
    }

    /// Returns the run for a nominal time that a version with another region or replication has started.
    pub(super) async fn find_former(
        &self,
        time: Timestamp,
    ) -> Result<Option<RunSummary>, EngineError> {
        let (name, present) = (
            &self.version.definition.name,
            self.run_id(Turn(time, 0)).await?,
        );
        for place in self.former_places.iter().filter(|it| time <= it.until) {
            let id = scheduled_run_id(
                self.node,
                name,
                (&place.region, place.replication),
                Turn(time, 0),
            )
            .await?;
            if id != present
                && let Some(run) = self.find(&id).await?
            {
                return Ok(Some(run));
            }
        }
        Ok(None)
    }

    /// Returns the run for a nominal time, if it has not ended.
    pub(super) async fn find_active(&self, time: Timestamp) -> Result<Option<RunId>, EngineError> {
        let schedule = self.version.definition.automation.schedule.as_ref();
        let is_queued = schedule.is_some_and(|it| it.overlap == Overlap::Queue);
        let run = match self.find(&self.run_id(Turn(time, 0)).await?).await? {
            Some(run) => Some(run),
            None if is_queued => self.find_former(time).await?,
            // The workflow may have left the region because it is down. Then the schedule must go on.
            None => self.find_former(time).await.ok().flatten(),
        };
        Ok(run
            .filter(|run| run.finished_at.is_none())
            .map(|run| run.id))
    }
}

pub(super) async fn active(
    leader: &Leader,
    workflow: &str,
    times: Vec<Timestamp>,
) -> Result<BTreeMap<Timestamp, bool>, EngineError> {
    let workflow = &Registered::read(leader, workflow, None).await?;
    let found = times.into_iter().map(|time| async move {
        let run = match workflow {
            Some(workflow) => workflow.find_active(time).await?,
            None => None,
        };
        Ok::<_, EngineError>((time, run.is_some()))
    });
    Ok(try_join_all(found).await?.into_iter().collect())
}

/// Returns the turns whose runs have ended, or do not exist. If there is none, waits some time for one.
pub(super) async fn ended(
    leader: &Leader,
    workflow: &str,
    turns: Vec<Turn>,
) -> Result<BTreeSet<Turn>, EngineError> {
    let Some(workflow) = &Registered::read(leader, workflow, None).await? else {
        return Ok(turns.into_iter().collect());
    };
    let found = turns.iter().map(|&turn| async move {
        let run = match turn {
            Turn(time, 0) => workflow.find_active(time).await?,
            _ => {
                let run = workflow.find(&workflow.run_id(turn).await?).await?;
                run.filter(|it| it.finished_at.is_none()).map(|it| it.id)
            }
        };
        Ok::<_, EngineError>((turn, run))
    });
    let found = try_join_all(found).await?;
    let mut ended = BTreeSet::from_iter(found.iter().filter(|it| it.1.is_none()).map(|it| it.0));
    if ended.is_empty() {
        let mut wait = leader.node.timing().long_poll;
        if turns.len() > AWAITED {
            let count = u32::try_from(turns.len()).unwrap_or(u32::MAX);
            wait = wait.min(LOOK_AGAIN.max(PAUSE_PER_RUN * count));
        }
        let end = |(turn, run): (Turn, RunId)| async move {
            let (key, until) = (
                ShardKey::run(&run),
                tokio::time::Instant::now() + LOOK_AGAIN,
            );
            let end = leader
                .node
                .call(
                    &key,
                    AwaitEnd {
                        run,
                        wait,
                        outputs_of: None,
                    },
                )
                .await;
            if end.is_ok_and(|it| it.state != meson_core::run::RunState::Running) {
                return Some(turn);
            }
            // A stuck or a deleted run replies at once.
            tokio::time::sleep_until(until).await;
            None
        };
        let active = found
            .into_iter()
            .filter_map(|(turn, run)| Some((turn, run?)));
        let mut ends = FuturesUnordered::from_iter(active.take(AWAITED).map(end));
        ended.extend(ends.next().await.flatten());
    }
    Ok(ended)
}
