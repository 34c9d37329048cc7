//! Stores the tokens that result from sign-ons.
//!
//! They have a table of their own, so they do not count for the limit of the tokens that admins create. Each sign-on
//! deletes some that have expired. So the table grows with the rate of sign-ons, but not with time.

use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::{Page, TokenView};
use meson_protocol::token::ClusterSecret;
use serde::{Deserialize, Serialize};

use super::Engine;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Change, Entry, Reader, Stored, TokenRecord};
use crate::routing::{Leader, ShardCall, shard_call};

/// An expired token is kept for this time, so that its user gets an error with the cause.
const KEEP_EXPIRED: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of expired tokens that one sign-on deletes.
const DELETED_AT_ONCE: usize = 64;
const MAX_PAGE: usize = 1_000;

/// The name of the entry is the name of the token.
impl Entry for TokenRecord {
    const TABLE: &'static str = "sign-on/";
}

/// The index of the tokens by their expiry. The value is the name of a token.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
struct Expiry(String);

impl Entry for Expiry {
    const TABLE: &'static str = "sign-on-expiry/";
}

fn expiry_name(token: &TokenRecord) -> String {
    format!(
        "{:020}/{}",
        token.expires_at.map_or(u64::MAX, |at| at.0),
        token.name
    )
}

impl Engine {
    /// Returns a key for the secrets of sign-ons. It is the same on all coordinators.
    #[must_use]
    pub fn sign_on_key(&self) -> ClusterSecret {
        self.node.secret().child("sign-on")
    }

    /// Stores the token of a sign-on. If the token exists, its lifetime starts again.
    ///
    /// # Errors
    /// The token was revoked, or the shard is unavailable.
    #[boxed]
    pub async fn store_sign_on(&self, token: TokenRecord) -> Result<TokenView, EngineError> {
        let key = ShardKey::cluster();
        self.node
            .call(&key, PutSignOn(Box::new(token.clone())))
            .await?;
        Ok(token.view(self.node.now()))
    }

    /// Lists the tokens of sign-ons by name.
    ///
    /// # Errors
    /// The shard is unavailable.
    #[boxed]
    pub async fn sign_ons(
        &self,
        after: Option<String>,
        limit: Option<usize>,
    ) -> Result<Page<TokenView>, EngineError> {
        let limit = limit.unwrap_or(100).clamp(1, MAX_PAGE);
        let tokens = self
            .node
            .call(&ShardKey::cluster(), ListSignOns { after, limit })
            .await?;
        let last = tokens.last().filter(|_| tokens.len() == limit);
        let now = self.node.now();
        Ok(Page {
            next: last.map(|token| token.name.clone()),
            items: tokens.into_iter().map(|token| token.view(now)).collect(),
            missing: Vec::new(),
        })
    }
}

/// Returns the token of a sign-on.
pub(super) fn find(reader: &Reader, name: &str) -> Result<Option<TokenRecord>, EngineError> {
    Ok(reader
        .entry::<TokenRecord>(name)?
        .map(|stored| stored.value))
}

/// Revokes the token of a sign-on. Its record stays, so that its ID token cannot create it again.
pub(super) async fn revoke(leader: &Leader, name: &str) -> Result<(), EngineError> {
    // The time limit of the call ends this loop.
    while let Some(mut stored) = leader.read().await?.entry::<TokenRecord>(name)? {
        stored.value.digest = None;
        let change = Change::put(name, stored.revision, &stored.value)?;
        if leader.write(vec![change]).await? {
            break;
        }
    }
    Ok(())
}

/// Returns the change that removes a token from the index.
fn unlist(reader: &Reader, token: &TokenRecord) -> Result<Option<Change>, EngineError> {
    let stored = reader.entry::<Expiry>(&expiry_name(token))?;
    Ok(stored.map(|it| Change::delete::<Expiry>(&it.name, it.revision)))
}

/// Deletes the tokens that expired first.
async fn delete_expired(leader: &Leader, now: Timestamp) -> Result<(), EngineError> {
    let reader = leader.read().await?;
    let end = format!("{:020}", now.before(KEEP_EXPIRED).0);
    let oldest = reader.entries::<Expiry>("", None, DELETED_AT_ONCE)?;
    let mut changes = Vec::new();
    for Stored {
        name,
        revision,
        value,
    } in oldest.into_iter().take_while(|it| it.name < end)
    {
        changes.push(Change::delete::<Expiry>(&name, revision));
        let token = reader.entry::<TokenRecord>(&value.0)?;
        changes.extend(token.map(|it| Change::delete::<TokenRecord>(&it.name, it.revision)));
    }
    if !changes.is_empty() {
        // After a conflict, another sign-on has deleted them.
        leader.write(changes).await?;
    }
    Ok(())
}

shard_call! {
    pub(super) struct PutSignOn(Box<TokenRecord>);
}

impl ShardCall for PutSignOn {
    const ACTION: &'static str = "sign on";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let token = &*self.0;
        delete_expired(&leader, token.created_at).await?;
        // The time limit of the call ends this loop.
        loop {
            let reader = leader.read().await?;
            let before = reader.entry::<TokenRecord>(&token.name)?;
            let revision = before.as_ref().map_or(0, |it| it.revision);
            let mut changes = vec![
                Change::put(&token.name, revision, token)?,
                Change::put(&expiry_name(token), 0, &Expiry(token.name.clone()))?,
            ];
            match before.map(|it| it.value) {
                Some(before) if before.digest != token.digest => {
                    return Err(EngineError::BadInput {
                        action: Self::ACTION,
                        reason: format!("the token {:?} of this ID token was revoked", token.name),
                        remedy: "get a new ID token".to_owned(),
                    });
                }
                Some(before) if before.expires_at == token.expires_at => return Ok(()),
                Some(before) => changes.extend(unlist(&reader, &before)?),
                None => {}
            }
            if leader.write(changes).await? {
                return Ok(());
            }
        }
    }
}

shard_call! {
    pub(super) struct ListSignOns as SignOns {
        after: Option<String>,
        limit: usize,
    } -> Vec<TokenRecord>;
}

impl ShardCall for ListSignOns {
    const ACTION: &'static str = "list the tokens of sign-ons";

    async fn serve(self, leader: Leader) -> Result<Vec<TokenRecord>, EngineError> {
        let reader = leader.read().await?;
        let stored = reader.entries::<TokenRecord>("", self.after.as_deref(), self.limit)?;
        Ok(stored.into_iter().map(|it| it.value).collect())
    }
}
