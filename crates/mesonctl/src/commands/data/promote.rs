//! `mesonctl alias set ALIAS RUN`: makes a version from the result of a run.
//!
//! `_client/aliases.py` does the work, because a version of a Python object includes the modules that it needs.

use meson_core::owner::Owner;
use meson_core::run::view::RunView;
use serde::Serialize;
use serde_json::json;

use crate::api::client::Client;
use crate::commands::workflows::compile::python;
use crate::failure::Failure;

/// Selects a result of a run.
#[derive(clap::Args, Default, PartialEq, Serialize)]
pub(crate) struct Selection {
    /// For a run: take the result of this step. Default: the result of the workflow, or the files of the command.
    #[arg(long)]
    step: Option<String>,
    /// Name of the output, if the step has several.
    #[arg(long, value_name = "NAME")]
    output: Option<String>,
    /// Iteration or trial of the step, like `3`.
    #[arg(long, requires = "step")]
    iteration: Option<String>,
}

/// Moves the alias, and returns the id of the new version.
pub(crate) fn promote(
    client: &Client,
    run: &RunView,
    alias: &str,
    selection: &Selection,
    owner: Option<&Owner>,
) -> Result<String, Failure> {
    let action = format!("promote a result of run {}", run.id);
    if owner.is_some_and(|it| *it != run.owner) {
        return Err(Failure::input(format!(
            "cannot {action}: it has another owner; remove --owner"
        )));
    }
    let request = json!({ "promote": alias, "run": run.id, "selection": selection, "cluster": client.for_python() });
    let ((version, is_promoted), _): ((String, bool), _) =
        python::ask(&request, &action, "install it")?;
    if !is_promoted && selection.step.is_none() && run.steps.iter().any(|it| it.program.is_result())
    {
        eprintln!(
            "note: this is the value that the workflow has returned; for the result of one step, add --step"
        );
    }
    Ok(version)
}
