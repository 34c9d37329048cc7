//! The settings of owners.

use std::collections::BTreeSet;

use meson_core::owner::Owner;
use meson_core::residency::Residency;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An item of `GET /v1/owners`. Owners with the default settings are not listed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OwnerSettingsView {
    pub name: Owner,
    /// Viewers and authors of other owners cannot read its data. A private owner is also closed.
    pub private: bool,
    /// Signals and ends of runs pass only between this owner and those that it shares with.
    pub closed: bool,
    /// Triggers of these owners can ask for its artifacts, and their steps can read its files.
    pub shares_with: BTreeSet<Owner>,
    /// The regions in which the data of its new runs and uploads stays.
    #[serde(default, skip_serializing_if = "Residency::is_anywhere")]
    pub residency: Residency,
}

/// `PUT /v1/owners/{owner}`. Settings that are left out stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetOwner {
    /// Needs the role operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed: Option<bool>,
    /// Replaces the list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shares_with: Option<BTreeSet<Owner>>,
    /// Replaces the list. Needs the role operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub residency: Option<Residency>,
}
