//! The arguments `requirements` and `lock`: the Python packages of a step.
//!
//! For each distinct file, the compiler adds a step that installs the packages before the flow. Its artifact is an input
//! of the steps that use the packages. The id of the artifact is derived from everything that decides its content, so
//! that all workflows of an owner install the packages only once. This includes the interpreter, which an earlier step
//! reports.
//!
//! The compiler does not read the file. `mesonctl` lets Python complete the id with its content, the files that it includes
//! and its local packages: see `sdk/python/src/meson/_shipping/local_packages.py`.
//!
//! The installation takes minutes and can fail. As a step, it has errors, retries, retention and `explain` like any
//! other.

use std::sync::{Arc, OnceLock};

use meson_core::definition::{
    Command, PYTHON_ENVIRONMENT, PYTHON_PROBE, ProducedArtifact, Step, StepKind,
};
use meson_core::expression::Template;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::sizing::Auto;
use meson_core::units::Bytes;
use serde_json::json;
use sha2::{Digest, Sha256};
use starlark::eval::Evaluator;

use super::bundle::bundle_file;
use super::site;
use crate::arguments::Arguments;
use crate::fault::Fault;
use crate::model::{Extras, StepDef};
use crate::session::context;

/// Installs the packages.
const PROGRAM: &str = include_str!("../../../../sdk/python/src/meson/environment.py");
/// The artifact with the packages. The program uses the name.
const ARTIFACT: &str = "environment";
/// The output with the interpreter of the agents.
const VERSION: &str = "version";

/// Returns the step that installs the packages of `step`, and adds its artifact to the inputs. `None`: the step uses
/// the packages of its agent.
pub(super) fn environment(
    args: &Arguments<'_>,
    step: &mut Step,
    eval: &Evaluator<'_, '_, '_>,
) -> Result<Option<Arc<StepDef>>, Fault> {
    let (argument, path) = match (args.string("requirements")?, args.string("lock")?) {
        (None, None) => return Ok(None),
        (Some(path), None) => ("requirements", path),
        (None, Some(path)) => ("lock", path),
        (Some(_), Some(_)) => {
            return Err(Fault::new(
                "arguments",
                "a step takes either `requirements` or `lock`, not both",
            )
            .help("remove one of them")
            .arg("lock"));
        }
    };
    let refuse = |reason: &str, help: &str| {
        let message = format!("`{argument}` cannot be used here: {reason}");
        Err(Fault::new("arguments", message).help(help).arg(argument))
    };
    match &step.kind {
        StepKind::Command(_) | StepKind::Spark { .. } => {}
        StepKind::Docker { .. } => {
            return refuse(
                "a container has the packages of its image",
                "install them in the image",
            );
        }
        _ => return refuse("the step runs no process", "remove it"),
    }
    if step.inputs.contains_key(PYTHON_ENVIRONMENT) {
        return refuse(
            &format!("the step already has an input `{PYTHON_ENVIRONMENT}`"),
            "rename the input",
        );
    }
    let file = bundle_file(eval, &path, argument)?;
    let session = context(eval)?.session;
    // The step itself does not read this file.
    session.named.take();
    let places = json!((&step.require, &step.regions, &step.pool, &step.owner));
    let all = format!("{PROGRAM}\n{argument} {file}\n{places}");
    let id = format!("python-{}", &hex::encode(Sha256::digest(all))[..32]);
    let mut environments = session.environments.borrow_mut();
    if !environments.contains_key(&id) {
        let suffix = match environments.len() / 2 {
            0 => String::new(),
            earlier => format!("_{}", earlier + 1),
        };
        let define = |name: &str, step: Step, before: Option<Arc<StepDef>>| {
            Arc::new(StepDef {
                id: session.next_id(),
                step,
                site: site(eval),
                name: OnceLock::from(format!("{name}{suffix}")),
                extras: Extras {
                    environment: before,
                    cached: None,
                },
            })
        };
        let probe = define(PYTHON_PROBE, probe(&file, step), None);
        let full_id = format!("{id}-${{{{ {PYTHON_PROBE}{suffix}.{VERSION} }}}}");
        let installer = installer(argument, &file, full_id, step);
        let installer = define(PYTHON_ENVIRONMENT, installer, Some(Arc::clone(&probe)));
        environments.extend([(format!("{id}-probe"), probe), (id.clone(), installer)]);
    }
    let installer = Arc::clone(&environments[&id]);
    let name = installer.name().unwrap_or(PYTHON_ENVIRONMENT);
    let reference = Template(format!("${{{{ {name}.{ARTIFACT} }}}}"));
    step.inputs.insert(PYTHON_ENVIRONMENT.to_owned(), reference);
    Ok(Some(installer))
}

/// Returns a step that runs [`PROGRAM`], on an agent where `user` may run too.
fn helper(action: &str, file: &str, user: &Step) -> Step {
    let argv = ["python3", "-I", "-c", PROGRAM, action, file];
    let argv = argv.map(Template::literal).into();
    Step {
        function: "python".to_owned(),
        require: user.require.clone(),
        regions: user.regions.clone(),
        pool: user.pool.clone(),
        owner: user.owner.clone(),
        // uv repeats failed downloads itself.
        retries: 1,
        ..Step::new("", StepKind::Command(Command::Argv(argv)))
    }
}

/// Returns the step that finds the interpreter for the packages.
fn probe(file: &str, user: &Step) -> Step {
    Step {
        title: format!("Python version for {file}"),
        outputs: vec![VERSION.to_owned()],
        resources: Resources {
            stated: true,
            ..Resources::DEFAULT
        },
        ..helper(VERSION, file, user)
    }
}

fn installer(argument: &str, file: &str, id: String, user: &Step) -> Step {
    Step {
        title: format!("Python packages of {file}"),
        produces: vec![ProducedArtifact {
            name: ARTIFACT.to_owned(),
            id: Template(id),
            shared: true,
        }],
        resources: Resources {
            cpus: MilliCpus(1_000),
            mem: Bytes::from_mib(1_024),
            stated: true,
            ..Resources::DEFAULT
        },
        auto: Some(Auto {
            max_mem: Bytes::from_mib(8_192),
            max_cpus: None,
        }),
        ..helper(argument, file, user)
    }
}
