//! Access tokens of the HTTP API: create, list, revoke.

use std::path::Path;

use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::{CreateToken, Role, TokenView};
use meson_protocol::token::NamedToken;
use serde::Serialize;
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::valid_name;
use crate::args::{Lifetime, NewToken, TokenCommand};
use crate::clock;
use crate::failure::Failure;
use crate::output::show;

const LIFETIME: Lifetime = Lifetime::days(90);
/// Lifetime of tokens that are created from the cluster's secret. They are for the first steps and for
/// emergencies.
pub(crate) const OFFLINE_LIFETIME: Lifetime = Lifetime::days(1);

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
