//! Prints responses of coordinators as tables or JSON.
//!
//! Colors of states: green succeeded, yellow in progress, blue activated, red failed, gray not started.

use std::io::Write;

use console::Style;
use meson_core::definition::Program;
use meson_core::run::view::{RunView, StepView};
use meson_protocol::api::{
    ArtifactView, ClusterView, EventView, MissingShard, Page, PauseView, RunSummary, ShardView,
    StoreView,
};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::table::{Cell, Table};
use crate::output::{errors, plain, terminal, values};

/// The indent of the further lines of an event.
const HISTORY_INDENT: usize = 8;

/// Prints `value` as JSON, or as the result of `text`.
pub(crate) fn print<T: Serialize + ?Sized>(
    json: bool,
    value: &T,
    text: impl FnOnce(&T) -> String,
) -> Result<(), Failure> {
    let out = if json {
        serde_json::to_string_pretty(value)
            .map(|it| plain::json(&it))
            .map_err(|error| Failure::unreachable(error.to_string()))?
    } else {
        plain::text(&text(value))
    };
    // Ignores a closed pipe, as in `mesonctl runs | head`.
    let _ = writeln!(std::io::stdout(), "{}", out.trim_end());
    Ok(())
}

/// Returns whether this state of a step is final.
pub(crate) fn is_done(state: &str) -> bool {
    matches!(
        state,
        "succeeded"
            | "failed"
            | "timed_out"
            | "killed"
            | "skipped"
            | "memoized"
            | "upstream_failed"
    )
}

/// Returns whether a run continues, now or after its pause.
pub(crate) fn is_active(state: &str) -> bool {
    matches!(state, "queued" | "running" | "paused")
}

/// Returns why a run is paused, and how to continue it. `None`: it is not paused.
pub(crate) fn pause(run: &RunView) -> Option<String> {
    let pause = run.paused.as_ref()?;
    let PauseView { at, .. } = pause;
    let id = &run.id;
    Some(format!(
        "{pause} (since {at}); continue with `mesonctl resume {id}`"
    ))
}

/// Returns a symbol for the state of a run or step, for output without colors.
pub(crate) fn mark(state: &str) -> &'static str {
    look(state).0
}

/// Returns the symbol and the color of a state.
fn look(state: &str) -> (&'static str, Style) {
    let plain = Style::new();
    match state {
        "succeeded" | "memoized" => ("✓", plain.green()),
        "failed" | "timed_out" | "killed" | "upstream_failed" | "cancelled" | "stuck" => {
            ("✗", plain.red())
        }
        "skipped" => ("-", plain.dim()),
        "waiting" | "queued" | "missing" => ("·", plain.dim()),
        "stale" => ("!", plain.yellow()),
        "activated" => ("▸", plain.blue()),
        _ => ("▸", plain.yellow()),
    }
}

pub(crate) fn table(header: &[&str]) -> Table {
    Table::new(header)
}

/// Returns the time of day of an RFC 3339 time, like `14:20:07Z`.
pub(crate) fn clock(time: &str) -> String {
    let clock = time.split_once('T').map_or(time, |(_, clock)| clock);
    let seconds = clock.split_once('.').map_or(clock, |(seconds, _)| seconds);
    format!("{}Z", seconds.trim_end_matches('Z'))
}

/// Returns the state of a step or attempt. Between two attempts, a step is `ready`, but it waits for `retry_at`.
pub(crate) fn state_text(state: &str, retry_at: Option<&str>) -> String {
    match retry_at {
        Some(at) => format!("waits for a retry at {}", clock(at)),
        None => state.to_owned(),
    }
}

/// Returns a name like `fit[3]`. Outside of loops, `iteration` is empty.
pub(crate) fn step_name(step: &str, iteration: &str) -> String {
    match iteration {
        "" => step.to_owned(),
        _ => format!("{step}[{iteration}]"),
    }
}

/// Returns whether a step is the function of a dynamic workflow.
pub(crate) fn is_function(step: &StepView) -> bool {
    step.program == Program::Dynamic
}

/// Returns the state of a step. A function that has ended its process is `waiting`, like a step that has not started.
pub(crate) fn step_state(step: &StepView) -> String {
    let has_run = is_function(step) && step.attempts > 0;
    let state = match step.state.as_str() {
        "waiting" if has_run => "waits for a call",
        state => state,
    };
    state_text(state, step.retry_at.as_deref())
}

