//! `mesonctl fetch`: downloads a file or folder that is an output of a step, or the version of an alias.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use meson_artifacts::BlobRef;
use meson_core::definition::{KEPT_CHANGES, KEPT_FILES, Program};
use meson_core::expression::ArtifactRef;
use meson_protocol::api::RunDetail;
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::{escape, run_path, valid_name};
use crate::commands::data::artifacts::{self, NamedVersion};
use crate::commands::runs::results;
use crate::commands::runs::run_names;
use crate::failure::Failure;

/// The default place of downloads. Git ignores it, so the next run does not send them as a part of the project.
const FOLDER: &str = "meson-files";

#[derive(clap::Args)]
pub(crate) struct FetchArgs {
    /// Run id, short id or `last`. Or an alias like `model@champion`: alone it means its version, and with a step its run.
    pub(crate) run: String,
    /// Name of the step. By default, the only one with files, apart from loops. Several scripts get a folder each.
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
    if args.run.contains('@') && args.step.is_none() && args.output.is_none() {
        return of_alias(client, args.run, args.to).await;
    }
    let id = run_names::resolve(client, &args.run, run_names::Purpose::Read).await?;
    let RunDetail { run, .. } = client.get(&run_path(&id)?, &[]).await?;
    let (mut found, mut object) = (Vec::new(), None);
    for view in &run.steps {
        let name = &view.name;
        if (args.step.as_ref()).map_or(view.program != Program::Install, |it| it == name) {
            let outputs = match &args.iteration {
                Some(iteration) => outputs_of(client, &run.id, name, iteration).await?,
                None => view.outputs.clone(),
            };
            for (output, value) in outputs {
                if has_object(&value) && args.iteration.is_none() {
                    object = Some(loading(&run.id, name, &output));
                }
                let file = ArtifactRef::from_value(&value).filter(|it| it.as_part().is_none());
                let file = file.filter(|_| args.output.as_ref().is_none_or(|it| *it == output));
                found.extend(file.map(|file| (name, output, file)));
            }
        }
    }
    let id = &run.id;
    // A step that promotes or returns files has them as its output too.
    let mut digests = BTreeSet::new();
    found.retain(|it| digests.insert(it.2.digest.clone()));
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
    let are_scripts = found.len() > 1 && found.iter().all(|it| it.1 == KEPT_FILES);
    if found.len() != 1 && !are_scripts {
        let choices = found
            .iter()
            .map(|(step, output, _)| format!("\n  {step} --output {output}"));
        return Err(Failure::input(match found.is_empty() {
            true if let Some(code) = object => format!(
                "cannot find a file in these outputs of run {id}, but one has a Python object; to load it: {code}"
            ),
            true if let Some((step, at)) = args.step.as_ref().zip(args.iteration.as_ref()) => {
                format!(
                    "cannot find a file in the outputs of {step}[{at}] in run {id}; for other values, use \
                 meson.Run({id:?})[{step:?}].outputs in Python"
                )
            }
            true => format!(
                "cannot find a file in these outputs of run {id}: no step has ended with one; see \
                 `mesonctl status {id}`, and for a step in a loop, add its name and --iteration; \
                 a command in place needs --keep"
            ),
            false => format!(
                "run {id} has several files; add one of:{}",
                choices.collect::<String>()
            ),
        }));
    }
    let target = match args.to {
        Some(target) => target,
        None => {
            let mut name = id.to_string();
            for part in [&args.step, &args.iteration, &args.output]
                .into_iter()
                .flatten()
            {
                name = format!("{name}.{}", valid_name(part)?);
            }
            default_target(&name)?
        }
    };
    if are_scripts {
        std::fs::create_dir_all(&target).map_err(|error| not_created(&target, &error))?;
    }
    for (step, output, file) in found {
        let target = match are_scripts {
            true => target.join(valid_name(step)?),
            false => target.clone(),
        };
        let what = format!("{step}.{output}");
        let blob = BlobRef::from_parts(&file.digest, file.bytes.0, file.directory)
            .map_err(|error| Failure::input(format!("cannot fetch {what}: {error}")))?;
        let route = format!("/v1/files/{}", blob.digest);
        artifacts::save(client, (&route, Vec::new()), &what, &blob, None, &target).await?;
        remove_list_of_changes(&file.name, &target);
        if args.iteration.is_none() {
            note_value(&file.name, &loading(id, step, &output));
        }
    }
    println!("{}", target.display());
    Ok(())
}

async fn of_alias(client: &Client, name: String, to: Option<PathBuf>) -> Result<(), Failure> {
    let named = NamedVersion {
        name,
        id: None,
        owner: None,
    };
    let version = named.find(client).await?;
    let name = escape(&format!("{}.{}", version.name, version.id));
    let target = to.map_or_else(|| default_target(&name), Ok)?;
    artifacts::fetch(client, &named, &version, Some(target.clone()), None).await?;
    remove_list_of_changes(&version.file, &target);
    note_value(&version.file, &format!("meson.alias({:?})", named.name));
    Ok(())
}

fn has_object(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_object),
        Value::Object(fields) => fields.contains_key("$python") || fields.values().any(has_object),
        _ => false,
    }
}

/// Returns the Python that loads an output.
fn loading(run: &str, step: &str, output: &str) -> String {
    format!("meson.Run({run:?})[{step:?}].outputs[{output:?}]")
}

/// Says how to load a file that has Meson's own format for Python values. See `_values/forms.py`.
fn note_value(file: &str, code: &str) {
    if [".value", ".value.json", ".value.pickle"]
        .iter()
        .any(|it| file.ends_with(it))
    {
        eprintln!("this is a stored Python value; to load it: {code}");
    }
}

fn remove_list_of_changes(name: &str, download: &Path) {
    if name == KEPT_FILES {
        let _ = std::fs::remove_file(download.join(KEPT_CHANGES));
    }
}

async fn outputs_of(
    client: &Client,
    run: &str,
    step: &str,
    iteration: &str,
) -> Result<BTreeMap<String, Value>, Failure> {
    let all = results::iterations(client, run, step).await?;
    let own = all.into_iter().find(|it| it.iteration == iteration);
    own.map(|it| it.outputs).ok_or_else(|| {
        Failure::input(format!(
            "step {step} has no iteration {iteration:?}; they count from 0"
        ))
    })
}

fn default_target(name: &str) -> Result<PathBuf, Failure> {
    let folder = Path::new(FOLDER);
    if !folder.exists() {
        std::fs::create_dir_all(folder)
            .and_then(|()| std::fs::write(folder.join(".gitignore"), "*\n"))
            .map_err(|error| not_created(folder, &error))?;
    }
    Ok(folder.join(name))
}

fn not_created(folder: &Path, error: &std::io::Error) -> Failure {
    Failure::input(format!(
        "cannot create {}: {error}; choose a path with --to",
        folder.display()
    ))
}
