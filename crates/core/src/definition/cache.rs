//! The parts of a cache key that a client finds.
//!
//! All releases store and send them as one map, in which some names are no files. It is converted when it is read or written.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const VERSION: &str = "(version)";
const PARAMETERS: &str = "(parameters ";
const IGNORED: &str = "(ignores ";
const VARIABLE: &str = "$";
const PACKAGE: &str = " (installed)";

/// Digests by names.
type Digests = BTreeMap<String, String>;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Cache {
    /// Other files of the workflow count if an attempt reads them.
    pub files: Digests,
    /// The installed packages that are sent with the project.
    pub packages: Digests,
    /// Variables of the user's shell, from a client of release 0.4.
    pub variables: Digests,
    /// A version from the user, which replaces the digests of Python code.
    pub version: Option<String>,
    /// The parameters that a Python function reads by itself. `None` and `*` stand for all.
    pub parameters: Option<Vec<String>>,
    /// The arguments that the user has left out of the key.
    pub ignored: Option<Vec<String>>,
}

/// Everything that decides the result of a step and is not part of the definition otherwise.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Cache)]
pub(super) struct Stored {
    /// The files of the step, with the SHA-256 digests of their contents as hexadecimal digits. Other
    /// files of the workflow count if an attempt reads them.
    files: BTreeMap<String, String>,
}

impl Cache {
    #[must_use]
    pub fn of_files(files: Digests) -> Self {
        Stored { files }.into()
    }

    pub(crate) fn reads_parameter(&self, name: &str) -> bool {
        (self.parameters.as_ref()).is_none_or(|all| all.iter().any(|it| it == name || it == "*"))
    }

    pub(crate) fn ignores(&self, name: &str) -> bool {
        self.ignored.iter().flatten().any(|it| it == name)
    }
}

impl From<Stored> for Cache {
    fn from(stored: Stored) -> Self {
        let mut cache = Self::default();
        for (name, digest) in stored.files {
            let list = |start: &str, known: &Option<Vec<String>>| {
                let names = name.strip_prefix(start)?.strip_suffix(')')?.split(' ');
                (known.is_none() && digest.is_empty()).then(|| names.map(str::to_owned).collect())
            };
            if let Some(names) = list(PARAMETERS, &cache.parameters) {
                cache.parameters = Some(names);
            } else if let Some(names) = list(IGNORED, &cache.ignored) {
                cache.ignored = Some(names);
            } else if name == VERSION {
                cache.version = Some(digest);
            } else if let Some(variable) = name.strip_prefix(VARIABLE) {
                cache.variables.insert(variable.to_owned(), digest);
            } else if let Some(package) = name.strip_suffix(PACKAGE) {
                cache.packages.insert(package.to_owned(), digest);
            } else {
                cache.files.insert(name, digest);
            }
        }
        cache
    }
}

impl From<Cache> for Stored {
    fn from(cache: Cache) -> Self {
        let (mut files, packages, variables) = (cache.files, cache.packages, cache.variables);
        files.extend(packages.into_iter().map(|(name, it)| (name + PACKAGE, it)));
        files.extend((variables.into_iter()).map(|(name, it)| (format!("{VARIABLE}{name}"), it)));
        files.extend(cache.version.map(|it| (VERSION.to_owned(), it)));
        for (start, names) in [(PARAMETERS, cache.parameters), (IGNORED, cache.ignored)] {
            files.extend(names.map(|it| (format!("{start}{})", it.join(" ")), String::new())));
        }
        Self { files }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_form_is_read_and_written_without_a_change() {
        let stored = serde_json::json!({"files": {
            "fit.py": "1", "$RATE": "2", "tools (installed)": "3", "(version)": "4",
            "(parameters )": "", "(ignores a b)": "", "(ignores c)": "",
        }});
        let cache: Cache = serde_json::from_value(stored.clone()).unwrap();
        assert!(cache.ignores("b") && !cache.reads_parameter("b"));
        assert_eq!(cache.version.as_deref(), Some("4"));
        assert_eq!(
            [&cache.variables["RATE"], &cache.packages["tools"]],
            ["2", "3"]
        );
        assert_eq!(serde_json::to_value(cache).unwrap(), stored);
    }
}
