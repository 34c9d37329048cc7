//! `[store]`, and `[store.REGION]` for each region with a store of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use meson_artifacts::StoreConfig;
use meson_core::ids::is_name;
use serde::de::Error;
use serde::{Deserialize, Deserializer};

#[derive(Debug, Clone, Default)]
pub(crate) struct StoreSections {
    pub(crate) default: StoreConfig,
    pub(crate) regional: BTreeMap<String, StoreConfig>,
}

impl<'de> Deserialize<'de> for StoreSections {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parse = |section: &str, table: toml::Value| {
            // The error for a string would show it, and it may have a key.
            if table.get("options").is_some_and(|it| !it.is_table()) {
                return Err(D::Error::custom(format!(
                    "`options` in [{section}] must be a table"
                )));
            }
            let parsed = table.try_into::<StoreConfig>();
            parsed.map_err(|error| D::Error::custom(format!("{} in [{section}]", error.message())))
        };
        let keys = toml::Table::deserialize(deserializer)?.into_iter();
        let (regional, default): (toml::Table, toml::Table) =
            keys.partition(|(key, it)| key != "options" && it.is_table());
        let regional = regional
            .into_iter()
            .map(|(region, it)| Ok((region.clone(), parse(&format!("store.{region}"), it)?)));
        Ok(Self {
            default: parse("store", default.into())?,
            regional: regional.collect::<Result<_, _>>()?,
        })
    }
}

impl StoreSections {
    pub(crate) fn all(&self) -> impl Iterator<Item = &StoreConfig> {
        std::iter::once(&self.default).chain(self.regional.values())
    }

    /// Returns the regions of the stores, with the default first. An empty string: no region repeats its address.
    pub(crate) fn regions(&self) -> Vec<String> {
        let mut regions = vec![String::new()];
        for (region, store) in &self.regional {
            match store.is_same(&self.default) {
                true => regions[0].clone_from(region),
                false => regions.push(region.clone()),
            }
        }
        regions
    }

    pub(super) fn resolve_paths(&mut self, resolve: impl Fn(&Path) -> PathBuf) {
        let all = std::iter::once(&mut self.default).chain(self.regional.values_mut());
        for file in all.filter_map(|it| it.options.get_mut("ca_file")) {
            *file = resolve(Path::new(file)).display().to_string();
        }
    }

    /// `regions` are those of the nodes and pools in the file.
    pub(super) fn check(&self, regions: &BTreeSet<&str>) -> Result<(), (&'static str, String)> {
        for (region, store) in &self.regional {
            let same = self.regional.iter().find(|(other, it)| {
                *other < region && (it.is_same(store) || share_a_folder(it, store))
            });
            let problem = if !is_name(region) {
                "the name of its region must have only letters, digits, `_` and `-`".to_owned()
            } else if !regions.contains(region.as_str()) {
                format!("no node or pool is in this region; use one of {regions:?}")
            } else if let Some((other, _)) = same {
                format!("it is the same store as [store.{other}]; give each region its own")
            } else {
                continue;
            };
            return Err(("store", format!("cannot use [store.{region}]: {problem}")));
        }
        Ok(())
    }
}

/// Returns whether one store is a folder in the other one, or a link to it.
fn share_a_folder(a: &StoreConfig, b: &StoreConfig) -> bool {
    let folder = |store: &StoreConfig| {
        let path = Path::new(store.url.strip_prefix("file://")?);
        Some(path.canonicalize().unwrap_or_else(|_| path.to_owned()))
    };
    folder(a)
        .zip(folder(b))
        .is_some_and(|(a, b)| a.starts_with(&b) || b.starts_with(&a))
}
