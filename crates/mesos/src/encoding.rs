//! The two encodings of the APIs, selected by their media types.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::protobuf::{self, Protobuf};

/// The encoding of calls and events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Encoding {
    /// `application/json`: readable.
    Json,
    /// `application/x-protobuf`: a third of the size.
    #[default]
    Protobuf,
}

/// A value cannot be encoded.
#[derive(Debug, thiserror::Error)]
pub enum EncodeError {
    #[error("cannot encode the message as JSON: {0}")]
    Json(#[from] serde_json::Error),
    #[error("cannot encode the message as protobuf: {0}")]
    Protobuf(#[from] protobuf::Error),
}

/// A record cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Protobuf(#[from] protobuf::Error),
}

impl Encoding {
    /// The media type for `Content-Type` and `Accept`. Masters reject it with 415 if a charset is
    /// added.
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Protobuf => "application/x-protobuf",
        }
    }

    /// Returns the encoding with exactly this media type.
    pub fn of_media_type(text: &str) -> Option<Self> {
        [Self::Json, Self::Protobuf]
            .into_iter()
            .find(|encoding| encoding.media_type() == text)
    }

    /// Selects the encoding for an `Accept` header as a Mesos master does: JSON if the header
    /// allows it or is missing.
    pub fn of_accept(header: Option<&str>) -> Option<Self> {
        let Some(header) = header else {
            return Some(Self::Json);
        };
        let kinds = || {
            header
                .split(',')
                .map(|kind| kind.split(';').next().unwrap_or_default().trim())
        };
        let json = |kind| matches!(kind, "application/json" | "application/*" | "*/*");
        if kinds().any(json) {
            Some(Self::Json)
        } else {
            kinds().find_map(Self::of_media_type)
        }
    }

    /// Encodes a value.
    pub fn encode<T: Serialize + Protobuf>(self, value: &T) -> Result<Vec<u8>, EncodeError> {
        Ok(match self {
            Self::Json => serde_json::to_vec(value)?,
            Self::Protobuf => value.to_protobuf()?,
        })
    }

    /// Decodes a value.
    pub fn decode<T: DeserializeOwned + Protobuf>(self, bytes: &[u8]) -> Result<T, DecodeError> {
        Ok(match self {
            Self::Json => serde_json::from_slice(bytes)?,
            Self::Protobuf => T::from_protobuf(bytes)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accept_header_prefers_json() {
        for (header, expected) in [
            (None, Some(Encoding::Json)),
            (Some("*/*"), Some(Encoding::Json)),
            (Some("application/json"), Some(Encoding::Json)),
            (Some("application/x-protobuf"), Some(Encoding::Protobuf)),
            (
                Some("text/html, application/x-protobuf;q=0.5"),
                Some(Encoding::Protobuf),
            ),
            (
                Some("application/x-protobuf, application/json"),
                Some(Encoding::Json),
            ),
            (Some("text/html"), None),
        ] {
            assert_eq!(Encoding::of_accept(header), expected, "{header:?}");
        }
    }

    #[test]
    fn media_types_must_match_exactly() {
        assert_eq!(
            Encoding::of_media_type("application/json"),
            Some(Encoding::Json)
        );
        assert_eq!(
            Encoding::of_media_type("application/json; charset=utf-8"),
            None
        );
    }
}
