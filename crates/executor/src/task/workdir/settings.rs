//! Checks the paths that a step requests for its working directory.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use meson_core::definition::{InPlace, Workdir};

use super::placing::is_inside;

/// The fields of a [`Workdir`], whose paths stay within the directory.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) keep: Vec<PathBuf>,
    pub(super) needs_files: bool,
    pub(super) checkpoint: Option<PathBuf>,
    pub(super) data: BTreeMap<PathBuf, String>,
    pub(super) in_place: Option<InPlace>,
}

impl Settings {
    pub(super) fn of(workdir: Workdir) -> Result<Self, String> {
        let plain = |path: &String| {
            Path::new(path)
                .components()
                .filter(|it| *it != Component::CurDir)
                .collect()
        };
        let settings = Self {
            keep: workdir.keep.iter().map(plain).collect(),
            needs_files: workdir.needs_files,
            checkpoint: workdir.checkpoint.map(PathBuf::from),
            data: BTreeMap::from_iter(workdir.data.into_iter().map(|(path, it)| (path.into(), it))),
            in_place: workdir.in_place,
        };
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
        let parse = |text: &str| Settings::of(serde_json::from_str(text).unwrap());
        for path in ["", ".", "/out", "../out", "data", "data/out"] {
            let text = format!(r#"{{"checkpoint": "{path}", "data": {{"data": "input"}}}}"#);
            assert!(parse(&text).is_err(), "{path}");
        }
        assert!(parse(r#"{"checkpoint": "runs/out"}"#).is_ok());
    }
}
