//! Access tokens of the HTTP API: create, list, revoke.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use meson_core::owner::Owner;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::{CreateToken, Role, TokenView};
use meson_protocol::token::NamedToken;
use serde::Serialize;
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::valid_name;
use crate::clock;
use crate::failure::Failure;
use crate::output::show;

const LIFETIME: Lifetime = Lifetime::days(90);
/// Lifetime of tokens that are created from the cluster's secret. They are for the first steps and for
/// emergencies.
pub(crate) const OFFLINE_LIFETIME: Lifetime = Lifetime::days(1);

#[derive(clap::Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token and print it. It cannot be shown again.
    Create(NewToken),
    /// List tokens.
    List {
        /// List the tokens that people and jobs got with a sign-on, instead of those that admins created.
        #[arg(long)]
        sign_on: bool,
    },
    /// Revoke a token immediately.
    Revoke {
        /// Token name.
        name: String,
    },
}

#[derive(clap::Args)]
pub(crate) struct NewToken {
    /// Permissions: viewer, author, operator or admin. Each role includes the ones before it.
    #[arg(long)]
    pub(crate) role: Role,
    /// Owner whose runs an author may submit, cancel and retry. If it is private, a viewer needs it too. Can be
    /// repeated. Runs without an owner get the first one.
    #[arg(long = "owner", value_name = "OWNER")]
    pub(crate) owners: Vec<Owner>,
    /// Lifetime: like `12h` or `90d`, or `never` [default: 90d; 1d with --secret].
    #[arg(long, value_name = "TIME")]
    pub(crate) expires: Option<Lifetime>,
    /// Name, for `token list` and the audit log. Default: the role and a random number.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Create an admin token from the cluster's secret in this file. Needs no running coordinator.
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(crate) secret: Option<PathBuf>,
}

const DAY_SECONDS: u64 = 86_400;

/// Lifetime of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    Never,
    Seconds(u64),
}

impl Lifetime {
    pub(crate) const fn days(days: u64) -> Self {
        Self::Seconds(days * DAY_SECONDS)
    }
}

impl FromStr for Lifetime {
    type Err = String;

    /// Accepts at most ten years.
    fn from_str(text: &str) -> Result<Self, String> {
        if text == "never" {
            return Ok(Self::Never);
        }
        let units = [("m", 60), ("h", 3_600), ("d", DAY_SECONDS)];
        let seconds = units.iter().find_map(|(unit, seconds)| {
            let number = text.strip_suffix(unit)?.parse::<u64>().ok()?;
            number
                .checked_mul(*seconds)
                .filter(|seconds| (1..=3650 * DAY_SECONDS).contains(seconds))
        });
        let invalid = || format!("invalid time {text:?}: write 30m, 12h, 90d or never");
        seconds.map(Self::Seconds).ok_or_else(invalid)
    }
}

/// The only output that contains the token itself.
#[derive(Serialize)]
pub(crate) struct CreatedToken {
    name: String,
    role: Role,
    pub(crate) token: String,
    expires_at: Option<String>,
}

pub(crate) async fn run(
    command: TokenCommand,
    client: impl FnOnce() -> Result<Client, Failure>,
    json: bool,
) -> Result<(), Failure> {
    match command {
        TokenCommand::Create(new) => {
            let created = match &new.secret {
                Some(file) => create_offline(file, &new)?,
                None => create(&client()?, &new).await?,
            };
            if !json {
                let until = created.expires_at.as_deref().unwrap_or("you revoke it");
                eprintln!(
                    "token {:?} with role {}, valid until {until}; it cannot be shown again:",
                    created.name, created.role
                );
            }
            show::print(json, &created, |created| created.token.clone())
        }
        TokenCommand::List { sign_on: true } => {
            let page = client()?
                .list("/v1/sign-on/tokens", &[], 1_000, usize::MAX)
                .await?;
            show::print(json, &page.items, |tokens| table(tokens))
        }
        TokenCommand::List { sign_on: false } => {
            let tokens: Vec<TokenView> = client()?.get("/v1/tokens", &[]).await?;
            show::print(json, &tokens, |tokens| table(tokens))
        }
        TokenCommand::Revoke { name } => {
            let path = format!("/v1/tokens/{}", valid_name(&name)?);
            client()?.delete::<Value>(&path).await.map(drop)
        }
    }
}

