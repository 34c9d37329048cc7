//! Shows what has made a version, and downloads its code.

use std::path::Path;

use meson_protocol::api::{ArtifactView, VersionFacts, VersionRecord};

use crate::api::client::Client;
use crate::commands::code_diff;
use crate::commands::runs::ranking;
use crate::failure::Failure;

/// Returns the lines below those about the artifact itself.
pub(crate) fn text(facts: &VersionFacts) -> String {
    let mut lines = Vec::from_iter(facts.aliases.iter().map(|it| format!("alias: {it}")));
    let Some(record) = &facts.record else {
        return lines.iter().flat_map(|it| ["\n  ", it]).collect();
    };
    let VersionRecord {
        run,
        workflow,
        time,
        ..
    } = record;
    let version = record
        .workflow_version
        .map(|it| format!("@{it}"))
        .unwrap_or_default();
    lines.push(format!("time: {time}, in run {run} of {workflow}{version}"));
    lines.extend(
        record
            .data
            .iter()
            .map(|it| format!("data: {}, version {}", it.url, it.version)),
    );
    lines.extend(record.bundle.iter().map(|it| format!("code: {it}")));
    let changes = if record.git_dirty {
        ", with changes"
    } else {
        ""
    };
    lines.extend(
        record
            .git_commit
            .iter()
            .map(|it| format!("git commit: {it}{changes}")),
    );
    for it in &record.approvals {
        let by = if it.by.is_empty() {
            "a user without a token"
        } else {
            &it.by
        };
        let note = if it.note.is_empty() {
            String::new()
        } else {
            format!(": {}", it.note)
        };
        lines.push(format!(
            "approval: {} by {by} in step {}, {}{note}",
            it.choice, it.step, it.at
        ));
    }
    lines.extend(record.missing.iter().map(|it| format!("missing: {it}")));
    let lines: String = lines.iter().flat_map(|it| ["\n  ", it]).collect();
    lines + &ranking::of_version(&record.params, &record.scores)
}

/// Unpacks the files of the workflow that has made a version. `id` is its id or its alias.
pub(crate) async fn fetch_code(
    client: &Client,
    (artifact, id): (&ArtifactView, &str),
    facts: VersionFacts,
    target: &Path,
) -> Result<(), Failure> {
    let name = &artifact.name;
    let bundle = facts.record.and_then(|it| it.bundle).ok_or_else(|| {
        Failure::input(format!("{name} {id} has no code: it was uploaded, its workflow had no files, or its run was gone before its promotion"))
    })?;
    if target.exists() {
        return Err(Failure::input(format!(
            "{} exists already; choose another path with --to",
            target.display()
        )));
    }
    code_diff::unpack(client, &bundle, ("version", format!("{name}/{id}")), target).await?;
    println!("{}", target.display());
    Ok(())
}
