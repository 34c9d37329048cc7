//! The step actors, and the commits of their reports.

use meson_broker::state::Input;
use meson_core::expression::{Piece, ResolvedText};
use meson_core::ids::{Instance, IterPath, NodeId, TaskId};
use meson_core::matching::{Gang, Shape};
use meson_core::run::{Allocation, Input as RunInput, LaunchKind, Outcome, TaskPlacement};
use meson_core::units::Duration;
use meson_engine::step::{Action, Event as StepEvent, StepState};
use meson_protocol::task::{TaskPayload, WorkerTerms};
use rand::RngExt;

use super::{Actor, Event, Simulation};

impl Simulation {
    /// Returns -1 for a preemptible step, or else 0 or 1.
    fn priority(&self, task: &TaskId) -> i32 {
        let step = task.run.as_str().trim_start_matches("run-").parse::<i32>();
        step.map_or(0, |step| step % 3 - 1) * i32::from(self.has_priorities)
    }

    /// Starts the actor of an attempt from the committed state.
    pub(super) fn start_actor(&mut self, task: &TaskId) {
        let Some(attempt) = self.attempts.get_mut(task) else {
            return;
        };
        let instance = Instance {
            node: NodeId(1),
            path: IterPath::default(),
        };
        let seats = attempt.seats.clone();
        let pool = "default".to_owned();
        self.next += 1;
        attempt.actor = Some(Actor {
            life: self.next,
            state: StepState::new(task.clone(), instance, pool, attempt.tasks, seats),
            reported: 0,
            sent: 0,
        });
        if self.leader.is_some() {
            self.later(
                1,
                Event::ToStep(task.clone(), Box::new(StepEvent::BrokerAvailable)),
            );
        }
    }

    pub(super) fn step(&mut self, task: &TaskId, event: StepEvent) {
        let Some(attempt) = self.attempts.get_mut(task) else {
            return;
        };
        let Some(actor) = &mut attempt.actor else {
            return;
        };
        for action in actor.state.on(event) {
            self.carry_out(task, action);
        }
    }

    fn carry_out(&mut self, task: &TaskId, action: Action) {
        let input = match action {
            // The run does not describe an attempt that has ended.
            Action::Enqueue
                if self
                    .attempts
                    .get(task)
                    .is_some_and(|it| it.outcome.is_some()) =>
            {
                return self.carry_out(task, Action::Stop);
            }
            Action::Enqueue => {
                let Some(attempt) = self.attempts.get(task) else {
                    return;
                };
                let gang = Gang {
                    tasks: attempt.tasks,
                    ..Gang::default()
                };
                Input::Enqueue {
                    task: task.clone(),
                    shape: Shape {
                        resources: attempt.resources(),
                        in_worker: self.has_workers && gang.is_single(),
                        gang,
                        preemptible: self.priority(task) < 0,
                        priority: self.priority(task),
                        ..Shape::default()
                    },
                    owner: "ada".into(),
                    deadline: None,
                }
            }
            Action::Adopt { rank, agent } => Input::Adopt {
                task: task.member(rank),
                agent,
                claim: self.attempts.get(task).map(|attempt| {
                    Box::new(Allocation {
                        preemptible: self.priority(task) < 0,
                        priority: self.priority(task),
                        resources: attempt.resources(),
                        owner: "ada".into(),
                        lasts: None,
                        deadline: None,
                        started_at: None,
                    })
                }),
            },
            Action::Confirm { agents } => Input::Confirm {
                task: task.clone(),
                agents,
                payload: self.payload(task).into(),
            },
            Action::Kill { rank, agent } => Input::Kill {
                task: task.member(rank),
                agent,
            },
            Action::Acknowledge { rank, agent, uuid } => Input::Acknowledge {
                task: task.member(rank),
                agent,
                uuid,
            },
            Action::Report(input) => {
                let (now, delay) = (self.now, self.delay());
                if let Some(actor) = self.actor(task) {
                    let at = actor.reported.max(now + delay);
                    actor.reported = at;
                    let life = actor.life;
                    self.at(at, Event::Committed(task.clone(), life, Box::new(input)));
                }
                return;
            }
            Action::StartLaunchTimer => return self.timer(task, 30_000, StepEvent::LaunchTimeout),
            Action::StartResultTimer { rank } => {
                return self.timer(task, 180_000, StepEvent::ResultTimeout { rank });
            }
            Action::StartKillTimer => return self.timer(task, 10_000, StepEvent::KillTimeout),
            Action::Stop => {
                if let Some(attempt) = self.attempts.get_mut(task) {
                    attempt.actor = None;
                }
                return;
            }
            Action::Move { .. } | Action::Progress { .. } | Action::Usage(_) => return,
        };
        let delay = self.delay();
        let Some(life) = self.leader.as_ref().map(|leader| leader.life) else {
            return;
        };
        let now = self.now;
        if let Some(actor) = self.actor(task) {
            actor.sent = actor.sent.max(now + delay);
            let at = actor.sent;
            self.at(at, Event::ToBroker(life, Box::new(input)));
        }
    }

