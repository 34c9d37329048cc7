//! The protobuf encoding of the calls and events of the scheduler API.
//!
//! ```text
//!   types, scheduler ◄── convert ──► messages ◄── prost ──► bytes
//! ```
//!
//! `prost` knows neither required fields nor the names of enumeration values, and refuses text that is not UTF-8. So it
//! reads into the structs of `messages`, which are then converted to the types that JSON uses too.

mod convert;
mod messages;
#[cfg(test)]
mod tests;

use prost::Message;

use crate::MissingField;
use crate::scheduler::{Envelope, Event};

/// Cannot encode or decode a message.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Malformed(#[from] prost::DecodeError),
    #[error("invalid field '{field}' of {message}: {problem}")]
    Field {
        message: &'static str,
        field: &'static str,
        problem: String,
    },
    /// A call or event lacks its type, or the body for its type.
    #[error(transparent)]
    Incomplete(#[from] MissingField),
}

/// A type that is a complete message of an API.
pub trait Protobuf: Sized {
    fn to_protobuf(&self) -> Result<Vec<u8>, Error>;

    fn from_protobuf(bytes: &[u8]) -> Result<Self, Error>;
}

impl Protobuf for Envelope {
    fn to_protobuf(&self) -> Result<Vec<u8>, Error> {
        Ok(messages::Call::write(self.clone().into())?.encode_to_vec())
    }

    fn from_protobuf(bytes: &[u8]) -> Result<Self, Error> {
        Ok(messages::Call::decode(bytes)?.read()?.try_into()?)
    }
}

impl Protobuf for Event {
    fn to_protobuf(&self) -> Result<Vec<u8>, Error> {
        Ok(messages::Event::write(self.clone().into())?.encode_to_vec())
    }

    fn from_protobuf(bytes: &[u8]) -> Result<Self, Error> {
        Ok(messages::Event::decode(bytes)?.read()?.try_into()?)
    }
}
