//! Lists of runs and artifacts, merged from all shards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use meson_consensus::Shard;
use meson_core::expression::{EvalError, limits};
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::units::Timestamp;
use meson_protocol::api::{ArtifactView, MissingShard, Page, RunSummary};
use serde::{Deserialize, Serialize};

use super::Engine;
use super::data::artifact_view;
use super::events::{cursor, read_cursor};
use super::run_filter::{ParsedFilter, RunFilter};
use crate::catalog::artifacts::ListArtifacts;
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::machine::Reader;
use crate::routing::{Leader, ShardCall, shard_call};
use crate::runs::summary::{RunInfo, STUCK};

/// Time limit for each shard with [`Coverage::Reachable`]. An election within a region is shorter.
pub(super) const REACHABLE_TIMEOUT: Duration = Duration::from_secs(3);
/// A shard ends its page after this time, so that a slow search does not look like a lost shard.
const SEARCH_FOR: Duration = Duration::from_millis(500);
/// Entries of the index of runs read at a time.
const INDEX_PAGE: usize = 256;
/// Maximum number of active runs per shard that are sorted for a list. If there are more, the list
/// reads all runs.
const MAX_ACTIVE: usize = 2_000;

/// The shards that a list must contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// All. If one is unavailable, the request fails.
    Whole,
    /// All that are available. The page names the others.
    Reachable,
}

impl Engine {
    /// Lists runs, the newest first. A page can have fewer than `limit` items although there are
    /// more, if few runs match. `next` is set if there may be more.
    ///
    /// # Errors
    /// `after` is invalid, or a shard is unavailable. With [`Coverage::Reachable`], all shards are
    /// unavailable.
    #[boxed]
    pub async fn runs(
        &self,
        after: Option<&str>,
        limit: usize,
        workflow: Option<&str>,
        state: Option<&str>,
        coverage: Coverage,
    ) -> Result<Page<RunSummary>, EngineError> {
        let filter = RunFilter {
            workflow: workflow.map(str::to_owned),
            state: state.map(str::to_owned),
            condition: None,
        };
        self.find_runs(filter, after, limit, coverage).await
    }

    /// Lists the runs that match a filter.
    ///
    /// # Errors
    /// See [`runs`](Self::runs). Also if the condition is invalid, or too expensive for a run.
    #[boxed]
    pub async fn find_runs(
        &self,
        filter: RunFilter,
        after: Option<&str>,
        limit: usize,
        coverage: Coverage,
    ) -> Result<Page<RunSummary>, EngineError> {
        self.find_runs_with("", filter, after, limit, coverage)
            .await
    }

    /// Does the same for a filter that accepts only ids with this part. It reads no record of other runs.
    pub(super) async fn find_runs_with(
        &self,
        id_part: &str,
        filter: RunFilter,
        after: Option<&str>,
        limit: usize,
        coverage: Coverage,
    ) -> Result<Page<RunSummary>, EngineError> {
        let limit = self.page_size(limit);
        if filter.condition.is_some() {
            filter.clone().parse(ListRuns::ACTION)?;
        }
        let after = after
            .map(|text| read_cursor(text).ok_or_else(|| invalid_cursor(ListRuns::ACTION, text)))
            .transpose()?;
        let call = ListRuns {
            after,
            limit,
            filter,
            hidden: self.hidden().clone(),
            id_part: id_part.to_owned(),
        };
        let (pages, missing) = self.call_all_shards(&call, coverage).await?;
        // If a shard stopped its search early, it may have more runs after this position. So older
        // runs of other shards must wait for the next page.
        let horizon = pages
            .iter()
            .filter_map(|page| page.searched_to.clone())
            .max_by(newest_first_is_less);
        let mut items: Vec<_> = pages.into_iter().flat_map(|page| page.items).collect();
        items.sort_by(|(a_at, a), (b_at, b)| b_at.cmp(a_at).then_with(|| a.id.cmp(&b.id)));
        if let Some(horizon) = &horizon {
            items.retain(|(at, item)| {
                order(&(*at, item.id.clone()), horizon) != std::cmp::Ordering::Greater
            });
        }
        let more = items.len() > limit || horizon.is_some();
        items.truncate(limit);
        let next = match items.last() {
            _ if !more => None,
            Some((at, item)) if items.len() == limit => Some(cursor(*at, &item.id)),
            _ => horizon.map(|(at, run)| cursor(at, &run)),
        };
        Ok(Page {
            items: items.into_iter().map(|(_, item)| item).collect(),
            next,
            missing,
        })
    }

