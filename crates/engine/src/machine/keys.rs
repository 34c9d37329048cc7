//! The keys of a shard's state.
//!
//! | key | value |
//! |---|---|
//! | `def/` digest | a definition, shared by all runs of the shard |
//! | `run/` id `\0r` key | a [`Record`](meson_core::run::Record) of the run |
//! | `run/` id `\0e` seq | time (milliseconds) and an encoded [`Event`](meson_core::run::RunEvent) |
//! | `run/` id `\0s` | number of the newest event; the first event has number 1 |
//! | `act/` id | an active run; its retention after the end, if its workflow sets one |
//! | `stk/` id | [`Stuck`](super::Stuck): a stuck run |
//! | `brief/` id | [`Brief`](super::Brief): what lists need of a run with large parameters |
//! | `new/` !created id | empty; all runs, the newest first |
//! | `end/` !ended id | ended runs, the latest first; the retention, if the workflow sets one |
//! | `gone/` id | a deleted run with remaining keys; the next key to delete |
//! | `idle/` digest | since when a definition, bundle or blob has no reference (milliseconds) |
//! | `art/` name `\0` id `\0` owner | the newest [`ArtifactEntry`](super::ArtifactEntry) |
//! | `bun/` digest `\0m` | [`BundleMeta`](super::BundleMeta) |
//! | `bun/` digest `\0c` index | a piece of the bundle |
//! | `pool/` name | the framework id of the pool |
//! | `pool/` name ` ` setting | the name of its resource manager |
//! | `node/` number | the id of the node's data directory |
//! | `version` | the [cluster version](meson_core::version), 4 bytes |
//! | `token/` name | [`TokenRecord`](super::TokenRecord) |
//! | `entry/` table name | an [entry](super::tables): its revision (8 bytes) and its value |
//! | `revision` | the revision of the newest entry, 8 bytes |
//! | `news` | the number of the newest item of the [news](super::news), 8 bytes |
//! | `news/` number | a [`News`](meson_core::automation::news::News) |
//! | `flow/` workflow `\0` !created id | empty; the runs of a workflow, the newest first |
//! | `usage/` workflow `\0` owner step | the [`Profile`](meson_core::sizing::Profile) of a step in this shard's runs |
//! | `usage-day/` day key | empty; the keys of all profiles, by the day of their last use |
//!
//! An owner is its [`Owner::key`]. Before cluster version 3, the key of an artifact ends after its id, and that of a
//! profile is `prof/` workflow `\0` step.
//!
//! Numbers are big-endian, so keys are sorted by number. `!` means the complement of a number, so
//! that the newest entry is first. Ids contain no zero byte, so the keys of one run are never a
//! prefix of the keys of another.
//!
//! [`layout`](crate::foundation::layout) assigns objects to shards.

use meson_consensus::NodeId;
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::run::RecordKey;
use meson_core::units::Timestamp;

fn join(prefix: &str, name: &str) -> Vec<u8> {
    [prefix.as_bytes(), name.as_bytes()].concat()
}

pub(crate) const VERSION: &[u8] = b"version";
pub(crate) const RUNS: &[u8] = b"run/";
pub(crate) const ACTIVE: &[u8] = b"act/";
pub(crate) const STUCK: &[u8] = b"stk/";
pub(crate) const BY_TIME: &[u8] = b"new/";
pub(crate) const ENDED: &[u8] = b"end/";
pub(crate) const ARTIFACTS: &[u8] = b"art/";
pub(crate) const TOKENS: &[u8] = b"token/";
pub(crate) const DEFINITIONS: &[u8] = b"def/";
pub(crate) const BUNDLES: &[u8] = b"bun/";
pub(crate) const DELETED: &[u8] = b"gone/";
pub(crate) const IDLE: &[u8] = b"idle/";
pub(crate) const ENTRIES: &[u8] = b"entry/";
pub(crate) const REVISION: &[u8] = b"revision";
pub(crate) const NEWEST_NEWS: &[u8] = b"news";
pub(crate) const NEWS: &[u8] = b"news/";
pub(crate) const OWNERLESS_PROFILES: &[u8] = b"prof/";
pub(crate) const PROFILE_USES: &[u8] = b"usage-day/";
/// The table of the artifacts that wait for the registry. The names of its entries end with that of the artifact.
pub(crate) const NEW_ARTIFACTS: &str = "new-artifact/";

/// Keys that change when a run is created, ends, continues or gets stuck, and when a registered
/// workflow or one of its backfills changes. The event stream follows them. So a new state of runs must change one of them.
const ANNOUNCED: [&[u8]; 4] = [ACTIVE, STUCK, b"entry/workflow/", b"entry/backfill/"];

/// Indexes and queues that a new leader reads, and whose keys are deleted all the time.
pub(super) const SHORT_LIVED: &[&[u8]] = &[
    ACTIVE,
    STUCK,
    DELETED,
    b"entry/backfill/",
    b"entry/cause/",
    b"entry/delivery/",
    b"entry/limit/",
    b"entry/new-artifact/",
    b"entry/outbox/",
    b"entry/watch/",
];

