//! The arguments `requirements` and `lock`: the Python packages of a step.
//!
//! The compiler does not read the file. `mesonctl` lets Python add the digest of its content, of the files that it includes
//! and of its local packages: see `sdk/python/src/meson/_shipping/local_packages.py`.

use meson_core::definition::{PYTHON_ENVIRONMENT, PackageFormat, Packages, Step, StepKind};
use starlark::eval::Evaluator;

use super::bundle::bundle_file;
use crate::arguments::Arguments;
use crate::fault::Fault;
use crate::session::context;

/// Returns `None` if the step uses the packages of its agent.
pub(super) fn packages(
    args: &Arguments<'_>,
    step: &Step,
    eval: &Evaluator<'_, '_, '_>,
) -> Result<Option<Packages>, Fault> {
    let (argument, format, path) = match (args.string("requirements")?, args.string("lock")?) {
        (None, None) => return Ok(None),
        (Some(path), None) => ("requirements", PackageFormat::Requirements, path),
        (None, Some(path)) => ("lock", PackageFormat::Lock, path),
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
    // The step itself does not read this file.
    context(eval)?.session.named.take();
    Ok(Some(Packages {
        format,
        file,
        digest: String::new(),
        indexes: None,
    }))
}
