//! The address and the options of an object store.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize};

/// The address of an object store.
///
/// * `file:///folder`: a folder that all coordinators can use. If it is missing, it is created, and only its
///   owner can read it. It has no options.
/// * `s3://bucket/prefix`: S3 or a compatible service. The options are `endpoint`, `region`,
///   `access_key_id`, `secret_access_key`, `session_token`, `allow_http`, `virtual_hosted_style_request`,
///   `timeout` and others: <https://docs.rs/object_store/latest/object_store/aws/enum.AmazonS3ConfigKey.html>.
///   `ca_file` is the path of the store's certificate authorities. A missing option is read from its `AWS_*` variable, then from the role of the machine.
/// * `gs://bucket/prefix`: Google Cloud Storage, with the options of
///   <https://docs.rs/object_store/latest/object_store/gcp/enum.GoogleConfigKey.html> and `ca_file`.
/// * `az://container/prefix`: Azure, with the options of
///   <https://docs.rs/object_store/latest/object_store/azure/enum.AzureConfigKey.html> and `ca_file`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreConfig {
    pub url: String,
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "as_texts"
    )]
    pub options: BTreeMap<String, String>,
}

impl StoreConfig {
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            options: BTreeMap::new(),
        }
    }

    #[must_use]
    pub fn option(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.insert(name.into(), value.into());
        self
    }

    /// Returns whether both have the same objects.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.place() == other.place()
    }

    /// Returns the URL with its server, because two servers can have buckets with the same name.
    pub(crate) fn place(&self) -> String {
        let names = ["endpoint", "account_name", "base_url"];
        let options = self.options.iter();
        let servers = options.filter(|(name, _)| names.iter().any(|it| name.contains(it)));
        // A password may come before the host.
        let servers = servers.filter_map(|(_, it)| it.trim_end_matches('/').rsplit('@').next());
        let url = std::iter::once(self.url.trim_end_matches('/'));
        Vec::from_iter(url.chain(servers)).join(" at ")
    }

    /// Returns the URL without a user and a password.
    #[must_use]
    pub fn shown_url(&self) -> String {
        match self.url.split_once("://").zip(self.url.rsplit_once('@')) {
            Some(((scheme, _), (_, place))) if scheme != "file" => format!("{scheme}://…@{place}"),
            _ => self.url.clone(),
        }
    }
}

/// Accepts `true` and `30` as well as `"true"` and `"30"`.
fn as_texts<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(
        untagged,
        expecting = "an option must be a string, an integer or a boolean"
    )]
    enum Value {
        Text(String),
        Flag(bool),
        Number(u64),
    }
    let text = |(name, value)| match value {
        Value::Text(text) => (name, text),
        Value::Flag(flag) => (name, flag.to_string()),
        Value::Number(number) => (name, number.to_string()),
    };
    Ok(BTreeMap::<String, Value>::deserialize(from)?
        .into_iter()
        .map(text)
        .collect())
}

fn hidden(option: &String) -> String {
    format!("{option}: (secret)")
}

/// Shows the names of the options without their values, which may be secret.
impl fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options: Vec<_> = self.options.keys().map(hidden).collect();
        f.debug_struct("StoreConfig")
            .field("url", &self.shown_url())
            .field("options", &options)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn place_has_the_server_and_no_password() {
        let at = |server| StoreConfig::new("s3://meson/").option("endpoint", server);
        assert_eq!(at("https://ann:hunter2@eu/").place(), "s3://meson at eu");
        assert!(!at("https://eu").is_same(&at("https://us")));
    }

    #[test]
    fn debug_output_hides_option_values() {
        let config = StoreConfig::new("s3://b").option("secret_access_key", "hunter2");
        let shown = format!("{config:?}");
        assert!(
            shown.contains("secret_access_key: (secret)") && !shown.contains("hunter2"),
            "{shown}"
        );
    }

    #[test]
    fn key_in_the_url_is_refused_and_not_shown() {
        for url in [
            "s3://id:hunter2@bucket",
            "s3://id:a/hunter2@b",
            "https://id:hunter2@host",
        ] {
            let config = StoreConfig::new(url);
            let error = crate::BlobStore::open(&config).err().unwrap();
            assert!(
                !format!("{error} {config:?}").contains("hunter2"),
                "{error}"
            );
        }
    }

    #[test]
    fn options_are_optional_and_unknown_fields_are_refused() {
        let config: StoreConfig = serde_json::from_str(r#"{"url": "file:///x"}"#).unwrap();
        assert_eq!(config, StoreConfig::new("file:///x"));
        assert!(serde_json::from_str::<StoreConfig>(r#"{"uri": "file:///x"}"#).is_err());
    }
}
