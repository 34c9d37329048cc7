//! Searches a backup for secrets that executors of release 0.5 have put into [records of reads](Reads) and errors.
//!
//! It works offline and needs the secret of the cluster. Through the API, the answers would let an author test guesses.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use memchr::memmem;
use meson_core::run::name_key::is_hidden;
use meson_core::run::{Reads, codec};
use meson_protocol::token::ClusterSecret;
use serde::de::DeserializeOwned;

use super::secrets::{SealedEntry, sealing_key};
use crate::machine::{Entry, keys};

/// A name with this many bytes of a secret in a row counts. A shorter secret must be whole.
const PART_BYTES: usize = 8;
/// The labels of a record in MessagePack: the field of an event or a cached result, and the variant of a run's record.
const RECORD_LABELS: [&[u8]; 2] = [b"\xa5reads", b"\xa5Reads"];
/// The same for the text of a failure.
const ERROR_LABELS: [&[u8]; 1] = [b"\xa7message"];

/// Gets each key and value of a backup twice: first for [`Self::add_secret`], and then for [`Self::search`].
pub struct LeakSearch {
    cluster: ClusterSecret,
    /// The names of the secrets that have each part, by the length of the parts.
    parts: BTreeMap<usize, HashMap<Vec<u8>, BTreeSet<String>>>,
    /// For each secret that was found, the runs with it. The empty id stands for cached results.
    pub found: BTreeMap<String, BTreeSet<String>>,
    /// The secrets that the secret of the cluster cannot decrypt.
    pub unreadable: BTreeSet<String>,
}

impl LeakSearch {
    #[must_use]
    pub fn new(cluster: ClusterSecret) -> Self {
        Self {
            cluster,
            parts: BTreeMap::new(),
            found: BTreeMap::new(),
            unreadable: BTreeSet::new(),
        }
    }

    pub fn add_secret(&mut self, key: &[u8], value: &[u8]) {
        let name = key.strip_prefix(keys::ENTRIES);
        let Some(name) = name.and_then(|it| it.strip_prefix(SealedEntry::TABLE.as_bytes())) else {
            return;
        };
        let name = String::from_utf8_lossy(name).into_owned();
        // An entry begins with its revision.
        let sealed = codec::decode::<SealedEntry>("a secret", value.get(8..).unwrap_or_default());
        let opened = sealed.ok();
        let opened = opened.and_then(|it| sealing_key(&self.cluster).open_named(&name, &it.0));
        let Some(secret) = opened else {
            self.unreadable.insert(name);
            return;
        };
        for form in forms(secret.trim().as_bytes()) {
            let length = form.len().clamp(1, PART_BYTES);
            for part in form.windows(length) {
                let owners = self.parts.entry(length).or_default().entry(part.to_vec());
                owners.or_default().insert(name.clone());
            }
        }
    }

    pub fn search(&mut self, key: &[u8], value: &[u8]) {
        let run = key.strip_prefix(b"run/");
        let run = run.and_then(|it| it.split(|byte| *byte == 0).next());
        let run = String::from_utf8_lossy(run.unwrap_or_default());
        let mut texts = Vec::from_iter(after::<String>(&ERROR_LABELS, value));
        for mut reads in after::<Reads>(&RECORD_LABELS, value) {
            // No secret is in these, but they share words with key files, like the name of a cloud.
            reads.packages.clear();
            texts.extend(reads.names().map(|it| {
                let parts = it.split('/').filter(|it| !is_hidden(it));
                Vec::from_iter(parts).join("/")
            }));
        }
        for text in texts.iter().map(|it| folded(it.as_bytes())) {
            let secrets = self.parts.iter().flat_map(|(length, parts)| {
                text.windows(*length).filter_map(move |it| parts.get(it))
            });
            for secret in secrets.flatten() {
                let runs = self.found.entry(secret.clone()).or_default();
                runs.insert(run.clone().into_owned());
            }
        }
    }
}

/// Returns the values that follow these labels.
fn after<T: DeserializeOwned>(labels: &[&[u8]], bytes: &[u8]) -> impl Iterator<Item = T> {
    let ends = labels
        .iter()
        .flat_map(|label| memmem::find_iter(bytes, label).map(|it| it + label.len()));
    ends.filter_map(|it| rmp_serde::from_slice(&bytes[it..]).ok())
}

/// Returns a value as it is, in hex, decoded from base64, and in base64 at each of the three positions within a longer text.
fn forms(value: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let encoded = (0..3).map(|start| {
        let rest = value.get(start..).unwrap_or_default();
        STANDARD_NO_PAD.encode(&rest[..rest.len() / 3 * 3])
    });
    // The few characters of a short value would be found by chance.
    let encoded = encoded.filter(|it| it.len() >= PART_BYTES);
    let unpadded = value.split(|it| *it == b'=').next().unwrap_or_default();
    let decoded = STANDARD_NO_PAD.decode(unpadded).ok();
    let decoded = decoded.and_then(|it| String::from_utf8(it).ok());
    let encoded = encoded.chain(decoded.filter(|it| it.len() >= PART_BYTES));
    let encoded = encoded.chain([hex::encode(value)]);
    let encoded = encoded.map(|it| folded(it.as_bytes()));
    encoded.chain([folded(value)])
}

/// Evens out what differs between the alphabets of base64, and what a record changes in paths and in names of parameters.
fn folded(text: &[u8]) -> Vec<u8> {
    let fold = |byte: &u8| match byte {
        b'+' | b'-' | b'/' => b'_',
        _ => byte.to_ascii_lowercase(),
    };
    let mut bytes = Vec::from_iter(text.iter().map(fold));
    bytes.dedup_by(|next, last| *next == b'_' && *last == b'_');
    bytes
}
