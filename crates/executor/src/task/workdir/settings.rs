//! What a step requests for its working directory. `sdk/python/src/meson/_graph/workdir.py` writes it.

use std::collections::BTreeMap;
use std::path::{Component, PathBuf};

use serde::Deserialize;

use super::in_place::InPlace;
use super::placing::is_inside;

/// All paths are relative to the working directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Settings {
    /// New and changed files below these paths become the output `files`.
    pub(super) keep: Vec<PathBuf>,
    /// Whether the step fails if it keeps no file.
    pub(super) needs_files: bool,
    /// The place of the folder of the checkpoint.
    pub(super) checkpoint: Option<PathBuf>,
    /// Each path gets the input with this name.
    pub(super) data: BTreeMap<PathBuf, String>,
    /// The process runs there instead.
    pub(super) in_place: Option<InPlace>,
}

impl Settings {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut settings: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        for path in &mut settings.keep {
            *path = (path.components().filter(|it| *it != Component::CurDir)).collect();
        }
        let is_outside = |it: &&PathBuf| it.iter().next().is_some() && !is_inside(it);
        if let Some(path) = settings.keep.iter().find(is_outside) {
            return Err(format!(
                "{} is outside of the working directory",
                path.display()
            ));
        }
        let links: Vec<_> = settings.data.keys().chain(&settings.checkpoint).collect();
        for link in &links {
            if !is_inside(link) || links.iter().filter(|it| link.starts_with(it)).count() > 1 {
                return Err(format!(
                    "{} is outside of the working directory, or in another linked folder",
                    link.display()
                ));
            }
        }
        Ok(settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_stay_in_the_directory_and_apart() {
        for path in ["", ".", "/out", "../out", "data", "data/out"] {
            let text = format!(r#"{{"checkpoint": "{path}", "data": {{"data": "input"}}}}"#);
            assert!(Settings::parse(&text).is_err(), "{path}");
        }
        assert!(Settings::parse(r#"{"checkpoint": "runs/out"}"#).is_ok());
    }
}
