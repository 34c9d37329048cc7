//! Reads what a comparison shows of one run.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::definition::{Definition, Step};
use meson_core::expression::ArtifactRef;
use meson_protocol::api::{CurveView, Page, RunCurves, RunDetail, RunScores, RunSummary};
use serde::Serialize;
use serde_json::{Value, json};

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::commands::runs::run_names::{Purpose, resolve};
use crate::commands::runs::{explain, results};
use crate::failure::Failure;
use crate::output::show;

/// The tag with a digest of the code of a command that runs in place.
const CODE_DIGEST: &str = "code_digest";
/// The results of a larger loop are not read.
const MOST_ITERATIONS: u64 = 1_000;

pub(super) type Values = BTreeMap<String, Value>;

#[derive(Serialize)]
pub(super) struct Side {
    pub(super) id: String,
    pub(super) state: String,
    pub(super) parameters: Values,
    /// The variables and the fixed inputs of its steps, such as the data of a command.
    pub(super) settings: Values,
    pub(super) results: Values,
    /// In a loop, only those of the iteration that has the scores of the run.
    pub(super) curves: Vec<CurveView>,
    /// The steps with too many iterations for `results`.
    pub(super) large_loops: Vec<String>,
    #[serde(skip)]
    pub(super) detail: RunDetail,
    #[serde(skip)]
    pub(super) definition: Definition,
}

impl Side {
    pub(super) async fn read(client: &Client, name: &str) -> Result<Self, Failure> {
        let id = resolve(client, name, Purpose::Read).await?;
        let path = run_path(&id)?;
        let detail: RunDetail = match client.get(&path, &[]).await {
            Err(failure @ Failure::Input(_)) if name.contains('@') => {
                let reason = failure.reason();
                return Err(Failure::input(format!("cannot compare {name}: {reason}")));
            }
            found => found?,
        };
        let scores: RunScores = client.get(&format!("{path}/scores"), &[]).await?;
        let definition: Definition = client
            .get(
                &format!("{path}/definition"),
                &[("format", meson_core::definition::FORMAT.to_string())],
            )
            .await?;
        let (mut results, mut large_loops) = (results::all(&detail.run.steps), Vec::new());
        for step in &detail.run.steps {
            match step.iterations.as_ref().map(|it| it.total) {
                None => {}
                Some(total) if total > MOST_ITERATIONS => large_loops.push(step.name.clone()),
                Some(_) => {
                    for it in results::iterations(client, &id, &step.name).await? {
                        let name = format!("{}[{}]", step.name, it.iteration);
                        results.extend(results::named(name, &it.outputs));
                    }
                }
            }
        }
        Ok(Self {
            state: detail.run.state.clone(),
            parameters: results::flat(&scores.settings),
            settings: definition.steps().flat_map(|it| settings(it.1)).collect(),
            results,
            curves: curves(client, &id, &scores).await?,
            large_loops,
            id,
            detail,
            definition,
        })
    }

    /// Returns the id of the run of the same workflow that has started before this one.
    pub(super) async fn before(&self, client: &Client) -> Result<String, Failure> {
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

    pub(super) fn code_digest(&self) -> Option<&String> {
        self.detail.run.tags.get(CODE_DIGEST)
    }

    pub(super) fn is_in_place(&self) -> bool {
        let steps = self.definition.all_steps();
        let mut folders = steps.iter().flat_map(|it| &it.workdir);
        self.code_digest().is_some() || folders.any(|it| it.in_place.is_some())
    }

    /// Returns whether the run is in place, without `--keep-code`.
    pub(super) fn lacks_code(&self) -> bool {
        self.is_in_place() && self.detail.run.bundle.is_none()
    }
}

async fn curves(client: &Client, id: &str, scores: &RunScores) -> Result<Vec<CurveView>, Failure> {
    if let Some(missing) = &scores.missing {
        eprintln!("warning: {missing}");
    }
    for step in &scores.omitted {
        eprintln!("note: step {step} has no single curve; see `mesonctl metrics {id}`");
    }
    let (path, mut curves) = (format!("{}/curves", run_path(id)?), Vec::new());
    let logging = scores.scores.iter().map(|it| (&it.step, &it.iteration));
    for (step, iteration) in BTreeSet::from_iter(logging) {
        let mut query = vec![("step", step.clone())];
        query.extend((!iteration.is_empty()).then(|| ("iterations", iteration.clone())));
        curves.extend(client.get::<RunCurves>(&path, &query).await?.curves);
    }
    Ok(curves)
}

/// The data of a script has the path that the user has named.
fn settings(step: &Step) -> Values {
    let data = step.workdir.iter().flat_map(|it| &it.data);
    let paths = BTreeMap::from_iter(data.map(|(path, it)| (it.as_str(), path)));
    let mut found = Values::new();
    for (name, template) in step.templates() {
        let name = match name.split_once('.') {
            _ if explain::is_internal(&name) => continue,
            Some(("inputs", input)) if paths.contains_key(input) => {
                format!("data.{}", paths[input])
            }
            Some(("env" | "inputs", _)) => name,
            _ => continue,
        };
        let constant = template
            .0
            .strip_prefix("${{")
            .and_then(|it| it.strip_suffix("}}"));
        let file = constant.and_then(|it| serde_json::from_str(it).ok());
        let file = file.filter(|it| ArtifactRef::from_value(it).is_some());
        found.insert(
            format!("{}.{name}", step.name),
            file.unwrap_or_else(|| json!(template.0)),
        );
    }
    found
}
