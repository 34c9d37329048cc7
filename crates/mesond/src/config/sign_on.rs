//! `[sign_on.NAME]`: providers of OpenID Connect.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use meson_core::owner::Owner;
use meson_core::units::Duration;
use meson_protocol::api::Role;
use meson_sign_on::{ClientOptions, ProviderOptions, Rule, check_url};
use serde::{Deserialize, Serialize};

use super::problem::{Problem, read_file};

const MAX_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3_600);

/// A provider of OpenID Connect, at which people or CI jobs [sign on](../operations/sign-on.md). Needs `client_id`
/// or `audience`. [Nodes compare it](../operations/nodes.md#change-a-setting).
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct SignOnProvider {
    /// URL of the provider, exactly as in the claim `iss` of its ID tokens.
    issuer: String,
    /// For people: the id under which Meson is registered at the provider.
    client_id: Option<String>,
    /// File that contains only the secret for `client_id`. Without it, Meson is a public client.
    client_secret_file: Option<PathBuf>,
    /// For people: the scopes to request in addition to `openid`.
    #[serde(default = "usual_scopes")]
    scopes: Vec<String>,
    /// For jobs: the claim `aud` that their ID tokens must have. Use a value that no other service accepts, like the
    /// URL of the cluster.
    audience: Option<String>,
    /// The claim that names the person or job in the audit log. If the claim is missing, `sub` is used.
    #[serde(default = "email")]
    name_claim: String,
    /// Lifetime of the resulting tokens, at most `"7d"`. Default: `"12h"` with `client_id`, otherwise `"1h"`.
    lifetime: Option<String>,
    /// File with the CA certificates for connections to the provider. Default: the authorities of this machine.
    ca: Option<PathBuf>,
    #[serde(rename = "rule", default)]
    rules: Vec<SignOnRule>,
}

/// Gives permissions to the people or jobs with certain claims. If several rules match, the highest role counts. If
/// none matches, the sign-on is refused.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct SignOnRule {
    /// Claims with their values, like `{ groups = "ml" }`. All must match. `*` stands for any text. If a claim is a
    /// list, one item must match.
    claims: BTreeMap<String, String>,
    /// `"viewer"`, `"author"`, `"operator"` or `"admin"`.
    #[cfg_attr(test, schemars(with = "String"))]
    role: Role,
    /// The owners of the token. An author needs at least one.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    owners: Vec<Owner>,
}

fn usual_scopes() -> Vec<String> {
    vec![email(), "profile".to_owned()]
}

fn email() -> String {
    "email".to_owned()
}

impl SignOnProvider {
    pub(super) fn resolve_paths(&mut self, resolve: impl Fn(&Path) -> PathBuf) {
        for path in [&mut self.client_secret_file, &mut self.ca] {
            *path = path.as_deref().map(&resolve);
        }
    }

    /// Checks the values of the provider `name`, and reads its files.
    pub(super) fn options(&self, name: &str) -> Result<ProviderOptions, Problem> {
        let options = self.read(name);
        options.map_err(|(key, problem)| (key, format!("provider {name:?}: {problem}")))
    }

    fn read(&self, name: &str) -> Result<ProviderOptions, Problem> {
        let wrong = |key, problem: &str| Err((key, problem.to_owned()));
        if !meson_core::ids::is_name(name) {
            return wrong("sign_on", "invalid name; use letters, digits, `_` and `-`");
        }
        check_url(&self.issuer).map_err(|problem| ("sign_on.issuer", problem))?;
        if self.client_id.is_none() && self.audience.is_none() {
            return wrong(
                "sign_on",
                "add `client_id` for people, or `audience` for jobs",
            );
        }
        if self.client_id.is_none() && self.client_secret_file.is_some() {
            return wrong(
                "sign_on.client_secret_file",
                "add `client_id`, or remove this key",
            );
        }
        if self.rules.is_empty() {
            return wrong(
                "sign_on.rule",
                &format!("each sign-on would be refused; add a [[sign_on.{name}.rule]]"),
            );
        }
        let secret = read(
            "sign_on.client_secret_file",
            self.client_secret_file.as_deref(),
        )?;
        let rules = self.rules.iter().zip(1..).map(|(rule, number)| {
            rule.read()
                .map_err(|problem| ("sign_on.rule", format!("rule {number} {problem}")))
        });
        Ok(ProviderOptions {
            name: name.to_owned(),
            issuer: self.issuer.clone(),
            ca: read("sign_on.ca", self.ca.as_deref())?.map(String::into_bytes),
            client: self.client_id.clone().map(|id| ClientOptions {
                id,
                secret: secret.map(|text| text.trim().into()),
                scopes: self.scopes.clone(),
            }),
            audience: self.audience.clone(),
            name_claim: self.name_claim.clone(),
            lifetime: self
                .lifetime()
                .map_err(|problem| ("sign_on.lifetime", problem))?,
            rules: rules.collect::<Result<_, _>>()?,
        })
    }

    fn lifetime(&self) -> Result<Duration, String> {
        let usual = if self.client_id.is_some() {
            "12h"
        } else {
            "1h"
        };
        let text = self.lifetime.as_deref().unwrap_or(usual);
        let lifetime = text
            .parse::<Duration>()
            .map_err(|error| error.to_string())?;
        if lifetime < Duration::from_secs(1) || lifetime > MAX_LIFETIME {
            return Err(format!("{text:?} is not between 1s and {MAX_LIFETIME}"));
        }
        Ok(lifetime)
    }
}

impl SignOnRule {
    fn read(&self) -> Result<Rule, &'static str> {
        if self.claims.is_empty() {
            return Err(
                "has no claims; to admit all users of the provider, write `claims = { sub = \"*\" }`",
            );
        }
        if self.role == Role::Author && self.owners.is_empty() {
            return Err("has the role author without owners; add `owners`");
        }
        if self
            .owners
            .iter()
            .any(|it| it.is_default() || it.len() > 256)
        {
            return Err("has an invalid owner; use 1 to 256 bytes");
        }
        Ok(Rule {
            claims: self.claims.clone(),
            role: self.role,
            owners: self.owners.clone(),
        })
    }
}

fn read(key: &'static str, file: Option<&Path>) -> Result<Option<String>, Problem> {
    file.map(|file| read_file(key, file)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_or_incomplete_provider_is_refused() {
        let valid = "issuer = 'https://a.example'\naudience = 'meson'\n\
            rule = [{ claims = { sub = 'a' }, role = 'author', owners = ['ml'] }]";
        let read = |text: &str| {
            toml::from_str::<SignOnProvider>(text)
                .unwrap()
                .options("ci")
        };
        assert_eq!(read(valid).unwrap().lifetime, Duration::from_secs(3_600));
        for (old, new, key, remedy) in [
            ("https", "http", "sign_on.issuer", "https://"),
            ("audience", "name_claim", "sign_on", "add `client_id`"),
            ("sub = 'a'", "", "sign_on.rule", "rule 1 has no claims"),
            ("'ml'", "", "sign_on.rule", "add `owners`"),
            ("rule", "#", "sign_on.rule", "[[sign_on.ci.rule]]"),
            ("rule", "lifetime = '8d'\nrule", "sign_on.lifetime", "7d"),
            (
                "rule",
                "ca = '/missing'\nrule",
                "sign_on.ca",
                "cannot read /missing",
            ),
        ] {
            let (found, problem) = read(&valid.replace(old, new)).unwrap_err();
            assert_eq!(found, key, "{problem}");
            assert!(problem.contains(remedy), "{problem}");
        }
    }
}
