//! The broker with its session and its workers. Each call and answer is checked against the commits.

use std::collections::BTreeMap;

use meson_broker::Settings;
use meson_broker::manager::Event as ManagerEvent;
use meson_broker::mesos::{Reaction, Scheduler};
use meson_broker::state::{Input, Output};
use meson_core::ids::TaskId;
use meson_core::run::Seat;
use meson_core::units::Timestamp;
use meson_engine::step::Event as StepEvent;
use meson_mesos::scheduler::{Call, Decline, Event as MesosEvent, Subscribe};
use meson_protocol::task::TaskPayload;
use meson_protocol::worker::{WorkerAnswer, WorkerRequest};
use minimesos::master::StreamId;

use super::{Event, Leader, Simulation};
use crate::sim::pool::{framework, offer_options};

impl Simulation {
    pub(super) fn start_broker(&mut self) {
        if self.leader.is_none() {
            self.lives += 1;
            self.leader = Some(Leader {
                life: self.lives,
                scheduler: Scheduler::new(Settings::new("*"), offer_options()),
                stream: None,
                called: 0,
                told: 0,
                workers: BTreeMap::new(),
            });
            let tasks: Vec<TaskId> = self.attempts.keys().cloned().collect();
            for task in tasks {
                self.later(1, Event::ToStep(task, Box::new(StepEvent::BrokerAvailable)));
            }
        }
        self.subscribe();
    }

    /// Opens a session with the master.
    fn subscribe(&mut self) {
        self.next += 1;
        let stream = StreamId(format!("broker-{}", self.next));
        if let Some(leader) = self.leader.as_mut().filter(|it| it.stream.is_none()) {
            leader.stream = Some(stream.clone());
            let subscribe = Subscribe {
                framework_info: framework(self.framework.clone()),
                ..Subscribe::default()
            };
            self.mesos
                .subscribe(stream, self.framework.clone(), subscribe);
        }
    }

