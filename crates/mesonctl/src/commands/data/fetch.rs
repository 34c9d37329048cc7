//! `mesonctl fetch`: downloads a file or folder that is an output of a step.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use meson_artifacts::BlobRef;
use meson_core::definition::{KEPT_CHANGES, KEPT_FILES};
use meson_core::expression::ArtifactRef;
use meson_protocol::api::RunDetail;
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::commands::data::artifacts;
use crate::commands::workflows::step;
use crate::failure::Failure;

/// The default place of downloads. Git ignores it, so the next run does not send them as a part of the project.
const FOLDER: &str = "meson-files";
/// The steps that install packages have this name, perhaps with a number.
const PACKAGES: &str = meson_core::definition::PYTHON_ENVIRONMENT;

#[derive(clap::Args)]
pub(crate) struct FetchArgs {
    /// Id of the run.
    pub(crate) run: String,
    /// Name of the step. By default, the only one with files, apart from loops.
    pub(crate) step: Option<String>,
    /// Iteration or trial of the step, like `3`.
    #[arg(long, requires = "step")]
    pub(crate) iteration: Option<String>,
    /// Name of the output, if the step has several with files.
    #[arg(long, value_name = "NAME")]
    pub(crate) output: Option<String>,
    /// Path to create. By default, one in the folder `meson-files`, which git ignores.
    #[arg(long, value_name = "PATH")]
    pub(crate) to: Option<PathBuf>,
}

pub(crate) async fn run(client: &Client, args: FetchArgs) -> Result<(), Failure> {
    let RunDetail { run, .. } = client.get(&run_path(&args.run)?, &[]).await?;
    let mut found = Vec::new();
    for view in &run.steps {
        let name = &view.name;
        if (args.step.as_ref()).map_or(!name.starts_with(PACKAGES), |it| it == name) {
            let outputs = match &args.iteration {
                Some(iteration) => outputs_of(client, &run.id, name, iteration).await?,
                None => view.outputs.clone(),
            };
            for (output, value) in outputs {
                let file = ArtifactRef::from_value(&value).filter(|it| it.as_part().is_none());
                let file = file.filter(|_| args.output.as_ref().is_none_or(|it| *it == output));
                found.extend(file.map(|file| (name, output, file)));
            }
        }
    }
    let id = &run.id;
    // A step that promotes files has them as its output too.
    found.dedup_by(|next, first| next.2.digest == first.2.digest);
    let has_failed = |name: &str| {
        let mut steps = run.steps.iter();
        steps.any(|it| {
            it.name == name && matches!(it.state.as_str(), "failed" | "timed_out" | "killed")
        })
    };
    if found.iter().filter(|it| !has_failed(it.0)).count() == 1 {
        for (step, ..) in found.extract_if(.., |it| has_failed(it.0)) {
            eprintln!("for the files of step {step}, which has not succeeded, add its name");
        }
    }
    let [(step, output, file)] = &found[..] else {
        let choices = found
            .iter()
            .map(|(step, output, _)| format!("\n  {step} --output {output}"));
        return Err(Failure::input(match found.is_empty() {
            true => format!(
                "cannot find a file in these outputs of run {id}: no step has ended with one; see \
                 `mesonctl status {id}`, and for a step in a loop, add its name and --iteration"
            ),
            false => format!(
                "run {id} has several files; add one of:{}",
                choices.collect::<String>()
            ),
        }));
    };
    let blob = BlobRef::from_parts(&file.digest, file.bytes.0, file.directory)
        .map_err(|error| Failure::input(format!("cannot fetch {step}.{output}: {error}")))?;
    let target = match args.to {
        Some(target) => target,
        None => {
            let mut name = id.to_string();
            for part in [args.step, args.iteration, args.output].iter().flatten() {
                name = format!("{name}.{}", valid_name(part)?);
            }
            default_target(&name).map_err(|error| {
                Failure::input(format!(
                    "cannot create {FOLDER}: {error}; choose a path with --to"
                ))
            })?
        }
    };
    let (route, what) = (
        format!("/v1/files/{}", blob.digest),
        format!("{step}.{output}"),
    );
    artifacts::save(client, (&route, Vec::new()), &what, &blob, None, &target).await?;
    if file.name == KEPT_FILES {
        let _ = std::fs::remove_file(target.join(KEPT_CHANGES));
    }
    Ok(())
}

async fn outputs_of(
    client: &Client,
    run: &str,
    step: &str,
    iteration: &str,
) -> Result<BTreeMap<String, Value>, Failure> {
    let all = step::iterations(client, run, step).await?;
    let own = all.into_iter().find(|it| it.iteration == iteration);
    own.map(|it| it.outputs).ok_or_else(|| {
        Failure::input(format!(
            "step {step} has no iteration {iteration:?}; they count from 0"
        ))
    })
}

fn default_target(name: &str) -> std::io::Result<PathBuf> {
    let folder = Path::new(FOLDER);
    if !folder.exists() {
        std::fs::create_dir_all(folder)?;
        std::fs::write(folder.join(".gitignore"), "*\n")?;
    }
    Ok(folder.join(name))
}
