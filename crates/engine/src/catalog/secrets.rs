//! Secrets: values for the environment of steps, such as passwords.
//!
//! ```text
//!   user ──► coordinator: encrypt ──► shard of the cluster ──► coordinator: decrypt ──► executor
//! ```
//!
//! So the state, its backups, and the messages between coordinators contain only encrypted values.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use meson_certs::SealingKey;
use meson_core::definition::{Definition, StepKind};
use meson_core::owner::Owner;
use meson_core::units::Timestamp;
use meson_protocol::token::ClusterSecret;
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::foundation::error::{EngineError, similar};
use crate::foundation::layout::ShardKey;
use crate::machine::{Change, Entry, Reader, Stored};
use crate::routing::{Leader, Node, ReadCall, ShardCall, on_replicas, shard_call};

/// Maximum number of secrets in a cluster.
const MAX_SECRETS: usize = 4_096;
/// The label for deriving the key from the cluster's secret. It must never change.
const PURPOSE: &str = "secrets of steps";

pub(crate) fn sealing_key(cluster: &ClusterSecret) -> SealingKey {
    SealingKey::new(&cluster.derive(PURPOSE))
}

/// Everything about a secret except its value. The name of the entry is the name of the secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SecretEntry {
    /// Only steps of this owner get the value. Empty: all steps.
    pub(crate) owner: Owner,
    /// The token of the user who set the value.
    pub(crate) set_by: String,
    pub(crate) set_at: Timestamp,
}

impl Entry for SecretEntry {
    const TABLE: &'static str = "secret/";
}

/// The encrypted value of a secret, under the same name. Lists of secrets do not read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct SealedEntry(pub(super) Bytes);

impl Entry for SealedEntry {
    const TABLE: &'static str = "sealed/";
}

/// Checks that the secrets of a workflow exist, and its steps may use them. `owner` is the owner
/// of its runs.
pub(crate) async fn check(
    node: &Node,
    definition: &Definition,
    owner: &Owner,
) -> Result<(), EngineError> {
    let mut used = BTreeSet::new();
    collect(definition, owner, &mut used);
    if used.is_empty() {
        return Ok(());
    }
    let names = BTreeSet::from_iter(used.iter().map(|(name, _)| name.clone()));
    let (key, what) = (ShardKey::cluster(), describe(&names));
    let known = node.read_if(&key, ListSecrets {}, &what, |known| {
        names
            .iter()
            .all(|name| known.iter().any(|it| it.name == *name))
    });
    let known = known.await?;
    used.iter()
        .try_for_each(|(name, owner)| check_use(&known, name, owner))
}

/// Returns the keyed digests of the values of secrets. One that cannot be read is missing.
pub(crate) async fn digests(
    node: &Node,
    owner: &Owner,
    names: &BTreeSet<String>,
) -> BTreeMap<String, String> {
    if names.is_empty() {
        return BTreeMap::new();
    }
    let call = ReadSealed {
        owner: owner.clone(),
        names: names.clone(),
    };
    let sealed = node
        .read(&ShardKey::cluster(), call, &describe(names))
        .await;
    let (sealing, naming) = (sealing_key(node.secret()), node.secret().name_key());
    let digest = |(name, sealed): (String, Bytes)| {
        let value = sealing.open_named(&name, &sealed)?;
        Some((name, naming.digest(&value)))
    };
    sealed.into_iter().flatten().filter_map(digest).collect()
}

/// Names secrets in an error.
pub(crate) fn describe(names: &BTreeSet<String>) -> String {
    let names = Vec::from_iter(names.iter().map(String::as_str));
    format!("the secret {}", names.join(" or "))
}

/// Collects the names of all secrets, each with the owner of a step that uses it.
fn collect(definition: &Definition, owner: &Owner, used: &mut BTreeSet<(String, Owner)>) {
    for (_, step) in definition.steps() {
        let owner = step.owner_or(owner);
        let names = step.secrets.values();
        used.extend(names.map(|name| (name.clone(), owner.clone())));
        if let StepKind::Workflow { definition, .. } = &step.kind {
            collect(definition, owner, used);
        }
    }
}