    pub(super) fn news(&mut self, stream: &StreamId, event: Option<Box<MesosEvent>>) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        if leader.stream.as_ref() != Some(stream) {
            return;
        }
        match event.map(|event| *event) {
            Some(MesosEvent::Subscribed(subscribed)) => {
                let id = subscribed.framework_id;
                self.framework = Some(id.clone());
                self.react(|scheduler, now| scheduler.start_session(id, now));
            }
            Some(MesosEvent::Error(_)) | None => {
                leader.stream = None;
                self.react(|scheduler, now| scheduler.input(Input::SessionEnded, now));
                self.later(200, Event::StartBroker);
            }
            Some(event) => {
                if let Some(queued) = self.as_queued(&event) {
                    return self.react(|scheduler, now| scheduler.input(queued, now));
                }
                if let MesosEvent::Update(update) = &event
                    && update.status.state.is_terminal()
                {
                    let uuid = update.status.uuid.iter();
                    self.ends.extend(uuid.map(|uuid| uuid.0.to_vec()));
                }
                self.react(|scheduler, now| scheduler.event(event, now));
            }
        }
    }

    /// Lets the scheduler do something, and carries out its reaction.
    pub(super) fn react(&mut self, act: impl FnOnce(&mut Scheduler, Timestamp) -> Reaction) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        let Reaction { outputs, calls } = act(&mut leader.scheduler, Timestamp(self.now));
        let (mut signals, mut questions, mut answers) = (Vec::new(), Vec::new(), Vec::new());
        for output in outputs {
            match output {
                Output::Signal(task, signal) => signals.push((task, signal)),
                Output::CheckWanted(task) => questions.push(task),
                Output::Worker(worker, answer) => answers.push((worker, answer)),
                _ => {}
            }
        }
        let (life, stream) = (leader.life, leader.stream.clone());
        for (worker, answer) in answers {
            self.answer_worker(worker, answer);
        }
        for task in questions {
            let wanted = self.attempts.get(&task.first());
            let wanted = Some(wanted.is_some_and(|it| it.outcome.is_none()));
            let answer = Input::Wanted { task, wanted };
            let delay = self.delay();
            self.later(delay, Event::ToBroker(life, Box::new(answer)));
        }
        for (task, signal) in signals {
            let attempt = task.first();
            if self.actor(&attempt).is_none() {
                let unobserved = Input::Unobserved(task);
                self.later(1, Event::ToBroker(life, Box::new(unobserved)));
                continue;
            }
            let delay = self.delay();
            let Some(leader) = &mut self.leader else {
                return;
            };
            leader.told = leader.told.max(self.now + delay);
            let at = leader.told;
            let signal = signal.into_signal(task, "default");
            self.at(
                at,
                Event::ToStep(attempt, Box::new(StepEvent::Signal(signal))),
            );
        }
        let Some(stream) = stream else {
            return;
        };
        for call in calls {
            let delay = self.delay();
            let Some(leader) = &mut self.leader else {
                return;
            };
            leader.called = leader.called.max(self.now + delay);
            let at = leader.called;
            self.send(at, &stream, call);
        }
    }

    /// Sends a call that arrives at this time, unless a fault hits it.
    fn send(&mut self, at: u64, stream: &StreamId, call: Call) {
        let name = &call.type_name().to_owned();
        let arrival =
            |is_answered| Event::Call(stream.clone(), Box::new(call.clone()), is_answered);
        if self.hits("call lost", name) {
            self.uncertain(at, stream, call);
        } else if self.hits("answer lost", name) {
            self.at(at, arrival(false));
            self.uncertain(at, stream, call);
        } else {
            self.at(at, arrival(true));
            // A session never repeats a call that launches tasks.
            if !matches!(call, Call::Accept(_)) && self.hits("call doubled", name) {
                self.at(at, arrival(true));
            }
        }
    }

    /// Reacts as a session does after a failed answer to offers: declines them, and reports that a launch is uncertain.
    fn uncertain(&mut self, at: u64, stream: &StreamId, call: Call) {
        let (offer_ids, operations) = match call {
            Call::Accept(accept) => (accept.offer_ids, accept.operations),
            Call::Decline(decline) => (decline.offer_ids, Vec::new()),
            _ => return,
        };
        let filters = None;
        let decline = Call::Decline(Decline { offer_ids, filters });
        self.at(at + 1, Event::Call(stream.clone(), Box::new(decline), true));
        let launches = operations.into_iter().filter_map(|it| it.launch);
        let infos = launches.flat_map(|launch| launch.task_infos);
        let tasks: Vec<TaskId> = infos
            .filter_map(|it| it.task_id.as_str().parse().ok())
            .collect();
        if let (Some(leader), false) = (&self.leader, tasks.is_empty()) {
            let uncertain = Input::Event(ManagerEvent::LaunchUncertain(tasks));
            self.at(at + 2, Event::ToBroker(leader.life, Box::new(uncertain)));
        }
    }

    /// Passes a call to the master, and checks that everything it says was committed.
    pub(super) fn call(&mut self, stream: StreamId, call: Call, is_answered: bool) {
        match &call {
            Call::Accept(accept) => {
                let launches = accept.operations.iter().filter_map(|it| it.launch.as_ref());
                for info in launches.flat_map(|launch| &launch.task_infos) {
                    let Ok(task) = info.task_id.as_str().parse::<TaskId>() else {
                        continue;
                    };
                    // If a placement is repeated, an earlier confirmation may arrive late and launch it.
                    let seat = (task.rank, Seat::on(&info.agent_id.value));
                    let committed = self.attempts.get(&task.first());
                    if committed.is_none_or(|it| !it.agents.contains(&seat)) {
                        let (agent, seats) = (&info.agent_id, committed.map(|it| &it.seats));
                        self.problem = Some(format!(
                            "{task} is launched on {agent}, committed is {seats:?}"
                        ));
                    }
                }
            }
            Call::Acknowledge(known) if self.ends.contains(&*known.uuid.0) => {
                let task = known.task_id.as_str().parse::<TaskId>().ok();
                let attempt = task.and_then(|task| self.attempts.get(&task.first()));
                if attempt.is_some_and(|it| it.outcome.is_none()) {
                    let task = &known.task_id;
                    self.problem = Some(format!(
                        "the end of {task} is acknowledged before its commit"
                    ));
                }
            }
            _ => {}
        }
        let Some(framework) = self.framework.clone() else {
            return;
        };
        let refused = self.mesos.call(framework, stream.clone(), call).is_err();
        if refused && is_answered {
            self.later(1, Event::Broken(stream));
        }
    }

    /// Passes the request of a worker to the broker.
    pub(super) fn work(&mut self, worker: TaskId, request: WorkerRequest) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        leader.workers.insert(worker.clone(), request.clone());
        let wait = match request.window {
            Some(_) => Event::Wait(worker.clone(), request.clone()),
            None => Event::ToWorker(
                worker.clone(),
                request.succeeded.clone(),
                WorkerAnswer::Wait,
            ),
        };
        self.later(2_000, wait);
        let input = Input::Work { worker, request };
        self.react(|scheduler, now| scheduler.input(input, now));
    }

    /// Passes an answer to a worker, and checks that everything it says was committed.
    pub(super) fn answer_worker(&mut self, worker: TaskId, answer: WorkerAnswer) {
        let leader = self.leader.as_mut();
        let Some(request) = leader.and_then(|it| it.workers.remove(&worker)) else {
            return;
        };
        let last = request.succeeded;
        let is_over = |task: &TaskId| {
            self.attempts
                .get(task)
                .is_some_and(|it| it.outcome.is_some())
        };
        let has_ended = is_over(&last);
        let is_placed = |payload: &[u8]| {
            let next = TaskPayload::decode(payload).ok();
            let next = next.and_then(|it| self.attempts.get(&it.spec.task));
            let mut seats = next.into_iter().flat_map(|it| &it.agents);
            seats.any(|(_, seat)| seat.worker.as_deref() == Some(&worker))
        };
        let is_right = match &answer {
            WorkerAnswer::Run(payload) => has_ended && is_placed(payload),
            WorkerAnswer::Window(answer) => {
                self.in_windows += answer.attempts.len();
                let mut successes = request.window.iter().flat_map(|it| &it.successes);
                has_ended
                    && answer.attempts.iter().all(|(_, it)| is_placed(it))
                    && successes
                        .all(|it| !answer.committed.contains(&it.ticket) || is_over(&it.task))
            }
            WorkerAnswer::Leave { is_committed } => has_ended || !is_committed,
            WorkerAnswer::Wait => true,
        };
        if !is_right {
            self.problem = Some(format!("{worker} gets an answer before its commit"));
        }
        if !self.hits("answer to a worker lost", &worker.to_string()) {
            let delay = self.delay();
            self.later(delay, Event::ToWorker(worker, last, answer));
        }
    }
}
