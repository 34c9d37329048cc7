//! `mesonctl owner`: how owners are separated.

use std::collections::BTreeSet;

use meson_core::owner::Owner;
use meson_protocol::api::{OwnerSettingsView, SetOwner};
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::segment;
use crate::failure::Failure;
use crate::output::show;

#[derive(clap::Subcommand)]
pub(crate) enum OwnerCommand {
    /// List the owners that have other settings than the default ones.
    List,
    /// Change the settings of an owner. Those that you leave out stay as they are.
    #[command(group = clap::ArgGroup::new("settings").required(true).multiple(true))]
    Set {
        /// Owner name.
        name: String,
        /// Keep its data from the viewers and authors of other owners. Needs the role operator.
        #[arg(long, group = "settings", value_name = "true|false", num_args = 0..=1, default_missing_value = "true")]
        private: Option<bool>,
        /// Exchange signals and ends of runs only with the owners that it shares with. A private owner is always closed.
        #[arg(long, group = "settings", value_name = "true|false", num_args = 0..=1, default_missing_value = "true")]
        closed: Option<bool>,
        /// Owners that get its artifacts and files, and exchange events with it even if it is closed. Replaces the list; without a value, empties it.
        #[arg(long, group = "settings", value_name = "OWNER,OWNER…", num_args = 0..=1, value_delimiter = ',')]
        shares_with: Option<Vec<Owner>>,
        /// Keep the data of its new runs and uploads in these regions. Without a value, allows all regions. Needs the role operator.
        #[arg(long, group = "settings", value_name = "REGION,REGION…", num_args = 0..=1, default_missing_value = "")]
        residency: Option<meson_core::residency::Residency>,
    },
}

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
