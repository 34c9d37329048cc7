//! The bars of the timeline.

use std::collections::BTreeMap;

use super::latency::{event_times, millis};
use crate::history::verdicts::Verdicts;
use crate::history::{FaultKind, History, Millis, RunAtEnd, What};
use crate::names::variant_name;

/// Further runs of the user have no lane of their own.
const MOST_OWN_RUNS: usize = 40;

/// A period on a lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bar {
    pub(super) from: Millis,
    pub(super) to: Millis,
    /// A class of the style sheet.
    pub(super) class: String,
    /// Tooltip.
    pub(super) title: String,
}

/// Returns when a node was running, paused or cut off.
pub(super) fn node(history: &History, node: u64) -> Vec<Bar> {
    let (first, last) = history.span();
    let mut bars = Vec::new();
    let mut up = None;
    let mut hit: Option<(Millis, FaultKind, String)> = None;
    for entry in &history.entries {
        match &entry.what {
            What::Up { node: one } if *one == node => up = Some(entry.at),
            What::Down {
                node: one,
                by_itself,
            } if *one == node => {
                let how = if *by_itself {
                    "ended by itself"
                } else {
                    "killed"
                };
                if let Some(from) = up.take() {
                    bars.push(bar(
                        from,
                        entry.at,
                        "up",
                        format!("node {node}, until {how}"),
                    ));
                }
            }
            What::Fault { kind, nodes, text }
                if nodes.contains(&node) && *kind != FaultKind::Kill =>
            {
                hit = Some((entry.at, *kind, text.clone()));
            }
            What::Healed { .. } => {
                if let Some((from, kind, text)) = hit.take() {
                    bars.push(bar(from, entry.at, &variant_name(kind), text));
                }
            }
            _ => {}
        }
    }
    if let Some(from) = up {
        bars.push(bar(from, last, "up", format!("node {node}")));
    }
    if let Some((from, kind, text)) = hit {
        bars.push(bar(from, last, &variant_name(kind), text));
    }
    // Faults are drawn on top of the running periods.
    bars.sort_by_key(|bar| (bar.class != "up", bar.from.max(first)));
    bars
}

/// Returns the leaders of a shard: those of the newest term that any node reported.
pub(super) fn shard(history: &History, shard: u16) -> Vec<Bar> {
    let (_, last) = history.span();
    let mut bars: Vec<Bar> = Vec::new();
    let mut newest = 0;
    for entry in &history.entries {
        let What::Leader {
            shard: one,
            leader: Some(leader),
            term,
            ..
        } = entry.what
        else {
            continue;
        };
        if one != shard || term <= newest {
            continue;
        }
        newest = term;
        if let Some(before) = bars.last_mut() {
            before.to = entry.at;
        }
        bars.push(bar(
            entry.at,
            last,
            &format!("n{leader}"),
            format!("shard {shard}: node {leader} leads in term {term}"),
        ));
    }
    bars
}

/// Returns a lane with the attempts of each of the user's runs, and its name.
pub(super) fn own_runs(history: &History, verdicts: &Verdicts) -> Vec<(String, Vec<Bar>)> {
    let own = history.pick(|what| match what {
        What::OwnRun { run } => history.end.runs.get_key_value(run),
        _ => None,
    });
    let lane = |(id, run): (&String, &RunAtEnd)| {
        let mut trials = verdicts.workflows.iter().flat_map(|it| &it.trials);
        let name = match trials.find(|it| it.run == *id) {
            Some(trial) => trial.name.as_str(),
            None if verdicts
                .workflows
                .iter()
                .any(|it| it.rehearsals.contains(id)) =>
            {
                "no fault"
            }
            None => "under load",
        };
        let (mut running, mut bars) = (BTreeMap::new(), Vec::new());
        for event in &run.events {
            let (step, at) = (
                (&event.step, &event.iteration),
                millis(&event.time).unwrap_or_default(),
            );
            let class = match event.kind.as_str() {
                "attempt_running" => {
                    running.insert(step, at);
                    continue;
                }
                "attempt_failed" => "interrupted",
                "step_ended" if event.failure.is_some() => "broken",
                "step_ended" | "attempt_suspended" => "succeeded",
                _ => continue,
            };
            bars.extend(
                running
                    .remove(&step)
                    .map(|from| bar(from, at, class, format!("{id}: {}", event.text))),
            );
        }
        // A dynamic function runs during its calls, and would hide them.
        bars.sort_by_key(|it| it.from);
        let workflow = run.workflow.trim_end_matches(" (own)");
        (format!("{workflow} · {name}"), bars)
    };
    own.take(MOST_OWN_RUNS).map(lane).collect()
}

/// Arranges the runs in as few rows as possible.
pub(super) fn runs(history: &History, broken: &[&str]) -> Vec<Vec<Bar>> {
    let (_, last) = history.span();
    let mut bars: Vec<Bar> = history
        .end
        .runs
        .iter()
        .filter_map(|(id, run)| {
            let times = event_times(run);
            let (from, to) = (*times.first()?, *times.last()?);
            let to = if run.state == "running" { last } else { to };
            let class = if broken.contains(&id.as_str()) {
                "broken"
            } else {
                run.state.as_str()
            };
            let title = format!(
                "{id}: {}, {} events, {} ms",
                run.state,
                run.events.len(),
                to.saturating_sub(from)
            );
            Some(bar(from, to.max(from), class, title))
        })
        .collect();
    bars.sort_by_key(|bar| bar.from);
    let mut rows: Vec<Vec<Bar>> = Vec::new();
    let mut ends: BTreeMap<usize, Millis> = BTreeMap::new();
    for bar in bars {
        let free = (0..rows.len()).find(|row| ends.get(row).is_none_or(|end| *end + 30 < bar.from));
        let row = free.unwrap_or(rows.len());
        ends.insert(row, bar.to);
        match rows.get_mut(row) {
            Some(row) => row.push(bar),
            None => rows.push(vec![bar]),
        }
    }
    rows
}

fn bar(from: Millis, to: Millis, class: &str, title: String) -> Bar {
    Bar {
        from,
        to,
        class: class.to_owned(),
        title,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Entry;

    fn history(what: &[(Millis, What)]) -> History {
        History {
            entries: what
                .iter()
                .map(|(at, what)| Entry {
                    at: *at,
                    what: what.clone(),
                })
                .collect(),
            ..History::default()
        }
    }

    #[test]
    fn killed_node_has_two_running_periods() {
        let down = What::Down {
            node: 1,
            by_itself: false,
        };
        let bars = node(
            &history(&[
                (10, What::Up { node: 1 }),
                (20, down),
                (30, What::Up { node: 1 }),
                (40, What::Up { node: 2 }),
            ]),
            1,
        );
        let lives: Vec<_> = bars.iter().map(|bar| (bar.from, bar.to)).collect();
        assert_eq!(lives, [(10, 20), (30, 40)]);
    }

    #[test]
    fn late_report_of_an_old_term_is_ignored() {
        let led = |leader, term| What::Leader {
            seen_by: 1,
            shard: 0,
            leader: Some(leader),
            term,
            commit: 0,
        };
        let bars = shard(
            &history(&[
                (10, led(1, 1)),
                (20, led(2, 2)),
                (25, led(1, 1)),
                (30, led(2, 2)),
            ]),
            0,
        );
        let terms: Vec<_> = bars
            .iter()
            .map(|bar| (bar.from, bar.to, bar.class.as_str()))
            .collect();
        assert_eq!(terms, [(10, 20, "n1"), (20, 30, "n2")]);
    }
}
