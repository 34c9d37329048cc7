//! The settings of owners.

use meson_core::owner::{Owner, Owners};

use super::Engine;
use crate::catalog::owners::{self, ChangeOwner, OwnerChange};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::ShardCall;

/// Maximum length of the name of an owner with settings, in bytes. Tokens have the same limit.
const MAX_NAME_BYTES: usize = 256;
/// Maximum number of owners that one owner shares with.
const MAX_SHARES: usize = 100;

impl Engine {
    /// Returns the settings of all owners, with each change that was acknowledged before this call.
    ///
    /// # Errors
    /// The shard of the cluster is unavailable.
    #[boxed]
    pub async fn owners(&self) -> Result<Owners, EngineError> {
        owners::from_leader(&self.node).await
    }

    /// Changes the settings of an owner.
    ///
    /// # Errors
    /// A name is too long, an upgrade is not finished, or the shard of the cluster is unavailable.
    #[boxed]
    pub async fn change_owner(
        &self,
        owner: &Owner,
        change: OwnerChange,
    ) -> Result<(), EngineError> {
        let shared = change.shares_with.iter().flatten();
        let is_long = shared
            .clone()
            .chain([owner])
            .any(|it| it.len() > MAX_NAME_BYTES);
        if is_long || shared.count() > MAX_SHARES {
            return Err(EngineError::BadInput {
                action: ChangeOwner::ACTION,
                reason: "the names of owners are too many or too long".to_owned(),
                remedy: format!("use at most {MAX_SHARES} names of up to {MAX_NAME_BYTES} bytes"),
            });
        }
        let key = ShardKey::cluster();
        let owner = owner.clone();
        self.node
            .call_and_publish(&key, ChangeOwner { owner, change })
            .await
    }
}
