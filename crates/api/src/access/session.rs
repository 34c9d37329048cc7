//! Checks from time to time whether the sender of a long request still has its permission.

use std::collections::BTreeSet;
use std::time::Duration;

use actix_web::HttpRequest;
use actix_web::web::Data;
use meson_core::owner::Owner;
use meson_core::units::Timestamp;
use meson_engine::TokenError;
use meson_protocol::token::NamedToken;

use super::privacy::hidden_from;
use super::{Access, Caller, Sight, credential};
use crate::options::ApiOptions;

/// The sender of a request that may take hours.
pub(crate) struct Session {
    options: Data<ApiOptions>,
    access: Data<Access>,
    caller: Caller,
    /// The owners that were hidden at the start of the request.
    hidden: BTreeSet<Owner>,
    /// `None`: this coordinator needs no tokens.
    token: Option<(NamedToken, Option<Timestamp>)>,
}

impl Session {
    pub(crate) fn new(
        options: Data<ApiOptions>,
        access: Data<Access>,
        request: &HttpRequest,
        caller: &Caller,
        sight: &Sight,
    ) -> Self {
        let token = match caller {
            Caller::Token(record) => credential(request)
                .and_then(NamedToken::parse)
                .map(|token| (token, record.expires_at)),
            Caller::Anyone | Caller::Task(_) => None,
        };
        Self {
            options,
            access,
            caller: caller.clone(),
            hidden: sight.engine.hidden().clone(),
            token,
        }
    }

    /// Returns the time until the token expires. `None`: it does not expire.
    pub(crate) fn time_left(&self) -> Option<Duration> {
        let (_, expires_at) = self.token.as_ref()?;
        Some((*expires_at)?.since(self.options.engine.now()).to_std())
    }

    /// Returns whether the same owners are hidden as at the start of the request.
    pub(crate) async fn has_same_sight(&self) -> bool {
        let hidden = hidden_from(&self.options.engine, &self.caller).await;
        hidden.is_ok_and(|hidden| hidden == self.hidden)
    }

    /// Returns whether the token has not expired and was not revoked. If its shard cannot be reached, the token
    /// stays valid until it expires.
    pub(crate) async fn is_valid(&self) -> bool {
        let Some((token, _)) = &self.token else {
            return true;
        };
        if self.time_left() == Some(Duration::ZERO) {
            return false;
        }
        let known = self.access.look_up(&self.options.engine, token).await;
        matches!(known, Ok(_) | Err(TokenError::Unavailable(_)))
    }
}
