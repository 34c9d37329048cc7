//! Sets, lists and removes secrets, and reads those of an attempt.

use std::collections::BTreeMap;

use meson_core::ids::TaskId;
use meson_core::owner::Owner;
use meson_protocol::api::SecretView;
use meson_protocol::task::TaskSecrets;
use meson_protocol::token::Secret;

use super::Engine;
use crate::catalog::secrets::{
    ListSecrets, PutSecret, ReadSealed, RemoveSecret, SecretEntry, describe, sealing_key,
};
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, check_name, similar};
use crate::foundation::layout::ShardKey;
use crate::routing::ShardCall;
use crate::runs::attempts::{ReadUsedSecrets, UsedSecrets};

/// Maximum size of a value, in bytes.
const VALUE_BYTES: usize = 64 << 10;
/// Maximum size of all values of a step, in bytes. It limits the memory for masking them in logs.
const VALUES_BYTES: usize = 128 << 10;
/// Minimum length of a value, in characters. Masking a shorter one would destroy the logs.
const MIN_CHARS: usize = 6;

impl Engine {
    /// Stores a secret, or replaces it. Only steps of `owner` get the value; empty: all steps. `by` is
    /// the name of the caller's token.
    ///
    /// # Errors
    /// The name or the value is invalid, there are too many secrets, or the shard is unavailable.
    #[boxed]
    pub async fn set_secret(
        &self,
        name: &str,
        value: &Secret,
        owner: &Owner,
        by: &str,
    ) -> Result<(), EngineError> {
        check_name(PutSecret::ACTION, name)?;
        check_value(value.expose())?;
        let sealed = sealing_key(self.node.secret()).seal_named(name, value.expose());
        let sealed = sealed.map_err(|reason| EngineError::Internal {
            action: PutSecret::ACTION,
            reason: reason.to_owned(),
        })?;
        let call = PutSecret {
            name: name.to_owned(),
            entry: SecretEntry {
                owner: owner.clone(),
                set_by: by.to_owned(),
                set_at: self.node.now(),
            },
            sealed: sealed.into(),
        };
        self.node.call_and_publish(&ShardKey::cluster(), call).await
    }

    /// Lists all secrets by name, without their values.
    ///
    /// # Errors
    /// The shard is unavailable.
    #[boxed]
    pub async fn secrets(&self) -> Result<Vec<SecretView>, EngineError> {
        let known = self.node.call(&ShardKey::cluster(), ListSecrets {}).await?;
        let views = known.into_iter().map(|secret| SecretView {
            name: secret.name,
            owner: secret.value.owner,
            set_by: secret.value.set_by,
            set_at: secret.value.set_at.to_rfc3339(),
        });
        Ok(views.collect())
    }

    /// Removes a secret.
    ///
    /// # Errors
    /// The secret does not exist, or the shard is unavailable.
    #[boxed]
    pub async fn remove_secret(&self, name: &str) -> Result<(), EngineError> {
        let known = self.secrets().await?;
        let known = || known.iter().map(|secret| secret.name.as_str());
        if known().all(|known| known != name) {
            return Err(EngineError::SecretNotFound {
                name: name.to_owned(),
                similar: similar(name, known()),
            });
        }
        let name = name.to_owned();
        let call = RemoveSecret { name };
        self.node.call_and_publish(&ShardKey::cluster(), call).await
    }

    /// Returns the values of the secrets that an attempt uses. `None`: the attempt is not active. The
    /// caller must have checked the token of the attempt.
    ///
    /// # Errors
    /// A secret does not exist or belongs to another owner, or a shard is unavailable.
    #[boxed]
    pub async fn task_secrets(&self, task: &TaskId) -> Result<Option<TaskSecrets>, EngineError> {
        let call = ReadUsedSecrets { task: task.clone() };
        let used = self.node.call(&ShardKey::run(&task.run), call).await?;
        let Some(UsedSecrets { owner, variables }) = used else {
            return Ok(None);
        };
        let names = variables.values().cloned().collect();
        let call = ReadSealed { owner, names };
        let what = describe(&call.names);
        let sealed = self.node.read(&ShardKey::cluster(), call, &what).await?;
        let key = sealing_key(self.node.secret());
        let mut bytes = 0;
        let mut values = BTreeMap::new();
        for (variable, name) in variables {
            let sealed = sealed.get(&name);
            let value = sealed.and_then(|sealed| key.open_named(&name, sealed));
            let value = value.ok_or_else(|| EngineError::BadInput {
                action: "decrypt the secret",
                reason: format!("{name:?} was set before the secret of the cluster changed"),
                remedy: format!("set it again with `mesonctl secret set {name}`"),
            })?;
            bytes += value.len();
            values.insert(variable, Secret::from(value));
        }
        if bytes > VALUES_BYTES {
            return Err(EngineError::BadInput {
                action: ReadSealed::ACTION,
                reason: format!("they have {bytes} bytes, and the limit is {VALUES_BYTES}"),
                remedy: "use fewer secrets in one step".to_owned(),
            });
        }
        Ok(Some(TaskSecrets { variables: values }))
    }
}

fn invalid(reason: String, remedy: &str) -> EngineError {
    EngineError::BadInput {
        action: PutSecret::ACTION,
        reason,
        remedy: remedy.to_owned(),
    }
}

/// Checks a new value. Errors never contain it.
fn check_value(value: &str) -> Result<(), EngineError> {
    let bytes = value.len();
    if bytes > VALUE_BYTES {
        return Err(invalid(
            format!("the value has {bytes} bytes, and the limit is {VALUE_BYTES}"),
            "encrypt large data with a key, and store the key",
        ));
    }
    if value.trim().chars().count() < MIN_CHARS {
        return Err(invalid(
            format!("the value has fewer than {MIN_CHARS} characters"),
            "choose a longer one, because Meson replaces the value by `***` in logs",
        ));
    }
    if value.contains('\0') {
        return Err(invalid(
            "the value contains a zero byte, and environment variables cannot".to_owned(),
            "encode the value, for example with `base64`",
        ));
    }
    Ok(())
}
