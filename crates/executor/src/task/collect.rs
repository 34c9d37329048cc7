//! Collects the outputs of a step that succeeded, and uploads its files. Only then is the success reported.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use futures::FutureExt;
use futures::future::BoxFuture;
use meson_artifacts::External;
use meson_core::definition::KEPT_FILES;
use meson_core::expression::{ArtifactRef, long};
use meson_protocol::files::open_file;
use serde_json::Value;

use super::results::Results;
use super::{Attempt, external, file_order};
use crate::attempt::layout::Layout;
use crate::environment::variable;
use crate::failure::TaskFailure;
use crate::setup::secrets::Secrets;
use crate::task::outputs::{self, MAX_FILE_BYTES};

/// Returns the outputs and artifacts by name. Fails if one is missing or too large, contains a secret, or cannot be stored.
pub(super) async fn outputs(
    attempt: &Attempt<'_>,
    secrets: &Secrets,
) -> Result<BTreeMap<String, Value>, TaskFailure> {
    let (payload, log) = (attempt.payload, &attempt.logs.stderr);
    let layout = &attempt.layout.of_step(&payload.spec);
    let spec = &payload.spec;
    if spec.task.rank > 0 {
        // Only the first task of a gang has outputs.
        return Ok(BTreeMap::new());
    }
    let content = match layout.accessible(layout.output()) {
        Some(file) => read(&file)?,
        None => Vec::new(),
    };
    // Errors and warnings may show a part of a line.
    if secrets.are_in(&String::from_utf8_lossy(&content)) {
        return Err(contains_secret());
    }
    let produced: Vec<String> = spec
        .produces
        .iter()
        .map(|artifact| artifact.name.clone())
        .collect();
    let mut declared = spec.outputs.clone();
    declared.retain(|name| name != KEPT_FILES || !attempt.workdir.keeps());
    let parsed = outputs::parse(&content, &declared, &produced)?;
    // JSON may have written a value with escapes.
    if parsed
        .values
        .values()
        .any(|value| secrets.are_in_value(value))
    {
        return Err(contains_secret());
    }
    for warning in &parsed.warnings {
        log.note(warning);
    }
    let mut all = BTreeMap::new();
    let mut results = Results::new(attempt, layout);
    for (name, value) in parsed.values {
        let value = match value.get(external::KEY).and_then(Value::as_str) {
            Some(url) => {
                let is_reference = value.get(external::DOWNLOAD) == Some(&Value::Bool(false));
                store_version(attempt, secrets, &mut results, url, is_reference).await?
            }
            None => upload_files(&mut results, layout, &name, value).await?,
        };
        all.insert(name, value);
    }
    for artifact in &spec.produces {
        let name = &artifact.name;
        let path = layout.accessible(layout.artifact(name));
        let Some(path) = path.filter(|path| can_be_stored(path)) else {
            return Err(TaskFailure::bad_result(format!(
                "missing artifact {name}: the step wrote neither a file nor a folder; write one to the path in \
                 $MESON_ARTIFACT_{}",
                variable(name)
            )));
        };
        let stored = results.store(name, &path).await?;
        all.insert(name.clone(), file_order::reference(&stored, path).await?);
    }
    if declared.len() < spec.outputs.len() {
        let folder = attempt.workdir.gather(attempt, secrets).await?;
        attempt.workdir.check_files(attempt).await?;
        let stored = results.store(KEPT_FILES, &folder).await?;
        all.insert(
            KEPT_FILES.to_owned(),
            file_order::reference(&stored, folder).await?,
        );
    }
    results.keep().await;
    Ok(all)
}

