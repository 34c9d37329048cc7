//! A part of the iterations of a loop. A retry can repeat only these.

use serde::{Deserialize, Serialize};

use crate::ids::Instance;

/// Some iterations of one loop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The loop.
    pub of: Instance,
    pub iterations: IterationSet,
    /// The loop also starts iterations that have not run, because only failures had stopped it, and
    /// the failures outside of the selection are allowed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continues: bool,
}

impl Selection {
    /// Returns whether an instance belongs to one of the iterations. The instance must be inside of
    /// the loop.
    pub(super) fn contains(&self, instance: &Instance) -> bool {
        let (around, path) = (&self.of.path.0, &instance.path.0);
        path.starts_with(around)
            && path
                .get(around.len())
                .is_some_and(|index| self.iterations.contains(*index))
    }
}

/// A set of iteration numbers, with one bit for each. So 30,000 iterations need 4 KB.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IterationSet(Vec<u64>);

impl IterationSet {
    pub fn insert(&mut self, index: u32) {
        let word = index as usize / 64;
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << (index % 64);
    }

    pub fn contains(&self, index: u32) -> bool {
        let word = self.0.get(index as usize / 64);
        word.is_some_and(|word| word >> (index % 64) & 1 == 1)
    }

    pub fn len(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl FromIterator<u32> for IterationSet {
    fn from_iter<I: IntoIterator<Item = u32>>(indexes: I) -> Self {
        let mut set = Self::default();
        indexes.into_iter().for_each(|index| set.insert(index));
        set
    }
}
