//! `mesonctl runs` with settings, metrics and results, and the same figures for a version of an artifact.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt};
use meson_protocol::api::{Page, RunDetail, RunScores, RunSummary, ScoreView};
use serde::Serialize;
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::commands::runs::results::{self, flat};
use crate::commands::runs::{self, RunFilter};
use crate::failure::Failure;
use crate::output::table::Cell;
use crate::output::{show, values};

/// A ranking covers this many of the newest runs, unless `--limit` is higher.
const RANKED: usize = 1_000;
/// Number of runs that are read at the same time.
const PARALLEL: usize = 16;
/// The setting with the command line of `mesonctl run -- COMMAND`.
const COMMAND: &str = "command";
/// After a name, this selects the returned number if the step also logs a metric with that name.
const RESULT: &str = " (result)";
/// Number of returned numbers that an error names.
const NAMED: usize = 20;

#[derive(clap::Args)]
pub(crate) struct Ranking {
    /// Show the last value of each logged metric, and the parameters that differ.
    #[arg(long)]
    pub(crate) metrics: bool,
    /// Rank the runs by the lowest value of a logged metric like `val/loss`, or of a returned number like `evaluate.mae`.
    #[arg(long, value_name = "METRIC", group = "rank")]
    pub(crate) lowest: Option<String>,
    /// Rank the runs by the highest value of a logged metric or a returned number.
    #[arg(long, value_name = "METRIC", group = "rank")]
    pub(crate) highest: Option<String>,
    /// Rank by the last value of the metric, instead of its best one.
    #[arg(long, requires = "rank")]
    pub(crate) last: bool,
}

#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    run: RunSummary,
    #[serde(flatten)]
    figures: RunScores,
    /// The returned numbers. They are read only if no logged metric has the name to rank by.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    results: BTreeMap<String, f64>,
}

impl Row {
    /// Returns the scores with a name like `loss` or `train.loss`.
    fn logged(&self, name: &str) -> Vec<ScoreView> {
        let all = self.figures.scores.iter();
        all.filter(|it| it.name == name || full_name(it) == name)
            .cloned()
            .collect()
    }

    /// Also accepts the other columns of Python's table: `loss.min`, `loss.max` and returned numbers.
    fn named(&self, name: &str) -> Vec<ScoreView> {
        let logged = self.logged(name);
        if !logged.is_empty() {
            return logged;
        }
        let constant = |value| ScoreView {
            step: String::new(),
            iteration: String::new(),
            name: name.to_owned(),
            last: value,
            min: value,
            max: value,
        };
        if let Some(value) = self.results.get(name.trim_end_matches(RESULT)) {
            return vec![constant(Some(*value).filter(|it| !it.is_nan()))];
        }
        let Some((metric, end @ ("min" | "max"))) = name.rsplit_once('.') else {
            return Vec::new();
        };
        let extreme = |it: &ScoreView| constant(if end == "min" { it.min } else { it.max });
        self.logged(metric).iter().map(extreme).collect()
    }

    async fn read_results(&mut self, client: &Client) -> Result<(), Failure> {
        self.results = self.returned(client).await?;
        Ok(())
    }

    async fn returned(&self, client: &Client) -> Result<BTreeMap<String, f64>, Failure> {
        match client
            .get::<RunDetail>(&run_path(self.run.id.as_str())?, &[])
            .await
        {
            // The run may have been deleted since the list was read.
            Err(Failure::Input(_)) => Ok(BTreeMap::new()),
            detail => Ok(results::numbers(&detail?.run.steps)),
        }
    }
}

impl Ranking {
    pub(crate) fn is_wanted(&self) -> bool {
        self.metrics || self.metric().is_some()
    }

    fn metric(&self) -> Option<&str> {
        self.lowest.as_deref().or(self.highest.as_deref())
    }

    fn best(&self, score: &ScoreView) -> Option<f64> {
        if self.lowest.is_some() {
            score.min
        } else {
            score.max
        }
    }

