//! Registered workflows: deploy, list and pause.

use std::collections::BTreeSet;

use meson_core::automation::workflows::{CodeEntry, WorkflowChange};
use meson_core::definition::Definition;
use meson_core::owner::Owner;
use meson_core::schedule::{Schedule, Timetable};
use meson_core::trigger::Trigger;
use meson_core::units::Timestamp;
use meson_protocol::api::{
    DeployWorkflow, MissingShard, Page, ScheduleTimes, VersionDetail, VersionView,
    WorkflowDeployed, WorkflowView,
};

use super::Engine;
use super::lists::Coverage;
use super::runs::{Submitter, check_tags};
use super::workflow_views::{
    ListRecentRuns, ListVersions, ListWorkflows, ShowVersion, ShowWorkflow,
};
use crate::admission::accept;
use crate::catalog::copies::{before_response, files_in_json};
use crate::catalog::secrets;
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, similar};
use crate::foundation::layout::ShardKey;
use crate::jobs::automation::workflows::{ChangeWorkflow, Deploy, RemoveWorkflow};
use crate::routing::{Json, ReadCall, ShardCall};

/// Number of runs that a list of workflows shows for each.
const RECENT: usize = 10;
/// Maximum length of a note, in bytes.
const MAX_NOTE_BYTES: usize = 4_096;
/// Maximum number of times in a preview of a schedule.
const MAX_TIMES: usize = 1_000;

impl Engine {
    /// Registers a version of a workflow, and makes it the current one. A repeated request changes
    /// nothing.
    ///
    /// # Errors
    /// The definition is invalid, the bundle is missing, or the shard is unavailable.
    #[boxed]
    pub async fn deploy(
        &self,
        request: DeployWorkflow,
        submitter: Submitter,
    ) -> Result<WorkflowDeployed, EngineError> {
        let DeployWorkflow {
            mut definition,
            bundle,
            note,
            mut code,
            tags,
        } = request;
        check_tags(&tags)?;
        if !crate::admission::fits_header(&code) {
            code.clear();
        }
        check_note(Deploy::ACTION, &note)?;
        self.check_targets(&definition)?;
        crate::admission::complete(&self.node, &mut definition).await?;
        let workflow = definition.name.clone();
        let homed = self.give_home(&mut definition).await?;
        let (bytes, _, plan) = accept(&self.node, definition)?;
        let definition = plan.definition();
        let schedule = definition.automation.schedule.as_ref();
        let owner = self
            .owner_of_deployment(&workflow, &definition.owner, submitter.owner)
            .await?;
        let owner_of_runs = owner.clone().unwrap_or_default();
        secrets::check(&self.node, definition, &owner_of_runs).await?;
        self.check_residency(definition, &owner_of_runs).await?;
        let triggers = &definition.automation.triggers;
        let mut warnings = self.check_triggers(&workflow, triggers).await?;
        warnings.extend(self.blocked_triggers(triggers, &owner_of_runs).await?);
        warnings.extend(homed);
        if let Some(bundle) = &bundle {
            warnings.extend(
                self.keep_deployed_bundle(definition, &owner_of_runs, bundle)
                    .await?,
            );
        }
        before_response(&self.node, files_in_json(&bytes), bundle.as_deref()).await;
        let call = Deploy {
            definition: String::from_utf8(bytes.into()).map_err(crate::machine::codec)?,
            bundle,
            owner,
            author: submitter.token.unwrap_or_default(),
            note,
            code: CodeEntry { code, tags },
        };
        let deployed = self
            .node
            .call_and_publish(&ShardKey::workflow(&workflow), call)
            .await?;
        Ok(WorkflowDeployed {
            workflow,
            version: deployed.number,
            is_new: deployed.is_new,
            next_run: next_times(schedule, self.node.now(), 1).pop(),
            warnings,
        })
    }

    /// Returns the owner of a deployment and of its uploads. Only the one that is `named` in the file can give a registered
    /// workflow another owner.
    ///
    /// # Errors
    /// The shard is unavailable.
    #[boxed]
    pub async fn owner_of_deployment(
        &self,
        workflow: &str,
        named: &Owner,
        of_token: Option<Owner>,
    ) -> Result<Option<Owner>, EngineError> {
        Ok(match named.is_default() {
            true => self.owner_if_registered(workflow).await?.or(of_token),
            false => Some(named.clone()),
        })
    }

