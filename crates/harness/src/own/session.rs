//! Runs a workflow of the user once, injects the aimed faults, and reads what the run has left.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use meson_core::ids::{RunId, TaskId};
use meson_core::run::view::RunView;
use meson_protocol::api::{EventView, RunDetail};
use meson_protocol::moments::{Moment, Order};
use tokio::time::{Instant, sleep, timeout};

use super::aim::{Course, Place, Shot};
use super::moments::Moments;
use super::results::{self, Results};
use super::subject::{Mesonctl, Subject};
use crate::cluster::{Directory, Http, LocalFiles, ProcessGroup};
use crate::history::{Recorder, What};
use crate::observe::Asker;
use crate::settings::OwnWorkflows;
use crate::waiting::repeat;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// During a fault, the store or a shard may be away.
pub(super) const READABLE_WITHIN: Duration = Duration::from_secs(600);
/// The number of shown lines from the end of the output of a check, or of a run that hangs.
const LINES_SHOWN: usize = 10;
/// The place of `MESON_CHECKPOINT` in the folder of an attempt.
const CHECKPOINT_FOLDER: &str = "training/checkpoint";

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
    /// It was cancelled after the time limit. The text is from `mesonctl explain` and its log.
    Hung(String),
}

/// The connection to the executors during one run.
pub(super) struct Aiming<'a> {
    pub(super) moments: Moments,
    pub(super) course: &'a mut Course,
    pub(super) files: &'a LocalFiles,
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
            folder,
        })
    }

    pub(super) fn asker(&self) -> Asker<'_> {
        Asker {
            http: &self.http,
            directory: &self.directory,
        }
    }

    pub(super) async fn submit(&self, subject: &Subject) -> Result<String> {
        let run = self
            .mesonctl
            .run(&subject.arguments, "")
            .await?
            .trim()
            .to_owned();
        self.recorder.note(What::OwnRun { run: run.clone() });
        Ok(run)
    }

    pub(super) async fn detail(&self, run: &str) -> Result<RunDetail> {
        self.asker().ask(&format!("/v1/runs/{run}")).await
    }

    pub(super) async fn status(&self, run: &str) -> Result<String> {
        let status = self.mesonctl.run(&["status", run], "").await?;
        // This cluster ends with the test, so its runs cannot be continued.
        let parts = status
            .split("\n\n")
            .filter(|it| !it.starts_with("to continue"));
        Ok(Vec::from_iter(parts).join("\n\n"))
    }

    /// Waits for the end of a run, and injects its faults. Cancels it when `limit` completes.
    pub(super) async fn follow(
        &self,
        run: &str,
        aiming: Option<Aiming<'_>>,
        limit: impl Future<Output = ()>,
    ) -> Result<Ending> {
        let faults = async {
            match aiming {
                Some(aiming) => self.inject(run, aiming).await,
                None => std::future::pending().await,
            }
        };
        let ended = tokio::select! {
            view = self.ended(run) => Some(view),
            () = limit => None,
            failed = faults => return failed,
        };
        let Some(view) = ended else {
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
            return Ok(Ending::Hung(lines.join("\n")));
        };
        repeat(Instant::now() + READABLE_WITHIN, async || {
            self.ending(&view).await
        })
        .await
    }

    async fn ended(&self, run: &str) -> RunView {
        loop {
            match self.detail(run).await {
                Ok(it)
                    if ["succeeded", "failed", "cancelled", "stuck"]
                        .contains(&it.run.state.as_str()) =>
                {
                    return it.run;
                }
                _ => sleep(CHECK_INTERVAL).await,
            }
        }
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

    /// Answers the moments of all attempts. Returns only after an error.
    async fn inject(
        &self,
        run: &str,
        Aiming {
            mut moments,
            course,
            files,
        }: Aiming<'_>,
    ) -> Result<Ending> {
        let (mut prefixes, mut watched) = (
            BTreeMap::from([(run.parse()?, String::new())]),
            BTreeMap::new(),
        );
        loop {
            let wait = course
                .next_timer()
                .map(|at| at.saturating_sub(self.recorder.now()));
            let next = timeout(
                wait.map_or(Duration::MAX, Duration::from_millis),
                moments.next(),
            )
            .await;
            let now = self.recorder.now();
            let Ok(next) = next else {
                self.shoot(&mut moments, course.fire(now)).await;
                continue;
            };
            let (number, moment) = next?;
            if let Some(start @ Moment::Start { task, folder, .. }) = &moment {
                let place = self.place(task, &mut prefixes).await?;
                if !place.installs_packages() {
                    files.begin(number, place.to_string(), folder.into(), now);
                    watched.insert(number, Path::new(folder).join(CHECKPOINT_FOLDER));
                }
                course.start(number, place, start, now);
            } else {
                if matches!(moment, Some(Moment::End) | None)
                    && let Some(checkpoint) = watched.remove(&number)
                {
                    if checkpoint
                        .read_dir()
                        .is_ok_and(|mut it| it.next().is_some())
                    {
                        course.find_state(number);
                    }
                    files.end(number, now);
                }
                self.shoot(&mut moments, course.pass(number, moment.as_ref(), now))
                    .await;
            }
            moments.order(number, Order::Continue).await;
        }
    }

    async fn shoot(&self, moments: &mut Moments, shot: Option<Shot>) {
        if let Some(Shot {
            attempt,
            order,
            text,
        }) = shot
        {
            self.recorder.note(What::Aimed { text });
            moments.order(attempt, order).await;
        }
    }

    /// `prefixes` has the beginning of the step names of each run: that of a called workflow is its name.
    async fn place(&self, task: &TaskId, prefixes: &mut BTreeMap<RunId, String>) -> Result<Place> {
        if !prefixes.contains_key(&task.run) {
            let workflow = self.detail(task.run.as_str()).await?.run.workflow;
            prefixes.insert(task.run.clone(), format!("{workflow}/"));
        }
        Ok(Place {
            step: format!("{}{}", prefixes[&task.run], task.step),
            iteration: task.path.to_string(),
        })
    }

    /// Runs the user's check. Returns how it has failed.
    pub(super) async fn check(&self, run: &str) -> Result<Option<String>> {
        let Some(check) = &self.own.check else {
            return Ok(None);
        };
        let log = self.folder.join(format!("check-{run}.log"));
        let (output, mut shell) = (File::create(&log)?, self.mesonctl.command("sh"));
        shell.args(["-c", check]).env("MESON_RUN", run);
        shell
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        let (mut child, _group) = ProcessGroup::spawn(&mut shell)?;
        let problem = match timeout(self.own.limit, child.wait()).await {
            Ok(Ok(status)) if status.success() => return Ok(None),
            Ok(status) => format!("fails with {}", status?),
            Err(_) => format!("does not end within {} s", self.own.limit.as_secs()),
        };
        Ok(Some(format!(
            "the check `{check}` {problem}{}",
            ProcessGroup::last_lines(&log, LINES_SHOWN)?
        )))
    }
}
