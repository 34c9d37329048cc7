//! Tests that this release reads each value that a real coordinator of an earlier release has
//! stored, and writes it again with the same bytes. `tests/recorded/README.md` describes the data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use fjall::{Database, KeyspaceCreateOptions, PersistMode};
use meson_consensus::{ClusterId, ConsensusNode, Consistency, Converted, NodeId, Options};
use meson_core::automation::limits::Limit;
use meson_core::automation::news::News;
use meson_core::automation::notifications::{Delivery, WatchedRun};
use meson_core::automation::outbox::Starts;
use meson_core::automation::signals::{Signal, SignalId, SignalList};
use meson_core::automation::triggers::{Cause, Position, Subscription};
use meson_core::automation::workflows::{DefinitionEntry, VersionEntry, WorkflowEntry};
use meson_core::definition::Definition;
use meson_core::owner::OwnerSettings;
use meson_core::run::{Record, RunEvent, codec};
use meson_core::sizing::Profile;
use meson_protocol::api::KnownStore;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::catalog::aliases::AliasEntry;
use crate::catalog::results::StepResult;
use crate::catalog::secrets::{SealedEntry, SecretEntry};
use crate::cluster::settings;
use crate::foundation::topology::Topology;
use crate::jobs::retention::backups::Kept;
use crate::machine::recorded::{folder, releases, unpack};
use crate::machine::{
    ArtifactEntry, BundleMeta, Entry, Generation, Positional, ShardMachine, TokenRecord, keys,
    to_bytes,
};

/// The values of all shards, by shard and key.
type State = BTreeMap<(u16, Bytes), Bytes>;

/// Decodes a value, and encodes it again.
type Rewrite = fn(&[u8]) -> Vec<u8>;

fn rewrite<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Vec<u8> {
    let value: T = codec::decode("a value", bytes).unwrap();
    codec::encode("a value", &value).unwrap()
}

/// For a value that follows its time or revision.
fn after_number<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Vec<u8> {
    [&bytes[..8], &rewrite::<T>(&bytes[8..])].concat()
}

fn table<E: Entry>() -> (&'static str, Rewrite) {
    (E::TABLE, after_number::<E>)
}

