//! The settings of owners: list, change.

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path};
use meson_core::owner::Owner;
use meson_engine::OwnerChange;
use meson_protocol::api::{OwnerSettingsView, SetOwner};

use crate::access::{Caller, Sight, forbidden};
use crate::error::{Refusal, Response};
use crate::options::{ApiOptions, Separation};
use crate::runs::empty;

pub(crate) async fn list(Sight { engine, .. }: Sight) -> Response {
    let (mut all, mut confined) = (engine.owners().await?.0, engine.confined_owners());
    for owner in confined.keys() {
        all.entry(owner.clone()).or_default();
    }
    let views = all
        .into_iter()
        .filter(|(name, _)| engine.shows(name))
        .map(|(name, settings)| OwnerSettingsView {
            residency: confined.remove(&name).unwrap_or_default(),
            name,
            private: settings.private,
            closed: settings.closed,
            shares_with: settings.shares_with,
        });
    Ok(HttpResponse::Ok().json(views.collect::<Vec<_>>()))
}

pub(crate) async fn set(
    state: Data<ApiOptions>,
    caller: Caller,
    owner: Path<Owner>,
    body: Json<SetOwner>,
) -> Response {
    let SetOwner {
        private,
        closed,
        shares_with,
        residency,
    } = body.into_inner();
    caller.check_owner(&owner)?;
    if private.is_some() && !caller.manages_all_owners() {
        return Err(forbidden(
            "cannot change whether an owner is private: this needs the role operator",
        ));
    }
    if residency.is_some() && !caller.manages_all_owners() {
        return Err(forbidden(
            "cannot change the residency of an owner: this needs the role operator",
        ));
    }
    if private == Some(true) && !state.access.tokens {
        return Err(Refusal::bad_request(
            format!(
                "cannot make owner {:?} private: this coordinator needs no tokens, so all callers can read everything",
                *owner
            ),
            "write `tokens = true` in [http] of all coordinators",
        ));
    }
    let mut pools = state
        .access
        .separations
        .iter()
        .filter(|_| private == Some(true));
    if let Some(Separation { pool, remedy, .. }) =
        pools.find(|it| !it.alone.iter().any(|it| it == owner.as_str()))
        && !state
            .engine
            .owners()
            .await?
            .0
            .get(&*owner)
            .is_some_and(|it| it.private)
    {
        let problem = format!(
            "cannot make owner {:?} private: other steps in pool {pool} could read its files",
            owner.as_str()
        );
        return Err(Refusal::bad_request(problem, remedy));
    }
    let change = OwnerChange {
        private,
        closed,
        shares_with,
    };
    state.engine.change_owner(&owner, change).await?;
    if let Some(residency) = residency {
        state.engine.confine_owner(&owner, residency).await?;
    }
    empty()
}
