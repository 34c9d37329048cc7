//! The messages with which a dynamic function calls steps, and with which an attempt reads the results of others.

use std::collections::BTreeMap;

use meson_core::run::Gathered;
use meson_core::run::calls::Page;
use meson_core::run::journal::Request;
use meson_core::run::pages::ResultsPage;
use serde::{Deserialize, Serialize};

use crate::token::Secret;

/// Maximum size of an [`Exchange`]. A callee can contain a whole workflow.
pub const MAX_EXCHANGE_BYTES: usize = 3 << 20;

/// The body of `POST /v1/tasks/{task}/calls`. The response is an [`Answer`], or null if the attempt is
/// no longer the current one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exchange {
    /// It is committed before the journal is read.
    pub request: Option<Request>,
    /// The number of entries of the journal that the function has read.
    pub seen: u32,
    /// How long the answer may wait for an entry that the request has not added itself.
    pub wait_ms: u32,
    /// Requests [`Page::earlier`]: how many runs to go back, and the number of their entries that the function has read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier: Option<(usize, u32)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Answer {
    pub page: Page,
    /// Permissions to read the files in its results, by their digests.
    pub grants: BTreeMap<String, Secret>,
}

/// The body of `POST /v1/tasks/{task}/results`. The response is [`Results`], or null without a valid grant.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReadResults {
    pub of: Gathered,
    /// For [`Gathered::id`].
    pub grant: Secret,
    /// The first iteration of the page.
    pub first: u32,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Results {
    pub page: ResultsPage,
    /// For the artifacts and the references in the page.
    pub grants: BTreeMap<String, Secret>,
}
