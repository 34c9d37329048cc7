//! Starts runs of registered workflows by hand, and repeats runs with their own code.

use meson_core::automation::days::DayState;
use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::run::RunState;
use meson_core::version::ClusterVersion;
use meson_protocol::api::{RunAccepted, StartRun, VersionDetail};

use super::Engine;
use super::runs::{Submitter, check_tags};
use crate::actors::submit;
use crate::admission::Submission;
use crate::admission::repeat::{CODE_TAGS, Repeated, named_time, origin, refusal};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::machine::digest_of;
use crate::routing::version::{cluster_has, require};
use crate::runs::earlier::OpenEarlier;
use crate::runs::{days, ids};

/// Where the code of a new run comes from.
#[derive(Debug, Clone)]
pub enum Code {
    /// A version of this registered workflow.
    Deployed(String),
    /// This run, which the new one repeats.
    Own(RunId),
}

/// What a request leads to.
pub(super) enum Start {
    New(Box<Submission>),
    /// An earlier request with its key has started this run.
    Known(RunId),
}

impl Engine {
    /// Starts a run of a registered workflow.
    ///
    /// # Errors
    /// The version does not exist, the parameters are invalid, or a shard is unavailable.
    #[boxed]
    pub async fn start_run(
        &self,
        workflow: &str,
        request: StartRun,
        submitter: Submitter,
    ) -> Result<RunAccepted, EngineError> {
        self.start_with(Code::Deployed(workflow.to_owned()), request, submitter)
            .await
    }

    /// Starts a run with code that the cluster has.
    ///
    /// # Errors
    /// See [`start_run`](Self::start_run). The earlier run may not exist, or its day may be running.
    #[boxed]
    pub async fn start_with(
        &self,
        code: Code,
        request: StartRun,
        submitter: Submitter,
    ) -> Result<RunAccepted, EngineError> {
        let id = match self.prepare_start(code, request, submitter).await? {
            Start::New(submission) => {
                self.refuse_doubt(&submission).await?;
                submit::submit(&self.node, *submission).await?
            }
            Start::Known(id) => id,
        };
        Ok(RunAccepted { id })
    }

    #[boxed]
    pub(super) async fn prepare_start(
        &self,
        code: Code,
        mut request: StartRun,
        submitter: Submitter,
    ) -> Result<Start, EngineError> {
        check_tags(&request.tags)?;
        let mut new = match &code {
            Code::Deployed(workflow) => self.deployed_code(workflow, &request).await?,
            Code::Own(run) => self.own_code(run, &mut request).await?,
        };
        let StartRun {
            key,
            at,
            trigger,
            force,
            ..
        } = request;
        let wishes = (request.keep_checkpoints, request.repeat, request.reuse);
        new.from = origin(request.from.clone(), (at.as_deref(), force), wishes)?;
        new.tags.extend(request.tags);
        (new.params, new.force, new.pause_before) = (request.params, force, request.pause_before);
        new.variables_of = request.variables_of.or(new.variables_of);
        new.started_by = submitter.token;

        let is_scheduled = new.version.is_some() && new.definition.automation.schedule.is_some();
        let mut is_outcome = false;
        if let Some(run) = &request.from {
            let earlier = new
                .repeat(&self.node, run, matches!(code, Code::Own(_)))
                .await?;
            let Repeated {
                header,
                state,
                is_unchanged,
            } = earlier;
            let is_same = is_unchanged && header.version.is_some() && new.version.is_some();
            is_outcome = is_same && ids::turn_of(run).is_some();
            let was_quiet = header.context.as_ref().is_some_and(|it| it.is_quiet);
            new.is_quiet =
                !is_same || was_quiet || matches!(state, RunState::Succeeded | RunState::Running);
            new.keep_tags(&header);
        } else if let Some(text) = &at {
            new.time = Some(named_time(text, &new.definition)?);
            is_outcome = is_scheduled && new.params.is_empty();
            new.is_quiet = is_scheduled;
        }
        if is_outcome {
            new.key = key.map(|it| digest_of(it.as_bytes()).replace("sha256:", ""));
            if let Some(known) = self.take_turn(&mut new, at.is_some()).await? {
                return Ok(Start::Known(known));
            }
        } else if let Some(key) = key {
            new.generation = Some(ids::generation(&self.node));
            let owner = new.owner.clone().unwrap_or_default();
            new.id = Some(ids::run_id_for_key(&self.node, &new.definition, &owner, &key).await?);
        }
        new.is_quiet &= !trigger;
        Ok(Start::New(Box::new(new)))
    }

