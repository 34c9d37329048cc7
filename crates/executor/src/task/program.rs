//! Determines the command and the environment of a process: a shell command, a program or a Spark application.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use meson_core::definition::IN_IMAGE;
use meson_core::ids::RunId;
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::shell;

use super::Context;
use crate::attempt::layout::Layout;
use crate::attempt::render::{LocalArtifacts, Quoting, render};
use crate::environment;
use crate::failure::TaskFailure;
use crate::process::{Program, which};
use crate::runtimes::spark::{self, find::Spark};
use crate::settings::Settings;
use crate::setup::library;
use crate::setup::{python, slurm};
use crate::telemetry::logs::capture::Log;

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
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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

pub(super) struct Plan {
    pub(super) program: Program,
    /// The port of the Spark driver's page. `None` for other steps.
    pub(super) spark_port: Option<u16>,
}

/// Determines the command and the environment of a step.
pub(super) async fn plan(
    context: &Arc<Context>,
    spec: &LaunchSpec,
    artifacts: &LocalArtifacts,
    layout: &Layout,
    log: &Log,
) -> Result<Plan, TaskFailure> {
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
    let mut spark_port = None;
    // Hive queries are run by spark-sql. It is part of Spark, and often not in PATH.
    if spec.function == "hive" && which("spark-sql", path_of(&env)).is_none() {
        let spark = find_spark(None, &env, log).await?;
        let path = format!("{}/bin:{}", spark.home.display(), path_of(&env));
        env.insert("PATH".to_owned(), path);
        set_spark_home(&spark, &mut env);
    }
    let plain = |words: &[_]| -> Result<_, _> {
        words
            .iter()
            .map(|word| render(word, Quoting::Plain, artifacts, layout))
            .collect()
    };
    let argv = match &spec.kind {
        LaunchKind::Shell(text) => {
            vec![
                "sh".to_owned(),
                "-c".to_owned(),
                render(text, Quoting::Shell, artifacts, layout)?,
            ]
        }
        LaunchKind::Argv(words) => plain(words)?,
        LaunchKind::Function(call) => plain(&LaunchKind::argv_of_function(call))?,
        LaunchKind::Spark { version, .. } => {
            let spark = find_spark(version.clone(), &env, log).await?;
            let port = spark::submit::free_port().map_err(|error| {
                TaskFailure::infrastructure(format!(
                    "cannot find a free port for the Spark driver: {error}"
                ))
            })?;
            spark_port = Some(port);
            set_spark_home(&spark, &mut env);
            set_temporary_folder(&layout.temporary(), &mut env)?;
            spark::submit::argv(spec, &spark, port, artifacts, layout)?
        }
        LaunchKind::Docker { .. } | LaunchKind::Workflow { .. } => {
            return Err(TaskFailure::infrastructure(
                "cannot run this kind of step as a process; this is a bug in Meson",
            ));
        }
    };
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
    Ok(Plan {
        program: Program {
            argv,
            env,
            secrets: BTreeMap::new(),
            directory: layout.work(),
            read_only: artifacts.read_only.clone(),
            has_one_pipe: spec.options.one_log,
        },
        spark_port,
    })
}

async fn find_spark(version: Option<String>, env: &Env, log: &Log) -> Result<Spark, TaskFailure> {
    let env = env.clone();
    let search = move || spark::find::find(version.as_deref(), &env);
    let spark = tokio::task::spawn_blocking(search)
        .await
        .map_err(|error| TaskFailure::infrastructure(format!("cannot find Spark: {error}")))??;
    let home = spark.home.display();
    log.note(&format!("using Spark {} in {home}", spark.version));
    Ok(spark)
}

/// Sets the Spark installation, and the Python that belongs to it.
fn set_spark_home(spark: &Spark, env: &mut Env) {
    env.insert("SPARK_HOME".to_owned(), spark.home.display().to_string());
    if let Some(python) = &spark.python {
        env.entry("PYSPARK_PYTHON".to_owned())
            .or_insert_with(|| python.display().to_string());
    }
}

/// Lets the JVM of Spark write its temporary files to the task folder, which is deleted later.
fn set_temporary_folder(folder: &Path, env: &mut Env) -> Result<(), TaskFailure> {
    std::fs::create_dir_all(folder).map_err(|error| {
        TaskFailure::infrastructure(format!("cannot create {}: {error}", folder.display()))
    })?;
    let options = env.entry("SPARK_SUBMIT_OPTS".to_owned()).or_default();
    *options = format!("\"-Djava.io.tmpdir={}\" {options}", folder.display());
    Ok(())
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
        io::ErrorKind::NotFound if let Some(image) = program.env.get(IN_IMAGE) => {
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