/// Fails if a step of `owner` cannot use a secret.
fn check_use(known: &[Stored<SecretEntry>], name: &str, owner: &Owner) -> Result<(), EngineError> {
    let Some(found) = known.iter().find(|secret| secret.name == name) else {
        let names = known.iter().map(|secret| secret.name.as_str());
        return Err(EngineError::SecretNotFound {
            name: name.to_owned(),
            similar: similar(name, names),
        });
    };
    let allowed = &found.value.owner;
    if allowed.is_default() || allowed == owner {
        return Ok(());
    }
    Err(EngineError::BadInput {
        action: "use the secret",
        reason: format!(
            "{name:?} belongs to owner {allowed:?}, and the step belongs to owner {owner:?}"
        ),
        remedy: "set the owner of the workflow, or set another secret for this owner".to_owned(),
    })
}

shard_call! {
    /// Returns all secrets, without their values.
    pub(crate) struct ListSecrets as Secrets {} -> Vec<Stored<SecretEntry>>;
}

on_replicas!(ListSecrets, action: "list the secrets");

impl ReadCall for ListSecrets {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Self::Reply, EngineError> {
        reader.entries("", None, usize::MAX)
    }
}

shard_call! {
    /// Stores a secret, or replaces it.
    pub(crate) struct PutSecret {
        pub(crate) name: String,
        pub(crate) entry: SecretEntry,
        /// The encrypted value.
        pub(crate) sealed: Bytes,
    };
}

impl ShardCall for PutSecret {
    const ACTION: &'static str = "set the secret";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        // The time limit of the call ends this loop.
        loop {
            let known = leader.read().await?;
            let known = known.entries::<SecretEntry>("", None, usize::MAX)?;
            let before = known.iter().find(|secret| secret.name == self.name);
            if before.is_none() && known.len() >= MAX_SECRETS {
                return Err(EngineError::BadInput {
                    action: Self::ACTION,
                    reason: format!("the cluster already has {MAX_SECRETS} secrets"),
                    remedy: "remove those that no workflow uses".to_owned(),
                });
            }
            // Both entries have the same revision, because one command writes them.
            let revision = before.map_or(0, |before| before.revision);
            let sealed = SealedEntry(self.sealed.clone());
            let changes = vec![
                Change::put(&self.name, revision, &self.entry)?,
                Change::put(&self.name, revision, &sealed)?,
            ];
            if leader.write(changes).await? {
                return Ok(());
            }
        }
    }
}

shard_call! {
    /// Deletes a secret, if it exists.
    pub(crate) struct RemoveSecret {
        pub(crate) name: String,
    };
}

impl ShardCall for RemoveSecret {
    const ACTION: &'static str = "remove the secret";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        loop {
            let stored = leader.read().await?.entry::<SecretEntry>(&self.name)?;
            let Some(Stored { revision, .. }) = stored else {
                return Ok(());
            };
            let changes = vec![
                Change::delete::<SecretEntry>(&self.name, revision),
                Change::delete::<SealedEntry>(&self.name, revision),
            ];
            if leader.write(changes).await? {
                return Ok(());
            }
        }
    }
}

shard_call! {
    /// Returns the encrypted values of secrets for a step of `owner`, by name.
    pub(crate) struct ReadSealed {
        pub(crate) owner: Owner,
        pub(crate) names: BTreeSet<String>,
    } -> BTreeMap<String, Bytes> as Sealed;
}

on_replicas!(ReadSealed, action: "read the secrets of the step", bulk: true);

impl ReadCall for ReadSealed {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Self::Reply, EngineError> {
        let known = reader.entries::<SecretEntry>("", None, usize::MAX)?;
        let mut found = BTreeMap::new();
        for name in self.names {
            check_use(&known, &name, &self.owner)?;
            if let Some(stored) = reader.entry::<SealedEntry>(&name)? {
                found.insert(name, stored.value.0);
            }
        }
        Ok(found)
    }
}
