//! Moves an alias for a run, and finds the reads of aliases that a retry must repeat. [`meson_core::alias`] has the rules.

use std::collections::BTreeMap;

use meson_core::alias::{Live, Promotion, artifact_of};
use meson_core::automation::news::Source;
use meson_core::definition::{Builtin, StepKind};
use meson_core::ids::{NodeId, RunId, TaskId};
use meson_core::run::Plan;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;

use super::aliases::{MoveAlias, Version, history};
use super::records::{self, Subject};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::version::cluster_has;
use crate::routing::{Node, ShardCall};
use crate::runs::family::{self, Family};

/// Lets an alias name the version `to`, if the rules allow it. Returns a note if the alias keeps a later version.
///
/// `entered_at` is when the run has reached the step. `store_record` is not called if the step fails, because a retry has other approvals.
pub(crate) async fn promote<F: Future<Output = Result<(), EngineError>>>(
    node: &Node,
    run: &RunId,
    (alias, source): (&str, &Source),
    to: Version,
    entered_at: Timestamp,
    store_record: impl Fn() -> F,
) -> Result<Option<String>, EngineError> {
    let has_records = cluster_has(node, ClusterVersion::DAYS).await?;
    let family = match has_records {
        true => Family::read(node, run, None).await?,
        // Only the leader of this run is known to have this release.
        false => Family {
            members: Vec::from_iter(family::member(node, run.clone(), None).await?),
            ..Family::default()
        },
    };
    let own = family
        .members
        .first()
        .ok_or_else(|| EngineError::RunNotFound {
            run: run.to_string(),
        })?;
    let reads = Vec::from_iter(
        family
            .facts()
            .flat_map(|it| &it.reads)
            .filter(|it| it.alias == alias),
    );
    let seen = Vec::from_iter(reads.iter().map(|it| it.version.as_ref()));
    loop {
        let mut moves = history(node, &source.owner, alias).await?;
        if to.is_in(&moves, Some(entered_at)) {
            return Ok(None);
        }
        moves.truncate(1);
        let (mut live, mut record) = (None, None);
        if let Some(newest) = moves.first() {
            let subject = Subject::new(&source.owner, artifact_of(alias), &newest.named());
            if has_records {
                record = records::find(node, &subject).await?;
            }
            live = Some(Live {
                version: newest.named(),
                time: record.as_ref().map(|it| it.time),
                is_own: newest
                    .by
                    .parse()
                    .is_ok_and(|task: TaskId| family.has(&task.run)),
            });
        }
        let now = live.as_ref().map_or("nothing", |it| &it.version.id);
        match Promotion::decide(own.header.time(), &seen, live.as_ref()) {
            Promotion::Move => store_record().await?,
            Promotion::KeepLater => {
                store_record().await?;
                let (id, time) = (&to.id, record.map(|it| it.record.time).unwrap_or_default());
                return Ok(Some(format!(
                    "{alias} stays {now}, which is of a later time, {time}; this run has stored {id}, and `mesonctl alias set {alias} {id}` makes it live"
                )));
            }
            Promotion::Unseen => {
                let read = reads.last().map_or("", |it| &it.step);
                return Err(EngineError::BadInput {
                    action: MoveAlias::ACTION,
                    reason: format!("{alias} has moved to {now} since step {read} read it"),
                    remedy: "retry the run, which reads and compares again".to_owned(),
                });
            }
        }
        let call = MoveAlias {
            alias: alias.to_owned(),
            source: source.clone(),
            to: Some(to.clone()),
            is_step: true,
            entered_at,
            expected: Some(moves),
        };
        node.call(&ShardKey::cluster(), call).await?;
    }
}

/// Returns the steps of an ended run whose aliases have moved since they read them, with the reasons. Leaves out those in `reuse`.
pub(crate) async fn moved(
    node: &Node,
    run: &RunId,
    plan: &Plan,
    reuse: &[NodeId],
) -> Result<BTreeMap<String, String>, EngineError> {
    let mut steps = plan
        .definition()
        .steps()
        .filter(|(id, _)| !reuse.contains(id));
    let reads_alias = steps.any(|(_, it)| matches!(it.kind, StepKind::Builtin(Builtin::Alias(_))));
    if !reads_alias || !cluster_has(node, ClusterVersion::DAYS).await? {
        return Ok(BTreeMap::new());
    }
    let (family, mut found) = (Family::read(node, run, None).await?, BTreeMap::new());
    let promotions = Vec::from_iter(family.facts().flat_map(|it| it.promotions.clone()));
    let mut live = BTreeMap::new();
    for own in family.members.iter().take(1) {
        for read in &own.facts.reads {
            if !live.contains_key(&read.alias) {
                let moves = history(node, &own.header.owner, &read.alias).await?;
                live.insert(&read.alias, moves.first().map(Version::named));
            }
            if read.is_outdated(live[&read.alias].as_ref(), &promotions) {
                found.insert(read.step.clone(), format!("{} has moved", read.alias));
            }
        }
    }
    Ok(found)
}
