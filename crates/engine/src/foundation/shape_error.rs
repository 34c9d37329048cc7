//! The reason against a shape, in a configuration or in a request.

use super::error::EngineError;

/// Why a cluster cannot have some nodes or groups.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{cause}; {remedy}")]
pub struct ShapeError {
    /// The key in a configuration, like `cluster.member.addr`.
    pub key: &'static str,
    pub cause: String,
    pub remedy: String,
}

impl ShapeError {
    pub(crate) fn new(
        key: &'static str,
        cause: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            key,
            cause: cause.into(),
            remedy: remedy.into(),
        }
    }
}

impl From<ShapeError> for EngineError {
    fn from(error: ShapeError) -> Self {
        Self::BadInput {
            action: "change the shape of the cluster",
            reason: error.cause,
            remedy: error.remedy,
        }
    }
}