/// Reads the present version of external data, and returns the artifact with its description.
async fn store_version(
    attempt: &Attempt<'_>,
    secrets: &Secrets,
    results: &mut Results<'_>,
    url: &str,
    is_reference: bool,
) -> Result<Value, TaskFailure> {
    let access = external::access(attempt, secrets);
    if !access.is_on_agent {
        return Err(TaskFailure::permanent(
            "cannot read the version of external data for a container; use external()",
        ));
    }
    if let Some(awaited) = &attempt.payload.spec.awaited {
        external::require(url, awaited, &access).await?;
    }
    let mut data = External::read(url, &access)
        .await
        .map_err(external::failure)?;
    data.is_reference = is_reference;
    let file = attempt.layout.root().join("external");
    std::fs::write(&file, serde_json::to_vec(&data).unwrap_or_default()).map_err(|error| {
        TaskFailure::infrastructure(format!("cannot write {}: {error}", file.display()))
    })?;
    let stored = results
        .store(&format!("{}{}", data.name(), External::ENDING), &file)
        .await?;
    let version = stored
        .digest
        .get("sha256:".len()..)
        .and_then(|it| it.get(..12));
    let (files, bytes, version) = (data.files, data.bytes, version.unwrap_or_default());
    attempt.logs.stderr.note(&format!(
        "{url} has {files} file(s) with {bytes} bytes, version {version}"
    ));
    Ok(stored.to_value())
}

fn contains_secret() -> TaskFailure {
    TaskFailure::permanent(
        "cannot store the outputs: the step wrote the value of a secret to $MESON_OUTPUT, and everyone who can see the \
         run could read it; remove it from the output",
    )
}

fn read(file: &Path) -> Result<Vec<u8>, TaskFailure> {
    let failed = |error| {
        TaskFailure::bad_result(format!(
            "cannot read the outputs: {error}; the step must leave a regular file at $MESON_OUTPUT"
        ))
    };
    let mut content = Vec::new();
    match open_file(file) {
        Ok(file) => file
            .take(MAX_FILE_BYTES + 1)
            .read_to_end(&mut content)
            .map_err(failed)?,
        // The step has deleted the file. This means no outputs.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => 0,
        Err(error) => return Err(failed(error)),
    };
    if content.len() as u64 > MAX_FILE_BYTES {
        return Err(TaskFailure::permanent(format!(
            "cannot read the outputs: the file $MESON_OUTPUT has more than {MAX_FILE_BYTES} bytes; write only lines \
             name=<json> to it"
        )));
    }
    Ok(content)
}

/// Returns whether the path is a file or a folder. Reading a pipe or a device might never end.
fn can_be_stored(path: &Path) -> bool {
    path.is_file() || path.is_dir()
}

/// Stores all files in an output, and returns the output with artifacts in their place.
pub(super) fn upload_files<'a>(
    results: &'a mut Results<'_>,
    layout: &'a Layout,
    name: &'a str,
    value: Value,
) -> BoxFuture<'a, Result<Value, TaskFailure>> {
    async move {
        if let Some(given) = outputs::as_file(&value) {
            let path = layout
                .on_agent(&given)
                .and_then(|path| layout.accessible(path))
                .filter(|path| can_be_stored(path))
                .ok_or_else(|| {
                    TaskFailure::bad_result(format!(
                        "cannot store output {name}: there is no file {}; write the file before the step ends, and give \
                         its path relative to the working directory",
                        given.display()
                    ))
                })?;
            let file = path
                .file_name()
                .map_or_else(|| name.to_owned(), |file| file.to_string_lossy().into_owned());
            let stored = results.store(&file, &path).await?;
            let mut stored = file_order::reference(&stored, path).await?;
            if let Some(outline) = value.get(outputs::OUTLINE_KEY) {
                stored[ArtifactRef::KEY][long::OUTLINE] = outline.clone();
            }
            return Ok(stored);
        }
        Ok(match value {
            Value::Array(items) => {
                let mut uploaded = Vec::with_capacity(items.len());
                for item in items {
                    uploaded.push(upload_files(results, layout, name, item).await?);
                }
                Value::Array(uploaded)
            }
            Value::Object(fields) => {
                let mut uploaded = serde_json::Map::new();
                for (key, field) in fields {
                    let field = upload_files(results, layout, name, field).await?;
                    uploaded.insert(key, field);
                }
                Value::Object(uploaded)
            }
            other => other,
        })
    }
    .boxed()
}
