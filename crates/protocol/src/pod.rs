//! The end of an attempt in a Kubernetes Pod. Its executor writes it to the termination message of the container, which
//! Kubernetes stores with the Pod.
//!
//! So a step needs no account for Kubernetes. A result that is too long for the message is stored as an artifact.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// Maximum size of a termination message, in bytes. Kubernetes divides 12 KiB among all containers of a Pod, and cuts off
/// the rest. This leaves room for six injected containers.
pub const MAX_MESSAGE_BYTES: usize = 1536;

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodEnd {
    pub state: EndState,
    pub result: PodResult,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndState {
    Finished,
    Failed,
    Killed,
}

/// An encoded [`TaskResult`](crate::task::TaskResult).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PodResult {
    Here(#[serde(with = "encoding")] Vec<u8>),
    /// The digest of a file in the artifact store. The message has no room for a large result.
    Stored(String),
}

impl PodEnd {
    /// Returns the termination message. `None`: it is too long, and the result must be stored.
    pub fn to_message(&self) -> Option<String> {
        let text = serde_json::to_string(self).ok()?;
        (text.len() <= MAX_MESSAGE_BYTES).then_some(text)
    }

    /// Reads a termination message. `None`: it is not from an executor.
    pub fn from_message(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// Returns whether the text is only the beginning of an executor's message.
    pub fn is_cut(text: &str) -> bool {
        text.starts_with(r#"{"state":"#) && Self::from_message(text).is_none()
    }
}

mod encoding {
    use serde::{Deserializer, Serializer};

    use super::*;

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(deserializer)?;
        STANDARD.decode(text).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(bytes: usize) -> PodEnd {
        PodEnd {
            state: EndState::Failed,
            result: PodResult::Here(vec![7; bytes]),
        }
    }

    #[test]
    fn message_has_room_for_a_small_result_only() {
        let message = end(1100).to_message().unwrap();
        assert_eq!(PodEnd::from_message(&message), Some(end(1100)));
        assert_eq!(end(1200).to_message(), None);
        for other in ["", "Killed", &message[..1000]] {
            assert_eq!(PodEnd::from_message(other), None, "{other}");
        }
    }
}