    pub(crate) async fn print(
        &self,
        client: &Client,
        filter: &RunFilter,
        limit: usize,
        json: bool,
    ) -> Result<(), Failure> {
        let covered = self.metric().map_or(limit, |_| limit.max(RANKED));
        let Page {
            items,
            mut next,
            missing,
        } = runs::list(client, filter, covered, true).await?;
        let rows = futures::stream::iter(items).map(|run| read(client, run));
        let mut items: Vec<Row> = rows.buffered(PARALLEL).try_collect().await?;
        let loops = BTreeSet::from_iter(items.iter().flat_map(|it| &it.figures.omitted));
        for step in loops {
            eprintln!(
                "note: step {step} has no single score in some runs; `mesonctl metrics RUN` shows its iterations"
            );
        }
        if let Some(metric) = self.metric().filter(|_| !items.is_empty()) {
            if next.take().is_some() {
                eprintln!(
                    "warning: the ranking covers the newest {covered} runs; narrow it with --workflow or --where"
                );
            }
            if items.iter().all(|it| it.logged(metric).is_empty()) {
                let reads = futures::stream::iter(&mut items).map(|it| it.read_results(client));
                reads.buffered(PARALLEL).try_collect::<()>().await?;
                add_short_name(&mut items, metric)?;
            }
            self.sort(&mut items, metric)?;
            warn_if_also_returned(client, &items[..limit.min(items.len())], metric).await?;
        }
        let settings = Vec::from_iter(items.iter().map(|it| flat(&it.figures.settings)));
        items.truncate(limit);
        let page = Page {
            items,
            next,
            missing,
        };
        show::print(json, &page, |page| self.table(&page.items, &settings))?;
        show::require_all_shards("runs", &page.missing)
    }

    /// Puts the best run first. Runs without a finite value are last.
    fn sort(&self, rows: &mut [Row], metric: &str) -> Result<(), Failure> {
        let problem = match rows.iter().map(|it| it.named(metric).len()).max() {
            Some(1) => None,
            Some(0) | None => Some("none of these runs has a score with this name"),
            Some(_) => Some("several steps log it"),
        };
        if let Some(problem) = problem {
            let results = BTreeSet::from_iter(rows.iter().flat_map(|it| it.results.keys()));
            let results = results.into_iter().take(NAMED).map(|name| {
                match rows.iter().all(|it| it.logged(name).is_empty()) {
                    true => name.clone(),
                    false => format!("{name}{RESULT}"),
                }
            });
            let names = Vec::from_iter(
                names(rows)
                    .into_iter()
                    .chain(results)
                    .map(|it| format!("{it:?}")),
            );
            let remedy = match names.is_empty() {
                true => {
                    "log it with meson.log(step=0, loss=0.4), or return it from a step".to_owned()
                }
                false => format!("use one of {}", names.join(", ")),
            };
            return Err(Failure::input(format!(
                "cannot rank by {metric:?}: {problem}; {remedy}"
            )));
        }
        let value = |row: &Row| {
            let score = row.named(metric).pop()?;
            if self.last {
                score.last
            } else {
                self.best(&score)
            }
        };
        rows.sort_by(|a, b| order(value(a), value(b), self.lowest.is_some()));
        Ok(())
    }

    /// `settings` has those of the rows, and then those of the worse runs. A value that all good runs share is of interest.
    fn table(&self, rows: &[Row], settings: &[BTreeMap<String, Value>]) -> String {
        if rows.is_empty() {
            return "no runs".to_owned();
        }
        let mut others = if self.metrics {
            names(rows)
        } else {
            BTreeSet::new()
        };
        others.retain(|it| Some(it.as_str()) != self.metric());
        let mut titles = vec!["RUN", "STATE"];
        if self.metric().is_some() {
            titles.extend([
                if self.lowest.is_some() {
                    "LOWEST"
                } else {
                    "HIGHEST"
                },
                "LAST",
            ]);
        }
        titles.extend(others.iter().map(String::as_str));
        titles.push("PARAMETERS");
        let mut table = show::table(&titles);
        for (row, own) in rows.iter().zip(settings) {
            let cell = |name: &str, is_best: bool| {
                let value = row
                    .named(name)
                    .pop()
                    .map(|it| if is_best { self.best(&it) } else { it.last });
                Cell::new(value.map(values::metric).unwrap_or_default())
            };
            let mut cells = vec![
                Cell::new(&row.run.id),
                show::state_cell(&row.run.state, &row.run.state),
            ];
            if let Some(metric) = self.metric() {
                cells.extend([cell(metric, true), cell(metric, false)]);
            }
            cells.extend(others.iter().map(|name| cell(name, false)));
            let mut own = own.clone();
            own.retain(|name, value| {
                settings.len() == 1 || settings.iter().any(|it| it.get(name) != Some(&*value))
            });
            let flags = own_flags(&own, settings);
            own.retain(|name, _| name != COMMAND || flags.is_empty());
            cells.push(Cell::new(
                format!("{flags} {}", values::outputs(&own, false)).trim(),
            ));
            table.add_row(cells);
        }
        table.to_string()
    }
}

/// In Python's table, a name like `fit.loss` means the returned number. Here, the logged metric comes first.
async fn warn_if_also_returned(client: &Client, rows: &[Row], name: &str) -> Result<(), Failure> {
    let logs_it = |row: &&Row| row.figures.scores.iter().any(|it| full_name(it) == name);
    for row in rows.iter().filter(logs_it) {
        if row.returned(client).await?.contains_key(name) {
            eprintln!(
                "warning: the ranking uses the logged {name}; to rank by the returned number, write \"{name}{RESULT}\""
            );
            break;
        }
    }
    Ok(())
}

