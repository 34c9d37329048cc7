//! The connection of a pool to its Mesos masters: addresses, encoding, credential and TLS.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_mesos::client::{HttpClientError, Masters, Tls, http_client};
use meson_mesos::encoding::Encoding;
use meson_mesos::secret::{Credential, Secret};
use serde::de::value::SeqAccessDeserializer;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::problem::{Problem, read_file};

/// The key `masters`: a list of URLs, or one `zk://` URL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct MasterNames(pub(crate) Vec<String>);

impl<'de> Deserialize<'de> for MasterNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Names;
        impl<'de> Visitor<'de> for Names {
            type Value = MasterNames;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(
                    "a list such as [\"http://host:5050\"], or \"zk://host1:2181,host2:2181/mesos\"",
                )
            }

            fn visit_str<E>(self, name: &str) -> Result<MasterNames, E> {
                Ok(MasterNames(vec![name.to_owned()]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, names: A) -> Result<MasterNames, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(names)).map(MasterNames)
            }
        }
        deserializer.deserialize_any(Names)
    }
}

/// Encoding of messages between coordinator and master.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum PoolEncoding {
    /// Faster.
    #[default]
    Protobuf,
    /// Readable in network traces.
    Json,
}

impl From<PoolEncoding> for Encoding {
    fn from(encoding: PoolEncoding) -> Self {
        match encoding {
            PoolEncoding::Protobuf => Self::Protobuf,
            PoolEncoding::Json => Self::Json,
        }
    }
}

/// Credential for masters that run with `--authenticate_http_frameworks`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct CredentialFile {
    /// Name under which the masters know this cluster.
    pub(crate) principal: String,
    /// File that contains only the secret. The coordinator reads it when it starts.
    pub(crate) secret_file: PathBuf,
}

/// TLS settings for masters with `https://` URLs. With a `zk://` URL, this key turns HTTPS on.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct MasterTls {
    /// CA certificate of the masters. Default: the authorities that the operating system trusts.
    #[serde(default)]
    ca: Option<PathBuf>,
    /// Client certificate, for masters that require one.
    #[serde(default)]
    certificate: Option<PathBuf>,
    /// Key of the client certificate.
    #[serde(default)]
    key: Option<PathBuf>,
}

/// Returns the key and the problem of an invalid value.
pub(super) fn check(
    pool: &str,
    masters: &MasterNames,
    credential: Option<&CredentialFile>,
    tls: Option<&MasterTls>,
) -> Result<(), Problem> {
    let parsed = Masters::parse(&masters.0)
        .map_err(|error| ("pool.masters", format!("pool {pool:?}: {error}")))?;
    let unnamed = |name: &&String| !name.contains("://");
    if let Some(master) = masters.0.iter().find(unnamed) {
        return Err((
            "pool.masters",
            format!("invalid URL {master:?}: it must start with http:// or https://"),
        ));
    }
    if let Masters::List(urls) = &parsed
        && let Some(url) = urls.iter().find(|url| !matches!(url.path(), "" | "/"))
    {
        return Err((
            "pool.masters",
            format!("invalid URL {url}: remove the path {}", url.path()),
        ));
    }
    if let (Masters::List(urls), Some(_)) = (&parsed, tls)
        && let Some(url) = urls.iter().find(|url| url.scheme() != "https")
    {
        return Err((
            "pool.tls",
            format!(
                "`tls` of pool {pool:?} needs an HTTPS master: write https:// instead of {url}"
            ),
        ));
    }
    if credential.is_some_and(|credential| {
        credential.principal.is_empty() || credential.principal.contains(':')
    }) {
        return Err((
            "pool.credential.principal",
            format!("the principal of pool {pool:?} is empty or contains a colon"),
        ));
    }
    if tls.is_some_and(|tls| tls.certificate.is_some() != tls.key.is_some()) {
        return Err((
            "pool.tls.key",
            format!("pool {pool:?} has only one of `certificate` and `key`: write both"),
        ));
    }
    Ok(())
}

impl CredentialFile {
    pub(super) fn resolve_paths(&mut self, resolve: impl Fn(&Path) -> PathBuf) {
        self.secret_file = resolve(&self.secret_file);
    }

    pub(crate) fn read(&self) -> Result<Credential, Problem> {
        let key = "pool.credential.secret_file";
        let secret = read_file(key, &self.secret_file)?;
        // Most editors add a line feed at the end of a file.
        let secret = secret.trim_end_matches(['\r', '\n']);
        if secret.is_empty() {
            let file = self.secret_file.display();
            let problem = format!("{file} is empty; write the secret of the principal into it");
            return Err((key, problem));
        }
        Ok(Credential {
            principal: self.principal.clone(),
            secret: Secret::from(secret),
        })
    }
}

impl MasterTls {
    pub(super) fn resolve_paths(&mut self, resolve: impl Fn(&Path) -> PathBuf) {
        for path in [&mut self.ca, &mut self.certificate, &mut self.key] {
            *path = path.as_deref().map(&resolve);
        }
    }

    /// The client certificate.
    pub(crate) fn certificate(&self) -> Option<&Path> {
        self.certificate.as_deref()
    }

