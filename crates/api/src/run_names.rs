//! Finds the run that a name means for the caller.

use actix_web::HttpResponse;
use actix_web::web::Query;
use meson_core::owner::Owner;
use meson_protocol::api::{ArtifactView, FindRun, FoundRun};

use crate::access::{Caller, Sight};
use crate::artifacts;
use crate::error::{Refusal, Response};
use crate::whose::OwnerQuery;

pub(crate) async fn find(sight: Sight, caller: Caller, query: Query<FindRun>) -> Response {
    let default = [Owner::default()];
    // Without tokens, each user can act as each owner.
    let owners = match &caller {
        Caller::Token(token) if token.owners.is_empty() => Some(&default[..]),
        Caller::Token(token) => Some(&token.owners[..]),
        Caller::Anyone | Caller::Task(_) => None,
    };
    let Some((artifact, label)) = query.name.split_once('@') else {
        let found = sight.engine.find_run(&query, caller.token_name(), owners);
        return Ok(HttpResponse::Ok().json(found.await?));
    };
    let version = (artifact.to_owned(), format!("@{label}"));
    let ArtifactView {
        run, step, owner, ..
    } = artifacts::find(&sight, &caller, version, &OwnerQuery { owner: None }).await?;
    let refuse = |problem: &str, remedy: &str| {
        Refusal::bad_request(
            format!("cannot find the run of {}: {problem}", query.name),
            remedy,
        )
    };
    if run.as_str() == "upload" && step == "upload" {
        return Err(refuse("its version is an upload", "use the id of a run"));
    }
    if owners.is_some_and(|it| !it.contains(&owner)) {
        let remedy = format!("if you mean that one, use the id {run}");
        return Err(refuse("only another owner has this alias", &remedy));
    }
    Ok(HttpResponse::Ok().json(FoundRun {
        id: Some(run),
        missing: Vec::new(),
    }))
}
