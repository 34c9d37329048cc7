//! Chooses between objects that have the same name and different owners.

use actix_web::http::StatusCode;
use meson_core::owner::Owner;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::Caller;
use crate::error::Refusal;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct OwnerQuery {
    /// Selects one of several owners that use the same name. Default: an owner of the token.
    #[param(value_type = Option<String>)]
    pub(crate) owner: Option<Owner>,
}

impl OwnerQuery {
    /// Keeps the objects of the requested owner. Without one, keeps those of the first owner of the token that has
    /// any, or else all. So a change also needs [`Self::check_change`].
    pub(crate) fn narrow<T>(&self, caller: &Caller, found: &mut Vec<T>, owner: fn(&T) -> &Owner) {
        let own = match caller {
            Caller::Token(token) => token.owners.as_slice(),
            Caller::Anyone | Caller::Task(_) => &[],
        };
        let has_any = |name: &&Owner| found.iter().any(|it| owner(it) == *name);
        if let Some(wanted) = self.owner.as_ref().or(own.iter().find(has_any)) {
            found.retain(|it| owner(it) == wanted);
        }
    }

    /// Refuses a token with owners that would change `object` of another owner without naming that owner.
    pub(crate) fn check_change(
        &self,
        caller: &Caller,
        object: &str,
        owner: &Owner,
    ) -> Result<(), Refusal> {
        match (caller, &self.owner) {
            (Caller::Token(token), None)
                if !token.owners.is_empty() && !token.owners.contains(owner) =>
            {
                Err(Refusal::new(
                    StatusCode::CONFLICT,
                    "other_owner",
                    format!("cannot change {object}: it belongs to another owner, {owner:?}"),
                    "if you mean that one, name it with `--owner`, or with the query parameter `owner`",
                ))
            }
            _ => Ok(()),
        }
    }
}
