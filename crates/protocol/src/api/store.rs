//! What uses the stores, and the request to free them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET /v1/store`. All sizes are bytes, summed over all stores.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreUsage {
    /// Files that something refers to.
    pub used_bytes: u64,
    /// Checkpoints that nothing refers to.
    pub replaced_checkpoint_bytes: u64,
    /// Other files that nothing refers to, including uploads in progress.
    pub unused_bytes: u64,
    pub log_bytes: u64,
    /// The largest first, at most 100. A shared file counts for each of its holders.
    pub holders: Vec<StoreHolder>,
    /// Only from `mesond dev`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local: Option<LocalUsage>,
}

/// The rest of the data folder of `mesond dev`. A file that the store has too does not count again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LocalUsage {
    /// The folders of running and ended attempts.
    pub attempt_bytes: u64,
    /// Inputs and Python environments.
    pub cache_bytes: u64,
    /// What libraries have downloaded.
    pub model_bytes: u64,
    /// The history of runs, and the files of executors.
    pub other_bytes: u64,
}

/// Something that keeps files in the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreHolder {
    /// `run`, `artifact`, `aliases`, `cache`, `backups` or `workflows`.
    pub kind: String,
    /// The id of the run or the name of the artifact. Empty for the other kinds.
    pub name: String,
    pub bytes: u64,
}

/// `POST /v1/store/free`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FreeStore {
    /// Younger files stay, because a client may have uploaded them for its next run. Replaced checkpoints do not stay.
    pub older_than_s: u32,
}

/// The response to [`FreeStore`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreFreed {
    pub freed_bytes: u64,
    /// Files without a reference that stay, because they may get one.
    pub kept_bytes: u64,
    /// The oldest active run, if it is older than `older_than_s`. Files that were uploaded since its start stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_run: Option<String>,
}
