//! Collects the outputs of a step that succeeded, and uploads its files. Only then is the success reported.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use futures::FutureExt;
use futures::future::BoxFuture;
use meson_core::expression::{ArtifactRef, long};
use meson_protocol::files::open_file;
use meson_protocol::task::{StoreLocation, TaskPayload};
use serde_json::Value;

use crate::coordinators::Coordinators;
use crate::environment::variable;
use crate::failure::TaskFailure;
use crate::layout::Layout;
use crate::logs::capture::Log;
use crate::outputs::{self, MAX_FILE_BYTES};
use crate::secrets::Secrets;
use crate::storage;

/// Returns the outputs and artifacts by name. `layout` is that of the step. Warnings are written to `log`.
///
/// # Errors
/// A declared output or artifact is missing or too large, an output contains a secret, or a file cannot be stored.
pub async fn outputs(
    coordinators: &Coordinators,
    payload: &TaskPayload,
    secrets: &Secrets,
    layout: &Layout,
    log: &Log,
) -> Result<BTreeMap<String, Value>, TaskFailure> {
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
    let parsed = outputs::parse(&content, &spec.outputs, &produced)?;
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
    for (name, value) in parsed.values {
        let value = upload_files(coordinators, &payload.store, layout, &name, value).await?;
        all.insert(name, value);
    }
    for artifact in &spec.produces {
        let name = &artifact.name;
        let path = layout.accessible(layout.artifact(name));
        let Some(path) = path.filter(|path| can_be_stored(path)) else {
            return Err(TaskFailure::step(format!(
                "missing artifact {name}: the step did not write it; write a file or a folder to the path in \
                 $MESON_ARTIFACT_{}",
                variable(name)
            )));
        };
        let stored =
            storage::upload(coordinators, &payload.store, name, &path, layout.links()).await?;
        all.insert(name.clone(), stored.to_value());
    }
    Ok(all)
}

fn contains_secret() -> TaskFailure {
    TaskFailure::permanent(
        "cannot store the outputs: the step wrote the value of a secret to $MESON_OUTPUT, and everyone who can see the \
         run could read it; remove it from the output",
    )
}

fn read(file: &Path) -> Result<Vec<u8>, TaskFailure> {
    let failed = |error| {
        TaskFailure::step(format!(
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
fn upload_files<'a>(
    coordinators: &'a Coordinators,
    store: &'a StoreLocation,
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
                    TaskFailure::step(format!(
                        "cannot store output {name}: there is no file {}; write the file before the step ends, and give \
                         its path relative to the working directory",
                        given.display()
                    ))
                })?;
            let file = path
                .file_name()
                .map_or_else(|| name.to_owned(), |file| file.to_string_lossy().into_owned());
            let stored = storage::upload(coordinators, store, &file, &path, layout.links()).await?;
            let mut stored = stored.to_value();
            if let Some(outline) = value.get(outputs::OUTLINE_KEY) {
                stored[ArtifactRef::KEY][long::OUTLINE] = outline.clone();
            }
            return Ok(stored);
        }
        Ok(match value {
            Value::Array(items) => {
                let mut uploaded = Vec::with_capacity(items.len());
                for item in items {
                    uploaded.push(upload_files(coordinators, store, layout, name, item).await?);
                }
                Value::Array(uploaded)
            }
            Value::Object(fields) => {
                let mut uploaded = serde_json::Map::new();
                for (key, field) in fields {
                    let field = upload_files(coordinators, store, layout, name, field).await?;
                    uploaded.insert(key, field);
                }
                Value::Object(uploaded)
            }
            other => other,
        })
    }
    .boxed()
}
