//! The owners that a command means without `--owner`. `_client/whose.py` has the same rule.

use meson_protocol::api::SessionView;

use crate::api::client::Client;
use crate::failure::Failure;

pub(crate) async fn session(client: &Client) -> Result<SessionView, Failure> {
    client.get("/v1/session", &[]).await
}

/// Returns whether `owner` is one of the token. Without tokens, each user can act as each owner.
pub(crate) async fn is_own(client: &Client, owner: &str) -> Result<bool, Failure> {
    let SessionView { tokens, owners, .. } = session(client).await?;
    Ok(!tokens
        || owners.iter().any(|it| it.as_str() == owner)
        || (owners.is_empty() && owner.is_empty()))
}
