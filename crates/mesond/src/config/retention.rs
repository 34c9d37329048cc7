//! `[retention]`: when runs and artifacts are deleted.

use meson_core::units::Duration;
use meson_core::validate::MIN_RETENTION;
use meson_engine::Retention as Kept;
use serde::Deserialize;

const FOREVER: &str = "forever";

/// When runs and artifacts are deleted. Write a duration like `"90d"`, or `"forever"`. If the
/// [nodes differ](../operations/nodes.md#change-a-setting), the longest time counts.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Retention {
    /// How long to keep a run with its history and logs after its end. `retention` in a workflow overrides
    /// this for its runs. Default: `"90d"`.
    runs: Option<String>,
    /// How long to keep an artifact after its creation, if no existing run has created or used it. Default:
    /// `"90d"`.
    artifacts: Option<String>,
    /// How long to keep a stored file that nothing refers to. It must be longer than your longest upload or outage, and
    /// than the age of a backup that you may restore. Default: `"7d"`.
    unused_files: Option<String>,
    /// How long to keep a checkpoint at least, after a newer one has replaced it. With `"forever"`, only `unused_files` applies.
    /// Default: `"1m"`.
    replaced_checkpoints: Option<String>,
}

impl Retention {
    /// Keeps runs and artifacts until they are deleted. The store of one machine can have the only copy of a model.
    pub(crate) fn forever() -> Self {
        Self {
            runs: Some(FOREVER.to_owned()),
            artifacts: Some(FOREVER.to_owned()),
            ..Self::default()
        }
    }

    /// Returns the times, or the key and the problem of an invalid value.
    pub(super) fn read(&self) -> Result<Kept, (&'static str, String)> {
        let mut kept = Kept::default();
        let mut unused = Some(kept.idle_blobs);
        for (key, text, value) in [
            ("retention.runs", &self.runs, &mut kept.runs),
            ("retention.artifacts", &self.artifacts, &mut kept.artifacts),
            ("retention.unused_files", &self.unused_files, &mut unused),
            (
                "retention.replaced_checkpoints",
                &self.replaced_checkpoints,
                &mut kept.replaced_checkpoints,
            ),
        ] {
            match text.as_deref() {
                None => {}
                Some(FOREVER) => *value = None,
                Some(text) => {
                    let duration: Duration = text
                        .parse()
                        .map_err(|error| (key, format!("{error}; or write \"forever\"")))?;
                    if duration < MIN_RETENTION {
                        let problem = format!(
                            "{text:?} is shorter than {MIN_RETENTION}, the time that clients need to read the result of a run"
                        );
                        return Err((key, problem));
                    }
                    *value = Some(duration);
                }
            }
        }
        kept.idle_blobs = unused.unwrap_or(Duration(u64::MAX));
        // Several searches must miss a reference before its file is deleted.
        kept.search_every = kept.search_every.min(kept.idle_blobs.to_std() / 4);
        kept.every = kept.every.min(kept.search_every);
        Ok(kept)
    }

    pub(crate) fn kept(&self) -> Kept {
        // `Config::check` has validated the values.
        self.read().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_is_a_duration_or_forever() {
        let read = |text: &str| toml::from_str::<Retention>(text).unwrap().read();
        let days = |n: u64| Some(Duration::from_secs(n * 86_400));
        let default = read("").unwrap();
        assert_eq!((default.runs, default.artifacts), (days(90), days(90)));
        let kept = read("runs = \"7d\"\nartifacts = \"forever\"").unwrap();
        assert_eq!((kept.runs, kept.artifacts), (days(7), None));
        for (text, expected) in [("7", "unit"), ("soon", "forever"), ("5s", "1m")] {
            let (key, problem) = read(&format!("runs = {text:?}")).unwrap_err();
            assert_eq!(key, "retention.runs");
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
