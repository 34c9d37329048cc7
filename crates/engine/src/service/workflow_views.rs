//! The views of registered workflows and of their versions, and the calls that read them.

use std::collections::BTreeMap;

use meson_core::automation::backfills::{Backfill, MAX_BACKFILLS};
use meson_core::automation::schedules::Omission;
use meson_core::automation::workflows::{CodeEntry, VersionEntry, WorkflowEntry};
use meson_core::ids::RunId;
use meson_core::schedule::{Overlap, Times, Timetable};
use meson_core::units::Timestamp;
use meson_protocol::api::{
    BackfillView, OmittedRun, PauseView, RecentRun, ScheduleView, VersionDetail, VersionView,
    WorkflowView,
};

use crate::actors::ActorLeader;
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::jobs::automation::workflows::read_version;
use crate::machine::{Reader, Stored};
use crate::routing::{Json, Leader, ReadCall, ShardCall, on_replicas, shard_call};
use crate::runs::summary::summary;

/// Returns the text form of a schedule for users.
fn times_text(times: &Times) -> String {
    match times {
        Times::Cron { line, timezone } => format!("{line} ({timezone})"),
        Times::Every(period) => format!("every {period}"),
    }
}

fn overlap_name(overlap: Overlap) -> &'static str {
    let mut names = Overlap::NAMES.iter();
    names
        .find(|(_, known)| *known == overlap)
        .map_or("", |(name, _)| name)
}

/// Returns the backfills of a workflow that have not ended.
fn backfills_of(reader: &Reader, workflow: &str) -> Result<Vec<BackfillView>, EngineError> {
    let all = reader.entries::<Backfill>(&format!("{workflow}/"), None, MAX_BACKFILLS)?;
    let view = |it: Backfill| BackfillView {
        id: it.id,
        by: it.by,
        from: it.from.to_rfc3339(),
        to: it.to.to_rfc3339(),
        total: it.total,
        started: it.started,
        running: it.running.len(),
    };
    Ok(all.into_iter().map(|it| view(it.value)).collect())
}

pub(super) fn workflow_view(
    reader: &Reader,
    stored: Stored<WorkflowEntry>,
) -> Result<WorkflowView, EngineError> {
    let WorkflowEntry {
        owner,
        doc,
        version,
        newest: _,
        deployed_at,
        automation,
        progress,
        paused,
        backfills: _,
        problem,
        former_places: _,
    } = stored.value;
    let schedule = automation.schedule.map(|schedule| {
        let next = Timetable::new(&schedule.times)
            .ok()
            .filter(|_| paused.is_none())
            .and_then(|timetable| timetable.next(progress.until));
        ScheduleView {
            times: times_text(&schedule.times),
            overlap: overlap_name(schedule.overlap).to_owned(),
            next_run: next.map(Timestamp::to_rfc3339),
            last_run: progress.last.map(Timestamp::to_rfc3339),
            waiting: progress.queue.len(),
            omitted: progress.omitted.map(|(time, reason)| OmittedRun {
                time: time.to_rfc3339(),
                reason: match reason {
                    Omission::Overlap => "overlap",
                    Omission::Outage => "outage",
                }
                .to_owned(),
            }),
        }
    });
    Ok(WorkflowView {
        backfills: backfills_of(reader, &stored.name)?,
        name: stored.name,
        version,
        owner,
        doc,
        deployed_at: deployed_at.to_rfc3339(),
        schedule,
        paused: paused.as_ref().map(PauseView::from),
        triggers: automation.triggers,
        problem,
        recent: Vec::new(),
    })
}

/// If a run of the workflow waits in the outbox, makes that its problem.
fn with_refusal(leader: &ActorLeader, mut view: WorkflowView) -> WorkflowView {
    if let Some(reason) = leader.node.refusals().of(leader.shard.id(), &view.name) {
        view.problem = Some(reason);
    }
    view
}

fn version_view(version: VersionEntry, tags: BTreeMap<String, String>) -> VersionView {
    VersionView {
        tags,
        version: version.number,
        digest: version.digest,
        bundle: version.bundle,
        author: version.author,
        note: version.note,
        deployed_at: version.deployed_at.to_rfc3339(),
    }
}

shard_call! {
    /// Lists the workflows of one shard by name.
    pub(super) struct ListWorkflows as Workflows {
        pub(super) after: Option<String>,
        pub(super) limit: usize,
    } -> Vec<WorkflowView>;
}

