//! `mesonctl run --from`: continues the work of an earlier run with new code.

use std::collections::BTreeSet;
use std::time::Duration;

use meson_core::ids::RunId;
use meson_core::run::view::RunView;
use meson_protocol::api::RunDetail;
use tokio::time::{Instant, sleep};

use super::run_names::{Purpose, resolve_in};
use crate::api::client::Client;
use crate::failure::Failure;

/// A submission waits this long for the first step that has to run.
const PATIENCE: Duration = Duration::from_secs(3);

#[derive(Debug, Default, clap::Args)]
pub(crate) struct FromArgs {
    /// Repeat this run with its time and its given parameters. Take over the results of unchanged steps, and the
    /// checkpoints of unfinished ones. `last` is your newest run of this workflow, and preferably of the same script.
    #[arg(long, visible_alias = "from-run", value_name = "RUN")]
    pub(crate) from: Option<String>,
    /// With --from: take a checkpoint even if the inputs of its step have changed, as for more epochs. A script without a
    /// checkpoint gets its kept files.
    #[arg(long, requires = "from")]
    pub(crate) keep_checkpoints: bool,
    /// With --from: run this step again, and the steps after it. Can be repeated.
    #[arg(long, value_name = "STEP", requires = "from")]
    pub(crate) repeat: Vec<String>,
    /// With --from: take the result or the checkpoint of this step in spite of changes. Can be repeated.
    #[arg(long, value_name = "STEP", requires = "from")]
    pub(crate) reuse: Vec<String>,
    /// With --from: list what the run would reuse and repeat, with the reasons, and do not start it.
    #[arg(long, requires = "from", conflicts_with = "force")]
    pub(crate) dry_run: bool,
    /// The word that identifies the script of a command.
    #[arg(skip)]
    pub(crate) script: Option<String>,
}

impl FromArgs {
    /// Returns the id of the earlier run. `last` is that of this workflow, if one is named.
    pub(crate) async fn resolve(
        &self,
        client: &Client,
        workflow: Option<&str>,
    ) -> Result<Option<RunId>, Failure> {
        let Some(name) = &self.from else {
            return Ok(None);
        };
        let id = resolve_in(
            client,
            name,
            workflow,
            self.script.as_deref(),
            Purpose::Change,
        )
        .await?;
        id.parse().map(Some).map_err(|error| {
            Failure::input(format!(
                "cannot use --from: {error}; `mesonctl runs` lists the ids"
            ))
        })
    }
}

/// Prints the decisions of a new run, up to the first step that has to run.
pub(crate) async fn print_start(client: &Client, run: &str, printed: &mut Printed) {
    let (path, start) = (format!("/v1/runs/{run}"), Instant::now());
    while let Some(detail) = client.try_get::<RunDetail>(&path, PATIENCE).await {
        let has_task =
            !detail.taken_over.is_empty() && detail.live.iter().any(|it| it.host.is_some());
        if has_task || detail.run.finished_at.is_some() || start.elapsed() >= PATIENCE {
            return printed.print_new(&detail.taken_over);
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// The decisions of one run that have been printed.
#[derive(Debug, Default)]
pub(crate) struct Printed(BTreeSet<String>);

impl Printed {
    /// Prints the decisions that have not been printed yet.
    pub(crate) fn print_new(&mut self, lines: &[String]) {
        for line in lines.iter().filter(|it| self.0.insert((*it).clone())) {
            eprintln!("{line}");
        }
    }
}

/// Returns how to continue a run that has failed without any attempt, as after a refused start.
pub(crate) fn advice_for_refusal(run: &RunView) -> Option<String> {
    let has_begun = run
        .steps
        .iter()
        .any(|it| it.state == "failed" || it.attempts > 0);
    (run.state == "failed" && !has_begun)
        .then(|| format!("remove the cause, and use `mesonctl retry {}`", run.id))
}

/// Returns the end of a run's status: what it has taken over, and how to continue after its failure.
pub(crate) fn text(detail: &RunDetail) -> String {
    let mut parts = vec![detail.taken_over.join("\n")];
    if let Some(advice) = advice_for_refusal(&detail.run) {
        parts.push(advice);
    } else if detail.run.state == "failed" {
        parts.push(format!(
            "to continue with corrected code: {}",
            command(&detail.run)
        ));
    }
    parts.retain(|it| !it.is_empty());
    parts
        .iter()
        .flat_map(|it| ["\n\n".to_owned(), crate::output::terminal::wrap(it)])
        .collect()
}

/// Prints the results that a retry has not kept, and how to use new code.
pub(crate) async fn note_retry(client: &Client, run: &str) {
    let path = format!("/v1/runs/{run}");
    if let Some(detail) = client.try_get::<RunDetail>(&path, PATIENCE).await {
        Printed::default().print_new(&detail.taken_over);
        // Only a command in place has this tag, and it runs the present code.
        if !detail.run.tags.contains_key("code_digest") {
            eprintln!(
                "a retry runs the old code; to use changed code: {}",
                command(&detail.run)
            );
        }
    }
}

fn command(
    RunView {
        id,
        workflow,
        version,
        ..
    }: &RunView,
) -> String {
    match version {
        Some(_) => format!("deploy it, and use `mesonctl run {workflow} --from {id}`"),
        None => format!("repeat your `mesonctl run` with `--from {id}`"),
    }
}
