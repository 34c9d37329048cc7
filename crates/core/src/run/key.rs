//! The keys of records, and their encoding. Encoded keys have the same order as the values.

use serde::{Deserialize, Serialize};

use crate::ids::{Instance, IterPath, NodeId};

/// The key of a record. All keys of a run share a prefix in the store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RecordKey {
    /// The settings of the run. Never changes.
    Header,
    /// The state of the run.
    Status,
    /// The records that retries have invalidated.
    Resets,
    /// Number of instances of a step by state.
    Summary(NodeId),
    /// A step or an inner node that the run has reached.
    Instance(Instance),
    /// The outputs of a successful step.
    Outputs(Instance),
    /// The lists of a loop. Number 0 is the index, the others are chunks.
    Items(Instance, u32),
    /// Exists as long as the step is active.
    Live(Instance),
    /// Work that did not fit into one transition.
    Todo(Instance),
    /// The measured usage of a step.
    Samples(NodeId),
    /// The retries that repeated some iterations of a loop.
    PartialRetries,
    /// How many edges into a child of a graph the run has followed.
    Edges(Instance),
    /// The counters of the journal of a dynamic workflow.
    Journal,
    /// An entry of that journal.
    Entry(u32),
    Callee(u32),
    /// Why a called step has failed.
    Cause(Instance),
    /// What the last attempt has read. See [`reads_of`](super::reads_of).
    Reads(Instance),
    /// The results that the last retry has not kept.
    Outdated,
}

/// Keys with an instance. Their records can be [scanned](super::Records::scan).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    Instance,
    Outputs,
    Live,
    Todo,
}

/// Selects the records of one family: all, those of one node, or those of one node below a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scan {
    pub family: Family,
    /// `None`: all nodes.
    pub node: Option<NodeId>,
    /// The first part of the path. Only used with a node.
    pub prefix: IterPath,
}

impl Family {
    pub fn key(self, instance: Instance) -> RecordKey {
        match self {
            Self::Instance => RecordKey::Instance(instance),
            Self::Outputs => RecordKey::Outputs(instance),
            Self::Live => RecordKey::Live(instance),
            Self::Todo => RecordKey::Todo(instance),
        }
    }

    fn tag(self) -> u8 {
        match self {
            Self::Instance => 4,
            Self::Outputs => 5,
            Self::Live => 7,
            Self::Todo => 8,
        }
    }
}

impl Scan {
    pub fn all(family: Family) -> Self {
        Self {
            family,
            node: None,
            prefix: IterPath::default(),
        }
    }

    /// Selects the records of one node below a path.
    pub fn below(family: Family, node: NodeId, prefix: IterPath) -> Self {
        Self {
            family,
            node: Some(node),
            prefix,
        }
    }

    /// Returns the prefix that exactly the encoded keys of these records have.
    pub fn prefix_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![self.family.tag()];
        if let Some(node) = self.node {
            bytes.extend_from_slice(&node.0.to_be_bytes());
            push_path(&mut bytes, &self.prefix);
        }
        bytes
    }

    /// Returns the smallest key that these records can have.
    pub fn first_key(&self) -> RecordKey {
        self.family.key(Instance::new(
            self.node.unwrap_or(NodeId(0)),
            self.prefix.clone(),
        ))
    }

    pub fn contains(&self, key: &RecordKey) -> bool {
        let instance = match (self.family, key) {
            (Family::Instance, RecordKey::Instance(instance))
            | (Family::Outputs, RecordKey::Outputs(instance))
            | (Family::Live, RecordKey::Live(instance))
            | (Family::Todo, RecordKey::Todo(instance)) => instance,
            _ => return false,
        };
        self.node
            .is_none_or(|node| node == instance.node && instance.path.0.starts_with(&self.prefix.0))
    }
}

fn push_path(bytes: &mut Vec<u8>, path: &IterPath) {
    for index in &path.0 {
        bytes.extend_from_slice(&index.to_be_bytes());
    }
}

impl RecordKey {
    /// Returns the instance of the key. `None`: the record belongs to a whole node or run.
    pub fn instance(&self) -> Option<&Instance> {
        match self {
            Self::Header
            | Self::Status
            | Self::Resets
            | Self::Summary(_)
            | Self::Samples(_)
            | Self::Journal
            | Self::Entry(_)
            | Self::Callee(_)
            | Self::Outdated
            | Self::PartialRetries => None,
            Self::Instance(instance)
            | Self::Outputs(instance)
            | Self::Items(instance, _)
            | Self::Live(instance)
            | Self::Todo(instance)
            | Self::Cause(instance)
            | Self::Reads(instance)
            | Self::Edges(instance) => Some(instance),
        }
    }

