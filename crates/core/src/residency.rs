//! Residency: the regions in which the data of a run must stay.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ids::is_name;
use crate::owner::Owner;

/// Maximum length of all names together, in bytes. They are a part of file names in the store.
const MAX_BYTES: usize = 200;

/// The regions in which data must stay. Empty: it may be anywhere.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Residency(pub BTreeSet<String>);

/// The owners that are confined to regions.
pub type ConfinedOwners = BTreeMap<Owner, Residency>;

impl Residency {
    pub fn is_anywhere(&self) -> bool {
        self.0.is_empty()
    }

    pub fn allows(&self, region: &str) -> bool {
        self.is_anywhere() || self.0.contains(region)
    }

    /// Returns whether `other` allows each region that this one allows.
    pub fn is_within(&self, other: &Self) -> bool {
        other.is_anywhere() || (!self.is_anywhere() && self.0.is_subset(other))
    }

    /// Returns the regions that both allow. `None`: there is none.
    pub fn and(&self, other: &Self) -> Option<Self> {
        match (self.is_anywhere(), other.is_anywhere()) {
            (true, _) => Some(other.clone()),
            (_, true) => Some(self.clone()),
            _ => Some(Self(&self.0 & &other.0)).filter(|it| !it.is_anywhere()),
        }
    }

    /// Returns why these cannot be the names of regions.
    pub fn problem(&self) -> Option<String> {
        if self.iter().map(|it| it.len() + 1).sum::<usize>() > MAX_BYTES {
            return Some(format!(
                "the names of the regions have more than {MAX_BYTES} bytes together"
            ));
        }
        let invalid = self.iter().find(|it| !is_name(it))?;
        Some(format!("invalid region name {invalid:?}"))
    }
}

impl<S: Into<String>> FromIterator<S> for Residency {
    fn from_iter<T: IntoIterator<Item = S>>(regions: T) -> Self {
        Self(regions.into_iter().map(Into::into).collect())
    }
}

impl Deref for Residency {
    type Target = BTreeSet<String>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// Separates the names by commas, as flags and queries do.
impl fmt::Display for Residency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&Vec::from_iter(self.iter().map(String::as_str)).join(","))
    }
}

impl From<&str> for Residency {
    fn from(text: &str) -> Self {
        text.split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty())
            .collect()
    }
}
