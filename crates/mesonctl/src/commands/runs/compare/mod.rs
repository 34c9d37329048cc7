//! `mesonctl compare`: the parameters, results, curves and code of two runs.

mod differences;
mod side;

use std::path::Path;

use serde::Serialize;

use self::differences::Kind;
use self::side::Side;
use super::training;
use crate::api::client::Client;
use crate::commands::code_diff::{self, Files};
use crate::failure::Failure;
use crate::output::show;

const SIDES: [&str; 2] = ["A", "B"];
/// Meson adds these to a bundle. `.meson-modules` has code of the user.
const INTERNAL: [&str; 5] = [
    ".meson-calls",
    ".meson-path",
    ".meson-unsent",
    ".meson-unsent.json",
    ".meson-unsent-named",
];

#[derive(clap::Args)]
pub(crate) struct CompareArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    run: String,
    /// The other run. Without it, RUN is compared with the run of its workflow before it.
    other: Option<String>,
    /// Also show equal values, and the differences of the compiled workflows.
    #[arg(long, short)]
    verbose: bool,
}

#[derive(Serialize)]
struct Comparison {
    runs: [Side; 2],
    /// A unified diff of the files that the runs have sent.
    diff: String,
    definition_diff: String,
    /// Why the code may differ in more than the diff.
    not_compared: Vec<String>,
}

pub(crate) async fn print(client: &Client, args: CompareArgs, json: bool) -> Result<(), Failure> {
    let named = Side::read(client, &args.run).await?;
    let runs = match &args.other {
        Some(other) => [named, Side::read(client, other).await?],
        None => [
            Side::read(client, &named.before(client).await?).await?,
            named,
        ],
    };
    let labels = SIDES.map(str::to_owned);
    let [a, b] = &runs;
    let mut not_compared = Vec::from_iter(in_place(&runs));
    let diff = diff(client, &runs, &labels)
        .await
        .unwrap_or_else(|failure| {
            not_compared.push(failure.reason().to_owned());
            String::new()
        });
    let comparison = Comparison {
        diff,
        definition_diff: code_diff::of_definitions([&a.definition, &b.definition], &labels)?,
        not_compared,
        runs,
    };
    show::print(json, &comparison, |it| it.text(args.verbose))
}

async fn diff(client: &Client, runs: &[Side; 2], labels: &[String; 2]) -> Result<String, Failure> {
    let [a, b] = runs.each_ref().map(|it| it.detail.run.bundle.as_deref());
    // All files of the other run would look new or removed.
    if a == b || runs.iter().any(Side::lacks_code) {
        return Ok(String::new());
    }
    let read = |digest, run: &Side| Files::read(client, digest, ("run", run.id.clone()));
    let files = [read(a, &runs[0]).await?, read(b, &runs[1]).await?];
    let is_own = |path: &Path| !INTERNAL.iter().any(|it| path.starts_with(it));
    code_diff::of_files(&files, labels, is_own)
}

/// Describes the code of runs in place, which can change until the end of a run.
fn in_place(runs: &[Side; 2]) -> Option<String> {
    let who = match runs.each_ref().map(Side::is_in_place) {
        [false, false] => return None,
        [true, true] => "both runs have".to_owned(),
        [_, is_second] => format!("{} has", SIDES[usize::from(is_second)]),
    };
    let digests = runs.each_ref().map(Side::code_digest);
    let known = match digests {
        [Some(a), Some(b)] if a != b => "; the code has changed between them",
        [Some(_), Some(_)] => "; the files that git tracks or that the command names were equal",
        _ => "",
    };
    let stored = match runs.iter().any(Side::lacks_code) {
        true => "only with --keep-code",
        false => "as it was at the submission",
    };
    Some(format!(
        "{who} used the real folder, which is stored {stored}{known}"
    ))
}

impl Comparison {
    fn text(&self, verbose: bool) -> String {
        let runs = SIDES.iter().zip(&self.runs);
        let runs = runs.map(|(side, it)| format!("{side}: {} ({})", it.id, it.state));
        let each = self.runs.each_ref();
        let mut parts = vec![
            Vec::from_iter(runs).join("\n"),
            differences::text(Kind::Parameter, each.map(|it| &it.parameters), verbose),
            differences::text(Kind::Setting, each.map(|it| &it.settings), verbose),
            differences::text(Kind::Result, each.map(|it| &it.results), verbose),
        ];
        for (side, run) in SIDES.iter().zip(each) {
            let loops = run.large_loops.iter();
            parts.extend(loops.map(|it| {
                format!("the results of {it} in {side} are not compared: the loop is too large")
            }));
        }
        parts.push(training::compared(SIDES, each.map(|it| &it.curves[..])));
        parts.push(self.diff.trim_end_matches('\n').to_owned());
        if self.diff.is_empty() && self.not_compared.is_empty() {
            parts.push("the runs have the same code".to_owned());
        }
        let gaps = self.not_compared.iter();
        parts.extend(gaps.map(|it| format!("not all code is compared: {it}")));
        if verbose {
            parts.push(self.definition_diff.clone());
        } else if !self.definition_diff.is_empty() {
            parts.push("--verbose shows all differences of their steps, such as resources".into());
        }
        parts.retain(|it| !it.is_empty());
        parts.join("\n\n")
    }
}
