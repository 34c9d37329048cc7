//! Resolves names for coordinators of release 0.5, which lack the route. A client meets them during an upgrade.

use meson_protocol::api::ArtifactView;
use serde_json::{Value, json};

use super::GENERATED;
use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::api::whose;
use crate::commands::runs::{RunFilter, list};
use crate::failure::Failure;

/// A short id has at least this many characters.
const SHORTEST: usize = 4;
/// Runs that the error about an ambiguous id names.
const NAMED: usize = 5;

pub(super) async fn resolve(
    client: &Client,
    name: &str,
    workflow: Option<&str>,
) -> Result<String, Failure> {
    if let Some((artifact, label)) = name.split_once('@') {
        return of_alias(client, artifact, label).await;
    }
    let (path, end) = (run_path(name)?, name.rsplit('-').next().unwrap_or(name));
    let has_workflow = end != name;
    if end.len() < SHORTEST || name.contains('.') || (has_workflow && end.len() >= GENERATED) {
        return Ok(name.to_owned());
    }
    let foreign = match client.get::<Value>(&path, &[]).await {
        Err(Failure::Input(_)) => None,
        found => match whose::is_own(client, found?["owner"].as_str().unwrap_or_default()).await? {
            true => return Ok(name.to_owned()),
            false => Some(name.to_owned()),
        },
    };
    if name == "last" {
        return last(client, workflow).await;
    }
    let (start, rest) = (
        if has_workflow { '^' } else { '-' },
        GENERATED.saturating_sub(end.len()),
    );
    let condition = format!("id.contains('{name}') && id.matches('{start}{name}[^-]{{{rest},}}$')");
    let mut found = ids(client, condition, NAMED).await?;
    found.extend(foreign);
    match &found[..] {
        // The command reports the missing run.
        [] => Ok(name.to_owned()),
        [only] => Ok(only.clone()),
        several => Err(Failure::input(format!(
            "cannot choose a run: {name} is short for {}; use more characters",
            several.join(", ")
        ))),
    }
}

/// Returns the run that has produced the version of an alias.
async fn of_alias(client: &Client, artifact: &str, label: &str) -> Result<String, Failure> {
    let path = format!(
        "/v1/artifacts/{}/%40{}",
        valid_name(artifact)?,
        valid_name(label)?
    );
    let ArtifactView {
        run, step, owner, ..
    } = client.get(&path, &[]).await?;
    let problem = if run.as_str() == "upload" && step == "upload" {
        "its version is an upload; use the id of a run".to_owned()
    } else if !whose::is_own(client, &owner).await? {
        format!("only another owner has this alias; if you mean that one, use the id {run}")
    } else {
        return Ok(run.to_string());
    };
    Err(Failure::input(format!(
        "cannot find the run of {artifact}@{label}: {problem}"
    )))
}

async fn last(client: &Client, workflow: Option<&str>) -> Result<String, Failure> {
    let session = whose::session(client).await?;
    let token = json!(Some(session.name).filter(|it| !it.is_empty()));
    let (only, of) = match workflow {
        Some(name) => (
            format!(" && workflow == {}", json!(name)),
            format!(" of {name}"),
        ),
        None => Default::default(),
    };
    let found = ids(client, format!("started_by == {token} && !called{only}"), 1);
    found.await?.pop().ok_or_else(|| {
        Failure::input(format!(
            "cannot find your last run{of}: you have not started one with this token; `mesonctl runs` lists all runs"
        ))
    })
}

async fn ids(client: &Client, condition: String, limit: usize) -> Result<Vec<String>, Failure> {
    let filter = RunFilter {
        condition: Some(condition),
        ..RunFilter::default()
    };
    let found = list(client, &filter, limit, false).await?.items;
    Ok(found.iter().map(|it| it.id.to_string()).collect())
}