    /// Returns the newest runs in these shards that match a filter.
    pub(super) async fn runs_in(
        &self,
        shards: &[Shard],
        filter: RunFilter,
        limit: usize,
    ) -> Result<Vec<RunSummary>, EngineError> {
        let call = ListRuns {
            after: None,
            limit,
            filter,
            hidden: self.hidden().clone(),
            id_part: String::new(),
        };
        let (pages, _) = self.call_shards(shards, &call, Coverage::Whole).await?;
        let mut items = Vec::from_iter(pages.into_iter().flat_map(|page| page.items));
        items.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
        Ok(items.into_iter().take(limit).map(|(_, it)| it).collect())
    }

    /// Lists artifacts, sorted by name and id.
    ///
    /// # Errors
    /// `after` is invalid, or a shard is unavailable. With [`Coverage::Reachable`], all shards are
    /// unavailable.
    #[boxed]
    pub async fn artifacts(
        &self,
        name: Option<&str>,
        after: Option<&str>,
        limit: usize,
        coverage: Coverage,
    ) -> Result<Page<ArtifactView>, EngineError> {
        let limit = self.page_size(limit);
        let after = after
            .map(|text| {
                let (name, id) = text
                    .split_once('/')
                    .ok_or_else(|| invalid_cursor(ListArtifacts::ACTION, text))?;
                Ok::<_, EngineError>((name.to_owned(), id.to_owned()))
            })
            .transpose()?;
        let call = ListArtifacts {
            name: name.map(str::to_owned),
            after,
            limit: limit + 1,
        };
        let (entries, missing) = self.call_shared_shards(&call, coverage).await?;
        let mut entries: Vec<_> = entries.into_iter().flatten().collect();
        entries.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        // The position has no owner, so equal names and ids must be on one page.
        let mut end = limit;
        while entries
            .get(end)
            .is_some_and(|next| next.has_id_of(&entries[end - 1]))
        {
            end += 1;
        }
        let more = entries.len() > limit;
        entries.truncate(end);
        let next = entries
            .last()
            .filter(|_| more)
            .map(|last| format!("{}/{}", last.name, last.id));
        Ok(Page {
            items: entries.into_iter().map(artifact_view).collect(),
            next,
            missing,
        })
    }

    /// Sends a call to all shards. Returns the replies, and the shards without a reply.
    pub(super) async fn call_all_shards<C: ShardCall>(
        &self,
        call: &C,
        coverage: Coverage,
    ) -> Result<(Vec<C::Reply>, Vec<MissingShard>), EngineError> {
        self.call_shards(self.node.shards(), call, coverage).await
    }

    /// Does the same for the shards with the data that all regions share.
    pub(super) async fn call_shared_shards<C: ShardCall>(
        &self,
        call: &C,
        coverage: Coverage,
    ) -> Result<(Vec<C::Reply>, Vec<MissingShard>), EngineError> {
        self.call_shards(self.node.shared_shards(), call, coverage)
            .await
    }

    async fn call_shards<C: ShardCall>(
        &self,
        shards: &[Shard],
        call: &C,
        coverage: Coverage,
    ) -> Result<(Vec<C::Reply>, Vec<MissingShard>), EngineError> {
        let limit = self.node.timing().call;
        if coverage == Coverage::Reachable {
            return self
                .node
                .call_reachable(shards, call, limit.min(REACHABLE_TIMEOUT))
                .await;
        }
        let replies = shards
            .iter()
            .map(|it| self.node.call_shard_within(it, call.clone(), limit));
        Ok((try_join_all(replies).await?, Vec::new()))
    }
}

pub(super) fn invalid_cursor(action: &'static str, text: &str) -> EngineError {
    EngineError::BadInput {
        action,
        reason: format!("invalid position {text:?}"),
        remedy: "pass the `next` value of the previous page".to_owned(),
    }
}

/// Creation time and id of a run: its position in the list.
type Position = (Timestamp, RunId);

/// Compares two runs by their order in the list: the newest first, then by id.
fn order(a: &Position, b: &Position) -> std::cmp::Ordering {
    b.0.cmp(&a.0).then_with(|| a.1.cmp(&b.1))
}

/// The reverse of [`order`], so that the maximum is the first run in the list.
fn newest_first_is_less(a: &Position, b: &Position) -> std::cmp::Ordering {
    order(b, a)
}

