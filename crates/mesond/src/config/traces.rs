//! `[traces]`: where the traces of runs go.

use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};

use super::problem::{Problem, read_file};

/// The standard variables of OpenTelemetry.
const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const HEADERS: &str = "OTEL_EXPORTER_OTLP_HEADERS";

/// Sends a trace of each run to OpenTelemetry. [Nodes compare it](../operations/nodes.md#change-a-setting).
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Traces {
    /// Base URL of a collector that accepts OTLP over HTTP, like `http://localhost:4318`. Default: from the
    /// environment variable `OTEL_EXPORTER_OTLP_ENDPOINT`. Without both, no traces are sent.
    endpoint: Option<String>,
    /// File with headers for the collector, like `name=value,name=value`. `%` and two hexadecimal digits stand for
    /// a special character. Default: from the environment variable `OTEL_EXPORTER_OTLP_HEADERS`.
    headers_file: Option<PathBuf>,
}

/// The address for requests, with their headers.
#[derive(Debug, Clone)]
pub(crate) struct Collector {
    pub(crate) url: Url,
    pub(crate) headers: HeaderMap,
}

impl Traces {
    pub(super) fn resolve_paths(&mut self, resolve: impl Fn(&Path) -> PathBuf) {
        self.headers_file = self.headers_file.as_deref().map(resolve);
    }

    /// Returns the collector. `None`: no traces are sent. The error is the key and the problem of an invalid value.
    pub(crate) fn collector(&self) -> Result<Option<Collector>, Problem> {
        self.collector_with(|variable| std::env::var(variable).ok())
    }

    /// `variable` returns the value of an environment variable.
    fn collector_with(
        &self,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Collector>, Problem> {
        // An empty variable counts as missing.
        let variable = |name| variable(name).filter(|value| !value.trim().is_empty());
        let (key, endpoint) = match &self.endpoint {
            Some(endpoint) => ("traces.endpoint", Some(endpoint.clone())),
            None => (ENDPOINT, variable(ENDPOINT)),
        };
        let Some(endpoint) = endpoint else {
            return Ok(None);
        };
        let url = traces_url(&endpoint).ok_or_else(|| {
            // It may contain a password.
            (
                key,
                "invalid URL; write it like http://localhost:4318".to_owned(),
            )
        })?;
        let (key, headers) = match &self.headers_file {
            Some(file) => {
                let key = "traces.headers_file";
                (key, read_file(key, file)?)
            }
            None => (HEADERS, variable(HEADERS).unwrap_or_default()),
        };
        let pairs = headers.split(',').map(str::trim);
        let headers = pairs.filter(|pair| !pair.is_empty()).map(header);
        let headers = headers.collect::<Option<_>>().ok_or_else(|| {
            // The text may contain secrets.
            (key, "invalid header; write it like name=value".to_owned())
        })?;
        Ok(Some(Collector { url, headers }))
    }
}

fn traces_url(endpoint: &str) -> Option<Url> {
    const PATH: &str = "/v1/traces";
    let base = endpoint.trim().trim_end_matches('/');
    let base = base.strip_suffix(PATH).unwrap_or(base);
    let url = Url::parse(&format!("{base}{PATH}")).ok()?;
    matches!(url.scheme(), "http" | "https").then_some(url)
}

fn header(pair: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = pair.split_once('=')?;
    let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
    let mut value: HeaderValue = value.parse().ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_takes_precedence_over_standard_variables() {
        let variable = |name: &str| match name {
            ENDPOINT => Some("http://collector:4318/".to_owned()),
            HEADERS => Some("Authorization=Basic%20a2V5, x-tenant=ml".to_owned()),
            _ => None,
        };
        let collector = Traces::default().collector_with(variable).unwrap().unwrap();
        assert_eq!(collector.url.as_str(), "http://collector:4318/v1/traces");
        assert_eq!(collector.headers["authorization"], "Basic a2V5");
        assert_eq!(collector.headers["x-tenant"], "ml");
        assert!(!format!("{collector:?}").contains("a2V5"));

        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "x-key=1\n").unwrap();
        let mut traces = Traces {
            endpoint: Some("https://api.example/otlp/v1/traces".to_owned()),
            headers_file: Some(file.path().to_owned()),
        };
        let collector = traces.collector_with(variable).unwrap().unwrap();
        assert_eq!(collector.url.as_str(), "https://api.example/otlp/v1/traces");
        assert_eq!(collector.headers.len(), 1);

        std::fs::write(&file, "secret").unwrap();
        let (key, problem) = traces.collector_with(variable).unwrap_err();
        assert_eq!(key, "traces.headers_file");
        assert!(!problem.contains("secret"), "{problem}");
        traces.endpoint = Some("localhost:4318".to_owned());
        let (key, problem) = traces.collector_with(variable).unwrap_err();
        assert_eq!(key, "traces.endpoint");
        assert!(problem.contains("http://localhost:4318"), "{problem}");
        let none = Traces::default().collector_with(|_| Some(String::new()));
        assert!(none.unwrap().is_none());
    }
}