pub(crate) fn state_cell(state: &str, text: &str) -> Cell {
    let (mark, color) = look(state);
    Cell::new(format!("{mark} {text}")).styled(color)
}

/// Returns the state of a step in one line.
pub(crate) fn step_line(step: &StepView) -> String {
    let state = step_state(step);
    let mut line = format!("{} {} {state}", mark(&step.state), step.name);
    if let Some(iterations) = &step.iterations {
        line.push_str(&format!(" {}/{}", iterations.succeeded, iterations.total));
        if iterations.failed > 0 {
            line.push_str(&format!(" ({} failed)", iterations.failed));
        }
    }
    if let Some(error) = &step.error {
        line.push_str(&format!(": {}", errors::line(error, false)));
    }
    line
}

/// Fails after an incomplete list, so that a script does not take it for all there is.
pub(crate) fn require_all_shards(what: &str, missing: &[MissingShard]) -> Result<(), Failure> {
    warn_missing_shards(what, missing);
    match missing.is_empty() {
        true => Ok(()),
        false => Err(Failure::unreachable(format!(
            "cannot list all {what}: a shard has not answered"
        ))),
    }
}

/// Warns on standard error that a list is incomplete, because some shards did not answer.
pub(crate) fn warn_missing_shards(what: &str, missing: &[MissingShard]) {
    for MissingShard { shard, reason } in missing {
        eprintln!("warning: this list does not contain the {what} of shard {shard}: {reason}");
    }
    if !missing.is_empty() {
        eprintln!("help: `mesonctl cluster status` shows unreachable coordinators");
    }
}

pub(crate) fn runs(page: &Page<RunSummary>) -> String {
    if page.items.is_empty() {
        return "no runs".to_owned();
    }
    let columns = if page.items.iter().any(|it| it.time.is_some()) {
        5
    } else {
        4
    };
    let mut table = table(&["RUN", "STATE", "STARTED", "FINISHED", "FOR"][..columns]);
    for run in &page.items {
        let cells = [
            Cell::new(&run.id),
            state_cell(&run.state, &run.state),
            Cell::new(run.started_at.as_deref().unwrap_or("")),
            Cell::new(run.finished_at.as_deref().unwrap_or("")),
            Cell::new(run.time.as_deref().unwrap_or("")),
        ];
        table.add_row(cells.into_iter().take(columns));
    }
    table.to_string()
}

pub(crate) fn history(events: &[EventView], verbose: bool) -> String {
    let line = |event: &EventView| {
        let head = format!("{:>5} {} ", event.seq, event.time);
        let text = errors::line(&event.text, verbose);
        terminal::hang(&head, &text, HISTORY_INDENT) + "\n"
    };
    events.iter().map(line).collect()
}

pub(crate) fn artifacts(list: &[ArtifactView]) -> String {
    if list.is_empty() {
        return "no artifacts".to_owned();
    }
    let has_owners = list.iter().any(|it| it.owner != list[0].owner);
    let columns = ["NAME", "ID", "SIZE", "CREATED BY", "AT", "OWNER"];
    let columns = &columns[..5 + usize::from(has_owners)];
    let mut table = table(columns);
    for artifact in list {
        let row = [
            artifact.name.clone(),
            artifact.id.clone(),
            values::size(artifact.bytes),
            format!("{} in {}", artifact.step, artifact.run),
            artifact.created_at.clone(),
            artifact.owner.to_string(),
        ];
        table.add_row(&row[..columns.len()]);
    }
    table.to_string()
}

pub(crate) fn artifact(artifact: &ArtifactView) -> String {
    let ArtifactView {
        step, run, task, ..
    } = artifact;
    let origin = match step.is_empty() {
        true => format!("created by run {run}"),
        false => format!("created by step {step} of run {run} ({task})"),
    };
    format!(
        "{} {}\n  {} of {} bytes, {}\n  {origin}, {}",
        artifact.name,
        artifact.id,
        if artifact.directory {
            "a directory"
        } else {
            "a file"
        },
        artifact.bytes,
        artifact.digest,
        artifact.created_at
    )
}

