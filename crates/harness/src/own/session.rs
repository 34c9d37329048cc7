//! Runs a workflow of the user once, and reads what the run has left.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result};
use meson_core::run::view::{RunView, StepView};
use meson_protocol::api::{EventView, RunDetail};
use tokio::time::{Instant, sleep, timeout};

use super::comparer::Comparer;
use super::results::{self, Results};
use super::shell::{self, Exit, LINES_SHOWN};
use super::subject::{Mesonctl, Subject};
use crate::cluster::{Directory, Http, run_id};
use crate::history::verdicts::RunEnd;
use crate::history::{Millis, Recorder, What};
use crate::locks::locked;
use crate::observe::Asker;
use crate::settings::OwnWorkflows;
use crate::waiting::repeat;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// During a fault, the store or a shard may be away.
pub(super) const READABLE_WITHIN: Duration = Duration::from_secs(600);

/// The tested cluster, and the user's options. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Session {
    http: Http,
    directory: Directory,
    pub(super) recorder: Recorder,
    mesonctl: Mesonctl,
    pub(super) own: OwnWorkflows,
    /// For downloaded files and the output of checks.
    pub(super) folder: PathBuf,
    pub(super) comparer: Option<Comparer>,
    work_folders: Arc<Mutex<BTreeSet<String>>>,
}

/// How a run has ended.
pub(super) enum Ending {
    Succeeded(Results),
    Failed {
        step: String,
        error: String,
        /// False: the step had too many infrastructure failures.
        is_of_user: bool,
    },
    /// It was cancelled after the time limit.
    Hung {
        /// From `mesonctl explain` and its log.
        why: String,
        at: Millis,
    },
}

impl Ending {
    pub(super) fn kind(&self) -> RunEnd {
        match self {
            Self::Succeeded(_) => RunEnd::Succeeded,
            Self::Failed { .. } => RunEnd::Failed,
            Self::Hung { .. } => RunEnd::Hung,
        }
    }
}

impl Session {
    /// Stores the user's secrets in the cluster.
    pub(crate) async fn open(
        (http, directory, recorder): (&Http, &Directory, &Recorder),
        mut mesonctl: Mesonctl,
        own: &OwnWorkflows,
        folder: &Path,
    ) -> Result<Self> {
        let urls = Vec::from_iter(directory.nodes.values().map(String::as_str));
        mesonctl.variables.push(("MESON_URL", urls.join(",")));
        for (name, value) in &own.secrets {
            let stored = mesonctl.run(&["secret", "set", name], value.expose()).await;
            stored.with_context(|| format!("cannot use --secret {name}"))?;
        }
        let folder = folder.join("results");
        std::fs::create_dir_all(&folder)?;
        Ok(Self {
            http: http.clone(),
            directory: directory.clone(),
            recorder: recorder.clone(),
            mesonctl,
            own: own.clone(),
            work_folders: Arc::default(),
            comparer: (own.compare.as_ref()).map(|it| Comparer::new(it, own.limit, &folder)),
            folder,
        })
    }

