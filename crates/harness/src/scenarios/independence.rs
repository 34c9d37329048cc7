//! Runs a project of a user inside a region that is cut off, and in a region that survives the loss of another.

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use meson_core::definition::Replication;
use tokio::time::Instant;

use super::stage::Stage;
use crate::history::What;
use crate::load::{Project, Terminal, Work};
use crate::settings::Settings;
use crate::waiting::Overdue;

/// The check of one fault.
pub(super) struct Independence {
    /// The project in the region that has the fault.
    inside: Project,
    outside: Project,
    /// Whether that region has its own store, and a majority of its own group.
    stands_alone: bool,
}

impl Independence {
    /// Changes the secret, deploys, and promotes a model in `region`, before its fault. `None`: the history has the reason.
    pub(super) async fn prepare(stage: &mut Stage, region: &str) -> Result<Option<Self>> {
        let (nodes, leaders) = (nodes_of(stage, region), stage.cluster.leaders().await);
        let (settings, lost) = (&stage.settings, leaders.lost_without(&nodes));
        let mut survivors = settings.pool_regions();
        let has_pool = survivors.iter().any(|it| it == region);
        survivors.retain(|it| {
            let has_store =
                settings.stores.contains(it) || settings.default_store.as_deref() != Some(region);
            let has_shards = !shards_of(settings, it)
                .iter()
                .any(|shard| lost.contains(shard));
            it != region && has_store && has_shards && !nodes_of(stage, it).is_empty()
        });
        if !has_pool || survivors.is_empty() || lost.contains(&0) {
            skip(
                stage,
                format!(
                    "region {region} has no pool, or no other region keeps a pool, a store and its shards"
                ),
            );
            return Ok(None);
        }
        if let Some(obstacle) = Project::obstacle(stage.cluster.bin()).await {
            skip(stage, obstacle.to_owned());
            return Ok(None);
        }
        let project = |side: &str, region: &str| {
            let label = format!("{side}{}", stage.round);
            Project {
                folder: stage.cluster.folder().join("projects").join(&label),
                label,
                region: region.to_owned(),
                edition: stage.round,
            }
        };
        let own = shards_of(settings, region);
        let lost_inside = leaders.lost_without(&stage.others(&nodes));
        let check = Self {
            inside: project("inside", region),
            outside: project(
                "outside",
                &survivors[stage.round as usize % survivors.len()],
            ),
            stands_alone: settings.stores.iter().any(|it| it == region)
                && !own.is_empty()
                && !own.iter().any(|it| lost_inside.contains(it)),
        };
        check.inside.write().await?;
        check.outside.write().await?;
        open_terminal(stage, &check.inside, &nodes)
            .set_secret()
            .await?;
        for project in [&check.inside, &check.outside] {
            open_terminal(stage, project, &nodes).deploy().await?;
        }
        work_on(stage, &check.inside, &[Work::Promotion], "before its fault").await;
        Ok(Some(check))
    }

    /// Lets the region compute the environment and the cached result that the survivor will need.
    pub(super) async fn before_loss(&self, stage: &mut Stage) {
        work_on(stage, &self.inside, &[Work::Training], "before its loss").await;
    }

    pub(super) async fn during_loss(&self, stage: &mut Stage) {
        let when = format!("while {} is lost", self.inside.region);
        let all = Vec::from_iter(Work::REGIONAL.into_iter().chain([Work::Promotion]));
        work_on(stage, &self.outside, &all, &when).await;
        let (stage, region) = (&*stage, &self.outside.region);
        let nodes = nodes_of(stage, region);
        let terminals = Vec::from_iter(
            stage
                .champions
                .iter()
                .map(|it| open_terminal(stage, it, &nodes)),
        );
        for terminal in terminals {
            let operation = format!(
                "a champion of {} in {region} {when}",
                terminal.project.region
            );
            note(stage, operation, terminal.load_champion().await);
        }
    }

