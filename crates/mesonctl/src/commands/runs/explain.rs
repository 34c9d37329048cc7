//! `mesonctl explain`: why steps are not running, as text.

use meson_protocol::api::{
    Explanation, GangView, HolderView, IterationCounts, RunChanges, RunDetail, RunExplanation,
    WaitingView,
};

use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::commands::runs::failures;
use crate::failure::Failure;
use crate::output::show::{self, clock, mark};
use crate::output::{errors, terminal};

#[derive(clap::Args)]
pub(crate) struct ExplainArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    /// Step name. Default: all unfinished steps.
    step: Option<String>,
    /// Iteration of a loop, like `3`, or `2-17` in nested loops.
    #[arg(long, requires = "step")]
    iteration: Option<String>,
    /// Also show the states of Mesos, and changes of the settings that Meson adds to steps.
    #[arg(short, long)]
    verbose: bool,
}

pub(crate) async fn print(client: &Client, args: ExplainArgs, json: bool) -> Result<(), Failure> {
    let (id, verbose) = (args.run.as_str(), args.verbose);
    let Some(name) = &args.step else {
        return print_run(client, id, json, verbose).await;
    };
    let path = format!("{}/steps/{}/explain", run_path(id)?, valid_name(name)?);
    let query = Vec::from_iter(args.iteration.map(|it| ("iteration", it)));
    let explanation: Explanation = client.get(&path, &query).await?;
    // The explanation of one iteration has its own failure. Those of the others take a scan of the loop.
    let failures = match explanation.iterations {
        Some(_) if !json && query.is_empty() => failures::of_step(client, id, name, verbose).await,
        _ => String::new(),
    };
    show::print(json, &explanation, |it| {
        tidy(&step(it), verbose) + &failures
    })
}

async fn print_run(client: &Client, id: &str, json: bool, verbose: bool) -> Result<(), Failure> {
    let path = run_path(id)?;
    let mut explanation: RunExplanation = client.get(&format!("{path}/explain"), &[]).await?;
    if let Some(changes) = explanation.changes.as_mut().filter(|_| !json && !verbose) {
        fold_internals(changes);
    }
    let view: Option<RunDetail> = match explanation.state == "failed" && !json {
        true => Some(client.get(&path, &[]).await?),
        false => None,
    };
    let causes = match &view {
        Some(view) => failures::of_run(client, &view.run, verbose).await,
        None => String::new(),
    };
    let advice = view
        .as_ref()
        .and_then(|it| super::takeover::advice_for_refusal(&it.run));
    let error = view.and_then(|view| view.run.error);
    show::print(json, &explanation, |it| {
        text(it, error.as_deref(), advice.as_deref(), verbose)
            + causes.strip_prefix('\n').unwrap_or_default()
    })
}

/// Explains a run. `error`: why it has failed. `advice` replaces the hint about its log.
pub(crate) fn text(
    explanation: &RunExplanation,
    error: Option<&str>,
    advice: Option<&str>,
    verbose: bool,
) -> String {
    let RunExplanation { run: id, state, .. } = explanation;
    let Some(error) = error else {
        return tidy(&run(explanation), verbose);
    };
    let changes = explanation.changes.as_deref();
    let step = changes.and_then(|it| it.failed.first());
    let step = step.map_or_else(String::new, |it| format!(" {}", it.step));
    let text = format!(
        "{} {id} {state}\n  {}\n  {}\n{}",
        mark(state),
        errors::line(error, verbose),
        advice.unwrap_or(&format!("`mesonctl logs {id}{step}` shows the output")),
        changes.map(changed).unwrap_or_default()
    );
    terminal::wrap(&text)
}

/// Fits a text to the terminal. Unless `verbose`, it removes the states of Mesos.
fn tidy(text: &str, verbose: bool) -> String {
    if verbose {
        return terminal::wrap(text);
    }
    let lines: Vec<String> = text.split('\n').map(errors::without_mesos_state).collect();
    terminal::wrap(&lines.join("\n"))
}

