//! Events of the resource manager about capacity and agents.

use bytes::Bytes;
use meson_core::units::Timestamp;
use meson_protocol::task::ExecutorMessage;

use super::{Broker, Output, TaskSignal};
use crate::manager::{Capacity, CapacityKey, Command, Event};

impl Broker {
    pub(super) fn event(&mut self, event: Event, now: Timestamp, out: &mut Vec<Output>) {
        match event {
            Event::Capacity(capacity) => self.capacity(capacity, now, out),
            Event::CapacityGone(key) => {
                let role = self.roles.get_mut(&key.role);
                let displaced = role.map(|role| role.agents.capacity_gone(&key.agent));
                for (task, confirmed) in displaced.into_iter().flatten() {
                    self.displace(task, confirmed, out);
                }
            }
            Event::Update(update) => self.manager_update(update, now, out),
            Event::Located { task, host } => self.located(task, host, now, out),
            Event::OnNode { task, node } => {
                if let Some(known) = self.tasks.get_mut(&task) {
                    known.node = Some(node);
                }
            }
            Event::NodeFailed { task, message } => drop(self.node_failed(&task, &message, now)),
            Event::Message(message) => self.message(&message, out),
            Event::LaunchUncertain(tasks) => {
                for task in tasks {
                    if let Some(known) = self.tasks.get(&task).filter(|known| !known.reported) {
                        self.reconciler.ask(task, known.agent.clone(), now);
                    }
                }
            }
            Event::AgentLost(agent) => self.agent_lost(&agent, now, out),
            Event::AgentSeen(agent) => self.agent_seen(&agent, now, out),
            Event::Maintenance { agent, outage } => self.maintenance.plan(agent, outage, now),
            Event::MaintenanceCancelled(agent) => self.maintenance.cancel(&agent),
        }
    }

    fn capacity(&mut self, capacity: Capacity, now: Timestamp, out: &mut Vec<Output>) {
        let agent = capacity.agent.id().to_owned();
        self.agent_seen(&agent, now, out);
        self.breaker.agent_returned(&agent);
        match capacity.outage {
            Some(outage) => self.maintenance.plan(agent.clone(), outage, now),
            None => self.maintenance.cancel(&agent),
        }
        if let Some(role) = self.roles.get_mut(&capacity.role) {
            role.agents.report(capacity, now);
            role.changed = true;
            return;
        }
        let role = capacity.role;
        tracing::warn!(role, "received capacity for an unknown role");
        if self.exclusive {
            self.commands += 1;
            let release = Command::Release(vec![CapacityKey { role, agent }]);
            out.push(Output::Command(release));
        }
    }

    fn agent_lost(&mut self, agent: &str, now: Timestamp, out: &mut Vec<Output>) {
        self.breaker.agent_lost(agent, now);
        let mut is_news = false;
        for role in self.roles.values_mut() {
            is_news |= role.agents.lost(agent, now);
            role.queue.agent_lost(agent);
        }
        if is_news {
            let there = self.tasks.values();
            let there = there.filter(|task| task.agent.as_deref() == Some(agent));
            out.push(Output::AgentLost {
                host: self.host_of(agent),
                tasks: there.count(),
            });
        }
    }

    fn agent_seen(&mut self, agent: &str, now: Timestamp, out: &mut Vec<Output>) {
        self.reconciler.agent_seen(agent, now);
        let mut is_news = false;
        for role in self.roles.values_mut() {
            is_news |= role.agents.seen(agent);
        }
        if is_news {
            out.push(Output::AgentReturned(self.host_of(agent)));
        }
    }

    fn message(&mut self, message: &Bytes, out: &mut Vec<Output>) {
        let message = ExecutorMessage::decode(message).ok();
        let Some((task, sequence, signal)) = message.and_then(TaskSignal::of_message) else {
            return;
        };
        let known = self.tasks.get_mut(&task);
        // Messages may arrive out of order.
        let Some(known) = known.filter(|known| known.last_message < sequence) else {
            return;
        };
        known.last_message = sequence;
        if let TaskSignal::Usage(usage) = &signal {
            self.note_usage(&task, usage);
        }
        out.push(Output::Signal(task, signal));
    }
}
