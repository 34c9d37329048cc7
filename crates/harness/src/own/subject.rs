//! The user's workflows and commands. `mesonctl run` submits them, so they work as they do for the user.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use meson_core::definition::{self, Definition, PYTHON_ENVIRONMENT, PYTHON_PROBE, Step};
use meson_launcher::free_ports;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::load::{SCHEDULED, is_automated};
use crate::settings::OwnWorkflows;

/// The program `mesonctl`, for one cluster.
#[derive(Clone)]
pub(crate) struct Mesonctl {
    pub(crate) program: PathBuf,
    /// The URLs, the token and the certificate authority of the cluster.
    pub(crate) variables: Vec<(&'static str, String)>,
}

impl Mesonctl {
    /// Returns a command that knows only the tested cluster.
    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for name in ["MESON_URL", "MESON_TOKEN", "MESON_CA", "MESON_CONTEXT"] {
            command.env_remove(name);
        }
        command.envs(self.variables.clone()).kill_on_drop(true);
        command
    }

    /// Returns the standard output.
    pub(super) async fn run(&self, arguments: &[impl AsRef<OsStr>], input: &str) -> Result<String> {
        let mut command = self.command(&self.program);
        command.args(arguments).stdin(Stdio::piped());
        let child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child =
            child.with_context(|| format!("cannot start {}", self.program.display()))?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes()).await?;
        }
        let output = child.wait_with_output().await?;
        // `check` prints its report also with another exit code.
        ensure!(
            output.status.success() || !output.stdout.is_empty(),
            "{}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// A workflow or a command to test.
#[derive(Clone)]
pub(crate) struct Subject {
    /// The file or the command, as the user has named it.
    pub(super) name: String,
    /// The arguments of `mesonctl` that submit it.
    pub(super) arguments: Vec<String>,
    /// `None`: it is a command.
    pub(crate) definition: Option<Definition>,
}

#[derive(Deserialize)]
struct Checked {
    definition: Definition,
}

impl Subject {
    /// Compiles the workflows. This needs no cluster.
    pub(crate) async fn compile(own: &OwnWorkflows, program: PathBuf) -> Result<Vec<Self>> {
        // `check` asks a cluster for earlier runs. Nothing listens at this port.
        let variables = vec![(
            "MESON_URL",
            format!("http://127.0.0.1:{}", free_ports(1)?[0]),
        )];
        let mesonctl = Mesonctl { program, variables };
        let mut unused = Vec::from_iter(&own.params);
        let mut subjects = Vec::new();
        for file in &own.files {
            // Otherwise `mesonctl run` could take it for a registered workflow.
            let path = std::path::absolute(file)?.display().to_string();
            let checked = mesonctl.run(&["check", &path, "--json"], "").await;
            let checked = checked.with_context(|| format!("cannot compile {path}"))?;
            let Checked { definition } = serde_json::from_str(&checked)
                .with_context(|| format!("cannot compile {path}: {checked}"))?;
            let name = definition.name.as_str();
            ensure!(
                name != SCHEDULED && !is_automated(name),
                "cannot use {path}: the harness has a workflow named {name}; use another name"
            );
            // With `--force`, cached steps run each time.
            let mut arguments = ["run", &path, "--force", "--json"]
                .map(str::to_owned)
                .to_vec();
            for param in &definition.params {
                let is_for = |it: &&String| it.split('=').next() == Some(&param.name);
                let given = own.params.iter().filter(is_for);
                arguments.extend(given.map(|it| format!("--param={it}")));
                unused.retain(|it| !is_for(it));
            }
            subjects.push(Self {
                name: file.display().to_string(),
                arguments,
                definition: Some(definition),
            });
        }
        ensure!(
            unused.is_empty(),
            "no workflow has the parameter of --param {}; correct its name",
            unused.first().map_or("", |it| it.as_str())
        );
        if !own.command.is_empty() {
            // In place, each run would find the files of the one before.
            let mut arguments = [
                "run",
                "--detach",
                "--force",
                "--json",
                "--copy",
                "--name=command",
            ]
            .map(str::to_owned)
            .to_vec();
            arguments.extend(own.command_options.iter().cloned());
            arguments.extend(
                own.secrets
                    .iter()
                    .map(|(name, _)| format!("--secret={name}={name}")),
            );
            arguments.push("--".to_owned());
            arguments.extend(own.command.iter().cloned());
            subjects.push(Self {
                name: own.command.join(" "),
                arguments,
                definition: None,
            });
        }
        Ok(subjects)
    }

    /// Returns whether the test must see the files that its steps open. Such steps cannot gain privileges, as with `sudo`.
    pub(crate) fn needs_file_watch(&self, own: &OwnWorkflows) -> bool {
        own.is_strict || self.has_several_steps() || self.resumes(own)
    }

    /// Returns whether a step may resume by itself.
    pub(crate) fn resumes(&self, own: &OwnWorkflows) -> bool {
        let mut steps = self.definition.iter().flat_map(Definition::steps);
        own.resumes || steps.any(|(_, it)| it.options.resumes || it.dynamic.is_some())
    }

    /// Returns whether a run can have more than one step or iteration.
    fn has_several_steps(&self) -> bool {
        self.definition.as_ref().is_some_and(|it| {
            let has_loop = it.nodes.iter().any(|node| node.kind.is_loop());
            let own = Vec::from_iter(it.steps().filter(|(_, it)| is_of_user(it)));
            has_loop
                || it.function().is_some()
                || !matches!(own[..], [(_, step)] if step.kind.has_task())
        })
    }
}

/// Returns whether Meson has added the step with this name to install packages.
pub(super) fn installs_packages(step: &str) -> bool {
    [PYTHON_ENVIRONMENT, PYTHON_PROBE]
        .iter()
        .any(|it| step.starts_with(it))
}

/// Returns false for a step that Meson has added to install packages or to pass on a value.
pub(super) fn is_of_user(step: &Step) -> bool {
    !matches!(
        step.command(),
        Some(definition::Command::Install(_) | definition::Command::Passing(_))
    )
}
