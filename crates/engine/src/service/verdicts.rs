//! The [dry runs](preview) of a retry and of a continued run.

use std::collections::BTreeMap;

use meson_core::ids::RunId;
use meson_core::run::judge::{Question, Sight, Sights, Site, may_doubt};
use meson_core::run::outdated::Retry;
use meson_core::run::preview::{self, Verdicts};
use meson_core::run::{Input, Questions};
use meson_protocol::api::{RetryRun, StartRun, SubmitRun};

use super::Engine;
use super::runs::Submitter;
use super::starts::{Code, Start};
use crate::actors::calls::look::LookOutside;
use crate::admission::{NewRun, Submission};
use crate::catalog::{present, promotion};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::runs::earlier::OpenEarlier;

const ACTION: &str = "list the verdicts";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asker {
    User,
    /// It needs only the refusal.
    Admission,
}

fn refusal(reason: impl Into<String>, remedy: &str) -> EngineError {
    EngineError::BadInput {
        action: ACTION,
        reason: reason.into(),
        remedy: remedy.to_owned(),
    }
}

/// It fails while the runtime is stopping.
async fn computed(
    work: impl FnOnce() -> Verdicts + Send + 'static,
) -> Result<Verdicts, EngineError> {
    let verdicts = meson_consensus::blocking(work).await;
    verdicts.map_err(|error| EngineError::Unavailable {
        action: ACTION,
        reason: error.to_string(),
    })
}

impl Engine {
    /// Returns what a retry would keep and repeat.
    ///
    /// # Errors
    /// See [`retry`](Self::retry).
    #[boxed]
    pub async fn verdicts_of_retry(
        &self,
        run: &RunId,
        retry: &RetryRun,
    ) -> Result<Verdicts, EngineError> {
        if retry.condition.is_some() {
            let reason = "a retry with `where` judges no results";
            return Err(refusal(reason, "remove `where`"));
        }
        let input = self.retry_input(run, retry.from.as_deref(), &retry.reuse);
        let Some(Input::Retry { from, reuse, .. }) = input.await? else {
            let reason = format!("run {run} is stuck, so a retry repeats nothing");
            return Err(refusal(reason, "retry it without a dry run"));
        };
        let open = OpenEarlier {
            may_run: false,
            run: run.clone(),
            owner: self.summary(run).await?.owner,
            residency: self.definition(run).await?.residency.clone(),
        };
        let ended = open.load(&self.node).await?.into_iter().next();
        let ended = ended.ok_or_else(|| EngineError::RunNotFound {
            run: run.to_string(),
        })?;
        let mut questions = Questions::default();
        questions.add_run(ended.plan(), ended.records());
        let mut present = present::of_shells(&self.node, run, questions.shells.clone(), None).await;
        present.sights = self.look(run.clone(), questions).await?;
        present.moved = promotion::moved(&self.node, run, ended.plan(), &reuse).await?;
        computed(move || {
            let retry = Retry {
                plan: ended.plan(),
                records: ended.records(),
                from,
                reuse: &reuse,
            };
            preview::of_retry(&retry, &present)
        })
        .await
    }

    /// Returns what a new run would take over from `run`. Nothing is stored.
    ///
    /// # Errors
    /// See [`submit`](Self::submit).
    #[boxed]
    pub async fn verdicts_of_new_run(
        &self,
        run: &RunId,
        request: SubmitRun,
        submitter: Submitter,
    ) -> Result<Verdicts, EngineError> {
        if request.from.as_ref() != Some(run) {
            let reason = format!("the new run does not continue run {run}");
            return Err(refusal(reason, "name that run in `from`"));
        }
        let submission = self.submission(request, submitter).await?;
        self.verdicts_of(run, submission, Asker::User).await
    }

    /// Does the same for a repeat with the code of `run`, or with that of its registered workflow if the request has `from`.
    ///
    /// # Errors
    /// See [`start_with`](Self::start_with).
    #[boxed]
    pub async fn verdicts_of_repeat(
        &self,
        run: &RunId,
        request: StartRun,
    ) -> Result<Verdicts, EngineError> {
        let workflow = self.summary(run).await?.workflow;
        let code = match &request.from {
            None => Code::Own(run.clone()),
            Some(from) if from == run => Code::Deployed(workflow),
            Some(_) => {
                return Err(refusal(
                    format!("the new run does not continue run {run}"),
                    "name that run in `from`",
                ));
            }
        };
        let request = StartRun {
            key: None,
            ..request
        };
        match self
            .prepare_start(code, request, Submitter::default())
            .await?
        {
            Start::New(submission) => self.verdicts_of(run, *submission, Asker::User).await,
            Start::Known(id) => Err(EngineError::RunExists { run: id }),
        }
    }

    /// Refuses a new run whose earlier work is in doubt. Its steps ask again about what only the run can find out.
    #[boxed]
    pub(super) async fn refuse_doubt(&self, submission: &Submission) -> Result<(), EngineError> {
        let Some(origin) = &submission.from else {
            return Ok(());
        };
        let verdicts = self.verdicts_of(&origin.run, submission.clone(), Asker::Admission);
        let verdicts = verdicts.await?;
        let refuse = |it: Question| Err(crate::admission::repeat::refusal(it.problem, it.remedy));
        verdicts.question.map_or(Ok(()), refuse)
    }

    #[boxed]
    async fn verdicts_of(
        &self,
        run: &RunId,
        submission: Submission,
        asker: Asker,
    ) -> Result<Verdicts, EngineError> {
        let mut new = NewRun::check(&self.node, submission).await?;
        new.find_references(&self.node).await?;
        let NewRun {
            mut header, plan, ..
        } = new;
        header.breakpoints.clear();
        let open = OpenEarlier {
            may_run: false,
            run: run.clone(),
            owner: header.owner.clone(),
            residency: plan.definition().residency.clone(),
        };
        let (mut all, bundle) = (open.load(&self.node).await?, header.bundle.as_deref());
        if asker == Asker::Admission && !all.iter().any(|it| may_doubt(it.plan(), it.records())) {
            return Ok(Verdicts::default());
        }
        let mut questions = present::questions(&all);
        let shells = std::mem::take(&mut questions.shells);
        let mut sights = self.look(run.clone(), questions).await?;
        // The run itself waits longer for a check.
        for site in sights.values_mut().filter(|_| asker == Asker::Admission) {
            site.retain(|_, it| !matches!(it, Sight::Unchecked(_)));
        }
        present::add_to(&self.node, &mut all, &header.id, bundle, shells, sights).await?;
        computed(move || preview::of_new_run(&plan, header, all)).await
    }

    #[boxed]
    async fn look(
        &self,
        run: RunId,
        questions: Questions,
    ) -> Result<BTreeMap<Site, Sights>, EngineError> {
        let (key, paths) = (ShardKey::run(&run), questions.paths);
        self.node.ask(&key, LookOutside { run, paths }).await
    }
}
