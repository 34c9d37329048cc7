//! Reads the stored values that several commands need, and converts the errors of reading.

use meson_consensus::{ReadError, Transaction};
use meson_core::run::{Record, RunHeader};

use super::Fault;
use super::keys::RunKeys;
use crate::foundation::error::EngineError;

pub(super) fn read_header(tx: &Transaction<'_>, keys: &RunKeys) -> Result<Box<RunHeader>, Fault> {
    let bytes = tx
        .get(&keys.header())
        .ok_or_else(|| Fault::Refused("the run has no header".to_owned()))?;
    match Record::decode(&bytes)? {
        Record::Header(header) => Ok(header),
        other => Err(Fault::Refused(format!(
            "expected a header, found {other:?}"
        ))),
    }
}

/// Decodes the number of the newest event or item. 0: there is none.
pub(super) fn read_number(stored: Option<&[u8]>) -> u64 {
    stored
        .and_then(|bytes| bytes.try_into().ok())
        .map_or(0, u64::from_be_bytes)
}

pub(crate) fn codec(error: impl std::fmt::Display) -> EngineError {
    EngineError::Internal {
        action: "read or write a stored value",
        reason: error.to_string(),
    }
}

pub(super) fn read_error(error: ReadError) -> EngineError {
    EngineError::Unavailable {
        action: "read the shard's state",
        reason: error.to_string(),
    }
}