impl ShardCall<ActorLeader> for ListWorkflows {
    const ACTION: &'static str = "list workflows";

    async fn serve(self, leader: ActorLeader) -> Result<Vec<WorkflowView>, EngineError> {
        let reader = leader.read().await?;
        let page = reader.entries("", self.after.as_deref(), self.limit)?;
        let view = |it| Ok(with_refusal(&leader, workflow_view(&reader, it)?));
        page.into_iter().map(view).collect()
    }
}

shard_call! {
    pub(super) struct ShowWorkflow as Workflow {
        pub(super) workflow: String,
    } -> WorkflowView;
}

impl ShardCall<ActorLeader> for ShowWorkflow {
    const ACTION: &'static str = "show the workflow";

    async fn serve(self, leader: ActorLeader) -> Result<WorkflowView, EngineError> {
        Ok(with_refusal(&leader, leader.serve_read(self).await?))
    }
}

on_replicas!(ShowWorkflow);

impl ReadCall for ShowWorkflow {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<WorkflowView, EngineError> {
        let found = reader.entry(&self.workflow)?;
        let workflow = self.workflow;
        workflow_view(
            reader,
            found.ok_or(EngineError::WorkflowNotFound { workflow })?,
        )
    }
}

shard_call! {
    /// Returns the newest runs of workflows in one shard.
    pub(super) struct ListRecentRuns as RecentRuns {
        pub(super) workflows: Vec<String>,
        pub(super) limit: usize,
    } -> BTreeMap<String, Vec<RecentRun>>;
}

impl ShardCall for ListRecentRuns {
    const ACTION: &'static str = "list recent runs";

    async fn serve(self, leader: Leader) -> Result<Self::Reply, EngineError> {
        let reader = leader.read().await?;
        let recent = |workflow: String| {
            let runs = reader.runs_of(&workflow, None, self.limit)?;
            let runs = runs.iter().map(|(_, run)| recent_run(&reader, run));
            Ok((workflow, runs.collect::<Result<Vec<_>, EngineError>>()?))
        };
        self.workflows.into_iter().map(recent).collect()
    }
}

pub(super) fn recent_run(reader: &Reader, run: &RunId) -> Result<RecentRun, EngineError> {
    let run = summary(reader, run)?;
    Ok(RecentRun {
        id: run.id,
        owner: run.owner,
        state: run.state,
        time: run.time,
        created_at: run.created_at,
        started_at: run.started_at,
        finished_at: run.finished_at,
    })
}

shard_call! {
    pub(super) struct ListVersions as Versions {
        pub(super) workflow: String,
    } -> Vec<VersionView>;
}

on_replicas!(ListVersions, action: "list the versions");

impl ReadCall for ListVersions {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Vec<VersionView>, EngineError> {
        let prefix = format!("{}/", self.workflow);
        let versions = reader.entries::<VersionEntry>(&prefix, None, usize::MAX)?;
        if versions.is_empty() {
            return Err(EngineError::WorkflowNotFound {
                workflow: self.workflow,
            });
        }
        let newest_first = versions.into_iter().rev();
        let view = |it: Stored<VersionEntry>| {
            let code = reader.entry::<CodeEntry>(&it.name)?.unwrap_or_default();
            Ok(version_view(it.value, code.value.tags))
        };
        newest_first.map(view).collect()
    }
}

shard_call! {
    pub(super) struct ShowVersion as Version {
        pub(super) workflow: String,
        /// `None`: the current version.
        pub(super) version: Option<u32>,
    } -> Json<VersionDetail>;
}

on_replicas!(ShowVersion, action: "show the version", bulk: true);

impl ReadCall for ShowVersion {
    fn read(self, reader: &Reader, cluster: &Cluster) -> Result<Json<VersionDetail>, EngineError> {
        let workflow = self.workflow;
        let Some(stored) = reader.entry::<WorkflowEntry>(&workflow)? else {
            return Err(EngineError::WorkflowNotFound { workflow });
        };
        let number = self.version.unwrap_or(stored.value.version);
        match read_version(reader, cluster.definitions(), &workflow, number)? {
            Some(version) => Ok(Json(VersionDetail {
                version: version_view(version.entry, version.code.tags),
                code: version.code.code,
                definition: (*version.definition).clone(),
            })),
            None => Err(EngineError::VersionNotFound {
                workflow,
                version: number,
            }),
        }
    }
}
