//! Determines the command and the environment of a process: a shell command or a program.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use meson_core::expression::ResolvedText;
use meson_core::ids::RunId;
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::shell;

use super::Context;
use crate::attempt::layout::Layout;
use crate::attempt::render::{LocalArtifacts, Quoting, render};
use crate::environment;
use crate::failure::TaskFailure;
use crate::mutex::lock;
use crate::process::Program;
use crate::settings::Settings;
use crate::setup::library;
use crate::setup::{python, slurm};

type Env = BTreeMap<String, String>;

/// The variables of the executor and of the user's shell, as they were last computed.
#[derive(Default)]
pub struct Inherited(Mutex<Option<Computed>>);

struct Computed {
    /// The content of the shell's file.
    file: Vec<u8>,
    env: Env,
    /// The id of its [version](shell::Version).
    shell: Option<String>,
}

impl Inherited {
    fn of(&self, run: &RunId, settings: &Settings) -> Env {
        self.with(run, settings, |it| it.env.clone())
    }

    /// Returns the id of the user's shell. `None`: steps do not get its variables.
    pub(super) fn shell(&self, run: &RunId, settings: &Settings) -> Option<String> {
        self.with(run, settings, |it| it.shell.clone())
    }

    fn with<T>(&self, run: &RunId, settings: &Settings, take: fn(&Computed) -> T) -> T {
        let folder = settings.shells.as_ref();
        let file = folder.map(|it| shell::content(it, run)).unwrap_or_default();
        let mut last = lock(&self.0);
        last.take_if(|known| known.file != file);
        take(last.get_or_insert_with(|| {
            let mut env = environment::inherited(std::env::vars(), &settings.sandbox);
            let mut variables = shell::parse(&file);
            let shell = folder.map(|it| shell::Version::of(&variables).store(it));
            variables.retain(|name, _| !settings.is_job || !environment::is_of_machine(name));
            environment::add_shell(variables, &mut env);
            Computed { file, env, shell }
        }))
    }
}

/// The variables can contain passwords.
impl std::fmt::Debug for Inherited {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Inherited").finish_non_exhaustive()
    }
}

/// Determines the command and the environment of a step. [`spark_launch`](super::spark_launch) adds the command of Spark.
pub(super) fn plan(
    context: &Arc<Context>,
    spec: &LaunchSpec,
    artifacts: &LocalArtifacts,
    layout: &Layout,
) -> Result<Program, TaskFailure> {
    let mut env = context.inherited.of(&spec.task.run, &context.settings);
    slurm::fit_variables(spec, context.settings.is_job, &mut env);
    env.extend(environment::for_step(spec, artifacts, layout)?);
    // Spark divides the cores among its own tasks.
    if !matches!(spec.kind, LaunchKind::Spark { .. }) {
        environment::limit_threads(spec, &mut env);
    }
    context.storage.models.add_to(&spec.owner, &mut env);
    python::add_uv(spec, &context.settings.library(), &mut env);
    python::add_import_path(layout, &mut env);
    python::add_packages(spec, &mut env);
    library::set_variables(&context.settings.library(), &mut env);
    let plain = |words: &[ResolvedText]| {
        let words = words.iter();
        let words = words.map(|word| render(word, Quoting::Plain, artifacts, layout));
        checked(words.collect::<Result<_, _>>()?)
    };
    let argv = match &spec.kind {
        LaunchKind::Shell(text) => {
            let script = render(text, Quoting::Shell, artifacts, layout)?;
            let start = match spec.options.stops_at_failure {
                true => [shell_for(&script), vec!["-ec"]].concat(),
                false => vec!["sh", "-c"],
            };
            let words = start.into_iter().chain([&*script]);
            checked(words.map(str::to_owned).collect())?
        }
        LaunchKind::Argv(words) => plain(words)?,
        LaunchKind::Function(call) => plain(&LaunchKind::argv_of_function(call))?,
        LaunchKind::Spark { .. } => Vec::new(),
        LaunchKind::Docker { .. } | LaunchKind::Workflow { .. } => {
            return Err(TaskFailure::infrastructure(
                "cannot run this kind of step as a process; this is a bug in Meson",
            ));
        }
    };
    Ok(Program {
        argv,
        env,
        secrets: BTreeMap::new(),
        directory: layout.work(),
        read_only: artifacts.read_only.clone(),
        umask: None,
        has_one_pipe: spec.options.one_log,
        log: context.settings.observes_step(spec).then(|| layout.reads()),
    })
}

/// Returns `sh`, or the words of a first line like `#!/usr/bin/env bash`. `sh` would misread the syntax of Bash without an error.
fn shell_for(script: &str) -> Vec<&str> {
    let first = script.trim_start().lines().next().unwrap_or_default();
    let words = Vec::from_iter(
        first
            .strip_prefix("#!")
            .unwrap_or_default()
            .split_whitespace(),
    );
    let is_bash = words.iter().any(|it| it.rsplit('/').next() == Some("bash"));
    if is_bash { words } else { vec!["sh"] }
}

/// Fails for a command that no system can start.
pub(super) fn checked(argv: Vec<String>) -> Result<Vec<String>, TaskFailure> {
    if argv.first().is_none_or(String::is_empty) {
        return Err(TaskFailure::permanent(
            "cannot start the step: its command is empty",
        ));
    }
    if argv.iter().any(|word| word.contains('\0')) {
        return Err(TaskFailure::permanent(
            "cannot start the step: its command contains a NUL character; remove it, or pass the value in a file",
        ));
    }
    Ok(argv)
}

fn path_of(env: &Env) -> &str {
    env.get("PATH").map(String::as_str).unwrap_or_default()
}

pub(super) fn not_started(program: &Program, error: &io::Error) -> TaskFailure {
    let name = program.argv.first().map(String::as_str).unwrap_or_default();
    let path = path_of(&program.env);
    match error.kind() {
        io::ErrorKind::NotFound if name.contains('/') => TaskFailure::permanent(format!(
            "cannot start {name:?}: there is no such file; add it to the workflow's files, or correct the path, which \
             is relative to the workflow's folder"
        )),
        io::ErrorKind::NotFound if let Some(image) = program.env.get(environment::IMAGE) => {
            TaskFailure::not_in_image(name, image)
        }
        io::ErrorKind::NotFound => TaskFailure::permanent(format!(
            "cannot start {name:?}: command not found in PATH={path}; install it on the agent, or correct its name"
        )),
        io::ErrorKind::PermissionDenied => TaskFailure::permanent(format!(
            "cannot start {name:?}: {error}; run `chmod +x` on the file"
        )),
        io::ErrorKind::ArgumentListTooLong => TaskFailure::permanent(format!(
            "cannot start {name:?}: its arguments and environment variables are too long; pass large values in files"
        )),
        _ => TaskFailure::infrastructure(format!("cannot start {name:?}: {error}")),
    }
}