    async fn deployed_code(
        &self,
        workflow: &str,
        request: &StartRun,
    ) -> Result<Submission, EngineError> {
        if request.from.is_some() || request.at.is_some() {
            require(&self.node, ClusterVersion::DAYS).await?;
        }
        let (detail, owner) = tokio::try_join!(
            self.version(workflow, request.version),
            self.workflow_owner(workflow)
        )?;
        let VersionDetail {
            version,
            definition,
            code,
        } = detail;
        let room = meson_core::run::MAX_TAGS.saturating_sub(request.tags.len());
        Ok(Submission {
            bundle: version.bundle,
            code,
            tags: version.tags.into_iter().take(room).collect(),
            owner: Some(owner).filter(|owner| !owner.is_default()),
            version: Some(version.version),
            ..Submission::new(definition)
        })
    }

    /// The repeat of a registered run is registered too, as long as its owner has the workflow.
    async fn own_code(
        &self,
        run: &RunId,
        request: &mut StartRun,
    ) -> Result<Submission, EngineError> {
        if request.version.is_some() || request.from.replace(run.clone()).is_some() {
            let remedy = "remove `version` and `from`, or start the registered workflow with them";
            return Err(refusal("this request takes the code of its run", remedy));
        }
        let (summary, definition) = tokio::try_join!(self.summary(run), self.definition(run))?;
        let open = OpenEarlier {
            run: run.clone(),
            owner: summary.owner,
            residency: definition.residency.clone(),
            may_run: true,
        };
        let header = open.send(&self.node).await?.header;
        let is_registered = header.version.is_some()
            && cluster_has(&self.node, ClusterVersion::DAYS).await?
            && self.owner_if_registered(&header.workflow).await?.as_ref() == Some(&header.owner);
        let mut tags = header.tags;
        tags.retain(|name, _| CODE_TAGS.contains(&name.as_str()));
        Ok(Submission {
            bundle: header.bundle,
            code: header.code,
            tags,
            owner: Some(header.owner),
            version: header.version.filter(|_| is_registered),
            variables_of: Some(run.clone()),
            ..Submission::new(Definition::clone(&definition))
        })
    }

    /// Makes a submission the next run of its day. With `repeats_outcome`, it repeats the newest one.
    /// Returns the run that has its key, if there is one.
    async fn take_turn(
        &self,
        new: &mut Submission,
        repeats_outcome: bool,
    ) -> Result<Option<RunId>, EngineError> {
        let Some(time) = new.time else {
            return Ok(None);
        };
        if time.at > self.node.now() {
            let remedy = "wait for the schedule, or run the workflow without a time";
            return Err(refusal(format!("{time} is in the future"), remedy));
        }
        new.generation = Some(ids::generation(&self.node));
        let owner = new.owner.clone().unwrap_or_default();
        let day = days::one(&self.node, &new.definition, &owner, time.at).await?;
        if let Some(known) = day
            .runs
            .iter()
            .find(|it| it.key.is_some() && it.key == new.key)
        {
            return Ok(Some(known.id.clone()));
        }
        match day.runs.last() {
            Some(outcome) if day.state == DayState::Running => {
                let remedy = format!(
                    "wait for its end, or stop it with `mesonctl cancel {}`",
                    outcome.id
                );
                return Err(refusal(
                    format!("run {} for {time} has not ended", outcome.id),
                    remedy,
                ));
            }
            Some(outcome) if repeats_outcome && !outcome.has_expired => {
                let earlier = new.repeat(&self.node, &outcome.id, false).await?;
                new.keep_tags(&earlier.header);
            }
            _ => {}
        }
        let Definition {
            name,
            region,
            replication,
            ..
        } = &new.definition;
        let id = ids::scheduled_run_id(&self.node, name, (region, *replication), day.next_turn());
        new.id = Some(id.await?);
        new.is_quiet = day.has_succeeded();
        Ok(None)
    }
}
