//! Follows the events of a run, and of the called workflows whose processes the referee has seen.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use meson_core::ids::RunId;
use meson_protocol::api::EventView;

use super::cluster::{Cluster, Puppet, Request, RunRequest};
use super::game::Key;

#[derive(Default)]
pub(super) struct Histories(BTreeMap<RunId, History>);

#[derive(Default)]
struct History {
    /// See [`Puppet::caller`].
    caller: String,
    seq: u64,
    texts: Vec<String>,
    has_ended: bool,
    busy: BTreeSet<Key>,
    /// Since the last retry.
    succeeded: BTreeSet<Key>,
    calls: usize,
    /// The number of the newest attempt, and that of the newest one that has ended.
    attempts: BTreeMap<Key, (u32, u32)>,
}

impl Histories {
    pub(super) fn follow(&mut self, run: &RunId, caller: &str) {
        let history = self.0.entry(run.clone()).or_default();
        (history.caller, history.has_ended) = (caller.to_owned(), false);
    }

    /// Reads new events of the run `top`, and of the others that have not ended.
    pub(super) async fn read(&mut self, cluster: &impl Cluster, top: &RunId) -> Result<()> {
        self.0.entry(top.clone()).or_default();
        for (run, history) in self
            .0
            .iter_mut()
            .filter(|it| it.0 == top || !it.1.has_ended)
        {
            let events = cluster
                .request(Request::Run(run.clone(), RunRequest::Events(history.seq)))
                .await?;
            for event in serde_json::from_value::<Vec<EventView>>(events)? {
                history.add(&event)?;
            }
        }
        Ok(())
    }

    /// Returns the last events of each run, for people.
    pub(super) fn describe(&self) -> String {
        let last = |(run, it): (&RunId, &History)| {
            format!(
                "{run}:\n{}",
                it.texts[it.texts.len().saturating_sub(12)..].concat()
            )
        };
        self.0.iter().map(last).collect()
    }

    /// Returns the steps that have begun and not ended.
    pub(super) fn busy(&self) -> impl Iterator<Item = Key> {
        self.0.values().flat_map(|it| it.busy.iter().cloned())
    }

    pub(super) fn has_ended(&self, run: &RunId) -> bool {
        self.0.get(run).is_some_and(|it| it.has_ended)
    }

    /// Returns the number of calls of a dynamic function since the last retry.
    pub(super) fn calls(&self, run: &RunId) -> usize {
        self.0.get(run).map_or(0, |it| it.calls)
    }

    /// Returns whether the run has given up the attempt of a process.
    pub(super) fn is_stale(&self, puppet: &Puppet, key: &Key) -> bool {
        let attempts = self
            .0
            .get(&puppet.task.run)
            .and_then(|it| it.attempts.get(key));
        attempts.is_some_and(|(_, ended)| puppet.task.attempt.0 <= *ended)
    }
}

impl History {
    fn add(&mut self, event: &EventView) -> Result<()> {
        self.seq = event.seq;
        self.texts
            .push(format!("  {} {}\n", event.time, event.text));
        let paths = [&self.caller, event.iteration.as_deref().unwrap_or_default()];
        match (
            event.kind.as_str(),
            event.step.as_ref().and_then(|it| Key::parse(it, paths)),
        ) {
            ("run_ended", _) => self.has_ended = true,
            ("retried", _) => (self.has_ended, self.succeeded, self.calls) = Default::default(),
            ("call_started", _) => self.calls += 1,
            ("step_ready" | "step_held" | "attempt_started", Some(key)) => {
                ensure!(
                    !self.succeeded.contains(&key),
                    "extra process: {key:?} starts after its success"
                );
                let attempts = self.attempts.entry(key.clone()).or_default();
                attempts.0 = event.attempt.unwrap_or(attempts.0);
                self.busy.insert(key);
            }
            (kind @ ("step_ended" | "attempt_failed"), Some(key)) => {
                self.attempts
                    .entry(key.clone())
                    .and_modify(|it| it.1 = it.0);
                if kind == "step_ended" {
                    self.busy.remove(&key);
                    self.succeeded
                        .extend(event.text.ends_with(": succeeded").then_some(key));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
