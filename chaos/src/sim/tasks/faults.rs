//! Kills brokers, step actors and the parts of Mesos.

use meson_core::ids::TaskId;
use meson_engine::step::Event as StepEvent;
use rand::RngExt;

use super::{AGENTS, Event, Heal, Simulation};
use crate::sim::world::EPOCH;

impl Simulation {
    /// Injects a fault, and plans the next one.
    pub(super) fn fault(&mut self) {
        if self.now >= self.faults_until {
            self.mesos.start_master();
            for agent in 0..AGENTS {
                self.mesos.start_agent(agent);
            }
            return;
        }
        let lasts = self.random.random_range(0..15_000);
        let agent = self.random.random_range(0..AGENTS);
        // Only the coordinators fail while tasks are queued or an agent is broken, so that no running task is lost.
        let kind = match self.random.random_range(0..8) {
            3..7 if self.has_queue || self.has_broken_agent() => 7,
            kind => kind,
        };
        let (name, text) = match kind {
            0 | 1 => {
                if let Some(stream) = self.leader.take().and_then(|leader| leader.stream) {
                    self.later(lasts / 4, Event::Broken(stream));
                }
                let tasks: Vec<TaskId> = self.attempts.keys().cloned().collect();
                for task in tasks {
                    self.step(&task, StepEvent::BrokerLost);
                }
                self.later(lasts / 8, Event::StartBroker);
                ("broker killed", format!("for {} ms", lasts / 8))
            }
            2 => {
                let stream = self
                    .leader
                    .as_ref()
                    .and_then(|leader| leader.stream.clone());
                if let Some(stream) = stream {
                    self.later(0, Event::Broken(stream));
                }
                ("session broken", "between broker and master".to_owned())
            }
            3 => {
                self.mesos.kill_master();
                self.later(lasts, Event::Heal(Heal::Master));
                ("Mesos master killed", format!("for {lasts} ms"))
            }
            4 => {
                self.mesos.kill_agent(agent, false);
                self.later(lasts, Event::Heal(Heal::Agent(agent)));
                ("agent killed", format!("agent {agent}, for {lasts} ms"))
            }
            5 => {
                self.mesos.kill_agent(agent, true);
                self.later(lasts, Event::Heal(Heal::Agent(agent)));
                (
                    "machine of an agent lost",
                    format!("agent {agent}, for {lasts} ms"),
                )
            }
            6 => {
                self.mesos.kill_executor(agent);
                ("executor killed", format!("agent {agent}"))
            }
            // The coordinator of the runs is replaced. Before that, reports on their way are committed or lost.
            _ => {
                let reports = self
                    .queue
                    .extract_if(.., |_, it| matches!(it, Event::Committed(..)));
                let reports: Vec<Event> = reports.map(|(_, event)| event).collect();
                if self.random.random_ratio(1, 2) {
                    reports.into_iter().for_each(|report| self.happen(report));
                }
                let live = self.attempts.iter().filter(|(_, it)| it.actor.is_some());
                let live: Vec<TaskId> = live.map(|(task, _)| task.clone()).collect();
                for task in live {
                    self.start_actor(&task);
                }
                ("step actors killed", "all of them".to_owned())
            }
        };
        self.timeline.fault(self.now - EPOCH, name, text);
        let pause = self
            .random
            .random_range(0..10_000 + self.mesos.holds_for / 4);
        let next = (self.now + pause).min(self.faults_until);
        self.at(next, Event::Fault);
        if self.has_loops && self.random.random_ratio(1, 2) {
            // The fault should hit full windows.
            let start = next - self.random.random_range(0..2_000);
            self.at(start.max(self.now), Event::Loop);
        }
    }
}
