//! Decides which folder of event files gets the plain name of a metric, also across attempts.

use std::collections::BTreeMap;

use meson_protocol::curves::MAX_METRICS;
use serde::{Deserialize, Serialize};

/// The folder that has each plain name. A checkpoint contains them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct CurveNames(BTreeMap<String, Holder>);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Holder {
    folder: String,
    first_step: i64,
    /// Whether another folder has a metric with this name too.
    has_rival: bool,
    /// Whether this attempt has written to the folder.
    #[serde(skip)]
    is_used: bool,
}

impl CurveNames {
    /// Returns whether a value in `folder` belongs to the curve with the plain `name`.
    pub(crate) fn claim(&mut self, name: &str, folder: &str, step: i64) -> bool {
        let Some(holder) = self.0.get_mut(name) else {
            if self.0.len() < MAX_METRICS {
                let holder = Holder {
                    folder: folder.to_owned(),
                    first_step: step,
                    has_rival: false,
                    is_used: true,
                };
                self.0.insert(name.to_owned(), holder);
            }
            return true;
        };
        // Lightning and Transformers continue a curve in a new folder. Another fold starts its steps again.
        if !holder.is_used && !holder.has_rival && step > holder.first_step {
            folder.clone_into(&mut holder.folder);
        }
        let is_own = holder.folder == folder;
        holder.is_used |= is_own;
        holder.has_rival |= !is_own;
        is_own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restored(folders: &[&str]) -> CurveNames {
        let mut names = CurveNames::default();
        for folder in folders {
            names.claim("loss", folder, 0);
        }
        serde_json::from_value(serde_json::json!(names)).unwrap()
    }

    #[test]
    fn new_folder_continues_only_a_single_curve() {
        assert!(restored(&["version_0"]).claim("loss", "version_1", 3));
        assert!(!restored(&["fold0", "fold1"]).claim("loss", "fold1", 3));
        let mut names = restored(&["fold0"]);
        assert!((0..3).all(|step| !names.claim("loss", "fold1", step)));
    }
}
