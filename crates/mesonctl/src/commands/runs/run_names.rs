//! Asks a coordinator for the run that a short id, `last` or an alias names.

use meson_protocol::api::FoundRun;

use crate::api::client::Client;
use crate::api::paths::valid_name;
use crate::failure::Failure;

/// A generated id has at least this many characters after the name of its workflow.
const GENERATED: usize = 12;

/// What a command does with a run. It decides what happens while shards are unavailable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The available shards are enough, with a warning.
    Read,
    /// The name must be certain. That includes commands that build on the run's results.
    Change,
}

/// Returns the full id, or the name itself if no run has it: the command reports that.
pub(crate) async fn resolve(
    client: &Client,
    name: &str,
    purpose: Purpose,
) -> Result<String, Failure> {
    resolve_in(client, name, None, None, purpose).await
}

/// Does the same. With a `workflow`, `last` is a run of that workflow, and preferably of the `script`.
pub(crate) async fn resolve_in(
    client: &Client,
    name: &str,
    workflow: Option<&str>,
    script: Option<&str>,
    purpose: Purpose,
) -> Result<String, Failure> {
    for part in name.splitn(2, '@') {
        valid_name(part)?;
    }
    let is_generated = name
        .rsplit_once('-')
        .is_some_and(|(_, end)| end.len() >= GENERATED);
    if !name.contains('@') && (is_generated || name.contains('.')) {
        return Ok(name.to_owned());
    }
    let mut query = vec![
        ("name", name.to_owned()),
        ("partial", (purpose == Purpose::Read).to_string()),
    ];
    query.extend(workflow.map(|it| ("workflow", it.to_owned())));
    query.extend(script.map(|it| ("script", it.to_owned())));
    let FoundRun { id, missing } = client.get("/v1/run-name", &query).await?;
    if let Some(shard) = missing.first() {
        eprintln!(
            "warning: {name} may mean a run in an unavailable shard: {}",
            shard.reason
        );
    }
    Ok(id.map_or_else(|| name.to_owned(), |it| it.to_string()))
}
