//! Chooses between objects that have the same name and different owners.

use meson_core::owner::Owner;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::access::Caller;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct OwnerQuery {
    /// Selects one of several owners that use the same name. Default: an owner of the token.
    #[param(value_type = Option<String>)]
    pub(crate) owner: Option<Owner>,
}

impl OwnerQuery {
    /// Keeps the objects of the requested owner. Without one, keeps those of the first owner of the token that has
    /// any, or else all.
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
}