fn run(explanation: &RunExplanation) -> String {
    let RunExplanation { run, state, .. } = explanation;
    let (heading, mut text) = (format!("{} {run} {state}", mark(state)), Vec::new());
    if let Some(summary) = &explanation.summary {
        text.push(format!("{heading}\n{summary}\n"));
    } else if let Some(changes) = &explanation.changes {
        return format!("{heading}\n{}", changed(changes));
    } else if explanation.steps.is_empty() {
        return format!("{run} {state}: nothing waits\n");
    }
    text.extend(explanation.steps.iter().map(step));
    if explanation.more > 0 {
        text.push(format!("and {} more steps\n", explanation.more));
    }
    text.join("\n")
}

/// Returns whether Meson has added a setting or an input to a step. See `web/src/parts/internals.ts`.
pub(super) fn is_internal(name: &str) -> bool {
    let input = name.trim_start_matches("inputs.");
    matches!(
        input,
        "options" | "workdir" | "dynamic" | "earlier_files" | "earlier_order"
    )
}

/// Replaces their changes by one line.
fn fold_internals(RunChanges { changes, .. }: &mut RunChanges) {
    if let Some(mut folded) = changes.extract_if(.., |it| is_internal(&it.name)).last() {
        "settings that Meson adds to the steps; --verbose shows them".clone_into(&mut folded.text);
        changes.push(folded);
    }
}

/// Shows what changed since the workflow last succeeded.
fn changed(changes: &RunChanges) -> String {
    let mut text = String::new();
    // Without a run that succeeded, it is no news that a step has not run.
    let steps = changes.failed.iter();
    for step in steps.filter(|step| step.runs > 0 || changes.since.is_some()) {
        let name = show::step_name(&step.step, step.iteration.as_deref().unwrap_or_default());
        text.push_str(&format!("  step {name}: "));
        text.push_str(&match (step.runs, &step.last_success) {
            (0, _) => "it did not run in earlier runs".to_owned(),
            (1, None) => "it failed in the last run".to_owned(),
            (1, Some(last)) => format!("it succeeded in the last run, of {last}"),
            (runs, None) => format!("it failed in all of the last {runs} runs"),
            (runs, Some(last)) => format!(
                "it succeeded in {} of the last {runs} runs, last in the run of {last}",
                step.succeeded
            ),
        });
        text.push('\n');
    }
    match &changes.since {
        None => text.push_str("no earlier run of this workflow on record succeeded\n"),
        Some(since) if changes.changes.is_empty() => text.push_str(&format!(
            "no known difference to {}, the last run that succeeded; the cause may be outside of Meson\n",
            since.id
        )),
        Some(since) => text.push_str(&format!(
            "changes since {}, the last run that succeeded:\n",
            since.id
        )),
    }
    for change in &changes.changes {
        text.push_str(&format!("  - {}\n", change.text));
    }
    for missing in &changes.missing {
        text.push_str(&format!(
            "the runs of shard {} are not included: {}\n",
            missing.shard, missing.reason
        ));
    }
    text
}

fn step(explanation: &Explanation) -> String {
    let mut text = format!(
        "{} {} {}\n{}\n",
        mark(&explanation.state),
        explanation.step,
        explanation.state,
        explanation.summary
    );
    if let Some(counts) = &explanation.iterations {
        text.push_str(&iterations(counts));
    }
    for reason in &explanation.reasons {
        let agents = match reason.agents {
            0 => String::new(),
            n => format!(" (on {})", agents(n as usize)),
        };
        text.push_str(&format!("  - {}{agents}\n", reason.text));
    }
    for change in &explanation.would_fit {
        text.push_str(&format!("  → {change}\n"));
    }
    if let Some(waiting) = &explanation.waiting {
        text.push_str(&wait(waiting));
    }
    text
}