shard_call! {
    /// Lists runs of one shard, the newest first.
    pub(super) struct ListRuns as Runs {
        after: Option<Position>,
        limit: usize,
        filter: RunFilter,
        /// The condition is not evaluated for the runs of these owners, because its errors could show their values.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        hidden: BTreeSet<Owner>,
        /// Each id that the filter accepts contains this. It only saves time.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        id_part: String,
    } -> RunPage;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct RunPage {
    items: Vec<(Timestamp, RunSummary)>,
    /// The position of the last run that was read. `None`: all runs were read.
    searched_to: Option<Position>,
}

impl ShardCall for ListRuns {
    const ACTION: &'static str = "list runs";

    async fn serve(self, leader: Leader) -> Result<RunPage, EngineError> {
        let reader = leader.read().await?;
        let max_read = leader.node.limits().page_scan;
        let mut page = RunPage {
            items: Vec::new(),
            searched_to: self.after.clone(),
        };
        let filter = self.filter.parse(Self::ACTION)?;
        let index = Index::choose(&reader, &filter)?;
        let now = leader.node.now();
        let (mut read, mut spent, start) = (0, 0, tokio::time::Instant::now());
        loop {
            let part = index.page(&reader, page.searched_to.as_ref())?;
            let is_last = part.len() < INDEX_PAGE;
            for (at, run) in part {
                let is_late = page.searched_to != self.after && start.elapsed() > SEARCH_FOR;
                if page.items.len() == self.limit
                    || read == max_read
                    || spent > limits::FUEL
                    || is_late
                {
                    return Ok(page);
                }
                if !run.as_str().contains(&self.id_part) {
                    page.searched_to = Some((at, run));
                    continue;
                }
                read += 1;
                let item = match RunInfo::read(&reader, &run, |name| filter.reads_param(name)) {
                    Ok(info) if self.hidden.contains(&info.header.owner) => None,
                    Ok(info) => {
                        let matches = filter.matches(&info, now, &mut spent);
                        matches.map_err(cannot_evaluate)?.then(|| info.summary())
                    }
                    Err(error) => (filter.matches_unreadable() && self.hidden.is_empty())
                        .then_some(unreadable_run(&reader, &run, at, error)?),
                };
                page.items.extend(item.map(|item| (at, item)));
                page.searched_to = Some((at, run));
            }
            if is_last {
                page.searched_to = None;
                return Ok(page);
            }
            // Other requests may run.
            tokio::task::yield_now().await;
        }
    }
}

fn cannot_evaluate(error: EvalError) -> EngineError {
    EngineError::BadInput {
        action: ListRuns::ACTION,
        reason: error.to_string(),
        remedy: "correct the expression".to_owned(),
    }
}

/// The runs that a search reads.
enum Index {
    All,
    OfWorkflow(String),
    /// In the order of the list.
    Active(Vec<Position>),
}

impl Index {
    /// Chooses the smallest index that contains all matching runs.
    fn choose(reader: &Reader, filter: &ParsedFilter) -> Result<Self, EngineError> {
        if filter.wants_active()
            && let Some(mut runs) = reader.active_runs(MAX_ACTIVE)?
        {
            runs.sort_by(order);
            return Ok(Self::Active(runs));
        }
        Ok(match filter.workflow() {
            Some(workflow) if reader.has_runs_by_workflow()? => {
                Self::OfWorkflow(workflow.to_owned())
            }
            _ => Self::All,
        })
    }

    /// Returns the next runs after a position.
    fn page(
        &self,
        reader: &Reader,
        after: Option<&Position>,
    ) -> Result<Vec<Position>, EngineError> {
        match self {
            Self::All => reader.run_index(after, INDEX_PAGE),
            Self::OfWorkflow(workflow) => reader.runs_of(workflow, after, INDEX_PAGE),
            Self::Active(runs) => {
                let is_before =
                    |run: &Position| after.is_some_and(|after| order(run, after).is_le());
                let runs = &runs[runs.partition_point(is_before)..];
                Ok(runs[..runs.len().min(INDEX_PAGE)].to_vec())
            }
        }
    }
}

/// Returns an entry for a run with damaged records, so that the other runs can still be listed.
fn unreadable_run(
    reader: &Reader,
    run: &RunId,
    created: Timestamp,
    error: EngineError,
) -> Result<RunSummary, EngineError> {
    if error.kind() != ErrorKind::Internal {
        return Err(error);
    }
    tracing::warn!(%run, %error, "cannot read a run for the list of runs");
    Ok(RunSummary {
        id: run.clone(),
        workflow: String::new(),
        state: STUCK.to_owned(),
        owner: "".into(),
        created_at: created.to_rfc3339(),
        started_at: Some(created.to_rfc3339()),
        finished_at: None,
        retries: 0,
        shard: reader.shard().get(),
        version: None,
        tags: BTreeMap::new(),
        scheduled_at: None,
        time: None,
        due_at: None,
        started_by: None,
        paused: None,
    })
}
