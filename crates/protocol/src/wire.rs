//! The encoding of messages between processes: one version byte, then MessagePack with field names.
//! So a newer release can add fields, and an older one ignores them.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The version of all messages in this encoding.
pub const VERSION: u8 = 1;

/// A message that cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The message is larger than its limit. It was not decoded.
    #[error("cannot send or read {what}: it has {bytes} bytes, more than the limit of {limit}")]
    TooLong {
        what: &'static str,
        bytes: usize,
        limit: usize,
    },
    /// The sender uses another version.
    #[error(
        "cannot decode {what}: it has protocol version {found}, but this program uses {VERSION}; run the same release on both sides"
    )]
    Version { what: &'static str, found: u8 },
    /// The message is empty, incomplete or of another kind.
    #[error("cannot decode {what}: {reason}")]
    Decode { what: &'static str, reason: String },
    #[error("cannot encode {what}: {reason}")]
    Encode { what: &'static str, reason: String },
}

/// Encodes a message with a version byte. `what` names the kind of message for errors.
pub fn encode<T: Serialize>(
    what: &'static str,
    limit: usize,
    message: &T,
) -> Result<Vec<u8>, WireError> {
    let mut bytes = vec![VERSION];
    message
        .serialize(&mut rmp_serde::Serializer::new(&mut bytes).with_struct_map())
        .map_err(|error| WireError::Encode {
            what,
            reason: error.to_string(),
        })?;
    if bytes.len() > limit {
        return Err(WireError::TooLong {
            what,
            bytes: bytes.len(),
            limit,
        });
    }
    Ok(bytes)
}

/// Decodes the output of [`encode`].
pub fn decode<T: DeserializeOwned>(
    what: &'static str,
    limit: usize,
    bytes: &[u8],
) -> Result<T, WireError> {
    if bytes.len() > limit {
        return Err(WireError::TooLong {
            what,
            bytes: bytes.len(),
            limit,
        });
    }
    match bytes {
        [VERSION, body @ ..] => rmp_serde::from_slice(body).map_err(|error| WireError::Decode {
            what,
            reason: error.to_string(),
        }),
        [found, ..] => Err(WireError::Version {
            what,
            found: *found,
        }),
        [] => Err(WireError::Decode {
            what,
            reason: "it is empty".to_owned(),
        }),
    }
}

/// Gives messages the methods `encode` and `decode`. Each line has a type, its name for errors, and its size limit.
macro_rules! framed {
    ($($message:ty, $what:literal, $limit:ident;)*) => {$(
        impl $message {
            /// Encodes the message with a version byte.
            pub fn encode(&self) -> Result<Vec<u8>, $crate::wire::WireError> {
                $crate::wire::encode($what, $limit, self)
            }

            /// Checks size and version, and decodes the message.
            pub fn decode(bytes: &[u8]) -> Result<Self, $crate::wire::WireError> {
                $crate::wire::decode($what, $limit, bytes)
            }
        }
    )*};
}
pub(crate) use framed;
