//! Adds the steps that install Python packages.
//!
//! For each distinct request, one step reports the interpreter, and a second one installs the packages. Its artifact is an input
//! of the steps that use them. The id of the artifact has everything that decides its content, so all workflows of an owner
//! install the packages only once.
//!
//! The installation takes minutes and can fail. As a step, it has errors, retries, retention and `explain` like any other.

use std::collections::HashSet;
use std::mem::take;

use serde_json::json;
use sha2::{Digest, Sha256};

use crate::definition::{
    Command, Definition, Install, Installation, Node, PYTHON_ENVIRONMENT, PYTHON_PROBE,
    ProducedArtifact, Step, StepKind,
};
use crate::expression::Template;
use crate::resources::{MilliCpus, Resources};
use crate::sizing::Auto;
use crate::units::Bytes;

/// A change of a program installs all packages again, with their newest versions.
const PROGRAM: &str = include_str!("../../../../sdk/python/src/meson/_shipping/environment.py");
/// The program for [`SAME_PACKAGES`].
const INTERPRETER: &str = include_str!("../../../../sdk/python/src/meson/_shipping/interpreter.py");
/// The requirements that Python writes for `same_packages=True`.
const SAME_PACKAGES: &str = ".meson-packages/requirements.txt";
/// The artifact with the packages, and the output with the interpreter. The programs use these names.
const ARTIFACT: &str = "environment";
const VERSION: &str = "version";

/// Replaces all requests by inputs. Returns the groups of steps that run before the flow, one after the other.
pub(super) fn take_requests(nodes: &mut [Node]) -> Vec<Vec<Step>> {
    let names = nodes
        .iter()
        .filter_map(Node::step)
        .map(|it| it.name.clone());
    let mut names: HashSet<String> = names.collect();
    let (mut known, mut probes, mut installers) = (Vec::new(), Vec::new(), Vec::<Step>::new());
    let mut install = |wanted: Installation| {
        let at = known
            .iter()
            .position(|it| *it == wanted)
            .unwrap_or_else(|| {
                let probe = probe(&wanted, free_name(PYTHON_PROBE, &mut names));
                let name = free_name(PYTHON_ENVIRONMENT, &mut names);
                installers.push(installer(&wanted, name, &probe.name));
                probes.push(probe);
                known.push(wanted);
                known.len() - 1
            });
        input(&installers[at])
    };
    for step in nodes.iter_mut().filter_map(Node::step_mut) {
        let input = take_request(step).map(&mut install);
        step.inputs.extend(input);
        for wanted in step
            .dynamic
            .iter_mut()
            .flat_map(|it| take(&mut it.installations))
        {
            install(wanted);
        }
    }
    Vec::from_iter([probes, installers].into_iter().filter(|it| !it.is_empty()))
}

/// Replaces the request of a step by the artifact of an installer in `around`.
pub(super) fn connect(step: &mut Step, around: &Definition) -> Result<(), String> {
    let Some(wanted) = take_request(step) else {
        return Ok(());
    };
    let file = Template::literal(&wanted.packages.file);
    let fits = |it: &&Step| {
        matches!(it.command(), Some(Command::Install(it)) if it.format == Some(wanted.packages.format) && it.file == file)
            && (&it.require, &it.regions, &it.pool)
                == (&wanted.require, &wanted.regions, &wanted.pool)
    };
    let installer = around.steps().map(|it| it.1).find(fits).ok_or(
        "its packages were unknown when the run was submitted; set them, with `where`, `pool` and `region`, \
         in @step or in the `defaults` of the workflow",
    )?;
    step.inputs.extend([input(installer)]);
    Ok(())
}

fn take_request(step: &mut Step) -> Option<Installation> {
    Some(Installation {
        packages: step.packages.take()?,
        require: step.require.clone(),
        regions: step.regions.clone(),
        pool: step.pool.clone(),
        owner: step.owner.clone(),
    })
}

fn free_name(name: &str, taken: &mut HashSet<String>) -> String {
    let numbered = (2..).map(|number| format!("{name}_{number}"));
    let mut names = [name.to_owned()].into_iter().chain(numbered);
    names
        .find(|it| taken.insert(it.clone()))
        .unwrap_or_default()
}

fn input(installer: &Step) -> (String, Template) {
    let reference = format!("${{{{ {}.{ARTIFACT} }}}}", installer.name);
    (PYTHON_ENVIRONMENT.to_owned(), Template(reference))
}

fn program(wanted: &Installation) -> Install {
    let packages = &wanted.packages;
    let source = if packages.file == SAME_PACKAGES {
        INTERPRETER
    } else {
        PROGRAM
    };
    Install {
        format: Some(packages.format),
        file: Template::literal(&packages.file),
        indexes: packages.indexes.clone(),
        source: Template::literal(source),
    }
}

/// Returns a step that runs the program on an agent where the users of the packages may run too.
fn helper(wanted: &Installation, name: String, program: Install) -> Step {
    Step {
        label: "python".to_owned(),
        require: wanted.require.clone(),
        regions: wanted.regions.clone(),
        pool: wanted.pool.clone(),
        owner: wanted.owner.clone(),
        // uv repeats failed downloads itself.
        retries: Some(1),
        ..Step::new(name, StepKind::Command(Command::Install(program)))
    }
}

fn probe(wanted: &Installation, name: String) -> Step {
    let (format, indexes) = (None, None);
    Step {
        title: format!("Python version for {}", wanted.packages.file),
        outputs: vec![VERSION.to_owned()],
        resources: Resources {
            stated: true,
            ..Resources::DEFAULT
        },
        ..helper(
            wanted,
            name,
            Install {
                format,
                indexes,
                ..program(wanted)
            },
        )
    }
}

fn installer(wanted: &Installation, name: String, probe: &str) -> Step {
    let (program, file) = (program(wanted), &wanted.packages.file);
    let places = json!((
        &wanted.require,
        &wanted.regions,
        &wanted.pool,
        &wanted.owner
    ));
    let all = format!(
        "{}\n{} {file}\n{places}",
        program.source.0,
        program.action()
    );
    let digest = &hex::encode(Sha256::digest(all))[..32];
    let mut id = format!("python-{digest}-${{{{ {probe}.{VERSION} }}}}");
    if !wanted.packages.digest.is_empty() {
        id = format!("{id}-{}", wanted.packages.digest);
    }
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
        ..helper(wanted, name, program)
    }
}
