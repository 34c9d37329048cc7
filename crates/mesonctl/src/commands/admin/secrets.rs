//! `mesonctl secret`: sets, lists and removes secrets. A value is never an argument, because other users of the
//! machine can see arguments.

use std::io::{IsTerminal, Read};

use console::Term;
use meson_core::owner::Owner;
use meson_protocol::api::{SecretView, SetSecret};
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::valid_name;
use crate::failure::Failure;
use crate::output::show;

/// Maximum number of bytes to read. The coordinator refuses values of this size.
const MAX_BYTES: u64 = 1 << 20;

#[derive(clap::Subcommand)]
pub(crate) enum SecretCommand {
    /// Set the value of a secret, from standard input or a prompt. The next attempts get the new value.
    Set {
        /// Secret name.
        name: String,
        /// Owner of the steps that may use the secret. With "", all steps may. Default: the first owner of
        /// your token, or all steps if it has none.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// List secrets, without their values.
    List,
    /// Remove a secret. Steps that use it fail from now on.
    Remove {
        /// Secret name.
        name: String,
    },
}

pub(crate) async fn run(
    command: SecretCommand,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    match command {
        SecretCommand::Set { name, owner } => {
            let path = path(&name)?;
            let value = read_value(&name)?.into();
            let request = SetSecret { value, owner };
            let response: Value = client.put_json(&path, &request).await?;
            show::print(json, &response, |_| format!("secret {name} is set"))
        }
        SecretCommand::List => {
            let secrets: Vec<SecretView> = client.get("/v1/secrets", &[]).await?;
            show::print(json, &secrets, |secrets| table(secrets))
        }
        SecretCommand::Remove { name } => {
            let response: Value = client.delete(&path(&name)?).await?;
            show::print(json, &response, |_| format!("secret {name} is removed"))
        }
    }
}

fn path(name: &str) -> Result<String, Failure> {
    Ok(format!("/v1/secrets/{}", valid_name(name)?))
}

/// Reads a value from standard input. In a terminal, asks for it and does not show it.
fn read_value(name: &str) -> Result<String, Failure> {
    let failed = |error| Failure::input(format!("cannot read the value: {error}"));
    let stdin = std::io::stdin();
    if stdin.is_terminal() {
        eprint!("value of {name}: ");
        return Term::stderr().read_secure_line().map_err(failed);
    }
    let mut bytes = Vec::new();
    let mut input = stdin.lock().take(MAX_BYTES);
    input.read_to_end(&mut bytes).map_err(failed)?;
    let value = String::from_utf8(bytes).map_err(|_| {
        Failure::input("the value is not text; encode it, for example with `base64`")
    })?;
    Ok(without_line_break(value))
}

/// Removes the line break that `echo` adds to a value. In a value with several lines, such as a key, the last
/// line break may be important.
fn without_line_break(value: String) -> String {
    match value.strip_suffix('\n') {
        Some(line) if !line.contains('\n') => line.trim_end_matches('\r').to_owned(),
        _ => value,
    }
}

fn table(secrets: &[SecretView]) -> String {
    if secrets.is_empty() {
        return "no secrets; set one with `mesonctl secret set NAME`".to_owned();
    }
    let mut table = show::table(&["SECRET", "OWNER", "SET", "BY"]);
    for secret in secrets {
        let owner = match secret.owner.as_str() {
            "" => "(all)",
            owner => owner,
        };
        table.add_row([&*secret.name, owner, &secret.set_at, &secret.set_by]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_line_loses_its_line_break() {
        for (input, value) in [
            ("hunter2\n", "hunter2"),
            ("hunter2\r\n", "hunter2"),
            ("hunter2", "hunter2"),
            ("a\nb\n", "a\nb\n"),
            ("hunter2\n\n", "hunter2\n\n"),
        ] {
            assert_eq!(without_line_break(input.to_owned()), value);
        }
    }
}