/// Says where the logs, metrics and checkpoints of a step are, if it calls a workflow.
pub(crate) fn called_run(step: &StepView) -> Option<String> {
    (step.program == Program::Workflow).then(|| {
        format!("step {} calls a workflow, whose steps are in a run of its own; `mesonctl runs` lists it", step.name)
    })
}

pub(crate) fn cluster(cluster: &ClusterView) -> String {
    let mut nodes = table(&[
        "NODE", "REGION", "ZONE", "ADDRESS", "STATE", "RELEASE", "LEADS", "RTT", "CLOCK",
    ]);
    for node in &cluster.nodes {
        nodes.add_row([
            node.id.to_string(),
            node.region.clone(),
            node.zone.clone(),
            node.addr.clone(),
            match node.state.as_str() {
                "down" if cluster.is_cut_off => "unreachable".to_owned(),
                state => state.to_owned(),
            },
            node.version.clone().unwrap_or_default(),
            cluster
                .shards
                .iter()
                .filter(|shard| shard.leader == Some(node.id) && is_up(cluster, node.id))
                .count()
                .to_string(),
            node.rtt_ms
                .map_or_else(String::new, |rtt| format!("{rtt:.1} ms")),
            // Smaller differences are within the accuracy of the measurement.
            node.clock_ahead_ms
                .filter(|ahead| ahead.unsigned_abs() >= 100)
                .map_or_else(String::new, |ahead| format!("{:+.1} s", ahead as f64 / 1e3)),
        ]);
    }
    let mut shards = table(&["SHARD", "LEADER", "TERM", "REPLICAS", "COMMITTED"]);
    for shard in &cluster.shards {
        let replicas = shard
            .replicas
            .iter()
            .map(u64::to_string)
            .collect::<Vec<_>>()
            .join(" ");
        shards.add_row([
            shard.id.to_string(),
            leader(cluster, shard),
            shard.term.to_string(),
            replicas,
            match shard.commit_index {
                // The answering node has no replica.
                0 => "-".to_owned(),
                index => index.to_string(),
            },
        ]);
    }
    let repairs = cluster.nodes.iter().filter_map(|node| {
        let repair = node.last_repair.as_ref()?;
        Some(format!(
            "\nnode {}: last repair at {}: {}",
            node.id, repair.at, repair.reason
        ))
    });
    let problems: String = cluster
        .nodes
        .iter()
        .filter_map(|node| Some(format!("\nnode {}: {}", node.id, node.problem.as_ref()?)))
        .chain(repairs)
        .collect();
    let store = |it: &StoreView| {
        format!(
            "{} ({})",
            if it.region.is_empty() {
                "default"
            } else {
                &it.region
            },
            it.state
        )
    };
    let stores = match cluster.stores.iter().any(|it| !it.region.is_empty()) {
        true => format!(
            "\n\nstores: {}",
            Vec::from_iter(cluster.stores.iter().map(store)).join(", ")
        ),
        false => String::new(),
    };
    let version = match (cluster.version, cluster.next_version) {
        (Some(current), Some(next)) => format!(
            "\n\ncluster version {current}; all coordinators support version {next}: finish the upgrade with `mesonctl cluster upgrade`"
        ),
        (Some(current), None) => format!("\n\ncluster version {current}"),
        _ => String::new(),
    };
    format!(
        "{nodes}{}\n\n{shards}{}",
        terminal::wrap(&problems),
        terminal::wrap(&(majority_warning(cluster) + &stores + &version))
    )
}

fn is_up(cluster: &ClusterView, node: u64) -> bool {
    let found = cluster.nodes.iter().find(|known| known.id == node);
    found.is_some_and(|node| node.state != "down")
}

/// Returns the leader of a shard. A failed leader is shown until the shard has a new one.
fn leader(cluster: &ClusterView, shard: &ShardView) -> String {
    match shard.leader {
        None => "none".to_owned(),
        Some(node) if is_up(cluster, node) => node.to_string(),
        Some(node) => format!("{node} (down)"),
    }
}

/// Returns the shards of which at least half of the replicas are down. Ignores shards whose replicas are
/// unknown.
fn without_majority(cluster: &ClusterView) -> Vec<u16> {
    let has_no_majority = |shard: &&ShardView| {
        let replicas = &shard.replicas;
        !replicas.is_empty()
            && meson_protocol::survival::lacks_majority(replicas, |node| !is_up(cluster, *node))
    };
    let shards = cluster.shards.iter().filter(has_no_majority);
    shards.map(|shard| shard.id).collect()
}

