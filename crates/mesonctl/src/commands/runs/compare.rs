//! `mesonctl compare`: the parameters, results, curves and code of two runs.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::definition::Definition;
use meson_core::expression::ArtifactRef;
use meson_protocol::api::{CurveView, Page, RunCurves, RunDetail, RunScores, RunSummary};
use serde::Serialize;
use serde_json::Value;

use super::run_names::{Purpose, resolve};
use super::{results, training};
use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::commands::code_diff::{self, Files};
use crate::failure::Failure;
use crate::output::{show, values};

const SIDES: [&str; 2] = ["A", "B"];
/// The tag with a digest of the code of a command that runs in place.
const CODE_DIGEST: &str = "code_digest";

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

/// What the comparison shows of one run.
#[derive(Serialize)]
struct Side {
    id: String,
    state: String,
    parameters: BTreeMap<String, Value>,
    results: BTreeMap<String, Value>,
    /// In a loop, only those of the iteration that has the scores of the run.
    curves: Vec<CurveView>,
    #[serde(skip)]
    detail: RunDetail,
    #[serde(skip)]
    definition: Definition,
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
    let lacks_files = |it: &Side| it.is_in_place() && it.detail.run.bundle.is_none();
    if a == b || runs.iter().any(lacks_files) {
        return Ok(String::new());
    }
    let read = |digest, run: &Side| Files::read(client, digest, ("run", run.id.clone()));
    let files = [read(a, &runs[0]).await?, read(b, &runs[1]).await?];
    code_diff::of_files(&files, labels)
}

/// Describes the code of runs in place, which can change until the end of a run.
fn in_place(runs: &[Side; 2]) -> Option<String> {
    let who = match runs.each_ref().map(Side::is_in_place) {
        [false, false] => return None,
        [true, true] => "both runs have".to_owned(),
        [_, is_second] => format!("{} has", SIDES[usize::from(is_second)]),
    };
    let digests = runs
        .each_ref()
        .map(|it| it.detail.run.tags.get(CODE_DIGEST));
    let known = match digests {
        [Some(a), Some(b)] if a != b => "; the code has changed between them",
        [Some(_), Some(_)] => "; the files that git tracks or that the command names were equal",
        _ => "",
    };
    Some(format!(
        "{who} used the real folder, which is stored only with --keep-code{known}"
    ))
}

impl Side {
    async fn read(client: &Client, name: &str) -> Result<Self, Failure> {
        let id = resolve(client, name, Purpose::Read).await?;
        let path = run_path(&id)?;
        let detail: RunDetail = client.get(&path, &[]).await?;
        let scores: RunScores = client.get(&format!("{path}/scores"), &[]).await?;
        if let Some(missing) = &scores.missing {
            eprintln!("warning: {missing}");
        }
        for step in &scores.omitted {
            eprintln!("note: step {step} has no single curve; see `mesonctl metrics {id}`");
        }
        let mut curves = Vec::new();
        let logging = scores.scores.iter().map(|it| (&it.step, &it.iteration));
        for (step, iteration) in BTreeSet::from_iter(logging) {
            let mut query = vec![("step", step.clone())];
            query.extend((!iteration.is_empty()).then(|| ("iterations", iteration.clone())));
            let found: RunCurves = client.get(&format!("{path}/curves"), &query).await?;
            curves.extend(found.curves);
        }
        Ok(Self {
            id,
            state: detail.run.state.clone(),
            parameters: results::flat(&scores.settings),
            results: results::all(&detail.run.steps),
            curves,
            definition: client.get(&format!("{path}/definition"), &[]).await?,
            detail,
        })
    }

    /// Returns the id of the run of the same workflow that has started before this one.
    async fn before(&self, client: &Client) -> Result<String, Failure> {
        let run = &self.detail.run;
        let start = run.started_at.as_ref().unwrap_or(&run.created_at);
        let query = [
            ("workflow", run.workflow.clone()),
            ("where", format!("started_at < '{start}'")),
            ("limit", "1".to_owned()),
        ];
        let mut page: Page<RunSummary> = client.get("/v1/runs", &query).await?;
        // A request searches only a part of a long history.
        while let Some(next) = page.next.take().filter(|_| page.items.is_empty()) {
            let query = [&query[..], &[("after", next)]].concat();
            page = client.get("/v1/runs", &query).await?;
        }
        show::warn_missing_shards("runs", &page.missing);
        let found = page.items.first().map(|it| it.id.to_string());
        found.ok_or_else(|| {
            Failure::input(format!(
                "cannot compare {}: workflow {} has no earlier run; name a second run",
                self.id, run.workflow
            ))
        })
    }

    /// See `is_in_place` in `sdk/python/src/meson/_graph/workdir.py`.
    fn is_in_place(&self) -> bool {
        let text = serde_json::to_string(&self.definition).unwrap_or_default();
        self.detail.run.tags.contains_key(CODE_DIGEST) || text.contains(r#"\"in_place\": {"#)
    }
}

impl Comparison {
    fn text(&self, verbose: bool) -> String {
        let runs = SIDES.iter().zip(&self.runs);
        let runs = runs.map(|(side, it)| format!("{side}: {} ({})", it.id, it.state));
        let each = self.runs.each_ref();
        let mut parts = vec![
            Vec::from_iter(runs).join("\n"),
            differences("parameter", each.map(|it| &it.parameters), verbose),
            differences("result", each.map(|it| &it.results), verbose),
            training::compared(SIDES, each.map(|it| &it.curves[..])),
            self.diff.trim_end().to_owned(),
        ];
        if self.diff.is_empty() && self.not_compared.is_empty() {
            parts.push("the runs have the same files".to_owned());
        }
        let gaps = self.not_compared.iter();
        parts.extend(gaps.map(|it| format!("not all code is compared: {it}")));
        if verbose {
            parts.push(self.definition_diff.clone());
        } else if !self.definition_diff.is_empty() {
            parts.push("the commands or options of their steps differ; --verbose shows how".into());
        }
        parts.retain(|it| !it.is_empty());
        parts.join("\n\n")
    }
}

/// Returns a table of the values that differ, or of `all`. It is empty if neither run has a value.
fn differences(kind: &str, [a, b]: [&BTreeMap<String, Value>; 2], all: bool) -> String {
    let mut names = BTreeSet::from_iter(a.keys().chain(b.keys()));
    // Names with `$` are details, such as the number of a signal.
    names.retain(|it| !it.contains(".$"));
    if names.is_empty() {
        return String::new();
    }
    names.retain(|it| all || a.get(*it) != b.get(*it));
    if names.is_empty() {
        return format!("the runs have the same {kind}s");
    }
    let mut table = show::table(&[&kind.to_uppercase(), SIDES[0], SIDES[1]]);
    for name in names {
        let [a, b] = cells([a.get(name), b.get(name)]);
        table.add_row([name.clone(), a, b]);
    }
    table.to_string()
}

/// Returns the short forms of two values, unless these would hide that they differ.
fn cells(pair: [Option<&Value>; 2]) -> [String; 2] {
    let show = |exact: bool| {
        pair.map(
            |value| match (value, value.and_then(ArtifactRef::from_value)) {
                (None, _) => "-".to_owned(),
                (Some(value), Some(file)) if exact => {
                    format!("{} {:.15}", values::text(value, true), file.digest)
                }
                (Some(value), _) => values::text(value, exact),
            },
        )
    };
    let short = show(false);
    match short[0] == short[1] && pair[0] != pair[1] {
        true => show(true),
        false => short,
    }
}
