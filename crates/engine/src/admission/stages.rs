//! The stages from a submission to the header of a run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meson_core::automation::schedules::BY_SCHEDULE;
use meson_core::definition::{Automation, Definition, FORMAT_1, StepKind};
use meson_core::ids::NodeId;
use meson_core::params::{ParamError, bind};
use meson_core::run::{Context, Plan, RunCode, RunHeader};
use meson_core::run_time::RunTime;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;

use super::definition::validate;
use super::{Submission, accept, residency};
use crate::catalog::bundles::Claim;
use crate::catalog::copies::{Copier, files_in, files_in_json};
use crate::catalog::{bundles, profiles, secrets, signals};
use crate::cluster::Cluster;
use crate::foundation::error::{EngineError, similar};
use crate::machine::digests_in;
use crate::routing::Node;
use crate::routing::version::cluster_has;
use crate::runs::earlier;
use crate::runs::ids::new_id;

/// The limit for [`RunHeader::code`], because each list of runs reads their headers.
const MAX_CODE_BYTES: usize = 64 << 10;
/// A submission waits this long for the second copies of its files.
const COPY_WITHIN: Duration = Duration::from_secs(600);

/// A run that is not committed yet.
pub(crate) struct NewRun {
    pub(crate) header: RunHeader,
    /// As JSON.
    pub(crate) definition: Bytes,
    pub(crate) plan: Arc<Plan>,
}

impl NewRun {
    /// Checks the definition and the parameters, and begins the header. A submission with a refusal needs only a valid definition.
    pub(crate) async fn check(node: &Cluster, mut new: Submission) -> Result<Self, EngineError> {
        let owner = new.owner.unwrap_or_else(|| new.definition.owner.clone());
        new.definition.remove_callees();
        // A called workflow has the residency of its caller already.
        let confined = match new.parent {
            Some(_) => Ok(()),
            None => residency::confine(node, &mut new.definition, &owner),
        };
        let (bytes, digest, plan) = match new.refusal {
            Some(_) => validate(node, new.definition)?,
            None => {
                confined?;
                accept(node, new.definition)?
            }
        };
        let definition = plan.definition();
        let context = Context {
            utc_offset: new.time.map_or(0, |it| it.utc_offset),
            inherited_start: new.time.filter(|it| !it.is_named).map(|it| it.at),
            given: new.params.keys().cloned().collect(),
            is_quiet: new.is_quiet,
            key: new.key,
        };
        let params = match (bind(definition, new.params), &mut new.refusal) {
            (Ok(params), _) => params,
            (Err(error), None) => return Err(bad_params(definition, error)),
            (Err(_), Some(refusal)) => {
                refusal.is_final = true;
                BTreeMap::new()
            }
        };
        if new.from.is_none() {
            new.code.values_mut().for_each(|it| it.modules = None);
        }
        if !fits_header(&new.code) {
            new.code.clear();
        }
        let id = new.id.map_or_else(|| new_id(node, definition), Ok)?;
        let header = RunHeader {
            owner,
            bundle: new.bundle,
            force: new.force,
            from: new.from,
            code: new.code,
            parent: new.parent.as_ref().map(ToString::to_string),
            version: new.version,
            tags: new.tags,
            scheduled_at: new.time.filter(|it| it.is_named).map(|it| it.at),
            context: Some(Box::new(context)),
            started_by: new.started_by,
            refusal: new.refusal,
            flags: meson_core::run::flags::of(definition),
            // Runs that are not of a registered workflow start at once.
            max_runs: new.version.and(definition.automation.max_runs),
            breakpoints: breakpoints(&plan, &new.pause_before)?,
            dates_children: may_have(definition, |it| matches!(it, StepKind::Workflow { .. })),
            ..RunHeader::new(id, definition, digest, params, node.now())
        };
        Ok(Self {
            header,
            definition: bytes,
            plan,
        })
    }

    /// Fails unless the secrets and the earlier run exist, and the owner may use them.
    pub(crate) async fn find_references(&mut self, node: &Node) -> Result<(), EngineError> {
        let (header, definition) = (&mut self.header, self.plan.definition());
        secrets::check(node, definition, &header.owner).await?;
        if let (Some(origin), None) = (&mut header.from, &header.parent) {
            earlier::admit(node, origin, definition, &header.owner).await?;
        }
        Ok(())
    }

    /// Adds the resource usage of earlier runs, and the signals that came before this one. Removes what the cluster cannot store.
    pub(crate) async fn learn(&mut self, node: &Node) -> Result<(), EngineError> {
        let (header, definition) = (&mut self.header, self.plan.definition());
        if definition.format == FORMAT_1 && !cluster_has(node, ClusterVersion::DAYS).await? {
            header.context = None;
        }
        header.learned = profiles::learned(node, definition, header).await;
        if may_have(definition, |it| matches!(it, StepKind::Signal { .. })) {
            let is_triggered = !definition.automation.triggers.is_empty();
            header.signals_before = signals::newest(node, &header.id, is_triggered).await?;
        }
        Ok(())
    }