fn iterations(counts: &IterationCounts) -> String {
    // `waiting` includes the iterations that the loop has not started.
    let not_started = (counts.waiting + counts.running + counts.ended).saturating_sub(counts.begun);
    let rest = match not_started {
        0 => String::new(),
        count => format!("; {count} not started"),
    };
    format!(
        "  iterations: {} started, {} waiting, {} running, {} finished{rest}\n",
        counts.begun,
        counts.waiting.saturating_sub(not_started),
        counts.running,
        counts.ended
    )
}

fn wait(waiting: &WaitingView) -> String {
    let mut text = String::new();
    if let Some(next) = &waiting.next {
        let until = next.about.as_deref().map_or_else(
            || ", end time unknown".to_owned(),
            |about| format!(" until about {}", clock(about)),
        );
        text.push_str(&format!("  {} on {}{until}\n", next.text, next.host));
        for held in &next.holders {
            text.push_str(&holder(held, &waiting.owner.name));
        }
    }
    if let Some(GangView {
        tasks, have_room, ..
    }) = &waiting.gang
    {
        text.push_str(&format!("  {have_room} of {tasks} tasks have room\n"));
    }
    let owner = &waiting.owner;
    text.push_str(&format!(
        "  queue of pool {}: {} of {} requests are ahead ({} of the same owner); {} uses {:.0} % of the pool",
        waiting.pool,
        waiting.position,
        waiting.queue_length,
        owner.position,
        name(&owner.name),
        owner.share * 100.0,
    ));
    if owner.weight > 1 {
        text.push_str(&format!(" (weight {})", owner.weight));
    }
    for other in &owner.others {
        text.push_str(&format!(
            ", {} {:.0} % with {} waiting",
            name(&other.name),
            other.share * 100.0,
            other.waiting
        ));
    }
    text.push('\n');
    if let Some(deadline) = &waiting.deadline {
        text.push_str(&format!("  deadline: {}\n", clock(deadline)));
    }
    let offers = match &waiting.offers.last_at {
        Some(at) => format!(
            "{} with free resources, last offer at {}",
            waiting.offers.agents_offered,
            clock(at)
        ),
        None => "no offers since the step started to wait".to_owned(),
    };
    text.push_str(&format!(
        "  {} known, {offers}\n",
        agents(waiting.offers.agents_known)
    ));
    text
}

fn holder(held: &HolderView, owner: &str) -> String {
    let iteration = match &held.iteration {
        Some(iteration) => format!(" iteration {iteration}"),
        None => String::new(),
    };
    let owner = if held.owner == owner {
        String::new()
    } else {
        format!(" of owner {}", name(&held.owner))
    };
    let until = match (&held.until, held.guessed_from.as_str()) {
        (Some(at), "earlier") => {
            format!("until about {}, based on earlier attempts", clock(at))
        }
        (Some(at), "timeout") => format!("until {} at the latest (its timeout)", clock(at)),
        (Some(at), _) => format!("until {} (its deadline)", clock(at)),
        (None, _) => "(end time unknown)".to_owned(),
    };
    format!(
        "    run {} step {}{iteration}{owner} uses {} cpus, {} MiB {until}\n",
        held.run,
        held.step,
        held.cpus,
        held.mem >> 20
    )
}

fn agents(count: usize) -> String {
    match count {
        1 => "1 agent".to_owned(),
        count => format!("{count} agents"),
    }
}

fn name(owner: &str) -> &str {
    if owner.is_empty() {
        "the default owner"
    } else {
        owner
    }
}

#[cfg(test)]
mod tests {
    use meson_protocol::api::{NextRoom, OffersView, OwnerShare, OwnerView, Reason};

    use super::*;

