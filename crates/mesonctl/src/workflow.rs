//! `mesonctl check` and `mesonctl run`: compiles a workflow here, and submits it with its files.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::Path;

use meson_artifacts::bundle::{self, Packing};
use meson_core::definition::{Replication, Step};
use meson_dsl::{Compiled, DrawOptions, History, Options, RENAMED_ARGUMENT, Warning, compile_path};
use meson_protocol::api::{ClusterView, RunAccepted, StartRun, SubmitRun};
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::Failure;
use crate::paths::workflow_path;
use crate::{profile, show, watch};

/// Width of compiler messages, in columns.
const WIDTH: usize = 100;

#[derive(Default)]
pub(crate) struct SubmitOptions {
    pub(crate) wait: bool,
    pub(crate) force: bool,
    pub(crate) json: bool,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) key: Option<String>,
    /// Steps before which the run pauses.
    pub(crate) pause_before: Vec<String>,
}

/// Returns all values as strings. The compiler converts them to the types of the parameters.
pub(crate) fn values(params: &[(String, String)]) -> BTreeMap<String, Value> {
    params
        .iter()
        .map(|(name, value)| (name.clone(), Value::String(value.clone())))
        .collect()
}

/// Compiles the file. If a step requests no resources, compiles it again with the memory usage of earlier
/// runs, so that the compiler can warn about steps that need more than the default.
pub(crate) async fn compile(
    client: &Client,
    file: &Path,
    params: Option<BTreeMap<String, Value>>,
) -> Result<Compiled, Failure> {
    let compiled = compile_with(file, params.clone(), History::default())?;
    let requests_resources = |step: &Step| step.resources.stated || !step.kind.has_task();
    if compiled
        .definition
        .steps()
        .all(|(_, step)| requests_resources(step))
    {
        return Ok(compiled);
    }
    let peak_mem = profile::peak_memory(client, &compiled.definition.name).await;
    if peak_mem.is_empty() {
        return Ok(compiled);
    }
    compile_with(file, params, History { peak_mem })
}

fn compile_with(
    file: &Path,
    params: Option<BTreeMap<String, Value>>,
    history: History,
) -> Result<Compiled, Failure> {
    let options = Options {
        params,
        history,
        ..Options::default()
    };
    let color = std::io::stderr().is_terminal();
    compile_path(file, &options)
        .map_err(|diagnostics| Failure::Diagnostics(diagnostics.render(color, WIDTH)))
}

pub(crate) fn warn(warnings: &[Warning]) {
    let color = std::io::stderr().is_terminal();
    for warning in warnings {
        eprintln!("{}", warning.render(color, WIDTH));
    }
}

pub(crate) async fn check(
    client: &Client,
    file: &Path,
    params: &[(String, String)],
    json: bool,
) -> Result<(), Failure> {
    let given = (!params.is_empty()).then(|| values(params));
    let compiled = compile(client, file, given).await?;
    if json {
        // A file that an earlier release has accepted without warnings keeps its empty list.
        let is_renamed = |warning: &Warning| warning.code == RENAMED_ARGUMENT;
        let (renamed, others): (Vec<_>, Vec<_>) =
            compiled.warnings.into_iter().partition(is_renamed);
        warn(&renamed);
        let warnings: Vec<String> = others.iter().map(ToString::to_string).collect();
        let files: Vec<String> = compiled
            .files
            .iter()
            .map(|file| file.display().to_string())
            .collect();
        let all =
            json!({ "definition": compiled.definition, "files": files, "warnings": warnings });
        return show::print(true, &all, |_| String::new());
    }
    let options = DrawOptions {
        color: std::io::stdout().is_terminal(),
        ..DrawOptions::default()
    };
    println!(
        "{}",
        meson_dsl::draw(&compiled.definition, &options).trim_end()
    );
    warn(&compiled.warnings);
    Ok(())
}