    pub(super) fn date(&mut self, node: &Cluster) {
        let (header, definition) = (&mut self.header, self.plan.definition());
        header.created_at = node.now();
        if let (Some(context), None) = (&mut header.context, header.scheduled_at)
            && context.inherited_start.is_none()
        {
            let schedule = definition.automation.schedule.as_ref();
            context.utc_offset = RunTime::scheduled(header.created_at, schedule).utc_offset;
        }
        header.due_at = header.version.and(deadline(header, &definition.automation));
    }

    /// Dates the run, confines the shards of its id, keeps its bundle, and makes the second copies of its files.
    pub(crate) async fn place(&mut self, node: &Node) -> Result<(), EngineError> {
        self.date(node);
        let (header, definition) = (&self.header, self.plan.definition());
        residency::admit(node, definition, &header.id).await?;
        if let Some(bundle) = &header.bundle {
            let claim = match header.parent.is_some() || header.version.is_some() {
                true => Claim::Inherited,
                false => Claim::Named {
                    pools: residency::of_pools(node, definition, &header.id).unwrap_or_default(),
                },
            };
            let (run, regions) = (Some(&header.id), &definition.residency);
            Box::pin(bundles::keep(node, bundle, run, regions, &claim)).await?;
        }
        if let (Some(copier), None) = (Copier::of(node, definition, header), &header.parent) {
            let mut files = files_in(&header.params);
            files.extend(files_in_json(&self.definition));
            // Other bundles are replicated state.
            if !definition.residency.is_anywhere() {
                files.extend(
                    header
                        .bundle
                        .iter()
                        .flat_map(|it| digests_in(it.as_bytes())),
                );
            }
            if let Some(bundle) = &header.bundle {
                let bundle = Box::pin(bundles::read(node, bundle)).await?;
                files.extend(meson_artifacts::bundle::chunks_of(&bundle));
            }
            copier.copy_within(&files, COPY_WITHIN).await?;
        }
        Ok(())
    }

    /// Replaces a generated id that is taken. The run must then be placed again.
    pub(crate) fn draw_id(&mut self, node: &Cluster) -> Result<(), EngineError> {
        self.header.id = new_id(node, self.plan.definition())?;
        Ok(())
    }
}

/// Returns whether a run can store these digests of its code.
pub(crate) fn fits_header(code: &RunCode) -> bool {
    serde_json::to_vec(code).is_ok_and(|it| it.len() <= MAX_CODE_BYTES)
}

/// Returns whether a run can have a step of this kind. A dynamic function can call any kind.
fn may_have(definition: &Definition, is_kind: fn(&StepKind) -> bool) -> bool {
    let mut steps = definition.steps();
    steps.any(|(_, it)| it.dynamic.is_some() || is_kind(&it.kind))
}

fn bad_params(definition: &Definition, error: ParamError) -> EngineError {
    match error {
        ParamError::TooLarge { bytes } => EngineError::TooLarge {
            what: "the parameters",
            bytes,
            limit: meson_core::params::MAX_BYTES,
            remedy: "pass large data as an artifact",
        },
        other => EngineError::rejected(&definition.name, other.to_string()),
    }
}

/// Returns when a new run should have ended. `None`: its workflow has no deadline.
fn deadline(header: &RunHeader, automation: &Automation) -> Option<Timestamp> {
    // A backfill starts runs for times in the past. They would all be late.
    let is_scheduled = header.started_by.as_deref() == Some(BY_SCHEDULE);
    let nominal = header.scheduled_at.filter(|_| is_scheduled);
    let start = nominal.unwrap_or(header.created_at);
    automation.deadline.map(|deadline| start.after(deadline))
}

/// Returns the steps with these names.
fn breakpoints(plan: &Plan, names: &[String]) -> Result<Vec<NodeId>, EngineError> {
    let find = |name: &String| {
        let unknown = || {
            let known = plan.definition().steps();
            let similar = similar(name, known.map(|(_, step)| step.name.as_str()));
            EngineError::BadInput {
                action: "set a breakpoint",
                reason: format!("the workflow has no step {name:?}"),
                remedy: match similar.is_empty() {
                    true => "list the steps with `mesonctl check FILE`".to_owned(),
                    false => format!("did you mean {}?", similar.join(" or ")),
                },
            }
        };
        plan.step_named(name).ok_or_else(unknown)
    };
    names.iter().map(find).collect()
}
