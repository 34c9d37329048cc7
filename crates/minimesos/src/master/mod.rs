//! The master: a pure state machine, and an HTTP server around it.
//!
//! [`Master::handle`] takes an [`Input`] and the time, and returns [`Output`]s. It uses no sockets,
//! clocks, threads or random numbers, so the same inputs give the same outputs in a test, in a
//! simulation and behind HTTP.
//!
//! A request passes through `http` and `decode` to [`Master::handle`]. `driver` sends the outputs
//! to the streams of schedulers and agents.
//!
//! | files | subject |
//! |---|---|
//! | `http`, `decode`, `checks`, `auth`, `tls` | requests: routes, decoding, leadership, credentials, certificates |
//! | `server`, `driver`, `election`, `cli` | the process: start, streams and timers, leader election, arguments |
//! | `input`, `state` | inputs and outputs; the state of the master |
//! | `accounting`, `formats`, `registry` | resources per agent; formats of resources; data for a restart |
//! | `frameworks`, `roles` | subscriptions, failover, SUPPRESS and REVIVE; valid roles |
//! | `agents`, `reregistration`, `removal` | registration and pings; returning agents; lost and removed agents |
//! | `allocator`, `constraints` | offers; filters and constraints of frameworks |
//! | `accept`, `validation`, `tasks` | ACCEPT and DECLINE; valid launches; updates, KILL, RECONCILE |
//! | `operator`, `maintenance`, `drain`, `summary` | calls of operators; the response to `/state` |
//!
//! The files after `input` belong to the state machine and do not import those before.

mod accept;
mod accounting;
mod agents;
mod allocator;
mod auth;
mod checks;
pub mod cli;
mod constraints;
mod decode;
mod drain;
mod driver;
mod election;
mod formats;
mod frameworks;
mod http;
mod input;
mod maintenance;
mod operator;
mod registry;
mod removal;
mod reregistration;
mod roles;
mod server;
mod state;
mod summary;
mod tasks;
mod tls;
mod validation;

#[cfg(test)]
mod tests;

pub use auth::{Credentials, CredentialsError};
pub use checks::Leadership;
pub use drain::{Deactivation, Drain};
pub use election::Election;
pub use input::{Input, Output, Reply, StreamId};
pub use maintenance::{MachineId, Schedule, Window};
pub use operator::OperatorCall;
pub use registry::{Registry, RegistryError, RegistryFile};
pub use server::{MasterError, MasterHandle, MasterOptions, start};
pub use state::{Config, Master};
pub use tls::{ServerTls, TlsError};

pub use crate::clock::Moment;
use crate::link::FromAgent;
use meson_mesos::scheduler::Call;
use meson_mesos::types::{AgentId, FrameworkId};

impl Master {
    /// Processes one input and returns the outputs. `now` must not decrease.
    pub fn handle(&mut self, input: Input, now: Moment) -> Vec<Output> {
        let mut out = Vec::new();
        match input {
            Input::Subscribe {
                stream,
                framework_id,
                subscribe,
            } => {
                self.subscribe(stream, framework_id, *subscribe, now, &mut out);
            }
            Input::Call {
                framework_id,
                stream,
                call,
            } => {
                let reply = self.call(&framework_id, stream.as_ref(), *call, now, &mut out);
                out.push(Output::Reply(reply));
            }
            Input::SchedulerGone { stream } => self.scheduler_gone(&stream, now, &mut out),
            Input::AgentHello { stream, hello } => self.agent_hello(stream, *hello, now, &mut out),
            Input::AgentCall {
                agent_id,
                stream,
                call,
            } => {
                let reply = self.agent_call(&agent_id, &stream, *call, now, &mut out);
                out.push(Output::Reply(reply));
            }
            Input::AgentGone { stream } => self.agent_stream_gone(&stream, now, &mut out),
            Input::Operator(call) => {
                let reply = self.operator_call(*call, now, &mut out);
                out.push(Output::Reply(reply));
            }
            Input::Tick => self.tick(now, &mut out),
        }
        out
    }

    /// Returns when the next [`Input::Tick`] is due.
    pub fn next_tick(&self) -> Moment {
        let offers = self.offers.values().filter_map(|offer| offer.expires);
        let frameworks = self.frameworks.values().map(|framework| framework.due());
        let agents = self.agents.values().map(|agent| agent.ping.next);
        offers
            .chain(frameworks)
            .chain(agents)
            .fold(self.next_allocation, Moment::min)
    }