/// Returns a warning about shards without a majority, or an empty string.
fn majority_warning(cluster: &ClusterView) -> String {
    let shards = without_majority(cluster);
    // A coordinator that is cut off says so among its problems.
    if shards.is_empty() || cluster.is_cut_off {
        return String::new();
    }
    let which = if shards.len() == cluster.shards.len() {
        "every shard".to_owned()
    } else {
        let numbers: Vec<String> = shards.iter().map(u16::to_string).collect();
        match numbers.as_slice() {
            [one] => format!("shard {one}"),
            many => format!("shards {}", many.join(", ")),
        }
    };
    format!(
        "\n\nthis coordinator sees no majority of replicas for {which}. Runs of these shards are paused \
         until enough coordinators are up"
    )
}

#[cfg(test)]
mod tests {
    use meson_protocol::api::NodeView;

    use super::*;

    /// Returns a cluster of three nodes. `up`: nodes that are up. `shards`: leader and replicas of each shard.
    fn view(up: &[u64], shards: &[(Option<u64>, &[u64])]) -> ClusterView {
        let node = |id| NodeView {
            id,
            region: "local".to_owned(),
            zone: String::new(),
            addr: format!("http://node-{id}:7070"),
            state: if up.contains(&id) { "up" } else { "down" }.to_owned(),
            version: None,
            clock_ahead_ms: None,
            rtt_ms: None,
            problem: None,
            last_repair: None,
        };
        let shard = |(id, (leader, replicas)): (u16, &(Option<u64>, &[u64]))| ShardView {
            id,
            leader: *leader,
            term: 7,
            replicas: replicas.to_vec(),
            commit_index: 9,
        };
        ClusterView {
            stores: Vec::new(),
            groups: Vec::new(),
            change: None,
            problems: Vec::new(),
            shells: None,
            is_cut_off: false,
            version: None,
            next_version: None,
            nodes: (1..=3).map(node).collect(),
            shards: (0..).zip(shards).map(shard).collect(),
        }
    }

    #[test]
    fn step_between_attempts_waits_for_a_retry() {
        let at = Some("2026-11-25T14:00:01.250Z");
        assert_eq!(state_text("ready", at), "waits for a retry at 14:00:01Z");
        assert_eq!(state_text("ready", None), "ready");
    }

    #[test]
    fn history_has_one_line_for_each_event() {
        let event = EventView {
            seq: 7,
            time: "2026-11-25T14:00:01.250Z".to_owned(),
            kind: "step_ended".to_owned(),
            step: Some("train".to_owned()),
            iteration: None,
            attempt: None,
            failure: None,
            text: "train: failed: exit status 1\nTraceback:\n  File \"a.py\"\nKeyError: 'x'"
                .to_owned(),
        };
        assert_eq!(
            history(&[event], false),
            "    7 2026-11-25T14:00:01.250Z train: failed: exit status 1: KeyError: 'x'\n"
        );
    }

    #[test]
    fn failed_leader_is_shown_as_down() {
        let all: &[u64] = &[1, 2, 3];
        let cluster = view(&[1, 2], &[(Some(3), all), (Some(1), all), (None, all)]);
        let leaders: Vec<String> = cluster
            .shards
            .iter()
            .map(|shard| leader(&cluster, shard))
            .collect();
        assert_eq!(leaders, ["3 (down)", "1", "none"]);
        let text = super::cluster(&cluster);
        assert!(
            !text.contains("majority"),
            "two of three are a majority:\n{text}"
        );
    }

    #[test]
    fn shards_without_majority_are_listed_in_one_line() {
        let all: &[u64] = &[1, 2, 3];
        let cluster = view(&[1], &[(Some(1), &[1]), (Some(3), all), (None, &[1, 2])]);
        assert_eq!(without_majority(&cluster), [1, 2]);
        assert!(majority_warning(&cluster).contains("for shards 1, 2. Runs"));
        let lost = view(&[1], &[(Some(3), all), (None, all)]);
        assert!(super::cluster(&lost).contains("every shard"));
        assert_eq!(
            majority_warning(&view(&[1, 3], &[(Some(3), all), (None, &[])])),
            ""
        );
    }
}
