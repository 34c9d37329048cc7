//! Secrets of steps: list, set, remove. Only the executor of an attempt can read values, and only those that
//! its step uses.

use actix_web::HttpResponse;
use actix_web::http::header::CACHE_CONTROL;
use actix_web::web::{Data, Json, Path};
use meson_protocol::api::SetSecret;

use crate::access::{Caller, Sight, forbidden};
use crate::error::{Refusal, Response};
use crate::logs::task_id;
use crate::options::ApiOptions;
use crate::runs::empty;

/// Checks that the caller may change a secret, if it exists: its owner must be one of the token.
async fn check_owner(state: &ApiOptions, caller: &Caller, name: &str) -> Result<(), Refusal> {
    if caller.manages_all_owners() {
        return Ok(());
    }
    let known = state.engine.secrets().await?;
    let known = known.iter().find(|secret| secret.name == name);
    known.map_or(Ok(()), |secret| caller.check_owner(&secret.owner))
}

pub(crate) async fn list(Sight { engine, .. }: Sight) -> Response {
    let mut secrets = engine.secrets().await?;
    secrets.retain(|it| engine.shows(&it.owner));
    Ok(HttpResponse::Ok().json(secrets))
}

pub(crate) async fn set(
    state: Data<ApiOptions>,
    caller: Caller,
    name: Path<String>,
    body: Json<SetSecret>,
) -> Response {
    let SetSecret { value, owner } = body.into_inner();
    let owner = caller.chosen_owner(owner.as_ref())?;
    check_owner(&state, &caller, &name).await?;
    let by = caller.token_name().unwrap_or_default();
    state.engine.set_secret(&name, &value, &owner, by).await?;
    empty()
}

pub(crate) async fn remove(
    state: Data<ApiOptions>,
    caller: Caller,
    sight: Sight,
    name: Path<String>,
) -> Response {
    check_owner(&state, &caller, &name).await?;
    let removed = state.engine.remove_secret(&name).await;
    removed.map_err(|error| sight.without_hints(error))?;
    empty()
}

/// Returns the secrets of an attempt. Its token was checked, but it may have ended a moment ago.
pub(crate) async fn of_task(state: Data<ApiOptions>, task: Path<String>) -> Response {
    let task = task_id(&task)?;
    match state.engine.task_secrets(&task).await? {
        Some(secrets) => Ok(HttpResponse::Ok()
            .insert_header((CACHE_CONTROL, "no-store"))
            .json(secrets)),
        None => Err(forbidden(format!("attempt {task} is not active"))),
    }
}