async fn create(client: &Client, new: &NewToken) -> Result<CreatedToken, Failure> {
    let name = new.name.clone();
    let name = name.unwrap_or_else(|| format!("{}-{:08x}", new.role, rand::random::<u32>()));
    let token = NamedToken::new(&name, rand::random()).map_err(Failure::input)?;
    let seconds = match new.expires.unwrap_or(LIFETIME) {
        Lifetime::Never => None,
        Lifetime::Seconds(seconds) => Some(seconds),
    };
    let request = CreateToken {
        role: new.role,
        owners: new.owners.clone(),
        expires_in_s: seconds,
        sha256: token.digest(),
    };
    let path = format!("/v1/tokens/{name}");
    let _: Value = client.put_json(&path, &request).await?;
    Ok(CreatedToken {
        name,
        role: new.role,
        token: token.text(),
        expires_at: seconds.map(|seconds| seconds_from_now(seconds).to_rfc3339()),
    })
}

/// Creates an admin token from the cluster's secret, without a coordinator.
fn create_offline(file: &Path, new: &NewToken) -> Result<CreatedToken, Failure> {
    if new.role != Role::Admin || new.name.is_some() || !new.owners.is_empty() {
        return Err(Failure::input(
            "--secret only creates admin tokens, without --name and --owner; use such a token to create \
             other tokens",
        ));
    }
    from_secret(file, new.expires.unwrap_or(OFFLINE_LIFETIME))
}

pub(crate) fn from_secret(file: &Path, lifetime: Lifetime) -> Result<CreatedToken, Failure> {
    let Lifetime::Seconds(seconds) = lifetime else {
        return Err(Failure::input(
            "a token from --secret must expire; write --expires 1d",
        ));
    };
    let secret = meson_protocol::secret::read(file);
    let secret = secret.map_err(|error| Failure::input(error.to_string()))?;
    let expires_at = seconds_from_now(seconds);
    let token = secret.offline_token(expires_at, rand::random());
    Ok(CreatedToken {
        name: token.name().to_owned(),
        role: Role::Admin,
        token: token.text(),
        expires_at: Some(expires_at.to_rfc3339()),
    })
}

/// Returns a time in whole seconds, because tokens store their expiry in seconds.
fn seconds_from_now(seconds: u64) -> Timestamp {
    let now = clock::timestamp().0 / 1_000;
    Timestamp(now * 1_000).after(Duration(seconds * 1_000))
}

fn table(tokens: &[TokenView]) -> String {
    let mut header = vec!["NAME", "ROLE", "OWNERS", "STATE", "CREATED", "EXPIRES"];
    if tokens.iter().any(|token| token.identity.is_some()) {
        header.extend(["PERSON", "PROVIDER"]);
    }
    let mut rows = show::table(&header);
    for token in tokens {
        let expires = token.expires_at.clone();
        let mut row = vec![
            token.name.clone(),
            token.role.to_string(),
            token.owners.join(", "),
            token.state.clone(),
            token.created_at.clone(),
            expires.unwrap_or_else(|| "never".to_owned()),
        ];
        row.extend(
            token
                .identity
                .iter()
                .flat_map(|it| [it.person.clone(), it.provider.clone()]),
        );
        rows.add_row(row);
    }
    rows.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetimes_need_a_unit() {
        let read = |text: &str| text.parse::<Lifetime>();
        assert_eq!(read("90d"), Ok(Lifetime::days(90)));
        assert_eq!(read("12h"), Ok(Lifetime::Seconds(43_200)));
        assert_eq!(read("never"), Ok(Lifetime::Never));
        for wrong in ["", "d", "90", "0d", "-1d", "99999999999999999d", "3 d"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