    pub(super) async fn during_cut(&self, stage: &mut Stage) -> Result<()> {
        let region = self.inside.region.clone();
        let when = format!("while {region} is cut off");
        work_on(stage, &self.outside, &[Work::Promotion], &when).await;
        if !self.stands_alone {
            skip(
                stage,
                format!(
                    "region {region} needs its own store, and the majority of a regional group, to work alone"
                ),
            );
            return Ok(());
        }
        // All nodes see the same folders, so the other regions lose their stores too.
        stage.cluster.exchange_stores(Some(&region))?;
        work_on(stage, &self.inside, &Work::REGIONAL, &when).await;
        stage.cluster.exchange_stores(Some(&region))
    }
}

/// Checks through each node that the artifacts are listed and can be read.
pub(super) async fn find_artifacts(stage: &mut Stage) {
    let produced = std::mem::take(&mut stage.produced);
    let stage = &*stage;
    let mut checks = Vec::new();
    for node in stage.others(&[]) {
        for (project, run) in &produced {
            let terminal = open_terminal(stage, project, &[node]);
            let operation = format!("the artifact of {run} through node {node} after the fault");
            checks.push(async move { note(stage, operation, terminal.find_artifact(run).await) });
        }
    }
    join_all(checks).await;
}

/// Runs these kinds of work at the same time, through the nodes of the project's region.
async fn work_on(stage: &mut Stage, project: &Project, kinds: &[Work], when: &str) {
    let results = {
        let terminal = &open_terminal(stage, project, &nodes_of(stage, &project.region));
        let recorder = &stage.recorder;
        recorder.progress(&format!("running a project in {} {when}", project.region));
        let mut runs = Vec::new();
        for work in kinds {
            runs.push(async move {
                let run = terminal.submit(*work).await?;
                recorder.note(What::ProbeRun { run: run.clone() });
                terminal.finish(&run).await?;
                anyhow::Ok(run)
            });
        }
        join_all(runs).await
    };
    for (work, result) in kinds.iter().zip(results) {
        match (work, &result) {
            (Work::Training | Work::Registered, Ok(run)) => {
                stage.produced.push((project.clone(), run.clone()))
            }
            (Work::Promotion, Ok(_)) => stage.champions.push(project.clone()),
            _ => {}
        }
        let operation = format!("{} in {} {when}", work.text(), project.region);
        note(stage, operation, result.map(drop));
    }
}

fn open_terminal<'a>(stage: &Stage, project: &'a Project, nodes: &[u64]) -> Terminal<'a> {
    let urls = &stage.submitter.directory.nodes;
    Terminal {
        project,
        mesonctl: stage.cluster.bin().join("mesonctl"),
        urls: Vec::from_iter(nodes.iter().filter_map(|it| urls.get(it).cloned())).join(","),
        deadline: Instant::now() + Duration::from_millis(stage.settings.end_ms),
    }
}

fn nodes_of(stage: &Stage, region: &str) -> Vec<u64> {
    let mut nodes = stage.others(&[]);
    nodes.retain(|it| stage.settings.region(*it) == region);
    nodes
}

/// Returns the shards of the regional groups with this home.
fn shards_of(settings: &Settings, region: &str) -> Vec<u16> {
    let (mut first, mut shards) = (0, Vec::new());
    for group in &settings.groups {
        if group.home == region && group.replication == Replication::Regional {
            shards.extend(first..first + group.shards);
        }
        first += group.shards;
    }
    shards
}

fn note(stage: &Stage, operation: String, result: Result<()>) {
    let is_late = result.as_ref().is_err_and(|it| it.is::<Overdue>());
    let error = result.err().map(|it| format!("{it:#}"));
    stage.recorder.note(What::ProjectWork {
        operation,
        error,
        is_late,
    });
}

fn skip(stage: &Stage, reason: String) {
    stage.recorder.note(What::ProjectSkipped { reason });
}
