//! The user's workflows. `mesonctl run` submits them, so both languages work as they do for the user.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio::{process::Command, sync::watch};

use super::{SCHEDULED, Submitter, is_automated};
use crate::history::What;
use crate::settings::OwnWorkflows;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Workflows that have succeeded without a fault.
#[derive(Clone)]
pub(crate) struct OwnLoad {
    submitter: Submitter,
    mesonctl: PathBuf,
    /// The token and the certificate authority of the cluster.
    variables: Vec<(&'static str, String)>,
    /// The arguments of `mesonctl` for each workflow.
    commands: Vec<Vec<String>>,
}

impl OwnLoad {
    /// Runs each workflow twice. One that fails now, or that cannot be repeated, would prove nothing about faults.
    pub(crate) async fn rehearse(
        own: &OwnWorkflows,
        submitter: &Submitter,
        mesonctl: PathBuf,
        variables: Vec<(&'static str, String)>,
    ) -> Result<Self> {
        let mut load = Self {
            submitter: submitter.clone(),
            mesonctl,
            variables,
            commands: Vec::new(),
        };
        let mut unused: Vec<&String> = own.params.iter().collect();
        for file in &own.files {
            // Otherwise `mesonctl run` could take it for a registered workflow.
            let file = std::path::absolute(file)?.display().to_string();
            let checked = load.mesonctl(&["check", &file, "--json"]).await;
            let checked: Value =
                serde_json::from_str(&checked.with_context(|| format!("cannot compile {file}"))?)?;
            let name = checked["definition"]["name"].as_str().unwrap_or_default();
            ensure!(
                name != SCHEDULED && !is_automated(name),
                "cannot use {file}: the harness has a workflow named {name}; use another name"
            );
            // With `--force`, cached steps run each time.
            let mut command = vec!["run".to_owned(), file, "--force".to_owned()];
            for param in checked["definition"]["params"]
                .as_array()
                .into_iter()
                .flatten()
            {
                let is_for = |it: &&String| it.split('=').next() == param["name"].as_str();
                command.extend(
                    own.params
                        .iter()
                        .filter(is_for)
                        .map(|it| format!("--param={it}")),
                );
                unused.retain(|it| !is_for(it));
            }
            load.commands.push(command);
        }
        ensure!(
            unused.is_empty(),
            "no workflow has the parameter of --param {}; correct its name",
            unused.first().map_or("", |it| it.as_str())
        );
        for (file, command) in own.files.iter().zip(&load.commands) {
            let file = file.display();
            submitter
                .recorder
                .progress(&format!("running {file} twice without a fault"));
            load.succeeds(command, own.limit)
                .await
                .with_context(|| format!("{file} does not succeed even without a fault"))?;
            load.succeeds(command, own.limit).await.with_context(|| {
                format!(
                    "{file} succeeds only once, even without a fault; make its steps safe to repeat"
                )
            })?;
        }
        Ok(load)
    }

    async fn succeeds(&self, command: &[String], limit: Duration) -> Result<()> {
        let (run, began) = (self.submit(command).await?, Instant::now());
        loop {
            match self.submitter.state(&run).await.as_deref() {
                Some("succeeded") => return Ok(()),
                Some("failed" | "cancelled" | "stuck") => {
                    bail!("\n{}", self.mesonctl(&["status", &run]).await?)
                }
                _ if began.elapsed() > limit => {
                    let why = self.mesonctl(&["explain", &run]).await?;
                    self.mesonctl(&["cancel", &run]).await?;
                    bail!(
                        "it took more than {} s; if it needs longer, raise --workflow-limit\n{why}",
                        limit.as_secs()
                    );
                }
                _ => sleep(CHECK_INTERVAL).await,
            }
        }
    }

    async fn submit(&self, command: &[String]) -> Result<String> {
        let run = self.mesonctl(command).await?.trim().to_owned();
        self.submitter
            .recorder
            .note(What::OwnRun { run: run.clone() });
        Ok(run)
    }

    async fn mesonctl(&self, arguments: &[impl AsRef<std::ffi::OsStr>]) -> Result<String> {
        let urls: Vec<_> = self
            .submitter
            .directory
            .nodes
            .values()
            .map(String::as_str)
            .collect();
        let mut command = Command::new(&self.mesonctl);
        command
            .args(["--url", &urls.join(",")])
            .args(arguments)
            .env_remove("MESON_TOKEN")
            .env_remove("MESON_CA");
        let output = command
            .envs(self.variables.clone())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await?;
        // `status` of a failed run may have another exit code.
        ensure!(
            output.status.success() || !output.stdout.is_empty(),
            "{}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Keeps one run of each workflow active.
    pub(crate) fn start(self) -> OwnRuns {
        let (stop, mut tasks) = (watch::Sender::new(false), JoinSet::new());
        for command in self.commands.clone() {
            let (load, stopped) = (self.clone(), stop.subscribe());
            tasks.spawn(async move {
                let (mut active, mut started) = (None, 0);
                while !*stopped.borrow() {
                    let state = match &active {
                        Some(run) => load.submitter.state(String::as_str(run)).await,
                        None => None,
                    };
                    if active.is_none()
                        || matches!(state.as_deref(), Some("succeeded" | "failed" | "cancelled"))
                    {
                        // The cluster may refuse it during a fault.
                        active = load.submit(&command).await.ok();
                        started += u32::from(active.is_some());
                    }
                    sleep(CHECK_INTERVAL).await;
                }
                let text = format!("runs of {} during the faults: {started}; the first promise includes that each succeeds", command[1]);
                load.submitter.recorder.note(What::Measured { text });
            });
        }
        OwnRuns { stop, tasks }
    }
}

/// The running load.
pub(crate) struct OwnRuns {
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl OwnRuns {
    pub(crate) async fn stop(self) {
        self.stop.send_replace(true);
        self.tasks.join_all().await;
    }
}
