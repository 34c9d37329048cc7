//! `mesonctl alias`: movable names for versions of artifacts.

use meson_core::alias;
use meson_core::owner::Owner;
use meson_protocol::api::{AliasSet, AliasVersion, AliasView, RunDetail, SetAlias};
use serde_json::{Value, json};

use crate::api::client::Client;
use crate::api::paths::escape;
use crate::api::paths::{run_path, segment};
use crate::api::whose;
use crate::commands::data::promote::{Selection, promote};
use crate::commands::runs::run_names;
use crate::failure::Failure;
use crate::output::show;

#[derive(clap::Subcommand)]
pub(crate) enum AliasCommand {
    /// List all aliases with their versions. This is the default.
    List,
    /// Show the versions that an alias has named, the present one first.
    History(NamedAlias),
    /// Let an alias name a version, the one that a run has promoted, or else its result. This starts the workflows with its trigger.
    Set {
        /// The name of the artifact, `@`, and a name.
        alias: String,
        /// Artifact id, another alias of the artifact, or a run: its id, its short id or `last`.
        id: String,
        #[command(flatten)]
        selection: Selection,
        /// Owner of the alias, if it is not the only or the first one of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Let an alias name its previous version again. Each further call goes back one more.
    Back(NamedAlias),
    /// Delete an alias with its history. Retention can then delete its versions.
    Delete(NamedAlias),
}

#[derive(clap::Args)]
pub(crate) struct NamedAlias {
    /// The name of the artifact, `@`, and a name.
    alias: String,
    /// Owner of the alias, if it is not the only or the first one of your token.
    #[arg(long)]
    owner: Option<Owner>,
}

/// Runs `command`, by default `list`.
pub(crate) async fn run(
    command: Option<AliasCommand>,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    match command.unwrap_or(AliasCommand::List) {
        AliasCommand::List => show::print(json, &all(client).await?, |all| list(all)),
        AliasCommand::History(NamedAlias { alias, owner }) => {
            show::print(json, &find(client, &alias, owner).await?, history)
        }
        AliasCommand::Set {
            alias,
            id,
            selection,
            owner,
        } => {
            Box::pin(set_to_any(
                client,
                &alias,
                SetAlias { id, owner },
                &selection,
                json,
            ))
            .await
        }
        AliasCommand::Back(NamedAlias { alias, owner }) => {
            let found = find_to_change(client, &alias, owner).await?;
            let previous = found
                .previous
                .and_then(|it| found.history.into_iter().nth(it));
            let previous = previous
                .ok_or_else(|| Failure::input(format!("{alias} has had no earlier version")))?;
            set_to_known(client, &alias, (previous, true), found.owner, json).await
        }
        AliasCommand::Delete(NamedAlias { alias, owner }) => {
            let owner = find_to_change(client, &alias, owner).await?.owner;
            let path = format!("{}?owner={}", path(&alias)?, escape(&owner));
            let answer: Value = client.delete(&path).await?;
            show::print(json, &answer, |_| format!("{alias} is deleted"))
        }
    }
}

fn path(name: &str) -> Result<String, Failure> {
    match alias::split(name) {
        Some(_) => Ok(format!("/v1/aliases/{}", segment(name)?)),
        None => Err(Failure::input(format!(
            "{name:?} is not an alias; {}",
            alias::REMEDY
        ))),
    }
}

async fn all(client: &Client) -> Result<Vec<AliasView>, Failure> {
    client.get("/v1/aliases", &[]).await
}

async fn find(client: &Client, alias: &str, owner: Option<Owner>) -> Result<AliasView, Failure> {
    let mut found = all(client).await?;
    found.retain(|it| it.alias == alias && owner.as_ref().is_none_or(|owner| it.owner == *owner));
    if found.len() > 1 {
        let own = whose::session(client).await?.owners;
        if let Some(first) = own
            .iter()
            .find(|own| found.iter().any(|it| it.owner == **own))
        {
            found.retain(|it| it.owner == *first);
        }
    }
    match (found.pop(), found.is_empty()) {
        (Some(found), true) => Ok(found),
        (Some(_), false) => Err(Failure::input(format!(
            "several owners have the alias {alias}; choose one with --owner"
        ))),
        (None, _) => Err(Failure::input(format!(
            "there is no alias {alias}; `mesonctl alias` lists them"
        ))),
    }
}

/// A token with owners changes the alias of another owner only if the command names that owner.
async fn find_to_change(
    client: &Client,
    alias: &str,
    owner: Option<Owner>,
) -> Result<AliasView, Failure> {
    let found = find(client, alias, owner.clone()).await?;
    let own = whose::session(client).await?.owners;
    match owner.is_some() || own.is_empty() || own.contains(&found.owner) {
        true => Ok(found),
        false => Err(Failure::input(format!(
            "cannot change {alias}: only another owner has this alias; if you mean that one, add --owner {:?}",
            found.owner
        ))),
    }
}

/// Sets an alias to a version, to another alias, or to a result of a run. A version with exactly this id comes first.
async fn set_to_any(
    client: &Client,
    alias: &str,
    request: SetAlias,
    selection: &Selection,
    json: bool,
) -> Result<(), Failure> {
    path(alias)?;
    let mut refusal = None;
    if *selection == Selection::default() {
        match set(client, alias, request.clone(), "", json).await {
            Err(failure @ Failure::Input(_)) => refusal = Some(failure),
            done => return done,
        }
    }
    let SetAlias { id, owner } = request;
    if let Some((refusal, (artifact, _))) = refusal.clone().zip(id.split_once('@')) {
        if alias.split('@').next() != Some(artifact) {
            return Err(refusal);
        }
        let AliasView { owner, history, .. } = find_to_change(client, &id, owner).await?;
        let version = history.into_iter().next().ok_or(refusal)?;
        return set_to_known(client, alias, (version, false), owner, json).await;
    }
    let found = async {
        client
            .get(
                &run_path(&run_names::resolve(client, &id, run_names::Purpose::Change).await?)?,
                &[],
            )
            .await
    };
    let RunDetail { run, .. } = found.await.map_err(|failure: Failure| match refusal {
        Some(refusal) if matches!(failure, Failure::Input(_)) => {
            refusal.and(&format!("note: {}", failure.reason()))
        }
        _ => failure,
    })?;
    let version = promote(client, &run, alias, selection, owner.as_ref())?;
    show::print(json, &json!({ "id": version }), |_| {
        format!("{alias} is {version}")
    })
}

/// Sets an alias to a version from a history. Its id may have other content now, so the request names the digest.
async fn set_to_known(
    client: &Client,
    alias: &str,
    (version, is_back): (AliasVersion, bool),
    owner: Owner,
    json: bool,
) -> Result<(), Failure> {
    let (id, owner) = (version.id, Some(owner));
    let query = format!("?digest={}&back={is_back}", version.digest);
    set(client, alias, SetAlias { id, owner }, &query, json).await
}

async fn set(
    client: &Client,
    alias: &str,
    request: SetAlias,
    query: &str,
    json: bool,
) -> Result<(), Failure> {
    let answer: AliasSet = client.put_json(&(path(alias)? + query), &request).await?;
    show::print(json, &answer, |it| format!("{alias} is {}", it.id))
}

fn row(version: &AliasVersion) -> [String; 3] {
    let at = version
        .at
        .get(..19)
        .unwrap_or(&version.at)
        .replace('T', " ");
    [version.id.clone(), at, version.by.clone()]
}

pub(crate) fn list(all: &[AliasView]) -> String {
    if all.is_empty() {
        return "no aliases; set one with `mesonctl alias set model@champion ID`".to_owned();
    }
    let mut table = show::table(&["ALIAS", "OWNER", "VERSION", "SINCE (UTC)", "SET BY"]);
    for alias in all {
        let names = [alias.alias.clone(), alias.owner.to_string()];
        table.add_row(
            names
                .into_iter()
                .chain(alias.history.iter().take(1).flat_map(row)),
        );
    }
    table.to_string()
}

fn history(alias: &AliasView) -> String {
    let mut table = show::table(&["VERSION", "SINCE (UTC)", "SET BY"]);
    table.add_rows(alias.history.iter().map(row));
    table.to_string()
}