    /// Gives a workflow without `region` that of its last version, or else that of this coordinator. The ids of its runs
    /// must not depend on the coordinator that starts them. Returns a warning that names the region.
    async fn give_home(&self, definition: &mut Definition) -> Result<Option<String>, EngineError> {
        let topology = self.node.topology();
        let (layout, own) = (&topology.layout, &self.node.options().region);
        if !definition.region.is_empty() || layout.groups().len() == 1 {
            return Ok(None);
        }
        let region = match self.version(&definition.name, None).await {
            Ok(last) => last.definition.region,
            Err(error) if error.code() == "workflow_not_found" => own.clone(),
            Err(error) => return Err(error),
        };
        if layout.home_for(&region, definition.replication) == region
            && self.node.has_pool_for(&region)
        {
            definition.region = region;
        }
        let home = layout.home_for(&definition.region, definition.replication);
        Ok((!home.is_empty()).then(|| format!("the workflow names no region, so its runs are at home in {home}; set `region` to choose")))
    }

    /// Fails if the workflow notifies a target that no operator has configured.
    fn check_targets(&self, definition: &Definition) -> Result<(), EngineError> {
        let Some(known) = self.node.options().notifier.targets() else {
            return Ok(());
        };
        let mut targets = definition.automation.notify.keys();
        let Some(unknown) = targets.find(|name| !known.contains(name)) else {
            return Ok(());
        };
        let similar = similar(unknown, known.iter().map(String::as_str));
        let remedy = match similar.first() {
            Some(similar) => format!("did you mean {similar:?}?"),
            None => format!(
                "add [notify.{unknown}] to the configuration of all coordinators; the targets are {known:?}"
            ),
        };
        Err(EngineError::BadInput {
            action: Deploy::ACTION,
            reason: format!("it notifies the unknown target {unknown:?}"),
            remedy,
        })
    }

