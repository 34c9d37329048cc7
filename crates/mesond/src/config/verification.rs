//! `[verification]`: how often coordinators look for damaged data.

use meson_core::units::Duration;
use serde::Deserialize;

const SHORTEST: Duration = Duration::from_secs(60);

/// How often a coordinator [verifies its data](../operations/verification.md).
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Verification {
    /// The time between two verifications, at least `"1m"`. Default: `"1d"`.
    every: Option<String>,
}

impl Verification {
    /// Returns the interval if it is set, or the key and the problem of an invalid value.
    pub(crate) fn every(&self) -> Result<Option<std::time::Duration>, (&'static str, String)> {
        let Some(text) = &self.every else {
            return Ok(None);
        };
        let problem = match text.parse::<Duration>() {
            Ok(every) if every >= SHORTEST => return Ok(Some(every.to_std())),
            Ok(_) => format!("{text:?} is shorter than {SHORTEST}"),
            Err(error) => error.to_string(),
        };
        Err(("verification.every", problem))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_is_a_duration_of_at_least_a_minute() {
        let read = |text: &str| toml::from_str::<Verification>(text).unwrap().every();
        assert_eq!(read("every = '2h'").unwrap().unwrap().as_secs(), 7_200);
        assert!(read("every = '5s'").is_err() && read("every = 'often'").is_err());
    }
}
