//! Decides which callers a master or an agent serves.

use actix_web::HttpRequest;
use actix_web::http::header::AUTHORIZATION;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use meson_http::peer::is_own_user;
use meson_mesos::secret::Secret;
use sha2::{Digest, Sha256};

/// The callers that a server accepts on all its routes.
#[derive(Debug, Clone)]
pub enum Callers {
    All,
    /// The user of this process and root, on this machine.
    OwnUser,
    /// Those that send this token. A scheduler sends it as its password.
    WithToken(Secret),
}

impl Callers {
    pub(crate) fn token(&self) -> Option<&Secret> {
        match self {
            Self::WithToken(token) => Some(token),
            Self::All | Self::OwnUser => None,
        }
    }

    pub(crate) fn admit(&self, request: &HttpRequest) -> bool {
        match self {
            Self::All => true,
            Self::OwnUser => is_own_user(request.peer_addr(), request.app_config().local_addr()),
            // The time to compare digests reveals nothing about the token.
            Self::WithToken(token) => sent_token(request)
                .is_some_and(|sent| Sha256::digest(sent) == Sha256::digest(token.expose())),
        }
    }
}

fn sent_token(request: &HttpRequest) -> Option<String> {
    let header = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
    match header.split_once(' ')? {
        ("Bearer", token) => Some(token.to_owned()),
        ("Basic", encoded) => {
            let pair = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
            Some(pair.split_once(':')?.1.to_owned())
        }
        _ => None,
    }
}
