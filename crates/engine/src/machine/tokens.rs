//! Stores tokens of the HTTP API. Only their digests are stored.

use meson_consensus::Transaction;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::TokenView;

use super::Fault;
use super::command::{Response, TokenRecord, decode, encode};
use super::keys;

/// Limit of stored tokens, so that all of them fit on one page.
pub(crate) const MAX_TOKENS: usize = 4_096;
/// An expired token is deleted after this time.
const KEEP_EXPIRED: Duration = Duration(30 * 24 * 3_600 * 1_000);

impl TokenRecord {
    pub(crate) fn view(self, now: Timestamp) -> TokenView {
        let state = match (&self.digest, self.expires_at) {
            (None, _) => "revoked",
            (_, Some(at)) if at <= now => "expired",
            _ => "valid",
        };
        TokenView {
            name: self.name,
            role: self.role,
            owners: self.owners,
            created_at: self.created_at.to_rfc3339(),
            expires_at: self.expires_at.map(Timestamp::to_rfc3339),
            state: state.to_owned(),
            identity: self.identity,
            reads: self.reads,
        }
    }
}

/// Stores a token. Replaces a record with the same digest. Another digest is a conflict.
pub(super) fn put(tx: &mut Transaction<'_>, record: &TokenRecord) -> Result<Response, Fault> {
    let key = keys::token(&record.name);
    match tx.get(&key) {
        Some(stored) => {
            if decode::<TokenRecord>(&stored)?.digest != record.digest {
                return Ok(Response::Conflict);
            }
        }
        None => {
            if drop_expired(tx, record.created_at)? >= MAX_TOKENS {
                return Ok(Response::Refused {
                    reason: format!("the cluster has {MAX_TOKENS} tokens; revoke some first"),
                });
            }
        }
    }
    tx.put(key, encode(record)?);
    Ok(Response::Done)
}

pub(super) fn remove(tx: &mut Transaction<'_>, name: &str) -> Response {
    tx.delete(keys::token(name));
    Response::Done
}

/// Deletes tokens that expired long ago. Returns the number of remaining tokens.
fn drop_expired(tx: &mut Transaction<'_>, now: Timestamp) -> Result<usize, Fault> {
    let mut expired = Vec::new();
    let mut left = 0;
    for (key, value) in tx.scan(keys::TOKENS) {
        let record: TokenRecord = decode(&value)?;
        match record.expires_at {
            Some(at) if at.after(KEEP_EXPIRED) < now => expired.push(key),
            _ => left += 1,
        }
    }
    for key in expired {
        tx.delete(key);
    }
    Ok(left)
}