    /// Refuses triggers that would start the workflow again and again. Returns warnings about workflows
    /// that are not registered.
    async fn check_triggers(
        &self,
        workflow: &str,
        triggers: &[Trigger],
    ) -> Result<Vec<String>, EngineError> {
        let mut warnings = Vec::new();
        let mut seen = BTreeSet::new();
        // Each path begins with the new workflow. Every workflow in it starts after the next one.
        let mut open = vec![(vec![workflow.to_owned()], triggers.to_vec())];
        while let Some((path, triggers)) = open.pop() {
            for trigger in triggers {
                let Trigger::After { workflow: next, .. } = trigger else {
                    continue;
                };
                let path = [&path[..], std::slice::from_ref(&next)].concat();
                if next == workflow {
                    let problem = format!("its triggers form a cycle: {}", path.join(" after "));
                    return Err(EngineError::rejected(workflow, problem));
                }
                if !seen.insert(next.clone()) {
                    continue;
                }
                match self.registered(&next).await {
                    // Errors and warnings would show its triggers.
                    Ok(view) if !self.shows(&view.owner) => {}
                    Ok(view) => open.push((path, view.triggers)),
                    Err(error) if error.code() == "workflow_not_found" => {
                        let user = &path[path.len() - 2];
                        warnings.push(format!(
                            "{user} starts after {next}, but no workflow {next} is registered"
                        ));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(warnings)
    }

    /// Returns warnings about triggers that start no runs because of the settings of owners.
    async fn blocked_triggers(
        &self,
        triggers: &[Trigger],
        own: &Owner,
    ) -> Result<Vec<String>, EngineError> {
        if triggers.is_empty() {
            return Ok(Vec::new());
        }
        let (owners, mut warnings) = (self.owners().await?, Vec::new());
        for trigger in triggers {
            let is_blocked = match trigger {
                Trigger::SharedArtifact { owner, .. } => !owners.shares(owner, own),
                Trigger::After { workflow, .. } => {
                    let other = self.owner_if_registered(workflow).await?;
                    other.is_some_and(|other| !owners.audience(&other).includes(own))
                }
                Trigger::Signal(_) | Trigger::Artifact(_) => false,
            };
            warnings.extend(is_blocked.then(|| {
                format!("the trigger `{trigger}` starts no runs until its owner and {own:?} share; see `mesonctl owner list`")
            }));
        }
        Ok(warnings)
    }

    /// Lists registered workflows by name, with their newest runs.
    ///
    /// # Errors
    /// A shard is unavailable.
    #[boxed]
    pub async fn workflows(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<WorkflowView>, EngineError> {
        let limit = self.page_size(limit);
        let call = self.node.attach(ListWorkflows {
            after: after.map(str::to_owned),
            limit: limit + 1,
        });
        let (pages, _) = self.call_shared_shards(&call, Coverage::Whole).await?;
        let mut items: Vec<WorkflowView> = pages.into_iter().flatten().collect();
        items.sort_by(|a, b| a.name.cmp(&b.name));
        let more = items.len() > limit;
        items.truncate(limit);
        let missing = self.add_recent_runs(&mut items).await?;
        let next = items.last().filter(|_| more).map(|last| last.name.clone());
        Ok(Page {
            items,
            next,
            missing,
        })
    }

    /// Returns a registered workflow with its newest runs.
    ///
    /// # Errors
    /// The workflow is not registered, or a shard is unavailable.
    #[boxed]
    pub async fn workflow(&self, workflow: &str) -> Result<WorkflowView, EngineError> {
        let (key, name) = (ShardKey::workflow(workflow), workflow.to_owned());
        let shard = self.node.shard_at(&key);
        let mut found = match shard.is_some_and(|it| self.node.leaders().is_lost(&it)) {
            true => self.registered(workflow).await?,
            false => self.node.ask(&key, ShowWorkflow { workflow: name }).await?,
        };
        self.add_recent_runs(std::slice::from_mut(&mut found))
            .await?;
        Ok(found)
    }

    /// Returns a registered workflow without its runs, as this region knows it. Its pause, schedule, backfills and problem may lag.
    ///
    /// # Errors
    /// The region does not know the workflow, or the shard is unavailable.
    #[boxed]
    pub async fn workflow_here(&self, workflow: &str) -> Result<WorkflowView, EngineError> {
        let call = self.node.attach(ShowWorkflow {
            workflow: workflow.to_owned(),
        });
        if let Some(shard) = self.node.shard_at(&ShardKey::workflow(workflow)) {
            let may_lag = self.node.leaders().is_lost(&shard);
            if let Some(reply) = self.node.ask_region(&shard, &call, may_lag).await {
                return reply;
            }
        }
        self.registered(workflow).await
    }

    /// Returns a registered workflow without its runs.
    async fn registered(&self, workflow: &str) -> Result<WorkflowView, EngineError> {
        let call = self.node.attach(ShowWorkflow {
            workflow: workflow.to_owned(),
        });
        self.read_workflow(workflow, call).await
    }

    async fn read_workflow<C: ShardCall + ReadCall>(
        &self,
        workflow: &str,
        call: C,
    ) -> Result<C::Reply, EngineError> {
        let (key, what) = (
            ShardKey::workflow(workflow),
            format!("this deployment of {workflow}"),
        );
        Box::pin(self.node.read(&key, call, &what)).await
    }

    /// Returns the shards whose runs are missing.
    async fn add_recent_runs(
        &self,
        workflows: &mut [WorkflowView],
    ) -> Result<Vec<MissingShard>, EngineError> {
        if workflows.is_empty() {
            return Ok(Vec::new());
        }
        let call = ListRecentRuns {
            workflows: workflows.iter().map(|it| it.name.clone()).collect(),
            limit: RECENT,
        };
        let (found, missing) = self.call_all_shards(&call, Coverage::Reachable).await?;
        for mut runs in found {
            for workflow in &mut *workflows {
                workflow
                    .recent
                    .extend(runs.remove(&workflow.name).unwrap_or_default());
            }
        }
        for workflow in workflows {
            workflow.recent.retain(|run| self.shows(&run.owner));
            workflow
                .recent
                .sort_by(|a, b| b.created_at.cmp(&a.created_at));
            workflow.recent.truncate(RECENT);
        }
        Ok(missing)
    }

    /// Lists the versions of a workflow, the newest first.
    ///
    /// # Errors
    /// The workflow is not registered, or the shard is unavailable.
    #[boxed]
    pub async fn versions(&self, workflow: &str) -> Result<Vec<VersionView>, EngineError> {
        let call = ListVersions {
            workflow: workflow.to_owned(),
        };
        self.read_workflow(workflow, call).await
    }

    /// Returns a version with its definition. `None`: the current version.
    ///
    /// # Errors
    /// The version does not exist, or the shard is unavailable.
    #[boxed]
    pub async fn version(
        &self,
        workflow: &str,
        version: Option<u32>,
    ) -> Result<VersionDetail, EngineError> {
        let call = ShowVersion {
            workflow: workflow.to_owned(),
            version,
        };
        let Json(detail) = self.read_workflow(workflow, call).await?;
        Ok(detail)
    }

    /// Returns the owner of a registered workflow.
    ///
    /// # Errors
    /// The workflow is not registered, or the shard is unavailable.
    #[boxed]
    pub async fn workflow_owner(&self, workflow: &str) -> Result<Owner, EngineError> {
        Ok(self.registered(workflow).await?.owner)
    }

    /// Returns the owner of a workflow. `None`: it is not registered.
    ///
    /// # Errors
    /// The shard is unavailable.
    #[boxed]
    pub async fn owner_if_registered(&self, workflow: &str) -> Result<Option<Owner>, EngineError> {
        match self.workflow_owner(workflow).await {
            Err(error) if error.code() == "workflow_not_found" => Ok(None),
            found => found.map(Some),
        }
    }

    /// Deletes a workflow with its versions and its schedule. Its runs are kept.
    ///
    /// # Errors
    /// The workflow is not registered, or the shard is unavailable.
    #[boxed]
    pub async fn delete_workflow(&self, workflow: &str) -> Result<(), EngineError> {
        self.registered(workflow).await?;
        let call = RemoveWorkflow {
            workflow: workflow.to_owned(),
        };
        self.node
            .call_and_publish(&ShardKey::workflow(workflow), call)
            .await
    }

    /// Stops a workflow from starting runs by itself. `by` is the name of the caller's token.
    ///
    /// # Errors
    /// The workflow is not registered, or the shard is unavailable.
    #[boxed]
    pub async fn pause_workflow(
        &self,
        workflow: &str,
        by: &str,
        note: &str,
    ) -> Result<(), EngineError> {
        check_note("pause the workflow", note)?;
        let note = note.to_owned();
        self.change_workflow(workflow, by, WorkflowChange::Pause { note })
            .await
    }

    /// Ends the pause of a workflow. Times of the schedule during the pause get no runs.
    ///
    /// # Errors
    /// The workflow is not registered, or the shard is unavailable.
    #[boxed]
    pub async fn resume_workflow(&self, workflow: &str, by: &str) -> Result<(), EngineError> {
        self.change_workflow(workflow, by, WorkflowChange::Resume)
            .await
    }

    pub(super) async fn change_workflow(
        &self,
        workflow: &str,
        by: &str,
        change: WorkflowChange,
    ) -> Result<(), EngineError> {
        let call = ChangeWorkflow {
            workflow: workflow.to_owned(),
            by: by.to_owned(),
            change,
        };
        self.node.call(&ShardKey::workflow(workflow), call).await
    }

    /// Returns the next times at which the schedule of a workflow starts runs.
    ///
    /// # Errors
    /// The workflow is not registered, or the shard is unavailable.
    #[boxed]
    pub async fn schedule_times(
        &self,
        workflow: &str,
        limit: usize,
    ) -> Result<ScheduleTimes, EngineError> {
        let definition = self.version(workflow, None).await?.definition;
        let schedule = definition.automation.schedule.as_ref();
        let next = next_times(schedule, self.node.now(), limit.clamp(1, MAX_TIMES));
        Ok(ScheduleTimes { next })
    }
}

/// Returns the times of a schedule after `now`. Without a schedule, there are none.
fn next_times(schedule: Option<&Schedule>, now: Timestamp, limit: usize) -> Vec<String> {
    let timetable = schedule.and_then(|schedule| Timetable::new(&schedule.times).ok());
    let Some(timetable) = timetable else {
        return Vec::new();
    };
    let times = std::iter::successors(timetable.next(now), |last| timetable.next(*last));
    times.take(limit).map(Timestamp::to_rfc3339).collect()
}

fn check_note(action: &'static str, note: &str) -> Result<(), EngineError> {
    if note.len() <= MAX_NOTE_BYTES {
        return Ok(());
    }
    Err(EngineError::BadInput {
        action,
        reason: format!("the note has {} bytes", note.len()),
        remedy: format!("use at most {MAX_NOTE_BYTES} bytes"),
    })
}