/// Lets a name like `r2` stand for `evaluate.r2`. Fails if it could also mean other numbers.
fn add_short_name(rows: &mut [Row], name: &str) -> Result<(), Failure> {
    let all = rows.iter().flat_map(|it| it.results.keys());
    let fits = |full: &&String| full.split_once('.').is_some_and(|it| it.1 == name);
    let found = Vec::from_iter(BTreeSet::from_iter(all.filter(fits).cloned()));
    let is_unknown = rows.iter().all(|it| it.named(name).is_empty());
    let Some(full) = found.first().filter(|_| is_unknown) else {
        return Ok(());
    };
    // A workflow often returns the number of a step again.
    let column = |key: &String| {
        Vec::from_iter(
            rows.iter()
                .map(|it| it.results.get(key).map(|it| it.to_bits())),
        )
    };
    if found.iter().any(|it| column(it) != column(full)) {
        return Err(Failure::input(format!(
            "cannot rank by {name:?}: several steps return it; use one of {}",
            found.join(", ")
        )));
    }
    eprintln!("note: {name} means {full}");
    for row in rows {
        let value = row.results.get(full).copied();
        row.results.extend(value.map(|it| (name.to_owned(), it)));
    }
    Ok(())
}

/// Returns the parts of a run's command that not all commands have. A part begins at a word like `--lr` or `lr=1`.
fn own_flags(own: &BTreeMap<String, Value>, all: &[BTreeMap<String, Value>]) -> String {
    let parts = |settings: &BTreeMap<String, Value>| {
        let words = Vec::from_iter(settings.get(COMMAND)?.as_str()?.split(' '));
        let is_flag =
            |it: &str| it.contains('=') || (it.starts_with('-') && it.parse::<f64>().is_err());
        Some(Vec::from_iter(
            words
                .chunk_by(|_, next| !is_flag(next))
                .map(|it| it.join(" ")),
        ))
    };
    let mut own = parts(own).unwrap_or_default();
    own.retain(|part| all.iter().filter_map(parts).any(|it| !it.contains(part)));
    own.join(" ")
}

fn order(a: Option<f64>, b: Option<f64>, is_ascending: bool) -> Ordering {
    match (a, b) {
        (Some(a), Some(b)) if is_ascending => a.total_cmp(&b),
        (Some(a), Some(b)) => b.total_cmp(&a),
        _ => b.is_some().cmp(&a.is_some()),
    }
}

async fn read(client: &Client, run: RunSummary) -> Result<Row, Failure> {
    let figures = match client
        .get(&format!("/v1/runs/{}/scores", run.id), &[])
        .await
    {
        // The run may have been deleted since the list was read.
        Err(failure @ Failure::Input(_)) => RunScores {
            missing: Some(failure.reason().to_owned()),
            ..RunScores::default()
        },
        found => found?,
    };
    if let Some(missing) = &figures.missing {
        eprintln!("warning: {missing}");
    }
    Ok(Row {
        run,
        figures,
        results: BTreeMap::new(),
    })
}

fn full_name(score: &ScoreView) -> String {
    format!("{}.{}", score.step, score.name)
}

/// Returns the names of all metrics. A name has its step if several steps of one run log it.
fn names(rows: &[Row]) -> BTreeSet<String> {
    let mut shared = BTreeSet::new();
    for row in rows {
        let mut seen = BTreeSet::new();
        shared.extend(
            row.figures
                .scores
                .iter()
                .map(|it| &it.name)
                .filter(|it| !seen.insert(*it)),
        );
    }
    let name = |it: &ScoreView| {
        if shared.contains(&it.name) {
            full_name(it)
        } else {
            it.name.clone()
        }
    };
    rows.iter()
        .flat_map(|it| &it.figures.scores)
        .map(name)
        .collect()
}

/// Returns lines with the settings and the scores of the run that has produced a version. Empty: the run cannot be read.
pub(crate) fn of_version(settings: &BTreeMap<String, Value>, scores: &[ScoreView]) -> String {
    let mut text = String::new();
    if !settings.is_empty() {
        text += &format!(
            "\n  parameters: {}",
            values::outputs(&flat(settings), false)
        );
    }
    if !scores.is_empty() {
        let mut table = show::table(&["STEP", "METRIC", "LAST", "LOWEST", "HIGHEST"]).named_by(2);
        for it in scores {
            let [last, min, max] = [it.last, it.min, it.max].map(values::metric);
            table.add_row([it.step.clone(), it.name.clone(), last, min, max]);
        }
        text += &format!("\n\n{table}");
    }
    text
}