    pub(super) fn actor(&mut self, task: &TaskId) -> Option<&mut Actor> {
        self.attempts.get_mut(task)?.actor.as_mut()
    }

    /// Timers are never stopped here, so some fire too early.
    fn timer(&mut self, task: &TaskId, ms: u64, event: StepEvent) {
        self.later(ms, Event::ToStep(task.clone(), Box::new(event)));
    }

    fn payload(&mut self, task: &TaskId) -> Vec<u8> {
        let is_iteration = !task.path.0.is_empty();
        let seconds = match self.random.random_range(0..10) {
            _ if self.has_broken_agent() => super::broken::SECONDS,
            0 if is_iteration && self.random.random_ratio(1, 8) => 1.0,
            _ if is_iteration => 0.0,
            0 => 20.0,
            1..4 => 2.0,
            _ => 0.01,
        };
        let text = ResolvedText(vec![Piece::Text(format!("sleep {seconds}"))]);
        let mut payload = TaskPayload::of(task.clone(), LaunchKind::Shell(text));
        payload.spec.options.warm = is_iteration;
        payload.spec.outputs = vec!["by".to_owned()];
        let is_single = self.attempts.get(task).is_some_and(|it| it.tasks == 1);
        payload.worker = (self.has_workers && is_single).then(|| WorkerTerms {
            pool: "default".to_owned(),
            life: Duration::from_secs(40),
            allows_window: self.has_loops && self.random.random_ratio(7, 8),
            allows_whole_logs: false,
        });
        payload.encode().unwrap_or_default()
    }

    /// Applies a committed report, and tells the actor.
    pub(super) fn committed(&mut self, task: &TaskId, life: u64, input: RunInput) {
        let Some(attempt) = self.attempts.get_mut(task) else {
            return;
        };
        // The run rejects the report, because the attempt has ended.
        if attempt.outcome.is_some() {
            return self.answer(task, life);
        }
        let mut next = None;
        match input {
            RunInput::Launching {
                agent, host, mates, ..
            } => {
                attempt.seats = vec![TaskPlacement { agent, host }];
                attempt.seats.extend(mates);
                let agents = attempt.seats.iter().map(|seat| seat.agent.clone());
                attempt.agents.extend((0..).zip(agents));
            }
            RunInput::Returned { .. } => {
                attempt.seats.clear();
                attempt.agents.clear();
                self.returned += 1;
            }
            RunInput::Ended { outcome, .. } => {
                if !matches!(outcome, Outcome::Succeeded { .. }) {
                    next = Some((attempt.tasks, attempt.cpus));
                }
                if let (Outcome::Succeeded { outputs }, 1) = (&outcome, attempt.tasks)
                    && outputs.get("by").and_then(|by| by.as_str()) != Some(&task.to_string())
                {
                    self.problem = Some(format!("{task} has the outputs {outputs:?}"));
                }
                attempt.outcome = Some(outcome);
            }
            _ => {}
        }
        self.answer(task, life);
        if let Some((tasks, cpus)) = next {
            self.check_failures(task);
            let mut next = task.clone();
            next.attempt.0 += 1;
            self.attempt(next, tasks, cpus);
        }
    }

    /// Tells a step actor that its oldest report was committed.
    fn answer(&mut self, task: &TaskId, life: u64) {
        if self.actor(task).is_some_and(|actor| actor.life == life) {
            self.step(task, StepEvent::Committed);
        }
    }
}
