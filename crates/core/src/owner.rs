//! Owners, and what may pass from one owner to another.
//!
//! | what | passes to another owner |
//! |---|---|
//! | results, profiles, keys of runs, ids of signals | never |
//! | signals, ends of runs | unless one of both owners is closed, and does not share with the other |
//! | artifacts for a trigger | if the trigger names their owner, and this owner shares with that of the trigger |

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

/// The team or user that a workflow, a run or an artifact belongs to. The default owner has an empty name.
#[derive(
    Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(transparent)]
pub struct Owner(String);

impl Owner {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn is_default(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `other` in place of the default owner.
    pub fn or<'o>(&'o self, other: &'o Self) -> &'o Self {
        if self.is_default() { other } else { self }
    }

    /// Returns 32 hexadecimal digits for stored keys. A name can have any length and any separator.
    pub fn key(&self) -> String {
        hex::encode(&Sha256::digest(&self.0)[..16])
    }

    /// Returns the key of its area in a store. The default owner has the empty key, which is that of the common area.
    pub fn area_key(&self) -> String {
        if self.is_default() {
            String::new()
        } else {
            self.key()
        }
    }
}

impl From<&str> for Owner {
    fn from(name: &str) -> Self {
        Self(name.to_owned())
    }
}

impl From<String> for Owner {
    fn from(name: String) -> Self {
        Self(name)
    }
}

impl FromStr for Owner {
    type Err = !;

    fn from_str(name: &str) -> Result<Self, !> {
        Ok(name.into())
    }
}

impl Deref for Owner {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Owner {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl PartialEq<&str> for Owner {
    fn eq(&self, name: &&str) -> bool {
        self.0 == *name
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Formats the name in quotes, for messages.
impl fmt::Debug for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// How an owner is separated from the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct OwnerSettings {
    /// Tokens of other owners cannot read its data. A private owner is also closed.
    pub private: bool,
    /// Signals and ends of runs pass only between this owner and those that it shares with.
    pub closed: bool,
    /// Triggers of these owners can ask for its artifacts.
    pub shares_with: BTreeSet<Owner>,
}

impl OwnerSettings {
    fn is_closed(&self) -> bool {
        self.closed || self.private
    }

    fn is_open_to(&self, other: &Owner) -> bool {
        !self.is_closed() || self.shares_with.contains(other)
    }
}

/// The settings of all owners. An owner without an entry has the default settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Owners(pub BTreeMap<Owner, OwnerSettings>);

impl Owners {
    pub fn is_private(&self, owner: &Owner) -> bool {
        self.0.get(owner).is_some_and(|it| it.private)
    }

    /// Returns whether triggers of `to` may get the artifacts of `from`.
    pub fn shares(&self, from: &Owner, to: &Owner) -> bool {
        let lists = |settings: &OwnerSettings| settings.shares_with.contains(to);
        from == to || self.0.get(from).is_some_and(lists)
    }

    /// Returns the owners that get the signals and the ends of runs of `from`.
    pub fn audience(&self, from: &Owner) -> Audience {
        let refuses = |to: &&Owner| {
            let settings = self.0.get(*to).filter(|_| *to != from);
            settings.is_some_and(|it| !it.is_open_to(from))
        };
        match self.0.get(from).filter(|it| it.is_closed()) {
            Some(settings) => {
                let named = settings.shares_with.iter().chain([from]);
                Audience::Only(named.filter(|to| !refuses(to)).cloned().collect())
            }
            None => Audience::AllBut(self.0.keys().filter(refuses).cloned().collect()),
        }
    }
}

/// The owners that get an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Audience {
    AllBut(BTreeSet<Owner>),
    Only(BTreeSet<Owner>),
}

impl Default for Audience {
    fn default() -> Self {
        Self::AllBut(BTreeSet::new())
    }
}

impl Audience {
    pub fn includes(&self, owner: &Owner) -> bool {
        match self {
            Self::AllBut(owners) => !owners.contains(owner),
            Self::Only(owners) => owners.contains(owner),
        }
    }

    pub fn is_everyone(&self) -> bool {
        *self == Self::default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn owner() -> impl Strategy<Value = Owner> {
        prop::sample::select(&["", "ml", "ads", "etl"][..]).prop_map(Owner::from)
    }

    fn settings() -> impl Strategy<Value = OwnerSettings> {
        let shared = prop::collection::btree_set(owner(), 0..3);
        (any::<[bool; 2]>(), shared).prop_map(|([private, closed], shares_with)| OwnerSettings {
            private,
            closed,
            shares_with,
        })
    }

    proptest! {
        #[test]
        fn event_passes_only_if_both_owners_allow_it(
            all in prop::collection::btree_map(owner(), settings(), 0..4),
            from in owner(),
            to in owner(),
        ) {
            let allows = |owner: &Owner, other: &Owner| all.get(owner).is_none_or(|it| {
                !(it.closed || it.private) || it.shares_with.contains(other)
            });
            let expected = from == to || allows(&from, &to) && allows(&to, &from);
            prop_assert_eq!(Owners(all.clone()).audience(&from).includes(&to), expected);
        }
    }
}
