//! `mesonctl limit`: limits that steps and runs share.

use meson_protocol::api::{LimitView, SetLimit, SlotHolder};
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::valid_name;
use crate::failure::Failure;
use crate::output::show;
use crate::output::table::Cell;

/// Limits per request.
const PAGE: usize = 200;
/// Holders that the table names.
const NAMED: usize = 3;

#[derive(clap::Subcommand)]
pub(crate) enum LimitCommand {
    /// Create a limit, or change its number of slots. Steps that have slots keep them.
    Set {
        /// Limit name.
        name: String,
        /// Number of slots. With 0, no step can take the limit.
        #[arg(value_name = "N", value_parser = clap::value_parser!(u32).range(0..=1000))]
        slots: u32,
    },
    /// List limits with the steps and runs that hold them.
    List,
    /// Delete a limit. Steps that need it wait until it is created again.
    Remove {
        /// Limit name.
        name: String,
    },
}

fn path(limit: &str) -> Result<String, Failure> {
    Ok(format!("/v1/limits/{}", valid_name(limit)?))
}

pub(crate) async fn run(command: LimitCommand, client: &Client, json: bool) -> Result<(), Failure> {
    match command {
        LimitCommand::List => {
            let limits = client
                .list("/v1/limits", &[], PAGE, usize::MAX)
                .await?
                .items;
            show::print(json, &limits, |limits| table(limits))
        }
        LimitCommand::Set { name, slots } => {
            let answer: Value = client.put_json(&path(&name)?, &SetLimit { slots }).await?;
            show::print(json, &answer, |_| format!("limit {name} is set to {slots}"))
        }
        LimitCommand::Remove { name } => {
            let answer: Value = client.delete(&path(&name)?).await?;
            show::print(json, &answer, |_| format!("limit {name} is deleted"))
        }
    }
}

fn table(limits: &[LimitView]) -> String {
    if limits.is_empty() {
        return "no limits; create one with `mesonctl limit set NAME N`".to_owned();
    }
    let mut table = show::table(&["LIMIT", "SLOTS", "USED", "WAITING", "HOLDERS"]);
    for limit in limits {
        let slots = limit.slots.map(|slots| slots.to_string());
        table.add_row([
            Cell::new(&limit.name),
            Cell::new(slots.unwrap_or_else(|| "missing".to_owned())),
            Cell::new(limit.used),
            Cell::new(limit.waiting.len()),
            Cell::new(holders(&limit.holders)),
        ]);
    }
    table.to_string()
}

fn holders(holders: &[SlotHolder]) -> String {
    let name = |holder: &SlotHolder| {
        let parts = [
            Some(&holder.run),
            holder.step.as_ref(),
            holder.iteration.as_ref(),
        ];
        let parts: Vec<&str> = parts.into_iter().flatten().map(String::as_str).collect();
        parts.join(" ")
    };
    let mut names: Vec<String> = holders.iter().take(NAMED).map(name).collect();
    if holders.len() > NAMED {
        names.push(format!("and {} more", holders.len() - NAMED));
    }
    names.join(", ")
}
