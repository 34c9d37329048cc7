//! Answers what changed since a workflow last succeeded.

use std::collections::BTreeSet;
use std::time::Duration;

use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::run::RunState;
use meson_core::run::compare::{
    Fact, FactKind, StepAt, compare, facts, failed_steps, step_succeeded,
};
use meson_core::units::Timestamp;
use meson_protocol::api::{RecentRun, RunChanges, StepHistory};
use serde::{Deserialize, Serialize};

use super::Engine;
use super::lists::Coverage;
use super::workflow_views::recent_run;
use crate::catalog::present;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::Reader;
use crate::routing::{Leader, ShardCall, shard_call};

/// The time for reading the changed chunks of a project. After it, the files are not compared.
const CHUNKS_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of failed steps that are compared. Each can have 4 MiB of inputs, and a message
/// between coordinators can have 20 MiB.
const MAX_STEPS: usize = 3;
/// Number of earlier runs whose steps are counted.
const COUNTED: usize = 50;
/// Number of earlier runs per shard that are searched for one that succeeded.
const SEARCHED: usize = 2_000;
/// Entries of the index of runs read at a time.
const INDEX_PAGE: usize = 256;

impl Engine {
    /// Compares a run with the newest earlier run of its workflow that succeeded.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    #[boxed]
    pub async fn changes(&self, run: &RunId) -> Result<RunChanges, EngineError> {
        let call = ReadFacts {
            run: run.clone(),
            steps: None,
        };
        let after = self.node.call(&ShardKey::run(run), call).await?;
        let call = FindEarlier {
            workflow: after.workflow.clone(),
            before: (after.created_at, run.clone()),
            steps: after.steps.iter().map(|at| at.step.clone()).collect(),
            hidden: self.hidden().clone(),
        };
        let (found, missing) = self.call_all_shards(&call, Coverage::Reachable).await?;
        let mut results = Vec::new();
        let mut since: Option<(Timestamp, RecentRun)> = None;
        for earlier in found {
            results.extend(earlier.results);
            since = since
                .into_iter()
                .chain(earlier.succeeded)
                .max_by_key(|(at, _)| *at);
        }
        results.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
        results.truncate(COUNTED);
        let history = |(index, at): (usize, &StepAt)| {
            let results = results.iter().filter_map(|(started, steps)| {
                Some((*started, steps.get(index).copied().flatten()?))
            });
            let results: Vec<(Timestamp, bool)> = results.collect();
            let successes = || results.iter().filter(|(_, succeeded)| *succeeded);
            StepHistory {
                step: at.step.clone(),
                iteration: (!at.path.0.is_empty()).then(|| at.path.to_string()),
                runs: results.len(),
                succeeded: successes().count(),
                last_success: successes().next().map(|(at, _)| at.to_rfc3339()),
            }
        };
        let failed = after.steps.iter().enumerate().map(history).collect();
        let since = since.map(|(_, since)| since);
        let changes = match &since {
            Some(since) => {
                let call = ReadFacts {
                    run: since.id.clone(),
                    steps: Some(after.steps.clone()),
                };
                let before = self.node.call(&ShardKey::run(&since.id), call).await?;
                let (mut old, mut new) = (before.facts, after.facts);
                let bundles = [before.bundle.as_deref(), after.bundle.as_deref()];
                let files = Box::pin(present::file_digests(&self.node, bundles, CHUNKS_WITHIN));
                for (facts, files) in [&mut old, &mut new]
                    .into_iter()
                    .zip(files.await?.unwrap_or_default())
                {
                    facts.extend(files.into_iter().map(|(name, digest)| Fact {
                        kind: FactKind::File,
                        step: String::new(),
                        name,
                        value: digest.to_string(),
                    }));
                }
                compare(old, new)
            }
            None => Vec::new(),
        };
        Ok(RunChanges {
            run: run.clone(),
            since,
            changes,
            failed,
            missing,
        })
    }
}

shard_call! {
    /// Reads the data of a run for a comparison.
    pub(super) struct ReadFacts as Facts {
        run: RunId,
        /// `None`: the steps that failed.
        steps: Option<Vec<StepAt>>,
    } -> RunFacts;
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RunFacts {
    workflow: String,
    created_at: Timestamp,
    bundle: Option<String>,
    steps: Vec<StepAt>,
    facts: Vec<Fact>,
}

impl ShardCall for ReadFacts {
    const ACTION: &'static str = "compare the run";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<RunFacts, EngineError> {
        let reader = leader.read().await?;
        let header = reader.existing_header(&self.run)?;
        let plan = reader.plan(&header, leader.node.definitions())?;
        let records = reader.records(&self.run);
        let steps = self
            .steps
            .unwrap_or_else(|| failed_steps(&plan, &records, MAX_STEPS));
        Ok(RunFacts {
            workflow: header.workflow,
            created_at: header.created_at,
            bundle: header.bundle,
            facts: facts(&plan, &records, &steps),
            steps,
        })
    }
}

shard_call! {
    /// Finds the newest run of a workflow in a shard that succeeded before another run.
    pub(super) struct FindEarlier as EarlierRuns {
        workflow: String,
        before: (Timestamp, RunId),
        /// The results of these steps are returned too.
        steps: Vec<String>,
        /// The runs of these owners are ignored.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        hidden: BTreeSet<Owner>,
    } -> EarlierRuns;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct EarlierRuns {
    succeeded: Option<(Timestamp, RecentRun)>,
    /// For the last runs: whether each step succeeded. `None`: the step did not run.
    results: Vec<(Timestamp, Vec<Option<bool>>)>,
}

impl ShardCall for FindEarlier {
    const ACTION: &'static str = "find earlier runs";

    async fn serve(self, leader: Leader) -> Result<EarlierRuns, EngineError> {
        let reader = leader.read().await?;
        let is_indexed = reader.has_runs_by_workflow()?;
        let mut found = EarlierRuns::default();
        let mut last = self.before.clone();
        for _ in 0..SEARCHED.div_ceil(INDEX_PAGE) {
            let page = match is_indexed {
                true => reader.runs_of(&self.workflow, Some(&last), INDEX_PAGE)?,
                false => reader.run_index(Some(&last), INDEX_PAGE)?,
            };
            for (at, run) in &page {
                if found.succeeded.is_some() && found.results.len() >= COUNTED {
                    return Ok(found);
                }
                // A damaged run must not hide the others.
                if let Err(error) = self.add(&leader, &reader, (*at, run), &mut found) {
                    tracing::debug!(%run, %error, "cannot compare an earlier run");
                }
            }
            match page.into_iter().last() {
                Some(next) => last = next,
                None => break,
            }
        }
        Ok(found)
    }
}

impl FindEarlier {
    fn add(
        &self,
        leader: &Leader,
        reader: &Reader,
        (at, run): (Timestamp, &RunId),
        found: &mut EarlierRuns,
    ) -> Result<(), EngineError> {
        let header = reader.existing_header(run)?;
        let state = reader.status(run)?.unwrap_or_default().state;
        if header.workflow != self.workflow
            || state == RunState::Running
            || self.hidden.contains(&header.owner)
        {
            return Ok(());
        }
        if state == RunState::Succeeded && found.succeeded.is_none() {
            found.succeeded = Some((at, recent_run(reader, run)?));
        }
        if found.results.len() < COUNTED {
            let plan = reader.plan(&header, leader.node.definitions())?;
            let records = reader.records(run);
            let steps = self.steps.iter();
            let steps = steps.map(|step| step_succeeded(&plan, &records, step));
            found.results.push((at, steps.collect()));
        }
        Ok(())
    }
}
