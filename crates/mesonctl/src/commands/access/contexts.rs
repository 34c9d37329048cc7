//! Saved clusters: `mesonctl context …`. They are stored in a TOML file that only the user can read.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::api::client::Client;
use crate::api::connection::Target;
use crate::api::paths::{user_folder, valid_name};
use crate::commands::access::tokens::OFFLINE_LIFETIME;
use crate::failure::{Failure, from_toml};
use crate::output::show;

#[derive(clap::Subcommand)]
pub(crate) enum ContextCommand {
    /// Save --url, --ca and --token, or their environment variables, under a name. The first saved context
    /// becomes the current one.
    Add {
        /// Context name.
        name: String,
        /// Save an admin token for one day, created from the cluster's secret in this file.
        #[arg(long, value_name = "FILE")]
        secret: Option<PathBuf>,
    },
    /// Make a saved context the current one.
    Use {
        /// Context name.
        name: String,
    },
    /// List saved contexts. `*` marks the current one.
    List,
    /// Delete a saved context.
    Remove {
        /// Context name.
        name: String,
    },
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Contexts {
    /// Name of the current context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    #[serde(default, rename = "context")]
    all: BTreeMap<String, Target>,
}

/// Returns the path of the file with the saved contexts.
pub(crate) fn file(get: impl Fn(&str) -> Option<String>) -> PathBuf {
    user_folder(get, "XDG_CONFIG_HOME", ".config").join("meson/contexts.toml")
}

/// A context as it is printed, without its token.
#[derive(Debug, Serialize)]
struct ContextRow<'a> {
    name: &'a str,
    current: bool,
    urls: &'a [String],
    has_ca: bool,
    has_token: bool,
}

/// Runs `mesonctl context …`. `target` returns the cluster that the command line and the environment name.
pub(crate) fn run(
    command: ContextCommand,
    path: &Path,
    target: impl FnOnce() -> Result<Target, Failure>,
    json: bool,
) -> Result<(), Failure> {
    let mut contexts = Contexts::read(path)?;
    match command {
        ContextCommand::Add { name, secret } => {
            let mut target = target()?;
            target.check_listener()?;
            if let Some(file) = secret {
                target.token = Some(
                    crate::commands::access::tokens::from_secret(&file, OFFLINE_LIFETIME)?.token,
                );
            }
            // `Client::new` checks the URLs and the certificate.
            Client::new(&target, std::time::Duration::from_secs(1))?;
            contexts.add(&name, target)?;
        }
        ContextCommand::Use { name } => contexts.select(name)?,
        ContextCommand::Remove { name } => contexts.remove(&name)?,
        ContextCommand::List => return show::print(json, &contexts.rows(), |rows| table(rows)),
    }
    contexts.write(path)
}

impl Contexts {
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let refuse = |cause: &dyn std::fmt::Display| {
            let path = path.display();
            Failure::input(format!("cannot read the saved contexts in {path}: {cause}"))
        };
        let bytes = match std::fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(refuse(&error)),
        };
        let (text, _, false) = encoding_rs::UTF_8.decode(&bytes) else {
            return Err(refuse(
                &"it is not UTF-8 text; correct the file or delete it",
            ));
        };
        from_toml(&text).map_err(|it| refuse(&format!("{it}; correct the file or delete it")))
    }

    /// Writes the file with mode 0600, because it contains tokens.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Failure> {
        let write = || -> std::io::Result<()> {
            let folder = path.parent().unwrap_or(Path::new("."));
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(folder)?;
            let text = toml::to_string(self).map_err(std::io::Error::other)?;
            let mut file = tempfile::Builder::new()
                .permissions(Permissions::from_mode(0o600))
                .tempfile_in(folder)?;
            file.write_all(text.as_bytes())?;
            file.persist(path)?;
            Ok(())
        };
        write().map_err(|error| {
            let path = path.display();
            Failure::input(format!("cannot save the contexts to {path}: {error}"))
        })
    }

    /// Returns the context with this name, or the current one. `None`: no context is current.
    pub(crate) fn find(&self, name: Option<String>) -> Result<Option<(String, Target)>, Failure> {
        match name.as_ref().or(self.current.as_ref()) {
            Some(name) => Ok(Some((name.clone(), self.get(name)?.clone()))),
            None => Ok(None),
        }
    }

    pub(crate) fn named(&self, name: &str) -> Option<&Target> {
        self.all.get(name)
    }

    pub(crate) fn is_current(&self, name: &str) -> bool {
        self.current.as_deref() == Some(name)
    }

    /// Returns the name of the context with the URLs of `target`, or else an unused name that starts with its host.
    pub(crate) fn name_for(&self, target: &Target) -> String {
        if let Some((name, _)) = self.all.iter().find(|(_, it)| it.urls == target.urls) {
            return name.clone();
        }
        let url = target
            .urls
            .first()
            .and_then(|url| reqwest::Url::parse(url).ok());
        let host = url
            .as_ref()
            .and_then(|url| valid_name(url.host_str()?).ok());
        let host = host.unwrap_or("cluster");
        let mut name = host.to_owned();
        for number in 2.. {
            if !self.all.contains_key(&name) {
                break;
            }
            name = format!("{host}-{number}");
        }
        name
    }

    /// Adds or replaces a context. The first one becomes the current one.
    pub(crate) fn add(&mut self, name: &str, target: Target) -> Result<(), Failure> {
        valid_name(name)?;
        self.all.insert(name.to_owned(), target);
        self.current.get_or_insert_with(|| name.to_owned());
        Ok(())
    }

    fn select(&mut self, name: String) -> Result<(), Failure> {
        self.get(&name)?;
        self.current = Some(name);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Result<(), Failure> {
        self.get(name)?;
        self.all.remove(name);
        self.current.take_if(|current| current == name);
        Ok(())
    }

    fn get(&self, name: &str) -> Result<&Target, Failure> {
        self.all.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.all.keys().map(String::as_str).collect();
            let known = match known.is_empty() {
                true => "nothing is saved yet".to_owned(),
                false => format!("the saved contexts are {}", known.join(", ")),
            };
            Failure::input(format!(
                "unknown context {name:?}: {known}; add it with `mesonctl context add {name} --url URL`"
            ))
        })
    }

    fn rows(&self) -> Vec<ContextRow<'_>> {
        self.all
            .iter()
            .map(|(name, target)| ContextRow {
                name,
                current: self.current.as_ref() == Some(name),
                urls: &target.urls,
                has_ca: target.ca.is_some(),
                has_token: target.token.is_some(),
            })
            .collect()
    }
}

