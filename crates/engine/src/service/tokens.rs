//! Creates, lists, revokes and checks tokens of the HTTP API.

use std::time::Duration;

use meson_core::ids::TaskId;
use meson_core::units::Timestamp;
use meson_protocol::api::{CreateToken, Role, TokenView};
use meson_protocol::token::{DataPlace, NamedToken, check_name, is_sign_on, offline_expiry};

use super::{Engine, sign_on};
use crate::cluster::Cluster;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Command, Reader, Response, TokenRecord};
use crate::routing::{Leader, ReadCall, ShardCall, on_replicas, shard_call};

/// Time limit for the check of a token on the shard's leader.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a token is not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token does not exist in this cluster, or was revoked")]
    Unknown,
    #[error("the token {name:?} expired at {at}")]
    Expired {
        name: String,
        /// RFC 3339.
        at: String,
    },
    /// The token cannot be checked now.
    #[error(transparent)]
    Unavailable(EngineError),
}

impl Engine {
    /// Registers a token that the caller created. A repeated request has no effect.
    ///
    /// # Errors
    /// The request is invalid, another token has the name, or the shard is unavailable.
    #[boxed]
    pub async fn create_token(&self, name: &str, request: CreateToken) -> Result<(), EngineError> {
        let invalid = |reason: String| EngineError::BadInput {
            action: PutToken::ACTION,
            reason,
            remedy: "see `mesonctl token create --help`".to_owned(),
        };
        check_name(name).map_err(invalid)?;
        let CreateToken {
            role,
            owners,
            expires_in_s,
            sha256,
        } = request;
        if hex::decode(&sha256).map_or(0, |bytes| bytes.len()) != 32 {
            return Err(invalid(format!("{sha256:?} is not a SHA-256 digest")));
        }
        if role == Role::Author && owners.is_empty() {
            return Err(invalid("an author needs at least one owner".to_owned()));
        }
        if owners.len() > 100 || owners.iter().any(|it| it.is_empty() || it.len() > 256) {
            return Err(invalid(
                "a token can have at most 100 owners, of 1 to 256 bytes each".to_owned(),
            ));
        }
        let now = self.node.now();
        let duration = |seconds: u64| meson_core::units::Duration(seconds.saturating_mul(1000));
        let record = TokenRecord {
            name: name.to_owned(),
            role,
            owners,
            digest: Some(sha256.to_ascii_lowercase()),
            created_at: now,
            expires_at: expires_in_s.map(|seconds| now.after(duration(seconds))),
            identity: None,
            reads: Vec::new(),
        };
        self.change_tokens(PutToken(Box::new(record))).await
    }

    /// Lists the tokens by name, except those from sign-ons.
    ///
    /// # Errors
    /// The shard is unavailable.
    #[boxed]
    pub async fn tokens(&self) -> Result<Vec<TokenView>, EngineError> {
        let records = self.call_cluster(ListTokens {}).await?;
        let now = self.node.now();
        Ok(records.into_iter().map(|it| it.view(now)).collect())
    }

    /// Revokes a token. Coordinators that are connected to the cluster refuse it at once.
    ///
    /// # Errors
    /// The token does not exist, or the shard is unavailable.
    #[boxed]
    pub async fn revoke_token(&self, name: &str) -> Result<(), EngineError> {
        if let Some(expires_at) = offline_expiry(name) {
            // A token that was created offline is not stored. A record without a digest revokes it.
            let record = offline_record(name, self.node.now(), expires_at);
            return self.change_tokens(PutToken(Box::new(record))).await;
        }
        let name = name.to_owned();
        let call = FindToken { name: name.clone() };
        if self.call_cluster(call).await?.is_none() {
            return Err(EngineError::TokenNotFound { name });
        }
        self.change_tokens(RemoveToken { name }).await
    }

    /// Checks a token on this node's replica. `None`: the token is not valid here, but it may have
    /// been created a moment ago; use [`check_token`](Self::check_token).
    ///
    /// # Errors
    /// The token was created offline, and has expired or was revoked. Or the replica lags, and its leader does not answer.
    #[boxed]
    pub async fn check_token_here(
        &self,
        token: &NamedToken,
    ) -> Result<Option<TokenRecord>, TokenError> {
        let now = self.node.now();
        let known = self.read_local_token(token.name()).await;
        if let Some(expires_at) = self.node.secret().verify_offline(token) {
            // If the replica cannot be read, the token is accepted, because an admin may need it to
            // repair the cluster.
            return match known {
                Ok(Some(_)) => Err(TokenError::Unknown),
                _ if expires_at <= now => Err(expired(token.name(), expires_at)),
                _ => Ok(Some(offline_record(token.name(), Timestamp(0), expires_at))),
            };
        }
        let valid = |known: Option<TokenRecord>| check(token, known?, now).ok();
        let known = valid(known.unwrap_or_default());
        if known.is_none() || !self.node.reads_replicas() {
            return Ok(known);
        }
        // A replica that lags may have missed the revocation.
        let (key, name) = (ShardKey::cluster(), token.name().to_owned());
        let confirmed = self.node.read(&key, FindToken { name }, "the token");
        Ok(valid(confirmed.await.map_err(TokenError::Unavailable)?))
    }