pub(super) fn is_announced(key: &[u8]) -> bool {
    ANNOUNCED.iter().any(|prefix| key.starts_with(prefix))
}

/// An object with an announced key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Announced {
    Run(RunId),
    /// The table and name of an entry.
    Entry(String),
}

pub(crate) fn read_announced(key: &[u8]) -> Option<Announced> {
    match key.strip_prefix(ENTRIES) {
        Some(name) => Some(Announced::Entry(String::from_utf8_lossy(name).into_owned())),
        None => read_run(key).map(Announced::Run),
    }
}

pub(crate) fn definition(digest: &str) -> Vec<u8> {
    join("def/", digest)
}

/// Builds the keys of one run.
#[derive(Debug, Clone)]
pub(crate) struct RunKeys {
    prefix: Vec<u8>,
}

impl RunKeys {
    pub(crate) fn new(run: &RunId) -> Self {
        let prefix = [RUNS, run.as_str().as_bytes(), &[0]].concat();
        Self { prefix }
    }

    fn with(&self, kind: u8, rest: &[u8]) -> Vec<u8> {
        [&self.prefix[..], &[kind], rest].concat()
    }

    /// The common prefix of all keys of the run.
    pub(crate) fn all(&self) -> &[u8] {
        &self.prefix
    }

    pub(crate) fn header(&self) -> Vec<u8> {
        self.record(&RecordKey::Header)
    }

    pub(crate) fn last_seq(&self) -> Vec<u8> {
        self.with(b's', &[])
    }

    pub(crate) fn record(&self, key: &RecordKey) -> Vec<u8> {
        self.with(b'r', &key.encode())
    }

    /// The common prefix of the keys of some records.
    pub(crate) fn records_under(&self, prefix: &[u8]) -> Vec<u8> {
        self.with(b'r', prefix)
    }

    /// Decodes the key of a record.
    pub(crate) fn read_record(&self, key: &[u8]) -> Option<RecordKey> {
        RecordKey::decode(key.get(self.prefix.len() + 1..)?)
    }

    pub(crate) fn records(&self) -> Vec<u8> {
        self.with(b'r', &[])
    }

    pub(crate) fn event(&self, seq: u64) -> Vec<u8> {
        self.with(b'e', &seq.to_be_bytes())
    }

    pub(crate) fn events(&self) -> Vec<u8> {
        self.with(b'e', &[])
    }
}

/// Returns the number of an event from its key.
pub(crate) fn event_seq(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*key.last_chunk::<8>()?))
}

pub(crate) fn active(run: &RunId) -> Vec<u8> {
    [ACTIVE, run.as_str().as_bytes()].concat()
}

pub(crate) fn stuck(run: &RunId) -> Vec<u8> {
    [STUCK, run.as_str().as_bytes()].concat()
}

pub(crate) fn brief(run: &RunId) -> Vec<u8> {
    join("brief/", run.as_str())
}

pub(crate) fn by_time(created: Timestamp, run: &RunId) -> Vec<u8> {
    newest_first(BY_TIME, created, run)
}

pub(crate) fn ended(at: Timestamp, run: &RunId) -> Vec<u8> {
    newest_first(ENDED, at, run)
}

/// The mark of a deleted run with remaining keys.
pub(crate) fn deleted(run: &RunId) -> Vec<u8> {
    [DELETED, run.as_str().as_bytes()].concat()
}

/// Returns the run of a key under [`DELETED`].
pub(crate) fn read_deleted(key: &[u8]) -> Option<RunId> {
    std::str::from_utf8(key.strip_prefix(DELETED)?)
        .ok()?
        .parse()
        .ok()
}

pub(crate) fn idle(digest: &str) -> Vec<u8> {
    [IDLE, digest.as_bytes()].concat()
}

fn newest_first(prefix: &[u8], at: Timestamp, run: &RunId) -> Vec<u8> {
    [prefix, &(!at.0).to_be_bytes(), run.as_str().as_bytes()].concat()
}

/// Returns the time and the run of a key, without its prefix.
pub(crate) fn read_newest_first(key: &[u8]) -> Option<(Timestamp, RunId)> {
    let (at, run) = key.split_first_chunk::<8>()?;
    let run = std::str::from_utf8(run).ok()?.parse().ok()?;
    Some((Timestamp(!u64::from_be_bytes(*at)), run))
}

/// Returns whether the end of a key is a text, but not the id of a run. The API of release 0.4 stored runs with such ids.
/// No request can name them, so all indexes leave them out.
pub(crate) fn is_invalid_id(id: &[u8]) -> bool {
    std::str::from_utf8(id).is_ok_and(|it| it.parse::<RunId>().is_err())
}