    /// Encodes the key: a tag, the node and the path, all in big-endian order. All paths of a node
    /// have the same length, so no encoded key is a prefix of another one.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(16);
        bytes.push(match self {
            Self::Header => 0,
            Self::Status => 1,
            Self::Resets => 2,
            Self::Summary(_) => 3,
            Self::Instance(_) => Family::Instance.tag(),
            Self::Outputs(_) => Family::Outputs.tag(),
            Self::Items(..) => 6,
            Self::Live(_) => Family::Live.tag(),
            Self::Todo(_) => Family::Todo.tag(),
            Self::Samples(_) => 9,
            Self::PartialRetries => 10,
            Self::Edges(_) => 11,
            Self::Journal => 12,
            Self::Entry(_) => 13,
            Self::Callee(_) => 14,
            Self::Cause(_) => 15,
            Self::Reads(_) => 16,
            Self::Outdated => 17,
        });
        if let Self::Summary(node) | Self::Samples(node) = self {
            bytes.extend_from_slice(&node.0.to_be_bytes());
        }
        if let Some(instance) = self.instance() {
            bytes.extend_from_slice(&instance.node.0.to_be_bytes());
            push_path(&mut bytes, &instance.path);
        }
        if let Self::Items(_, number) | Self::Entry(number) | Self::Callee(number) = self {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        bytes
    }

    /// Decodes the output of [`encode`](Self::encode). `None`: the bytes are not a key.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (&tag, rest) = bytes.split_first()?;
        let (words, []) = rest.as_chunks() else {
            return None;
        };
        let numbers: Vec<u32> = words.iter().copied().map(u32::from_be_bytes).collect();
        let instance = |numbers: &[u32]| {
            let (&node, path) = numbers.split_first()?;
            Some(Instance::new(NodeId(node), IterPath(path.into())))
        };
        match (tag, numbers.as_slice()) {
            (0, []) => Some(Self::Header),
            (1, []) => Some(Self::Status),
            (2, []) => Some(Self::Resets),
            (3, [node]) => Some(Self::Summary(NodeId(*node))),
            (4, at) => instance(at).map(Self::Instance),
            (5, at) => instance(at).map(Self::Outputs),
            (6, [at @ .., chunk]) => Some(Self::Items(instance(at)?, *chunk)),
            (7, at) => instance(at).map(Self::Live),
            (8, at) => instance(at).map(Self::Todo),
            (9, [node]) => Some(Self::Samples(NodeId(*node))),
            (10, []) => Some(Self::PartialRetries),
            (11, at) => instance(at).map(Self::Edges),
            (12, []) => Some(Self::Journal),
            (13, [number]) => Some(Self::Entry(*number)),
            (14, [number]) => Some(Self::Callee(*number)),
            (15, at) => instance(at).map(Self::Cause),
            (16, at) => instance(at).map(Self::Reads),
            (17, []) => Some(Self::Outdated),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instance(node: u32, path: &[u32]) -> Instance {
        Instance::new(NodeId(node), IterPath(path.into()))
    }

    fn some() -> Vec<RecordKey> {
        let mut keys = vec![
            RecordKey::Status,
            RecordKey::Header,
            RecordKey::PartialRetries,
            RecordKey::Resets,
            RecordKey::Journal,
            RecordKey::Outdated,
        ];
        for node in [0, 1, 255, 256, 70_000] {
            keys.push(RecordKey::Summary(NodeId(node)));
            keys.push(RecordKey::Samples(NodeId(node)));
            keys.extend([
                RecordKey::Entry(node),
                RecordKey::Callee(node),
                RecordKey::Cause(instance(node, &[7])),
                RecordKey::Reads(instance(node, &[7])),
            ]);
            for index in [0, 1, 255, 256, 30_000] {
                for family in [
                    Family::Instance,
                    Family::Outputs,
                    Family::Live,
                    Family::Todo,
                ] {
                    keys.push(family.key(instance(node, &[index, 3])));
                }
                keys.push(RecordKey::Edges(instance(node, &[index])));
                keys.push(RecordKey::Items(instance(node, &[index]), index));
            }
        }
        keys
    }

    #[test]
    fn keys_decode_and_sort_like_their_bytes() {
        let mut keys = some();
        for key in &keys {
            assert_eq!(RecordKey::decode(&key.encode()).as_ref(), Some(key));
        }
        let mut bytes: Vec<Vec<u8>> = keys.iter().map(RecordKey::encode).collect();
        keys.sort();
        bytes.sort();
        assert_eq!(
            keys.iter().map(RecordKey::encode).collect::<Vec<_>>(),
            bytes
        );
    }

    #[test]
    fn scan_contains_exactly_the_keys_with_its_prefix() {
        let scan = Scan::below(Family::Live, NodeId(256), IterPath([255].into()));
        let prefix = scan.prefix_bytes();
        for key in some() {
            assert_eq!(
                scan.contains(&key),
                key.encode().starts_with(&prefix),
                "{key:?}"
            );
        }
        assert!(scan.contains(&RecordKey::Live(instance(256, &[255, 3]))));
    }

    #[test]
    fn foreign_bytes_are_not_a_key() {
        for bytes in [
            &[][..],
            &[9],
            &[11],
            &[3],
            &[4],
            &[4, 0, 0],
            &[0, 0, 0, 0, 1],
            &[6, 0, 0, 0, 1],
        ] {
            assert_eq!(RecordKey::decode(bytes), None, "{bytes:?}");
        }
    }
}