/// Starts a run of a workflow file, or of a registered workflow like `train` or `train@3`.
pub(crate) async fn start(
    client: &Client,
    workflow: &str,
    params: &[(String, String)],
    options: SubmitOptions,
) -> Result<(), Failure> {
    let file = Path::new(workflow);
    if file.is_file() || workflow.ends_with(".star") || workflow.contains('/') {
        return submit(client, file, params, options).await;
    }
    let (name, version) = match workflow.split_once('@') {
        None => (workflow, None),
        Some((name, version)) => {
            let number = version.parse().map_err(|_| {
                Failure::input(format!(
                    "invalid version {version:?}: write a number, like {name}@3"
                ))
            })?;
            (name, Some(number))
        }
    };
    // Without a key, a repeated request after a lost response would start a second run.
    let key = options.key.clone();
    let request = StartRun {
        version,
        params: values(params),
        force: options.force,
        tags: options.tags.clone(),
        key: Some(key.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()))),
        pause_before: options.pause_before.clone(),
    };
    let path = format!("{}/runs", workflow_path(name)?);
    let accepted = client.post(&path, &request).await?;
    report(client, &accepted, &options).await
}

async fn submit(
    client: &Client,
    file: &Path,
    params: &[(String, String)],
    options: SubmitOptions,
) -> Result<(), Failure> {
    let params = values(params);
    let compiled = compile(client, file, Some(params.clone())).await?;
    warn(&compiled.warnings);
    let accepted = send(client, file, compiled, params, &options).await?;
    report(client, &accepted, &options).await
}

/// Starts a run of a compiled workflow.
pub(crate) async fn send(
    client: &Client,
    file: &Path,
    compiled: Compiled,
    params: BTreeMap<String, Value>,
    options: &SubmitOptions,
) -> Result<RunAccepted, Failure> {
    // The client gets the run id first, so that it can repeat the submission without starting a second run.
    let definition = &compiled.definition;
    let replication = match definition.replication {
        Replication::Regional => "regional",
        Replication::Global => "global",
    };
    let query = [
        ("workflow", definition.name.clone()),
        ("region", definition.region.clone()),
        ("replication", replication.to_owned()),
    ];
    let id = match options.key {
        Some(_) => None,
        None => {
            let RunAccepted { id } = client.get("/v1/run-id", &query).await?;
            Some(id)
        }
    };
    // After the first response, because only one coordinator gets the upload.
    let bundle = upload(client, file, &compiled).await?;
    let request = SubmitRun {
        id,
        params,
        bundle,
        force: options.force,
        tags: options.tags.clone(),
        key: options.key.clone(),
        pause_before: options.pause_before.clone(),
        ..SubmitRun::new(compiled.definition)
    };
    client.post("/v1/runs", &request).await
}

/// Prints the id of a new run. With `--wait`, follows the run.
async fn report(
    client: &Client,
    accepted: &RunAccepted,
    options: &SubmitOptions,
) -> Result<(), Failure> {
    if !options.json && std::io::stderr().is_terminal() {
        eprintln!("{}", client.page(accepted.id.as_str()));
    }
    if !options.wait {
        return show::print(options.json, accepted, |accepted| accepted.id.to_string());
    }
    if !options.json {
        println!("{}", accepted.id);
    }
    let detail = watch::follow(client, accepted.id.as_str(), options.json).await?;
    match detail.run.state.as_str() {
        "succeeded" => Ok(()),
        state => Err(Failure::RunFailed(format!("run {} {state}", accepted.id))),
    }
}

/// Uploads the files of the workflow as one bundle. Returns its digest, or `None` for a workflow without files.
pub(crate) async fn upload(
    client: &Client,
    file: &Path,
    compiled: &Compiled,
) -> Result<Option<String>, Failure> {
    if compiled.files.is_empty() {
        return Ok(None);
    }
    let folder = file
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let (digest, bytes) = bundle::pack(folder, &compiled.files, Packing::Gzip)
        .map_err(|error| Failure::input(format!("cannot pack the workflow's files: {error}")))?;
    let digest = digest.to_string();
    // Finds the coordinator that answers. Only this one gets the upload.
    let _: ClusterView = client.get("/v1/cluster", &[]).await?;
    client
        .put(&format!("/v1/bundles/{digest}"), bytes.to_vec())
        .await?;
    Ok(Some(digest))
}