fn table(rows: &[ContextRow<'_>]) -> String {
    if rows.is_empty() {
        return "no saved contexts; add one with `mesonctl context add NAME --url URL`".to_owned();
    }
    let mut table = show::table(&["", "CONTEXT", "URL", "CA", "TOKEN"]);
    for row in rows {
        let yes = |yes: bool| if yes { "yes" } else { "" };
        table.add_row([
            if row.current { "*" } else { "" },
            row.name,
            &row.urls.join(", "),
            yes(row.has_ca),
            yes(row.has_token),
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(url: &str) -> Target {
        Target {
            urls: vec![url.to_owned()],
            ca: Some("-----BEGIN CERTIFICATE-----\n".to_owned()),
            token: Some("hush".to_owned()),
            ..Target::default()
        }
    }

    #[test]
    fn contexts_are_saved_in_a_private_file() {
        let folder = tempfile::tempdir().unwrap();
        let get =
            |name: &str| (name == "XDG_CONFIG_HOME").then(|| folder.path().display().to_string());
        let path = file(get);
        let mut contexts = Contexts::read(&path).unwrap();
        contexts.add("prod", target("https://a")).unwrap();
        contexts.add("test", target("https://b")).unwrap();
        contexts.write(&path).unwrap();
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let mut again = Contexts::read(&path).unwrap();
        assert_eq!(
            again.find(None).unwrap(),
            Some(("prod".to_owned(), target("https://a"))),
            "the first one is current"
        );
        again.select("test".to_owned()).unwrap();
        assert_eq!(
            again.find(None).unwrap(),
            Some(("test".to_owned(), target("https://b")))
        );
        assert_eq!(again.name_for(&target("https://a")), "prod");
        assert_eq!(again.name_for(&target("https://test:1")), "test-2");
        let text = table(&again.rows());
        assert!(
            text.contains("https://b") && !text.contains("hush"),
            "{text}"
        );
        again.remove("test").unwrap();
        assert_eq!(again.find(None).unwrap(), None);
        assert!(again.remove("test").is_err());
    }

    #[test]
    fn file_may_have_a_byte_order_mark() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("contexts.toml");
        let text = "\u{feff}current = \"a\"\r\n";
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [Vec::from(text), utf16] {
            std::fs::write(&path, bytes).unwrap();
            assert!(Contexts::read(&path).unwrap().is_current("a"));
        }
    }

    #[test]
    fn error_for_a_damaged_file_hides_its_secrets() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("contexts.toml");
        std::fs::write(&path, "[context.a]\nurls = []\ntoken = hush\n").unwrap();
        match Contexts::read(&path) {
            Err(Failure::Input(text)) => {
                assert!(
                    text.contains("contexts.toml: line 3") && !text.contains("hush"),
                    "{text}"
                );
            }
            other => panic!("expected Input, got {other:?}"),
        }
    }
}
