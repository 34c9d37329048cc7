//! `mesonctl profile`: requested and used resources of a workflow's recent runs.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_core::owner::Owner;
use meson_core::units::Bytes;
use meson_protocol::api::{Amounts, Quantiles, RunDetail, StepProfile, WorkflowProfile};

use crate::api::client::Client;
use crate::api::paths::{owner_query, run_path, valid_name};
use crate::commands::runs::run_names;
use crate::failure::Failure;
use crate::output::usage::seconds;
use crate::output::{show, terminal};

/// Time limit of [`peak_memory`], which must not delay `mesonctl check` without a cluster.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct ProfileArgs {
    /// Workflow name, or one of its runs, like `last`.
    pub(crate) workflow: String,
    /// Owner of the runs. Default: an owner of your token, or the one with the newest run.
    #[arg(long)]
    pub(crate) owner: Option<Owner>,
}

/// A workflow with measurements comes before a run with the same name.
pub(crate) async fn fetch(
    client: &Client,
    name: &str,
    owner: Option<Owner>,
) -> Result<WorkflowProfile, Failure> {
    let found = of_workflow(client, name, owner.clone()).await;
    let is_unknown = match &found {
        Ok(profile) => profile.steps.is_empty(),
        Err(failure) => matches!(failure, Failure::Input(_)),
    };
    if is_unknown
        && let Ok(id) = run_names::resolve(client, name, run_names::Purpose::Read).await
        && let Ok(detail) = client.get::<RunDetail>(&run_path(&id)?, &[]).await
    {
        let owner = owner.unwrap_or(detail.run.owner);
        return of_workflow(client, &detail.run.workflow, Some(owner)).await;
    }
    found
}

async fn of_workflow(
    client: &Client,
    workflow: &str,
    owner: Option<Owner>,
) -> Result<WorkflowProfile, Failure> {
    let path = format!("/v1/workflows/{}/profile", valid_name(workflow)?);
    client.get(&path, &owner_query(owner)).await
}

/// Returns the highest memory usage of each step in recent runs, for the warnings of the compiler. Empty if
/// no coordinator answers within [`TIMEOUT`].
pub(crate) async fn peak_memory(client: &Client, workflow: &str) -> BTreeMap<String, Bytes> {
    let Ok(name) = valid_name(workflow) else {
        return BTreeMap::new();
    };
    let path = format!("/v1/workflows/{name}/profile");
    let Some(profile) = client.try_get::<WorkflowProfile>(&path, TIMEOUT).await else {
        return BTreeMap::new();
    };
    profile
        .steps
        .into_iter()
        .filter(|step| step.memory_bytes.max > 0)
        .map(|step| (step.step, Bytes(step.memory_bytes.max)))
        .collect()
}

pub(crate) fn table(profile: &WorkflowProfile) -> String {
    if profile.steps.is_empty() {
        return format!(
            "no data for workflow {}: no attempt has finished yet, or the name is wrong",
            profile.workflow
        );
    }
    let mut table = show::table(&[
        "STEP",
        "ATTEMPTS",
        "",
        "REQUESTED",
        "P50",
        "P95",
        "MAX",
        "SUGGESTED",
    ]);
    let mut reasons = String::new();
    for step in &profile.steps {
        let suggested =
            |of: fn(&Amounts) -> String| step.suggested.as_ref().map_or_else(|| "-".to_owned(), of);
        let out_of_memory = match step.out_of_memory {
            0 => String::new(),
            n => format!(", {n} out of memory"),
        };
        // Only the first row of a step has its name.
        let mut head = [
            step.step.clone(),
            format!("{}{out_of_memory}", step.attempts),
        ];
        let mut add = |resource: &str, requested: &str, used: [String; 3], suggested: &str| {
            let ([name, attempts], [p50, p95, max]) = (std::mem::take(&mut head), used);
            let row: [&str; 8] = [
                &name, &attempts, resource, requested, &p50, &p95, &max, suggested,
            ];
            table.add_row(row);
        };
        add(
            "memory",
            &memory(step.requested.mem_bytes),
            each(step, &step.memory_bytes, memory),
            &suggested(|amounts| memory(amounts.mem_bytes)),
        );
        add(
            "cpus",
            &step.requested.cpus.to_string(),
            each(step, &step.cpu_millis, |millis| {
                format!("{:.2}", millis as f64 / 1000.0)
            }),
            &suggested(|amounts| amounts.cpus.to_string()),
        );
        if let (Some(busy), Some(used)) = (&step.gpu_busy_percent, &step.gpu_memory_bytes) {
            let busy = each(step, busy, |percent| format!("{percent}%"));
            add("gpu", "", busy, "");
            add("gpu memory", "", each(step, used, memory), "");
        }
        add("time", "", each(step, &step.duration_ms, seconds), "");
        reasons.push_str(&format!("\n{}: {}", step.step, step.why));
    }
    format!("{table}\n{}", terminal::wrap(&reasons))
}

/// Returns dashes if no attempt has succeeded.
fn each(step: &StepProfile, of: &Quantiles, show: impl Fn(u64) -> String) -> [String; 3] {
    match step.attempts {
        0 => ["-"; 3].map(str::to_owned),
        _ => [of.p50, of.p95, of.max].map(show),
    }
}

/// Writes a size as workflows do, so that it can be copied into one.
fn memory(bytes: u64) -> String {
    match bytes.div_ceil(1 << 20) {
        mib if mib >= 10 << 10 => format!("{:.1}g", mib as f64 / 1024.0),
        mib => format!("{mib}m"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_shows_requested_used_and_suggested_amounts() {
        let quantiles = |n| Quantiles {
            p50: n,
            p95: n + n / 10,
            max: 2 * n,
        };
        let step = |suggested| StepProfile {
            step: "train".to_owned(),
            attempts: 12,
            out_of_memory: 1,
            last_at: String::new(),
            requested: Amounts {
                cpus: 1.0,
                mem_bytes: 4 << 30,
            },
            memory_bytes: quantiles(300 << 20),
            cpu_millis: quantiles(700),
            duration_ms: quantiles(90_000),
            gpu_busy_percent: None,
            gpu_memory_bytes: None,
            suggested,
            why: "because".to_owned(),
        };
        let mut profile = WorkflowProfile {
            missing: Vec::new(),
            owner: Owner::default(),
            workflow: "w".to_owned(),
            steps: vec![step(Some(Amounts {
                cpus: 0.9,
                mem_bytes: 768 << 20,
            }))],
        };
        let text = table(&profile);
        for part in [
            "train",
            "12, 1 out of memory",
            "4096m",
            "300m",
            "600m",
            "768m",
            "0.70",
            "0.9",
            "90s",
            "train: because",
        ] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
        profile.steps[0].attempts = 0;
        let text = table(&profile);
        assert!(
            !text.contains("300m"),
            "no usage without a finished attempt:\n{text}"
        );
        profile.steps.clear();
        assert!(table(&profile).contains("no data"));
    }
}
