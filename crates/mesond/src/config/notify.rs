//! `[notify.NAME]`: the targets of notifications.

use std::path::{Path, PathBuf};

use meson_protocol::notification::WebhookSecret;
use meson_protocol::token::Secret;
use serde::{Deserialize, Serialize};

/// A target of notifications about runs. Workflows refer to it with `notify = ["NAME"]`. Needs one of `webhook`,
/// `chat_file` and `command`. [Nodes compare it](../operations/nodes.md#change-a-setting).
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct NotifyTarget {
    /// URL for requests in the format of [Standard Webhooks](https://www.standardwebhooks.com).
    webhook: Option<String>,
    /// File that contains only the secret of the webhook: `whsec_` and at least 24 bytes in Base64.
    secret_file: Option<PathBuf>,
    /// File that contains only the URL of an incoming webhook of Slack, or of a chat with the same format. Everyone
    /// who knows this URL can write to the chat.
    chat_file: Option<PathBuf>,
    /// Program with its arguments. It is started without a shell, and reads the notification as JSON from its
    /// standard input.
    command: Vec<String>,
}

/// The address of a target, with its secret.
#[derive(Debug, Clone)]
pub(crate) enum Address {
    Webhook {
        url: String,
        secret: WebhookSecret,
    },
    Chat {
        url: Secret,
    },
    Command {
        program: String,
        arguments: Vec<String>,
    },
}

impl NotifyTarget {
    pub(super) fn resolve_paths(&mut self, resolve: impl Fn(&Path) -> PathBuf) {
        for path in [&mut self.secret_file, &mut self.chat_file] {
            *path = path.as_deref().map(&resolve);
        }
    }

    /// Reads the files of the target `name`. Returns the key and the problem of an invalid value.
    pub(crate) fn address(&self, name: &str) -> Result<Address, (&'static str, String)> {
        let wrong = |problem: &str| Err(("notify", format!("target {name:?} {problem}")));
        if !meson_core::ids::is_name(name) {
            return wrong("has an invalid name; use letters, digits, `_` and `-`");
        }
        match (
            &self.webhook,
            &self.secret_file,
            &self.chat_file,
            &self.command[..],
        ) {
            (Some(url), Some(file), None, []) => {
                check_url("notify.webhook", name, url)?;
                let secret = read("notify.secret_file", name, file)?.parse();
                let secret = secret.map_err(|error| {
                    (
                        "notify.secret_file",
                        format!("the secret of {name:?} is invalid: {error}"),
                    )
                })?;
                let url = url.clone();
                Ok(Address::Webhook { url, secret })
            }
            (Some(_), None, None, []) => wrong("has a webhook without a secret; add `secret_file`"),
            (None, None, Some(file), []) => {
                let url = read("notify.chat_file", name, file)?;
                check_url("notify.chat_file", name, &url)?;
                Ok(Address::Chat { url: url.into() })
            }
            (None, None, None, [program, arguments @ ..]) => Ok(Address::Command {
                program: program.clone(),
                arguments: arguments.to_vec(),
            }),
            _ => wrong("needs one of `webhook` with `secret_file`, `chat_file` and `command`"),
        }
    }
}

fn read(key: &'static str, name: &str, file: &Path) -> Result<String, (&'static str, String)> {
    match std::fs::read_to_string(file) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => {
            let file = file.display();
            Err((
                key,
                format!("cannot read {file} of target {name:?}: {error}"),
            ))
        }
    }
}

/// The error does not contain the URL, which may be secret.
fn check_url(key: &'static str, name: &str, url: &str) -> Result<(), (&'static str, String)> {
    match reqwest::Url::parse(url) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(()),
        _ => {
            let problem =
                format!("the URL of target {name:?} is invalid; it must start with https://");
            Err((key, problem))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_needs_exactly_one_address() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let secret = file("secret", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n");
        let chat = file("chat", "https://chat.example/hooks/T0/B0/x\n");
        let address = |text: &str| {
            let target: NotifyTarget = toml::from_str(text).unwrap();
            target.address("ml")
        };
        let webhook = format!("webhook = \"https://a.example\"\nsecret_file = {secret:?}");
        assert!(matches!(address(&webhook), Ok(Address::Webhook { .. })));
        let found = address(&format!("chat_file = {chat:?}")).unwrap();
        assert_eq!(format!("{found:?}"), "Chat { url: (secret) }");
        assert!(matches!(
            address("command = [\"page\"]"),
            Ok(Address::Command { .. })
        ));
        for (text, key, words) in [
            (String::new(), "notify", "needs one of"),
            (
                format!("{webhook}\ncommand = [\"page\"]"),
                "notify",
                "needs one of",
            ),
            (
                "webhook = \"https://a.example\"".to_owned(),
                "notify",
                "add `secret_file`",
            ),
            (
                format!("webhook = \"https://a.example\"\nsecret_file = {chat:?}"),
                "notify.secret_file",
                "openssl rand",
            ),
            (
                format!("chat_file = {secret:?}"),
                "notify.chat_file",
                "https://",
            ),
            (
                "chat_file = \"/missing\"".to_owned(),
                "notify.chat_file",
                "cannot read /missing",
            ),
        ] {
            let (found, problem) = address(&text).unwrap_err();
            assert_eq!(found, key, "{text}");
            assert!(problem.contains(words), "{problem}");
            assert!(!problem.contains("whsec_Mf"), "{problem}");
        }
    }
}
