//! The parts of a cache key that a client finds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Everything that decides the result of a step and is not part of the definition otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct Cache {
    /// The files of the step, with the SHA-256 digests of their contents as hexadecimal digits. Other
    /// files of the workflow count if an attempt reads them.
    pub files: BTreeMap<String, String>,
    /// The installed packages that the step imports, with digests.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub packages: BTreeMap<String, String>,
    /// Variables of the user's shell, with digests. Only definitions of release 0.4 have some.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, String>,
    /// The digest of a version from the user, which replaces the digests of Python code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The parameters that a Python function reads by itself. `None` and `*` stand for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameters: Option<Vec<String>>,
    /// The arguments that the user has left out of the key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored: Vec<String>,
}

impl Cache {
    #[must_use]
    pub fn of_files(files: BTreeMap<String, String>) -> Self {
        Self {
            files,
            ..Self::default()
        }
    }

    pub(crate) fn reads_parameter(&self, name: &str) -> bool {
        (self.parameters.as_ref()).is_none_or(|all| all.iter().any(|it| it == name || it == "*"))
    }

    pub(crate) fn ignores(&self, name: &str) -> bool {
        self.ignored.iter().any(|it| it == name)
    }
}
