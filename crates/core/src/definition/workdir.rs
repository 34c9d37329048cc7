//! What a step requests for its working directory. `meson-executor` carries it out.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use crate::json;

/// The input with the kept files of earlier scripts. The executor reads it itself.
pub const EARLIER_FILES: &str = "earlier_files";
/// The variable in which a step gets its [`Workdir`] as JSON. A step without one may set the variable itself.
pub const WORKDIR: &str = "MESON_WORKDIR";
/// The output with the files that a script has written.
pub const KEPT_FILES: &str = "files";
/// A file in that output with the deletions of the script. Only later scripts need it.
pub const KEPT_CHANGES: &str = ".meson-changes";

/// All paths are relative to the working directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Workdir {
    /// Whether the step fails if it keeps no file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_files: bool,
    /// The process runs there instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_place: Option<InPlace>,
    /// The place of the folder of the checkpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<String>,
    /// New and changed files below these paths become the output `files`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<String>,
    /// Each path gets the input with this name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub data: BTreeMap<String, String>,
}

/// A folder of the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InPlace {
    pub path: String,
    /// A shared file system has the same number on each machine. Another folder with this path does not.
    pub inode: u64,
    /// Whether a later run may reuse the result, if the files that Python has read are unchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_reusable: bool,
}

impl Workdir {
    /// Returns the value of [`WORKDIR`]. The key of a cached result depends on each byte of it.
    #[must_use]
    pub fn text(&self) -> String {
        let mut fields = json!(self);
        let mut data = Vec::from_iter(&self.data);
        // The names of the inputs end with their numbers.
        data.sort_by_key(|(_, input)| (input.len(), *input));
        if let Some(field) = fields.get_mut("data") {
            *field = data
                .into_iter()
                .map(|(path, it)| (path, it.as_str()))
                .collect();
        }
        json::spaced(&fields)
    }
}
