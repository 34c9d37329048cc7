//! Tests only the user's workflows: one node, no other load, and only aimed faults.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use meson_core::definition::{Definition, Replication, StepKind};
use meson_protocol::api::ShapePool;

use super::run::{Outcome, QUICK, save};
use crate::check::check;
use crate::cluster::{Cluster, Http};
use crate::history::slowness::HostWatch;
use crate::history::verdicts::Verdicts;
use crate::history::{History, Recorder};
use crate::observe;
use crate::own::{Mesonctl, Session, Subject, examine};
use crate::settings::{OwnWorkflows, Settings};

/// The region to which the steps of a global workflow could move, if it names only one.
const ELSEWHERE: &str = "elsewhere";

pub(crate) async fn run(
    own: &OwnWorkflows,
    seed: u64,
    bin: &Path,
    folder: &Path,
) -> Result<Outcome> {
    let program = bin.join("mesonctl");
    let subjects = Subject::compile(own, program.clone()).await?;
    let mut settings = settings_for(subjects.iter().filter_map(|it| it.definition.as_ref()));
    settings.own = own.clone();
    settings.watches_files = subjects.iter().any(|it| it.needs_file_watch(own));
    settings.has_cache = subjects.iter().any(|it| it.resumes(own));
    let recorder = Recorder::create(&folder.join("history.jsonl"), true)?;
    let _host = HostWatch::start(&recorder, folder)?;
    let cluster = Cluster::start(bin, folder, &settings, seed, None, &recorder).await?;
    let (http, directory, variables) = (Http::new()?, cluster.directory(), Vec::new());
    let session = Session::open(
        (&http, &directory, &recorder),
        Mesonctl { program, variables },
        own,
        folder,
    )
    .await?;
    let mut verdicts = Verdicts::default();
    for subject in subjects {
        let examined = Box::pin(examine(&session, subject, Some(&cluster), seed)).await?;
        verdicts.workflows.push(examined.verdict);
    }
    let mut history = History {
        scenario: QUICK.to_owned(),
        seed,
        nodes: cluster.members(),
        entries: recorder.entries(),
        is_untraced: true,
        ..History::default()
    };
    let runs = Vec::from_iter(history.acknowledged().into_keys().map(str::to_owned));
    history.end = observe::fetch_runs(&http, &directory, &runs).await?;
    cluster.stop().await;
    save(folder, &history)?;
    Ok(Outcome {
        rounds: 0,
        violations: check(&history),
        history,
        verdicts,
    })
}

/// Returns one node, with a pool for each pool and region that the workflows name.
fn settings_for<'a>(definitions: impl Iterator<Item = &'a Definition>) -> Settings {
    let (mut open, mut regions, mut named) =
        (Vec::from_iter(definitions), Vec::new(), BTreeSet::new());
    let (mut is_global, mut is_confined) = (false, false);
    while let Some(definition) = open.pop() {
        is_global |= definition.replication == Replication::Global;
        is_confined |= !definition.residency.is_anywhere();
        let of_steps = definition.steps().flat_map(|(_, it)| &it.regions);
        for region in [&definition.region].into_iter().chain(of_steps) {
            if !region.is_empty() && !regions.contains(region) {
                regions.push(region.clone());
            }
        }
        for (_, step) in definition.steps() {
            named.extend(Some(step.pool.clone()).filter(|it| !it.is_empty()));
            if let StepKind::Workflow { definition, .. } = &step.kind {
                open.push(definition);
            }
        }
    }
    if is_global && regions.len() == 1 {
        regions.push(ELSEWHERE.to_owned());
    }
    let home = regions.first().cloned().unwrap_or_default();
    let mut pools = vec![(ShapePool::DEFAULT.to_owned(), home.clone())];
    pools.extend(regions.iter().skip(1).map(|it| (it.clone(), it.clone())));
    named.retain(|name| pools.iter().all(|(it, _)| it != name));
    pools.extend(named.into_iter().map(|it| (it, home.clone())));
    Settings {
        nodes: 1,
        shards: 1,
        agents: pools.len() as u64,
        regions: vec![if home.is_empty() {
            "local".to_owned()
        } else {
            home
        }],
        stores: if is_confined { regions } else { Vec::new() },
        spill_ms: 1_000,
        copied_pools: pools,
        ..Settings::default()
    }
}
