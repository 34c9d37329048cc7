//! The rights and errors of an attempt for [data outside of the store](meson_artifacts::External).

use std::io::{BufReader, Read};
use std::path::Path;

use meson_artifacts::{Access, Error, External, StoreConfig};
use meson_core::run::{Awaited, FailureCause, LaunchKind};
use meson_protocol::shell;

use super::Attempt;
use crate::attempt::render::{LocalArtifacts, Quoting, render};
use crate::failure::TaskFailure;
use crate::setup::secrets::Secrets;

/// The key of an output for which the executor reads a version: `{"$external": URL}`.
pub(super) const KEY: &str = "$external";
/// A further key of that output. With `false`, steps get the URL.
pub(super) const DOWNLOAD: &str = "download";
const MAX_DESCRIPTION_BYTES: u64 = 64 << 10;

pub(super) fn access(attempt: &Attempt<'_>, secrets: &Secrets) -> Access {
    let spec = &attempt.payload.spec;
    let is_on_agent = !matches!(spec.kind, LaunchKind::Docker { .. });
    let mut variables = std::collections::BTreeMap::new();
    if is_on_agent {
        variables.extend(std::env::vars());
        let shells = attempt.context.settings.shells.as_ref();
        variables.extend(shells.iter().flat_map(|it| shell::read(it, &spec.task.run)));
    }
    for (name, text) in &spec.env {
        // No key contains the path of an input.
        let value = render(
            text,
            Quoting::Plain,
            &LocalArtifacts::default(),
            attempt.layout,
        );
        variables.extend(value.map(|value| (name.clone(), value)));
    }
    let secrets = secrets.variables().iter();
    variables.extend(secrets.map(|(name, value)| (name.clone(), value.expose().to_owned())));
    Access {
        variables,
        is_on_agent,
    }
}

/// Reads a description. `None`: it is another file.
pub(super) fn read(path: &Path) -> Option<External> {
    let is_description = path.to_string_lossy().ends_with(External::ENDING);
    let file = is_description.then(|| std::fs::File::open(path).ok())??;
    serde_json::from_reader(BufReader::new(file.take(MAX_DESCRIPTION_BYTES))).ok()
}

/// Fails with [`FailureCause::DataMissing`] unless the data is complete.
pub(super) async fn require(
    url: &str,
    awaited: &Awaited,
    access: &Access,
) -> Result<(), TaskFailure> {
    let marked = |marker| format!("{}/{marker}", url.trim_end_matches('/'));
    let wanted = awaited
        .marker
        .as_ref()
        .map_or_else(|| url.to_owned(), marked);
    if External::exists(&wanted, access).await.map_err(failure)? {
        return Ok(());
    }
    let shown = StoreConfig::new(&wanted).shown_url();
    let TaskFailure(missing) = TaskFailure::step(format!("there is nothing at {shown}"));
    Err(TaskFailure(missing.because(FailureCause::DataMissing)))
}

pub(super) fn failure(error: Error) -> TaskFailure {
    match error.is_retryable() {
        true => TaskFailure::infrastructure(error.to_string()),
        false => TaskFailure::permanent(error.to_string()),
    }
}
