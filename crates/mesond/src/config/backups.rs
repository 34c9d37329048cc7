//! `[backups]`: how often the cluster backs itself up.

use std::num::NonZero;

use meson_core::units::Duration;
use serde::Deserialize;

const USUAL: Duration = Duration::from_secs(12 * 3_600);
const SHORTEST: Duration = Duration::from_secs(5);

/// The [backups](../operations/backup.md) that the cluster keeps in its stores.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Backups {
    /// The time between two backups, or `"never"`. Default: `"12h"`.
    every: Option<String>,
    /// Number of backups to keep.
    pub(crate) keep: NonZero<u8>,
}

impl Default for Backups {
    fn default() -> Self {
        Self {
            every: None,
            keep: const { NonZero::new(4).unwrap() },
        }
    }
}

impl Backups {
    /// Returns the key and the problem of an invalid value. `None`: the cluster takes no backups.
    pub(crate) fn every(&self) -> Result<Option<std::time::Duration>, (&'static str, String)> {
        let every = match self.every.as_deref() {
            None => Ok(USUAL),
            Some("never") => return Ok(None),
            Some(text) => text.parse::<Duration>(),
        };
        let problem = match every {
            Ok(every) if every >= SHORTEST => return Ok(Some(every.to_std())),
            Ok(every) => format!("{every} is shorter than {SHORTEST}"),
            Err(error) => format!("{error}; or write \"never\""),
        };
        Err(("backups.every", problem))
    }
}

#[test]
fn backups_are_on_by_default() {
    let read = |text: &str| toml::from_str::<Backups>(text).unwrap().every();
    assert_eq!(read("").unwrap().unwrap().as_secs(), 12 * 3_600);
    assert_eq!(read("every = 'never'"), Ok(None));
    assert!(read("every = '1s'").is_err() && read("every = 'often'").is_err());
    assert!(toml::from_str::<Backups>("keep = 0").is_err());
}