    fn tick(&mut self, now: Moment, out: &mut Vec<Output>) {
        self.ping_agents(now, out);
        self.expire_recovered(now, out);
        self.expire_frameworks(now, out);
        self.heartbeat(now, out);
        self.finish_drains(now, out);
        self.expire_offers(now, out);
        if self.next_allocation <= now {
            while self.next_allocation <= now {
                self.next_allocation =
                    self.next_allocation + self.config.allocation_interval.max(MIN_INTERVAL);
                // After a long pause, missed rounds are not repeated.
                if self.next_allocation + self.config.allocation_interval * 10 < now {
                    self.next_allocation = now;
                }
            }
            self.drop_expired_filters(now);
            self.allocate(None, now, out);
        }
    }

    fn call(
        &mut self,
        framework_id: &FrameworkId,
        stream: Option<&StreamId>,
        call: Call,
        now: Moment,
        out: &mut Vec<Output>,
    ) -> Reply {
        // The same order of checks as in Mesos (`Master::Http::scheduler`).
        let Some(framework) = self.frameworks.get(framework_id) else {
            return Reply::BadRequest("Framework cannot be found".to_owned());
        };
        let Some(current) = framework.stream() else {
            return Reply::Forbidden("Framework is not subscribed".to_owned());
        };
        let Some(stream) = stream else {
            return Reply::BadRequest(
                "All non-subscribe calls should include the 'Mesos-Stream-Id' header".to_owned(),
            );
        };
        if stream != current {
            return Reply::BadRequest(format!(
                "The stream ID '{stream}' included in this request didn't match the stream ID currently \
                 associated with framework ID {framework_id}"
            ));
        }
        match call {
            Call::Accept(accept) => self.accept(framework_id, accept, now, out),
            Call::Decline(decline) => self.decline(framework_id, &decline, now),
            Call::Revive(roles) => self.revive(framework_id, &roles.roles, now, out),
            Call::Suppress(roles) => self.suppress(framework_id, &roles.roles),
            Call::Kill(kill) => self.kill(framework_id, kill, now, out),
            Call::Shutdown(shutdown) => self.shutdown_executor(framework_id, shutdown, out),
            Call::Acknowledge(acknowledge) => self.acknowledge(framework_id, acknowledge, out),
            Call::Reconcile(reconcile) => self.reconcile(framework_id, &reconcile, now, out),
            Call::Message(message) => self.message_to_executor(framework_id, message, out),
            Call::AcceptInverseOffers(answer) | Call::DeclineInverseOffers(answer) => {
                self.answer_inverse_offers(framework_id, &answer, now);
            }
            Call::UpdateFramework(update) => {
                return self.update_framework(framework_id, update, out);
            }
            Call::Teardown => self.remove_framework(framework_id, out),
            // Other calls have no effect. Mesos also accepts and ignores REQUEST.
            _ => {}
        }
        Reply::Accepted
    }

    fn agent_call(
        &mut self,
        agent_id: &AgentId,
        stream: &StreamId,
        call: FromAgent,
        now: Moment,
        out: &mut Vec<Output>,
    ) -> Reply {
        let current = self
            .agents
            .get(agent_id)
            .and_then(|agent| agent.stream.as_ref());
        if current != Some(stream) {
            return Reply::Conflict(format!(
                "stream '{stream}' is not the current one of agent {agent_id}"
            ));
        }
        match call {
            FromAgent::StatusUpdate {
                framework_id,
                status,
                latest_state,
            } => {
                self.status_update(agent_id, &framework_id, *status, latest_state, out);
            }
            FromAgent::ExecutorMessage {
                framework_id,
                executor_id,
                data,
            } => {
                self.message_to_scheduler(agent_id, &framework_id, executor_id, data, out);
            }
            FromAgent::ExecutorTerminated {
                framework_id,
                executor_id,
                status,
                quiet,
            } => {
                self.executor_terminated(agent_id, &framework_id, executor_id, status, quiet, out);
            }
            FromAgent::Pong { sequence } => self.pong(agent_id, sequence),
            FromAgent::Unregister => self.unregister(agent_id, now, out),
        }
        Reply::Accepted
    }
}

/// The smallest allocation interval.
const MIN_INTERVAL: std::time::Duration = std::time::Duration::from_millis(1);
