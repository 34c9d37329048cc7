//! Registration and pings of agents.

use std::collections::{BTreeMap, BTreeSet};

use meson_mesos::types::{AgentId, AgentInfo, StatusReason, TaskState};

use super::formats;
use super::input::{Output, StreamId};
use super::state::{Agent, Master, Ping, master_status};
use crate::clock::Moment;
use crate::link::{Hello, ToAgent};

/// What the master knew about an agent that registers again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KnownAgent {
    Registered,
    Unreachable,
    /// A predecessor of this master had registered it.
    Recovered,
    Unknown,
}

impl Master {
    pub(super) fn agent_hello(
        &mut self,
        stream: StreamId,
        hello: Hello,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        let master_timeout_ms = self.master_timeout_ms();
        if self.maintenance.is_down(&hello.agent) {
            return reject_agent(stream, "Machine is 'DOWN'", out);
        }
        let Some(agent_id) = hello.agent.id.clone().filter(|id| !id.value.is_empty()) else {
            let agent_id = AgentId::new(format!("{}-S{}", self.config.info.id, self.next_agent));
            self.next_agent += 1;
            self.add_agent(&agent_id, hello.agent, stream, now);
            out.push(Output::SaveRegistry);
            self.send_to_agent(
                &agent_id,
                ToAgent::Registered {
                    agent_id: agent_id.clone(),
                    master_timeout_ms,
                },
                out,
            );
            return self.allocate(Some(&agent_id), now, out);
        };
        if self.gone.contains_key(&agent_id) {
            return reject_agent(stream, "Agent has been marked gone", out);
        }
        let known = if self.agents.contains_key(&agent_id) {
            KnownAgent::Registered
        } else if self.unreachable.remove(&agent_id).is_some() {
            KnownAgent::Unreachable
        } else if self.recovered.remove(&agent_id).is_some() {
            KnownAgent::Recovered
        } else {
            KnownAgent::Unknown
        };
        let Hello {
            agent,
            executors,
            frameworks,
            ..
        } = hello;
        if known == KnownAgent::Registered {
            self.replace_stream(&agent_id, agent, stream, now, out);
        } else {
            self.add_agent(&agent_id, agent, stream, now);
        }
        out.push(Output::SaveRegistry);
        self.send_to_agent(
            &agent_id,
            ToAgent::Reregistered {
                agent_id: agent_id.clone(),
                master_timeout_ms,
            },
            out,
        );
        self.compare_agent(&agent_id, executors, frameworks, known, now, out);
        self.resume_drain(&agent_id, out);
        self.allocate(Some(&agent_id), now, out);
    }

    /// An agent and its master give up the connection after the same time.
    fn master_timeout_ms(&self) -> u64 {
        let span = self
            .config
            .agent_ping_timeout
            .saturating_mul(self.config.max_agent_ping_timeouts.max(1));
        u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
    }

    fn add_agent(&mut self, agent_id: &AgentId, info: AgentInfo, stream: StreamId, now: Moment) {
        let agent = Agent {
            total: formats::internal(&info.resources),
            info: AgentInfo {
                id: Some(agent_id.clone()),
                ..info
            },
            stream: Some(stream),
            used: Vec::new(),
            offered: Vec::new(),
            executors: BTreeMap::new(),
            pending_kills: BTreeSet::new(),
            ping: Ping {
                sequence: 0,
                answered: true,
                missed: 0,
                next: now + self.config.agent_ping_timeout,
            },
        };
        self.agents.insert(agent_id.clone(), agent);
    }

    /// Sets the new stream of a registered agent, which has restarted or reconnected.
    fn replace_stream(
        &mut self,
        agent_id: &AgentId,
        info: AgentInfo,
        stream: StreamId,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        // The resources of the agent may have changed.
        self.rescind_offers_of(agent_id, out);
        let next = now + self.config.agent_ping_timeout;
        let Some(agent) = self.agents.get_mut(agent_id) else {
            return;
        };
        agent.total = formats::internal(&info.resources);
        agent.info = AgentInfo {
            id: Some(agent_id.clone()),
            ..info
        };
        agent.ping = Ping {
            sequence: agent.ping.sequence,
            answered: true,
            missed: 0,
            next,
        };
        if let Some(old) = agent.stream.replace(stream) {
            out.push(Output::CloseAgent { stream: old });
        }
    }

    pub(super) fn agent_stream_gone(
        &mut self,
        stream: &StreamId,
        now: Moment,
        out: &mut Vec<Output>,
    ) {
        let Some((agent_id, agent)) = self
            .agents
            .iter_mut()
            .find(|(_, agent)| agent.stream.as_ref() == Some(stream))
        else {
            return;
        };
        agent.stream = None;
        let (agent_id, hostname) = (agent_id.clone(), agent.info.hostname.clone());
        self.rescind_offers_of(&agent_id, out);
        // Without checkpointing, tasks end when the agent loses its connection.
        let fragile: BTreeSet<_> = self
            .frameworks
            .iter()
            .filter(|(_, framework)| !framework.info.checkpoint.unwrap_or(false))
            .map(|(id, _)| id.clone())
            .collect();
        let message = format!("Agent {hostname} disconnected");
        let lost = self.remove_tasks(&agent_id, |(owner, _)| fragile.contains(owner));
        for (framework_id, task_id) in lost {
            let status = master_status(
                &task_id,
                TaskState::Lost,
                StatusReason::AgentDisconnected,
                &message,
                Some(&agent_id),
                now,
            );
            self.send_status(&framework_id, status, out);
        }
        self.remove_executors(&agent_id, |(owner, _)| fragile.contains(owner));
    }

    pub(super) fn pong(&mut self, agent_id: &AgentId, sequence: u64) {
        if let Some(agent) = self.agents.get_mut(agent_id)
            // The response of a busy agent waits behind its status updates, so it can arrive after the next ping.
            && sequence <= agent.ping.sequence
        {
            agent.ping.answered = true;
            agent.ping.missed = 0;
        }
    }

    pub(super) fn ping_agents(&mut self, now: Moment, out: &mut Vec<Output>) {
        let (interval, limit) = (
            self.config.agent_ping_timeout,
            self.config.max_agent_ping_timeouts.max(1),
        );
        let mut lost = Vec::new();
        for (agent_id, agent) in &mut self.agents {
            let ping = &mut agent.ping;
            if ping.next > now {
                continue;
            }
            ping.missed = if ping.answered { 0 } else { ping.missed + 1 };
            if ping.missed >= limit {
                lost.push(agent_id.clone());
                continue;
            }
            ping.sequence += 1;
            ping.answered = false;
            ping.next = now + interval;
            if let Some(stream) = agent.stream.clone() {
                let message = Box::new(ToAgent::Ping {
                    sequence: ping.sequence,
                });
                out.push(Output::ToAgent { stream, message });
            }
        }
        for agent_id in lost {
            self.mark_unreachable(&agent_id, now, out);
        }
    }
}

/// Rejects an agent and closes its stream.
fn reject_agent(stream: StreamId, message: &str, out: &mut Vec<Output>) {
    let message = message.to_owned();
    out.push(Output::ToAgent {
        stream: stream.clone(),
        message: Box::new(ToAgent::Refused { message }),
    });
    out.push(Output::CloseAgent { stream });
}