    /// Returns the working directories of all attempts whose moments the test has seen.
    pub(super) fn work_folders(&self) -> MutexGuard<'_, BTreeSet<String>> {
        locked(&self.work_folders)
    }

    pub(super) fn asker(&self) -> Asker<'_> {
        Asker {
            http: &self.http,
            directory: &self.directory,
        }
    }

    pub(super) async fn submit(&self, subject: &Subject) -> Result<String> {
        let run = run_id(&self.mesonctl.run(&subject.arguments, "").await?)?;
        self.recorder.note(What::OwnRun { run: run.clone() });
        Ok(run)
    }

    pub(super) async fn detail(&self, run: &str) -> Result<RunDetail> {
        self.asker().ask(&format!("/v1/runs/{run}")).await
    }

    /// Waits for the end of a run. Cancels it when `limit` completes, which can also report an error.
    pub(super) async fn follow(
        &self,
        run: &str,
        limit: impl Future<Output = Result<()>>,
    ) -> Result<Ending> {
        let ended = tokio::select! {
            view = self.ended(run) => Some(view),
            result = limit => result.map(|()| None)?,
        };
        let Some(view) = ended else {
            let at = self.recorder.now();
            let why = self.mesonctl.run(&["explain", run], "").await?;
            self.mesonctl.run(&["cancel", "--force", run], "").await?;
            let _ = timeout(self.own.limit, self.ended(run)).await;
            let log = self
                .mesonctl
                .run(&["logs", run], "")
                .await
                .unwrap_or_default();
            let mut lines = Vec::from_iter(log.lines().rev().take(LINES_SHOWN));
            if !lines.is_empty() {
                lines.push("the end of its output:");
            }
            lines.push(why.trim_end());
            lines.reverse();
            return Ok(Ending::Hung {
                why: lines.join("\n"),
                at,
            });
        };
        repeat(Instant::now() + READABLE_WITHIN, async || {
            self.ending(&view).await
        })
        .await
    }

    async fn ended(&self, run: &str) -> RunView {
        let mut shown = BTreeSet::new();
        loop {
            if let Ok(RunDetail { run, .. }) = self.detail(run).await {
                if ["succeeded", "failed", "cancelled", "stuck"].contains(&run.state.as_str()) {
                    return run;
                }
                let open = |it: &&StepView| {
                    it.program == meson_core::definition::Program::Approval && it.state == "running"
                };
                for step in run.steps.iter().filter(open) {
                    if let Err(error) = self.approve(&run.id, &step.name).await
                        && shown.insert(step.name.clone())
                    {
                        let text = format!("step {} waits for approval: {error:#}", step.name);
                        self.recorder.progress(&text);
                    }
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Fails unless the user has allowed it, because the steps after an approval may change real data.
    async fn approve(&self, run: &str, step: &str) -> Result<()> {
        let arguments = self.own.approved.iter().find_map(|it| {
            let choice = it.strip_prefix(step)?;
            match choice.strip_prefix('=') {
                Some(choice) => Some(vec!["approve", run, step, "--choice", choice]),
                None => choice.is_empty().then(|| vec!["approve", run, step]),
            }
        });
        let arguments = arguments
            .with_context(|| format!("if the steps after it may run, add --approve {step}"))?;
        self.mesonctl.run(&arguments, "").await.map(drop)
    }

    async fn ending(&self, run: &RunView) -> Result<Ending> {
        let asker = self.asker();
        if run.state == "succeeded" {
            return Ok(Ending::Succeeded(results::read(&asker, run).await?));
        }
        let events = asker.events(&run.id).await?;
        let is_of_user = |event: &EventView| {
            event.kind == "step_ended"
                && event
                    .failure
                    .as_ref()
                    .is_some_and(|it| it.class != "infrastructure")
        };
        let step = run.failed_because_of.iter().flatten().next();
        Ok(Ending::Failed {
            step: step.cloned().unwrap_or_default(),
            error: run.error.clone().unwrap_or_else(|| run.state.clone()),
            is_of_user: run.state == "failed" && (step.is_none() || events.iter().any(is_of_user)),
        })
    }

    /// Runs the user's check. Returns how it has failed.
    pub(super) async fn check(&self, run: &str) -> Result<Option<String>> {
        let Some(check) = &self.own.check else {
            return Ok(None);
        };
        let log = self.folder.join(format!("check-{run}.log"));
        let mut command = self.mesonctl.command("sh");
        command.args(["-c", check]).env("MESON_RUN", run);
        let (exit, lines) = shell::run(&mut command, &log, self.own.limit).await?;
        let problem = match exit {
            Exit::Status(status) if status.success() => return Ok(None),
            Exit::Status(status) => format!("fails with {status}"),
            Exit::Hung => format!("does not end within {} s", self.own.limit.as_secs()),
        };
        Ok(Some(format!("the check `{check}` {problem}{lines}")))
    }
}
