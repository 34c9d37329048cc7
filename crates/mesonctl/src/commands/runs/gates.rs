//! Signals, and steps that wait for a decision.

use std::collections::BTreeMap;

use meson_core::owner::Owner;
use meson_protocol::api::{ApprovalView, DecideApproval, Page, SendSignal, SignalSent, Verdict};
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::failure::Failure;
use crate::output::show;
use crate::output::table::Cell;

#[derive(clap::Args)]
pub(crate) struct SignalArgs {
    /// Signal name.
    pub(crate) name: String,
    /// Values of the signal. JSON values keep their type, everything else is text.
    #[arg(value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) values: Vec<(String, String)>,
    /// Owner that sends the signal. Default: the first owner of your token.
    #[arg(long)]
    pub(crate) owner: Option<Owner>,
}

#[derive(clap::Args)]
pub(crate) struct ApproveArgs {
    #[command(flatten)]
    pub(crate) step: Decided,
    /// One of the choices. Only needed if the step has several.
    #[arg(long)]
    pub(crate) choice: Option<String>,
}

/// The step of a decision.
#[derive(clap::Args)]
pub(crate) struct Decided {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    /// Step name.
    pub(crate) step: String,
    /// Iteration of a loop, like `3`, or `2-17` in nested loops.
    #[arg(long)]
    iteration: Option<String>,
    /// Why, for other users.
    #[arg(long, default_value = "")]
    note: String,
}

pub(crate) fn parameter(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write NAME=VALUE".to_owned()),
    }
}

/// Reads a value as JSON, or as text if it is not JSON.
pub(crate) fn value(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| Value::String(text.to_owned()))
}

/// Reads each value with [`value`].
pub(crate) fn values(given: &[(String, String)]) -> BTreeMap<String, Value> {
    let read = given.iter().map(|(name, text)| (name.clone(), value(text)));
    read.collect()
}

pub(crate) async fn signal(client: &Client, args: SignalArgs, json: bool) -> Result<(), Failure> {
    let request = SendSignal {
        // A repeated request sends no second signal.
        id: Some(format!("{:032x}", rand::random::<u128>())),
        values: values(&args.values),
        owner: args.owner,
    };
    let path = format!("/v1/signals/{}", valid_name(&args.name)?);
    let sent: SignalSent = client.post(&path, &request).await?;
    show::print(json, &sent, |sent| format!("signal {} is sent", sent.name))
}

pub(crate) async fn decide(
    client: &Client,
    step: Decided,
    verdict: Verdict,
    choice: Option<String>,
    json: bool,
) -> Result<(), Failure> {
    let request = DecideApproval {
        verdict,
        choice,
        note: step.note,
        iteration: step.iteration,
    };
    let Decided { run, step, .. } = step;
    let path = format!("{}/steps/{}/decision", run_path(&run)?, valid_name(&step)?);
    let answer: Value = match client.post(&path, &request).await {
        Err(refusal @ Failure::Input(_)) if request.iteration.is_none() => {
            let mut open = waiting(client).await.map(|it| it.items).unwrap_or_default();
            open.retain(|it| it.run.as_str() == run && it.step == step && it.iteration.is_some());
            // It chooses none of them, because a repeated command would decide a question that the user has not seen.
            return Err(match open.is_empty() {
                true => refusal,
                false => refusal.and(&format!(
                    "choose an open question with --iteration:\n{}",
                    table(&open)
                )),
            });
        }
        answer => answer?,
    };
    show::print(json, &answer, |_| match &request.choice {
        Some(choice) => format!("{step} of run {run} continues with {choice}"),
        None => format!("the decision about {step} of run {run} is stored"),
    })
}

async fn waiting(client: &Client) -> Result<Page<ApprovalView>, Failure> {
    client
        .get("/v1/approvals", &[("partial", "true".to_owned())])
        .await
}

pub(crate) async fn list(client: &Client, json: bool) -> Result<(), Failure> {
    let page = waiting(client).await?;
    show::print(json, &page, |page| table(&page.items))?;
    show::require_all_shards("approvals", &page.missing)
}

fn table(approvals: &[ApprovalView]) -> String {
    if approvals.is_empty() {
        return "no step waits for a decision".to_owned();
    }
    let mut table = show::table(&["RUN", "STEP", "ITERATION", "QUESTION", "CHOICES", "SINCE"]);
    for approval in approvals {
        table.add_row([
            Cell::new(&approval.run),
            Cell::new(&approval.step),
            Cell::new(approval.iteration.as_deref().unwrap_or_default()),
            Cell::new(&approval.message),
            Cell::new(approval.choices.join(", ")),
            Cell::new(&approval.since),
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn value_of_a_signal_is_json_or_text() {
        let read = ["3", "true", "[1]", "2026-11-01", "\"7\"", ""].map(value);
        let expected = [
            json!(3),
            json!(true),
            json!([1]),
            json!("2026-11-01"),
            json!("7"),
            json!(""),
        ];
        assert_eq!(read, expected);
    }

    #[test]
    fn parameter_needs_a_name_and_splits_at_first_equals_sign() {
        assert_eq!(parameter("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(parameter("a="), Ok(("a".to_owned(), String::new())));
        assert!(parameter("=b").is_err() && parameter("a").is_err());
    }
}
