//! `--dry-run` of `mesonctl retry` and of `mesonctl run --from`.

use meson_core::run::preview::{Fate, StepVerdict, Verdicts};
use meson_protocol::api::AskVerdicts;

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::failure::Failure;
use crate::output::show;

pub(crate) async fn ask(
    client: &Client,
    run: &str,
    ask: &AskVerdicts,
) -> Result<Verdicts, Failure> {
    let path = format!("{}/verdicts", run_path(run)?);
    client.post(&path, ask).await
}

pub(crate) fn show(verdicts: Verdicts, json: bool) -> Result<(), Failure> {
    show::print(json, &verdicts, |all| {
        let warnings = all.warnings.iter().map(|it| format!("warning: {it}"));
        let lines = all.steps.iter().map(line).chain(warnings);
        Vec::from_iter(lines).join("\n")
    })?;
    verdicts
        .refusal
        .map_or(Ok(()), |it| Err(Failure::input(it)))
}

fn line(verdict: &StepVerdict) -> String {
    let fate = match verdict.fate {
        Fate::Reused => "reused",
        Fate::Resumed => "continues from its checkpoint",
        Fate::Runs => "runs",
        Fate::Unknown => "not known yet",
    };
    let count = match verdict.count {
        1 => String::new(),
        count => format!(" ({count} times)"),
    };
    let joint = if verdict.reason.is_empty() { "" } else { ": " };
    format!("{}{count}: {fate}{joint}{}", verdict.step, verdict.reason)
}