    pub(crate) fn read(&self) -> Result<Tls, Problem> {
        let read = |path: &Option<PathBuf>, key| {
            let text = path.as_deref().map(|path| read_file(key, path));
            text.transpose()
        };
        let certificate = read(&self.certificate, "pool.tls.certificate")?;
        let key = read(&self.key, "pool.tls.key")?;
        let identity = certificate.zip(key);
        let tls = Tls {
            authority: read(&self.ca, "pool.tls.ca")?.map(String::into_bytes),
            identity: identity
                .map(|(certificate, key)| format!("{certificate}\n{key}").into_bytes()),
        };
        // Reports an invalid certificate at the start, instead of at each attempt to connect.
        http_client(Duration::from_secs(1), Some(&tls)).map_err(|error| {
            let key = match error {
                HttpClientError::Identity(_) => "pool.tls.certificate, pool.tls.key",
                _ => "pool.tls.ca",
            };
            (key, error.to_string())
        })?;
        Ok(tls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Serialize, Deserialize)]
    struct Pool {
        masters: MasterNames,
        #[serde(default)]
        encoding: PoolEncoding,
        credential: Option<CredentialFile>,
        tls: Option<MasterTls>,
    }

    fn problem(text: &str) -> String {
        let pool: Pool = match toml::from_str(text) {
            Ok(pool) => pool,
            Err(error) => return error.to_string(),
        };
        let Pool {
            masters,
            credential,
            tls,
            ..
        } = pool;
        match check("p", &masters, credential.as_ref(), tls.as_ref()) {
            Ok(()) => "none".to_owned(),
            Err((key, problem)) => format!("{key}: {problem}"),
        }
    }

    #[test]
    fn masters_accept_urls_or_a_zookeeper_path() {
        let pool: Pool = toml::from_str(r#"masters = "zk://a,b/mesos""#).unwrap();
        assert_eq!(pool.masters.0, ["zk://a,b/mesos"]);
        assert_eq!(pool.encoding, PoolEncoding::Protobuf);
        for good in [
            r#"masters = "zk://a,b/mesos""#,
            r#"masters = ["http://a:5050", "http://b:5050"]"#,
            "masters = [\"https://a:5050\"]\ntls = {}",
            "masters = \"zk://a/mesos\"\ntls = { ca = \"ca.pem\" }\nencoding = \"json\"",
        ] {
            assert_eq!(problem(good), "none", "{good}");
        }
    }

    #[test]
    fn errors_about_masters_name_the_key() {
        for (text, word) in [
            ("masters = []", "pool.masters"),
            ("masters = 3", "zk://host1"),
            (r#"masters = ["10.0.0.1:5050"]"#, "http://"),
            (
                r#"masters = ["http://a:5050/api/v1"]"#,
                "remove the path /api/v1",
            ),
            (r#"masters = ["zk://a/m", "http://b"]"#, "together with"),
            (r#"masters = "zk://a""#, "path"),
            ("masters = [\"http://a\"]\ntls = {}", "https://"),
            ("masters = [\"https://a\"]\ntls = { cert = \"x\" }", "cert"),
            (
                "masters = [\"https://a\"]\ntls = { certificate = \"x\" }",
                "pool.tls.key",
            ),
            (
                "masters = [\"http://a\"]\ncredential = { principal = \"x\" }",
                "secret_file",
            ),
            (
                "masters = [\"http://a\"]\ncredential = { principal = \"\", secret_file = \"x\" }",
                "pool.credential.principal",
            ),
            ("masters = [\"http://a\"]\nencoding = \"xml\"", "xml"),
            ("masters = [\"http://me:hush@a\"]", "pool.masters"),
        ] {
            let problem = problem(text);
            assert!(problem.contains(word), "{text}: {problem}");
        }
    }

    #[test]
    fn invalid_certificate_is_reported_when_it_is_read() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("text"), "no certificate\n").unwrap();
        let text = Some(folder.path().join("text"));
        let ca = MasterTls {
            ca: text.clone(),
            ..MasterTls::default()
        };
        let own = MasterTls {
            certificate: text.clone(),
            key: text,
            ..MasterTls::default()
        };
        for (tls, key) in [
            (ca, "pool.tls.ca"),
            (own, "pool.tls.certificate, pool.tls.key"),
        ] {
            let (found, problem) = tls.read().unwrap_err();
            assert_eq!(found, key, "{problem}");
        }
    }

    #[test]
    fn debug_output_hides_the_secret_of_a_credential() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("secret"), "hush\n").unwrap();
        let mut file = CredentialFile {
            principal: "meson".to_owned(),
            secret_file: "secret".into(),
        };
        file.resolve_paths(|path| folder.path().join(path));
        let credential = file.read().unwrap();
        assert_eq!(credential.secret.expose(), "hush");
        assert!(!format!("{credential:?}").contains("hush"));
        file.secret_file = folder.path().join("none");
        let (key, problem) = file.read().unwrap_err();
        assert_eq!(key, "pool.credential.secret_file", "{problem}");
    }
}
