//! `mesonctl owner`: how owners are separated.

use std::collections::BTreeSet;

use meson_core::owner::Owner;
use meson_protocol::api::{OwnerSettingsView, SetOwner};
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::segment;
use crate::args::OwnerCommand;
use crate::failure::Failure;
use crate::output::show;

pub(crate) async fn run(command: OwnerCommand, client: &Client, json: bool) -> Result<(), Failure> {
    match command {
        OwnerCommand::List => {
            let owners: Vec<OwnerSettingsView> = client.get("/v1/owners", &[]).await?;
            show::print(json, &owners, |owners| table(owners))
        }
        OwnerCommand::Set {
            name,
            private,
            closed,
            shares_with,
            residency,
        } => {
            let named = |names: Vec<Owner>| {
                names
                    .into_iter()
                    .filter(|it| !it.is_default())
                    .collect::<BTreeSet<_>>()
            };
            let request = SetOwner {
                private,
                closed,
                shares_with: shares_with.map(named),
                residency,
            };
            let path = format!("/v1/owners/{}", segment(&name)?);
            let answer: Value = client.put_json(&path, &request).await?;
            show::print(json, &answer, |_| {
                format!("the settings of owner {name} are changed")
            })
        }
    }
}

fn table(owners: &[OwnerSettingsView]) -> String {
    if owners.is_empty() {
        return "no owners with settings; change one with `mesonctl owner set NAME`".to_owned();
    }
    let mut table = show::table(&["OWNER", "PRIVATE", "CLOSED", "SHARES WITH", "RESIDENCY"]);
    for owner in owners {
        let yes = |yes: bool| if yes { "yes" } else { "" };
        let shared: Vec<&str> = owner.shares_with.iter().map(Owner::as_str).collect();
        table.add_row([
            &owner.name,
            yes(owner.private),
            yes(owner.closed || owner.private),
            &shared.join(", "),
            &owner.residency.to_string(),
        ]);
    }
    table.to_string()
}