fn tables() -> [(&'static str, Rewrite); 31] {
    [
        table::<WorkflowEntry>(),
        table::<VersionEntry>(),
        table::<DefinitionEntry>(),
        table::<Subscription>(),
        table::<Position>(),
        table::<SignalList>(),
        table::<Signal>(),
        table::<SignalId>(),
        table::<Limit>(),
        table::<WatchedRun>(),
        table::<Delivery>(),
        table::<SecretEntry>(),
        table::<SealedEntry>(),
        table::<StepResult>(),
        table::<AliasEntry>(),
        table::<Starts>(),
        table::<Cause>(),
        table::<TokenRecord>(),
        table::<Kept>(),
        table::<settings::Record>(),
        ("cluster/topology", after_number::<Topology>),
        ("cluster/generation", after_number::<Generation>),
        // The types of these tables are private. Each wraps one value, or is empty.
        ("cluster/id", after_number::<String>),
        (keys::NEW_ARTIFACTS, after_number::<ArtifactEntry>),
        ("owner/", after_number::<OwnerSettings>),
        ("store/", after_number::<KnownStore>),
        ("signal-of/", after_number::<u64>),
        ("signal-newest/", after_number::<u64>),
        ("artifact-owners/", <[u8]>::to_vec),
        ("result-use/", <[u8]>::to_vec),
        ("result-index/", <[u8]>::to_vec),
    ]
}

/// Returns the type of a key's value.
fn type_of(key: &[u8]) -> (&'static str, Rewrite) {
    if let Some(name) = key.strip_prefix(keys::ENTRIES) {
        let found = tables()
            .into_iter()
            .find(|it| name.starts_with(it.0.as_bytes()));
        return found.unwrap_or_else(|| panic!("unknown table of {}", key.escape_ascii()));
    }
    let prefix = key.split_inclusive(|byte| *byte == b'/').next().unwrap();
    match (prefix, key.iter().skip_while(|byte| **byte != 0).nth(1)) {
        (b"run/", Some(b'r')) => ("record", rewrite::<Record>),
        (b"run/", Some(b'e')) => ("event", after_number::<RunEvent>),
        (b"bun/", Some(b'm')) => ("bundle", rewrite::<BundleMeta>),
        (b"art/", _) => ("artifact", rewrite::<ArtifactEntry>),
        (b"prof/" | b"usage/", _) => ("profile", rewrite::<Profile>),
        (b"token/", _) => ("token", rewrite::<TokenRecord>),
        (b"news/", _) => ("news", rewrite::<News>),
        (b"def/", _) => ("definition", |bytes| {
            to_bytes(&serde_json::from_slice::<Definition>(bytes).unwrap()).unwrap()
        }),
        _ => ("bytes", <[u8]>::to_vec),
    }
}

/// Opens an unpacked coordinator as `mesond` does.
async fn read_state(unpacked: &Path) -> State {
    let dir = unpacked.join("coordinator/shards");
    let options = Options::single(ClusterId::new("pool"), NodeId::new(1), 8);
    read_node(&dir, options).await
}

/// Returns the entries that only the sample commands of a release have, because a coordinator deletes them soon.
async fn read_short_lived(release: &Path) -> State {
    let unpacked = unpack(&release.join("node.tar.gz"));
    let options = Options::single(ClusterId::new("recorded"), NodeId::new(1), 1);
    let tables = [
        Starts::TABLE,
        Cause::TABLE,
        TokenRecord::TABLE,
        Topology::TABLE,
        keys::NEW_ARTIFACTS,
    ]
    .map(keys::entry);
    let mut state = read_node(unpacked.path(), options).await;
    state.retain(|(_, key), _| tables.iter().any(|table| key.starts_with(table)));
    state
}

/// Returns the keys and values of all replicas in the cluster of a release, if it has recorded one. A single node has
/// no majority, so this reads the databases directly.
fn read_cluster(release: &Path) -> Vec<(Bytes, Bytes)> {
    let mut pairs = Vec::new();
    if !release.join("cluster.json").exists() {
        return pairs;
    }
    let unpacked = unpack(&release.join("cluster.tar.gz"));
    for node in 1..=3 {
        let path = unpacked.path().join(format!("data-{node}/shards/node/db"));
        let database = Database::builder(path).open().unwrap();
        let state = database
            .keyspace("state", KeyspaceCreateOptions::default)
            .unwrap();
        for record in state.iter() {
            let (key, value) = record.into_inner().unwrap();
            // The key follows the numbers of its shard and of its snapshot generation.
            pairs.push((
                Bytes::copy_from_slice(&key[6..]),
                Bytes::copy_from_slice(&value),
            ));
        }
    }
    assert!(pairs.len() > 100, "{}", pairs.len());
    pairs
}

async fn read_node(dir: &Path, options: Options) -> State {
    if let Some(converted) = Converted::of(dir, &options, &Positional, &ShardMachine).unwrap() {
        converted.install(&options).unwrap();
    }
    let node = ConsensusNode::open(dir, options, Arc::new(ShardMachine));
    let node = node.await.unwrap();
    let mut state = State::new();
    for shard in node.shards() {
        shard.wait_until_leader().await.unwrap();
        let view = shard.read(Consistency::Linearizable).await.unwrap();
        let pairs = view.scan(b"", None, usize::MAX).unwrap().into_iter();
        state.extend(pairs.map(|(key, value)| ((shard.id().get(), key), value)));
    }
    node.shutdown().await;
    state
}

#[tokio::test]
async fn each_stored_value_is_written_again_unchanged() {
    let mut seen = BTreeSet::new();
    for release in releases() {
        let mut state = Vec::from_iter(read_short_lived(&release).await);
        let archives = ["coordinator.tar.gz", "deployments.tar.gz"].map(|it| release.join(it));
        for archive in archives.iter().filter(|it| it.exists()) {
            state.extend(read_state(unpack(archive).path()).await);
        }
        let pairs = state.into_iter().map(|((_, key), value)| (key, value));
        for (key, value) in pairs.chain(read_cluster(&release)) {
            let (name, rewrite) = type_of(&key);
            let place = format!("{} in {}", key.escape_ascii(), release.display());
            assert_eq!(Bytes::from(rewrite(&value)), value, "{place}");
            seen.insert(name);
        }
    }
    let others = "record event bundle artifact profile token news definition".split(' ');
    for name in tables().map(|it| it.0).into_iter().chain(others) {
        assert!(seen.contains(name), "no release has recorded {name}");
    }
}

/// After a power loss, a node may have acknowledged entries that it has not applied.
#[tokio::test]
async fn conversion_applies_entries_that_the_state_lacks() {
    let archive = folder().join("0.0.0/coordinator.tar.gz");
    let (applied, behind) = (unpack(&archive), unpack(&archive));
    {
        let path = behind.path().join("coordinator/shards/node/db");
        let database = Database::builder(path).open().unwrap();
        let open = |name| database.keyspace(name, KeyspaceCreateOptions::default);
        let (state, meta) = (open("state").unwrap(), open("meta").unwrap());
        for record in state.iter() {
            state.remove(record.key().unwrap()).unwrap();
        }
        for shard in 0..8 {
            // The mark of the last applied entry.
            meta.remove([0, shard, 3]).unwrap();
        }
        database.persist(PersistMode::SyncAll).unwrap();
    }
    let expected = read_state(applied.path()).await;
    assert!(expected.len() > 100, "{}", expected.len());
    assert_eq!(read_state(behind.path()).await, expected);
}
