//! The parts of Raft's messages that the checks need. Other fields and other kinds of requests are ignored.

use std::collections::{BTreeMap, BTreeSet};

use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

/// The first byte of each message.
const VERSION: u8 = 1;

/// A log entry. Of two logs, the one with the greater last entry is the more complete one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) term: u64,
    pub(super) index: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Vote {
    pub(super) term: u64,
    pub(super) node: u64,
    pub(super) committed: bool,
}

/// At most one field is set.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    pub(super) append: Option<Append>,
    pub(super) vote: Option<Candidacy>,
    pub(super) snapshot: Option<Chunk>,
}

impl Request {
    pub(super) fn decode(bytes: &[u8]) -> Self {
        let bytes = without_address(bytes);
        // A request without fields is only its name.
        match rmp_serde::from_slice::<&str>(bytes.get(1..).unwrap_or_default()) {
            Ok(_) => Self::default(),
            Err(_) => decode(bytes),
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Append {
    pub(super) vote: Vote,
    pub(super) previous: Option<Position>,
    pub(super) entries: Vec<Entry>,
    pub(super) committed: Option<Position>,
}

#[derive(Deserialize)]
pub(super) struct Entry {
    pub(super) term: u64,
    pub(super) index: u64,
    pub(super) payload: Payload,
}

#[derive(Deserialize)]
pub(super) enum Payload {
    Blank,
    Commands(IgnoredAny),
    Members(Config),
}

#[derive(Deserialize)]
pub(super) struct Config {
    pub(super) voters: Vec<BTreeSet<u64>>,
    pub(super) nodes: BTreeMap<u64, IgnoredAny>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Candidacy {
    pub(super) vote: Vote,
    pub(super) last: Option<Position>,
    /// Whether the lease of a leader does not count.
    pub(super) transfer: bool,
}

impl Candidacy {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        rmp_serde::encode::write_named(&mut bytes, &BTreeMap::from([("Vote", self)]))
            .expect("numbers can be encoded");
        bytes
    }
}

#[derive(Deserialize)]
pub(super) struct Chunk {
    pub(super) vote: Vote,
    pub(super) meta: Snapshot,
}

#[derive(Deserialize)]
pub(super) struct Snapshot {
    pub(super) last: Option<Position>,
    pub(super) members: StoredConfig,
}

#[derive(Deserialize)]
pub(super) struct StoredConfig {
    pub(super) config: Config,
}

#[derive(Deserialize)]
pub(super) struct Appended {
    #[serde(rename = "UpTo")]
    pub(super) last: Option<Position>,
}

#[derive(Deserialize)]
pub(super) struct Voted {
    pub(super) granted: bool,
}

#[derive(Deserialize)]
pub(super) enum ChunkAnswer {
    Taken,
    Damaged(IgnoredAny),
    Installed(Vote),
}

/// Removes the number of the data folder that a message is for.
pub(super) fn without_address(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(&[0xff]).map_or(bytes, |it| &it[8..])
}

/// Panics at an unknown format, because the checks would pass without seeing anything.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> T {
    let body = bytes.strip_prefix(&[VERSION]).unwrap_or_default();
    rmp_serde::from_slice(body).expect("this file must describe the messages of consensus")
}

/// Decodes an answer. `None`: it is an error.
pub(super) fn answer<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    if bytes.is_empty() {
        return None;
    }
    decode::<Result<T, IgnoredAny>>(bytes).ok()
}