    /// Checks a token on the leader of its shard.
    ///
    /// # Errors
    /// The token is not valid, or the shard is unavailable.
    #[boxed]
    pub async fn check_token(&self, token: &NamedToken) -> Result<TokenRecord, TokenError> {
        let name = token.name().to_owned();
        let known = tokio::time::timeout(CHECK_TIMEOUT, self.call_cluster(FindToken { name }));
        let known = known.await.unwrap_or(Err(EngineError::Timeout {
            action: FindToken::ACTION,
            waited_ms: 3_000,
        }));
        match known.map_err(TokenError::Unavailable)? {
            Some(known) => check(token, known, self.node.now()),
            None => Err(TokenError::Unknown),
        }
    }

    /// Returns the time of this node's clock.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.node.now()
    }

    /// Returns whether `token` is the token of this attempt. The attempt may have ended.
    #[must_use]
    pub fn verify_task_token(&self, task: &TaskId, token: &str) -> Option<DataPlace> {
        self.node.secret().verify(task, token)
    }

    /// Calls the leader of the shard with the tokens.
    async fn call_cluster<C: ShardCall>(&self, call: C) -> Result<C::Reply, EngineError> {
        self.node.call(&ShardKey::cluster(), call).await
    }

    async fn change_tokens<C: ShardCall>(&self, call: C) -> Result<C::Reply, EngineError> {
        self.node.call_and_publish(&ShardKey::cluster(), call).await
    }

    async fn read_local_token(&self, name: &str) -> Result<Option<TokenRecord>, EngineError> {
        let shard = self.node.shard_at(&ShardKey::cluster());
        let shard = shard.ok_or_else(|| EngineError::Unavailable {
            action: FindToken::ACTION,
            reason: "this coordinator has no shards".to_owned(),
        })?;
        find(&Reader::local(&shard).await?, name)
    }
}

/// Returns the record if it belongs to the token and has not expired. The digests need no
/// comparison in constant time, because a caller cannot choose the digest of a guessed token.
fn check(
    token: &NamedToken,
    known: TokenRecord,
    now: Timestamp,
) -> Result<TokenRecord, TokenError> {
    if known.digest != Some(token.digest()) {
        return Err(TokenError::Unknown);
    }
    match known.expires_at {
        Some(at) if at <= now => Err(expired(token.name(), at)),
        _ => Ok(known),
    }
}

fn expired(name: &str, at: Timestamp) -> TokenError {
    TokenError::Expired {
        name: name.to_owned(),
        at: at.to_rfc3339(),
    }
}

fn offline_record(name: &str, created_at: Timestamp, expires_at: Timestamp) -> TokenRecord {
    TokenRecord {
        name: name.to_owned(),
        role: Role::Admin,
        owners: Vec::new(),
        digest: None,
        created_at,
        expires_at: Some(expires_at),
        identity: None,
        reads: Vec::new(),
    }
}

/// Returns the record of a token that an admin or a sign-on has created.
fn find(reader: &Reader, name: &str) -> Result<Option<TokenRecord>, EngineError> {
    match is_sign_on(name) {
        true => sign_on::find(reader, name),
        false => reader.token(name),
    }
}

shard_call! {
    /// Stores a token. Without a digest, revokes a token that was created offline.
    pub(super) struct PutToken(Box<TokenRecord>);
}

impl ShardCall for PutToken {
    const ACTION: &'static str = "create the token";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let name = self.0.name.clone();
        match leader.propose(&Command::PutToken(self.0)).await? {
            Response::Done => Ok(()),
            Response::Conflict => Err(EngineError::TokenExists { name }),
            other => Err(other.unexpected(Self::ACTION)),
        }
    }
}

shard_call! {
    pub(super) struct RemoveToken {
        name: String,
    };
}

impl ShardCall for RemoveToken {
    const ACTION: &'static str = "revoke the token";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        if is_sign_on(&self.name) {
            return sign_on::revoke(&leader, &self.name).await;
        }
        let command = Command::RemoveToken { name: self.name };
        leader.commit(&command, Self::ACTION).await
    }
}

shard_call! {
    pub(super) struct FindToken as Token {
        name: String,
    } -> Option<TokenRecord>;
}

on_replicas!(FindToken, action: "check the token");

impl ReadCall for FindToken {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Option<TokenRecord>, EngineError> {
        find(reader, &self.name)
    }
}

shard_call! {
    pub(super) struct ListTokens as Tokens {} -> Vec<TokenRecord>;
}

impl ShardCall for ListTokens {
    const ACTION: &'static str = "list tokens";

    async fn serve(self, leader: Leader) -> Result<Vec<TokenRecord>, EngineError> {
        leader.read().await?.tokens()
    }
}