    #[test]
    fn explain_lists_tasks_holding_resources() {
        let explanation = Explanation {
            step: "train".to_owned(),
            state: "requested".to_owned(),
            summary: "it is next in the queue: cpus: needs 4, at most 2 free of 8".to_owned(),
            reasons: vec![Reason {
                code: "cpus".to_owned(),
                text: "cpus: needs 4, at most 2 free of 8".to_owned(),
                agents: 3,
            }],
            would_fit: vec!["fits now on 3 agents if cpus ≤ 2".to_owned()],
            waiting: Some(WaitingView {
                pool: "default".to_owned(),
                queue_length: 7,
                owner: OwnerView {
                    name: "ada".to_owned(),
                    share: 0.25,
                    others: vec![OwnerShare {
                        name: "bob".to_owned(),
                        share: 0.5,
                        waiting: 6,
                    }],
                    weight: 1,
                    ..OwnerView::default()
                },
                offers: OffersView {
                    agents_known: 3,
                    agents_offered: 1,
                    last_at: Some("2026-11-25T14:00:01.250Z".to_owned()),
                },
                next: Some(NextRoom {
                    host: "h1".to_owned(),
                    text: "waits for 2 of 8 cpus".to_owned(),
                    about: Some("2026-11-25T14:20:00.000Z".to_owned()),
                    holders: vec![HolderView {
                        run: "w-17".to_owned(),
                        step: "sweep".to_owned(),
                        iteration: Some("3".to_owned()),
                        owner: "bob".to_owned(),
                        cpus: 2.0,
                        mem: 1 << 30,
                        until: Some("2026-11-25T14:20:00.000Z".to_owned()),
                        guessed_from: "earlier".to_owned(),
                        ..HolderView::default()
                    }],
                }),
                ..WaitingView::default()
            }),
            ..Explanation::default()
        };
        let text = step(&explanation);
        for line in [
            "  - cpus: needs 4, at most 2 free of 8 (on 3 agents)",
            "  → fits now on 3 agents if cpus ≤ 2",
            "  waits for 2 of 8 cpus on h1 until about 14:20:00Z",
            "    run w-17 step sweep iteration 3 of owner bob uses 2 cpus, 1024 MiB until about 14:20:00Z, based on earlier attempts",
            "  queue of pool default: 0 of 7 requests are ahead (0 of the same owner); ada uses 25 % of the pool, bob 50 % with 6 waiting",
            "  3 agents known, 1 with free resources, last offer at 14:00:01Z",
        ] {
            assert!(
                text.lines().any(|have| have == line),
                "{line:?} is not in\n{text}"
            );
        }
    }

    #[test]
    fn failed_run_shows_what_changed_since_it_worked() {
        let changes = serde_json::json!({
            "run": "w-9",
            "since": {"id": "w-8", "state": "succeeded", "started_at": "", "finished_at": null},
            "changes": [{
                "kind": "parameter", "name": "month", "before": "1", "after": "2",
                "text": "parameter month: 1 → 2",
            }],
            "failed": [{
                "step": "train", "iteration": "3", "runs": 50, "succeeded": 41,
                "last_success": "2026-12-01T06:00:00.000Z",
            }],
        });
        let mut changes: RunChanges = serde_json::from_value(changes).unwrap();
        assert_eq!(
            changed(&changes),
            "  step train[3]: it succeeded in 41 of the last 50 runs, last in the run of 2026-12-01T06:00:00.000Z\n\
             changes since w-8, the last run that succeeded:\n  - parameter month: 1 → 2\n"
        );
        changes.since = None;
        changes.changes.clear();
        assert!(
            changed(&changes).ends_with("no earlier run of this workflow on record succeeded\n")
        );
    }

    #[test]
    fn iterations_that_have_not_started_are_counted_apart() {
        let counts = IterationCounts {
            begun: 256,
            waiting: 2_990,
            running: 4,
            ended: 6,
        };
        assert_eq!(
            iterations(&counts),
            "  iterations: 256 started, 246 waiting, 4 running, 6 finished; 2744 not started\n"
        );
    }

    #[test]
    fn finished_run_has_nothing_waiting() {
        let explanation = RunExplanation {
            run: "w-1".to_owned(),
            state: "succeeded".to_owned(),
            ..RunExplanation::default()
        };
        assert_eq!(run(&explanation), "w-1 succeeded: nothing waits\n");
    }
}
