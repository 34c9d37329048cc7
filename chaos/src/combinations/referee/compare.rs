//! Waits until the cluster has the state of the model.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use serde_json::Value;

use super::Referee;
use crate::combinations::cluster::{Cluster, Puppet, Request, RunRequest};
use crate::combinations::game::{Key, Kind, Process};
use crate::combinations::model::State;

impl<C: Cluster> Referee<'_, C> {
    /// Returns when exactly the steps of the model are active, each with its processes.
    pub(super) async fn settle(&mut self) -> Result<()> {
        let (wait, expected) = (self.wait(), self.model.busy_steps());
        loop {
            let has_time = wait.again().await;
            self.arrived.extend(self.cluster.started());
            for puppet in std::mem::take(&mut self.arrived) {
                self.admit(puppet).await?;
            }
            let tasks = |execution| self.puppets.get(&execution).map_or(0, Vec::len);
            let lacking = self.model.processes().find(|(_, it, process)| {
                tasks(it.execution) < 1 + usize::from(*process == Process::Gang)
            });
            if let Some((key, ..)) = lacking {
                if !has_time {
                    let run = self.ask(RunRequest::Read).await?;
                    bail!(
                        "missing process: {key:?} does not start; the run is {} with the error {}",
                        run["state"],
                        run["error"]
                    );
                }
                continue;
            }
            let busy = self.busy_steps().await?;
            // A called workflow is unknown until one of its own processes has started.
            let is_unknown = |key: &Key| self.flow.encloses(key.0, Kind::is_call);
            let is_equal = busy.is_subset(&expected) && expected.difference(&busy).all(is_unknown);
            if is_equal && self.histories.has_ended(&self.run.0) == self.model.run.end.is_some() {
                self.last_order = None;
                return Ok(());
            }
            ensure!(
                has_time,
                "wrong steps: {busy:?} are active instead of {expected:?}"
            );
        }
    }

    pub(super) async fn busy_steps(&mut self) -> Result<BTreeSet<Key>> {
        Box::pin(self.histories.read(self.cluster, &self.run.0)).await?;
        Ok(self.histories.busy().map(|it| self.in_model(it)).collect())
    }

    fn in_model(&self, mut key: Key) -> Key {
        if self.flow.kind_of(key.0).has_own_loop() {
            key.1.pop();
        }
        key
    }

    /// Returns the step of a process. `None`: a fault has delayed it beyond the end of its attempt.
    pub(super) fn key_of(&self, puppet: &Puppet) -> Option<Key> {
        let key = Key::parse(
            &puppet.task.step,
            [&puppet.caller, &puppet.task.path.to_string()],
        )?;
        (!(C::HAS_FAULTS && self.histories.is_stale(puppet, &key))).then(|| self.in_model(key))
    }

    /// Compares a new process with the model.
    async fn admit(&mut self, puppet: Puppet) -> Result<()> {
        let Some(key) = self.key_of(&puppet) else {
            return Ok(());
        };
        self.processes += 1;
        let Some(entry) = self
            .model
            .run
            .nodes
            .get(&key)
            .filter(|it| it.state == State::Active)
        else {
            // With faults, it may replace a lost one. Otherwise it stays active, and `settle` reports that.
            ensure!(
                C::HAS_FAULTS,
                "extra process: {key:?} starts with {:?}",
                puppet.arguments
            );
            if let Some((_, order)) = self.last_order.as_ref().filter(|it| it.0 == key) {
                self.order(&[puppet], *order).await?;
            }
            return Ok(());
        };
        let known = self.puppets.entry(entry.execution).or_default();
        if C::HAS_FAULTS {
            known.retain(|it| it.task.attempt >= puppet.task.attempt);
            if known.iter().any(|it| it.task.attempt > puppet.task.attempt) {
                return Ok(());
            }
        }
        ensure!(
            known.iter().all(|it| it.task.rank != puppet.task.rank),
            "extra process: {key:?} starts twice"
        );
        ensure!(
            puppet.arguments == entry.arguments,
            "wrong arguments: {key:?} gets {:?} instead of {:?}",
            puppet.arguments,
            entry.arguments
        );
        // A fault may have hidden the answer to a save.
        let epochs = entry.saved..=entry.saved + u32::from(C::HAS_FAULTS);
        ensure!(
            epochs.contains(&puppet.saved),
            "wrong checkpoint: {key:?} gets epoch {} instead of {}",
            puppet.saved,
            entry.saved
        );
        self.histories.follow(&puppet.task.run, &puppet.caller);
        known.push(puppet);
        Ok(())
    }

    /// Repeats a request until its answer is right.
    pub(super) async fn expect(
        &self,
        fault: &str,
        request: Request,
        is_right: impl Fn(&Value) -> bool,
    ) -> Result<()> {
        let wait = self.wait();
        loop {
            let answer = self.request(request.clone()).await?;
            if is_right(&answer) {
                return Ok(());
            }
            ensure!(
                wait.again().await,
                "{fault}: {request:?} gives {:.300}",
                answer.to_string()
            );
        }
    }

    /// Compares the alias, and what a user can read of an ended run.
    pub(super) async fn compare_results(&self) -> Result<()> {
        if let Some(champion) = &self.model.shared.champion {
            let found = self
                .request(Request::Champion(self.name.to_owned()))
                .await?;
            ensure!(
                found == *champion,
                "wrong champion: the alias names {found} instead of {champion}"
            );
        }
        let Some(end) = self.model.run.end else {
            return Ok(());
        };
        let run = self.ask(RunRequest::Read).await?;
        ensure!(
            run["state"] == end,
            "wrong end: the run is {} instead of {end}, with the error {}",
            run["state"],
            run["error"]
        );
        let cost = self.ask(RunRequest::Cost).await?;
        let steps = |of: &Value| of["steps"].as_array().cloned().unwrap_or_default();
        let (shown, paid) = (steps(&run), steps(&cost));
        for (key, entry) in self
            .model
            .run
            .nodes
            .iter()
            .filter(|it| it.1.state == State::Done)
        {
            let (kind, name) = (self.flow.kind_of(key.0), key.step());
            if kind == Kind::Promote {
                self.expect(
                    "no trigger",
                    Request::Runs(format!("{}_served", self.name)),
                    |it| !it["items"][0].is_null(),
                )
                .await?;
            }
            if !matches!(kind, Kind::Process(_)) || kind.has_own_loop() {
                continue;
            }
            let is_paid = paid.iter().any(|it| {
                it["step"]
                    .as_str()
                    .is_some_and(|it| it.rsplit('/').next() == Some(&name))
            });
            ensure!(
                is_paid || entry.execution == 0,
                "wrong cost: it lacks {key:?}"
            );
            if let Some(step) = shown
                .iter()
                .find(|it| it["name"] == name && key.1.is_empty())
            {
                let (found, right) = (&step["outputs"]["v"], &entry.outputs[&key.0]);
                ensure!(
                    found == right,
                    "wrong output: {key:?} has {found} instead of {right}"
                );
            }
        }
        Ok(())
    }
}
