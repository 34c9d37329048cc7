//! Remembers the coordinators of a context, so that it still works after its first ones were replaced.

use std::path::{Path, PathBuf};

use meson_protocol::api::COORDINATORS_HEADER;
use reqwest::Response;

/// The file with the URLs that the cluster of a context has named last. Earlier releases could not read them in the file of
/// the contexts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Members {
    file: PathBuf,
    /// The URLs of the context. The file is only valid for them, and has them in its first line.
    configured: String,
}

impl Members {
    pub(crate) fn of(contexts: &Path, name: &str, urls: &[String]) -> Self {
        Self {
            file: contexts.with_file_name(format!("{name}.members")),
            configured: urls.join(","),
        }
    }

    pub(crate) fn read(&self) -> Vec<String> {
        let text = std::fs::read_to_string(&self.file).unwrap_or_default();
        let lines = text.split_once('\n');
        let urls = lines.filter(|(first, _)| *first == self.configured);
        // The token of an HTTPS context must not travel in plain text.
        let is_safe = |url: &&str| {
            url.starts_with("https://")
                || (url.starts_with("http://") && !self.configured.contains("https://"))
        };
        let urls = urls.into_iter().flat_map(|(_, urls)| urls.split(','));
        // Behind a tunnel, the loopback address of a coordinator belongs to another machine.
        let is_local = |url: &str| {
            ["//127.", "//localhost", "//[::1]"]
                .iter()
                .any(|it| url.contains(it))
        };
        let urls = urls.filter(|url| !is_local(url) || is_local(&self.configured));
        urls.filter(is_safe).map(str::to_owned).collect()
    }

    /// Stores the URLs in a response. The context works without them, so errors are ignored.
    pub(crate) fn learn(&self, response: &Response) {
        let header = response.headers().get(COORDINATORS_HEADER);
        if let Some(urls) = header.and_then(|value| value.to_str().ok()) {
            let text = format!("{}\n{urls}", self.configured);
            if std::fs::read_to_string(&self.file).ok().as_ref() != Some(&text) {
                let _ = std::fs::write(&self.file, text);
            }
        }
    }
}