/// Returns the run of a key under [`ACTIVE`] or [`STUCK`].
pub(crate) fn read_run(key: &[u8]) -> Option<RunId> {
    std::str::from_utf8(key.get(4..)?).ok()?.parse().ok()
}

/// Without an owner, the key is also the common prefix of the artifacts of all owners.
pub(crate) fn artifact(name: &str, id: &str, owner: Option<&Owner>) -> Vec<u8> {
    let owner = owner.map_or_else(String::new, |owner| format!("\0{}", owner.key()));
    [&artifacts_named(name), id.as_bytes(), owner.as_bytes()].concat()
}

/// The common prefix of all artifacts with this name.
pub(crate) fn artifacts_named(name: &str) -> Vec<u8> {
    [ARTIFACTS, name.as_bytes(), &[0]].concat()
}

pub(crate) fn bundle_meta(digest: &str) -> Vec<u8> {
    [b"bun/", digest.as_bytes(), b"\0m"].concat()
}

pub(crate) fn bundle_piece(digest: &str, index: u32) -> Vec<u8> {
    [b"bun/", digest.as_bytes(), b"\0c", &index.to_be_bytes()].concat()
}

pub(crate) fn bundle_pieces(digest: &str) -> Vec<u8> {
    [b"bun/", digest.as_bytes(), b"\0c"].concat()
}

pub(crate) fn profile(workflow: &str, owner: Option<&Owner>, step: &str) -> Vec<u8> {
    match owner {
        Some(owner) => [&profiles(workflow), owner.key().as_bytes(), step.as_bytes()].concat(),
        None => [
            OWNERLESS_PROFILES,
            workflow.as_bytes(),
            &[0],
            step.as_bytes(),
        ]
        .concat(),
    }
}

/// The common prefix of the profiles of a workflow that have an owner.
pub(crate) fn profiles(workflow: &str) -> Vec<u8> {
    [b"usage/", workflow.as_bytes(), &[0]].concat()
}

/// The entry in the index for the profile with this key.
pub(crate) fn profile_use(at: Timestamp, profile: &[u8]) -> Vec<u8> {
    [PROFILE_USES, &(at.0 / 86_400_000).to_be_bytes(), profile].concat()
}

pub(crate) fn node(node: NodeId) -> Vec<u8> {
    join("node/", &node.to_string())
}

pub(crate) fn token(name: &str) -> Vec<u8> {
    [TOKENS, name.as_bytes()].concat()
}

/// The key of an entry. `name` begins with its table.
pub(crate) fn entry(name: &str) -> Vec<u8> {
    [ENTRIES, name.as_bytes()].concat()
}

/// The common prefix of the runs of a workflow, sorted by time.
pub(crate) fn runs_of(workflow: &str) -> Vec<u8> {
    [b"flow/", workflow.as_bytes(), &[0]].concat()
}

pub(crate) fn run_of(workflow: &str, created: Timestamp, run: &RunId) -> Vec<u8> {
    newest_first(&runs_of(workflow), created, run)
}

pub(crate) fn news(number: u64) -> Vec<u8> {
    [NEWS, &number.to_be_bytes()].concat()
}

pub(crate) fn framework(pool: &str) -> Vec<u8> {
    join("pool/", pool)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(text: &str) -> RunId {
        text.parse().unwrap()
    }

    #[test]
    fn keys_by_time_sort_the_newest_run_first() {
        let old = by_time(Timestamp(1_000), &run("w-b"));
        let new = by_time(Timestamp(2_000), &run("w-a"));
        assert!(new < old);
        assert_eq!(
            read_newest_first(&new[BY_TIME.len()..]),
            Some((Timestamp(2_000), run("w-a")))
        );
        assert_eq!(read_run(&active(&run("w-a"))), Some(run("w-a")));
    }

    #[test]
    fn announced_keys_name_their_object() {
        let id = run("w-a");
        for key in [active(&id), stuck(&id)] {
            assert!(is_announced(&key));
            assert_eq!(read_announced(&key), Some(Announced::Run(id.clone())));
        }
        let workflow = entry("workflow/w");
        assert!(is_announced(&workflow));
        assert_eq!(
            read_announced(&workflow),
            Some(Announced::Entry("workflow/w".to_owned()))
        );
        assert!(!is_announced(&RunKeys::new(&id).last_seq()));
    }

    #[test]
    fn events_sort_by_number() {
        let keys = RunKeys::new(&run("w-a"));
        assert!(keys.event(2) < keys.event(10) && keys.event(255) < keys.event(256));
        assert_eq!(event_seq(&keys.event(300)), Some(300));
        assert!(keys.event(1).starts_with(&keys.events()));
    }

    #[test]
    fn keys_of_one_run_are_no_prefix_of_another() {
        let short = RunKeys::new(&run("w-a"));
        let long = RunKeys::new(&run("w-a1"));
        assert!(!long.event(1).starts_with(&short.prefix));
        assert!(!long.header().starts_with(&short.records()));
    }
}
