//! The adapter for a Mesos agent.
//!
//! Status updates are sent one after the other, because their order matters. If the connection is lost, the
//! machine keeps the unacknowledged updates, and the next subscription contains them.

pub mod machine;

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use meson_mesos::client::executor::{ExecutorClient, ExecutorError, ExecutorEvents};
use meson_mesos::executor::{Call, Event, Message, Subscribed, Update};
use meson_mesos::types::{CapabilityType, Data, TaskId};
use meson_protocol::task::{EXIT_WHEN_IDLE, ExecutorMessage};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use self::machine::{Action, Input, Machine, SHORT};
use super::wire::Stamp;
use crate::adapters::tasks::{Output, Tasks};
use crate::attempt::runner::{Stop, TaskEvent, wait_until};
use crate::client::retry::Retry;
use crate::task::Context;
use crate::telemetry::logs::FINISH_WITHIN;

/// The pause between two heartbeats while tasks run.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(5);
/// The number of tasks in one heartbeat. With the longest ids, it stays below the limit of a message.
const HEARTBEAT_TASKS: usize = 50;
/// Messages that are sent at the same time. Further ones are dropped, because newer ones follow.
const PARALLEL_MESSAGES: usize = 16;
/// At a shutdown, the percentage of the available time between SIGTERM and SIGKILL. The rest is for the end of
/// processes, status updates and logs.
const GRACE_PERCENT: u32 = 60;
const LAPTOP_GRACE: Duration = Duration::from_secs(3);
/// At a shutdown, the executor exits this long before the agent kills it.
const MARGIN: Duration = Duration::from_millis(300);
/// The longest pause before a status update is sent again.
const UPDATE_PAUSE: Duration = Duration::from_secs(1);
/// The idle time after [`EXIT_WHEN_IDLE`]. The successor of the last task may be on its way, and would fail with the executor.
const SHORT_IDLE: Duration = Duration::from_secs(1);

/// Why the executor exits.
#[derive(Debug)]
pub enum EndReason {
    /// It had no tasks for [`Settings::idle`](crate::settings::Settings::idle), or the broker needs its resources.
    Idle,
    /// The agent or a signal requested it.
    Requested,
    /// The executor could not reconnect to the agent.
    AgentLost(ExecutorError),
}

enum Connection {
    Up(ExecutorEvents),
    /// Contains the ids of the status updates that are part of the new subscription.
    Subscribing(
        BoxFuture<'static, Result<(Subscribed, ExecutorEvents), ExecutorError>>,
        HashSet<Data>,
    ),
}

struct Executor {
    client: ExecutorClient,
    context: Arc<Context>,
    tasks: Tasks,
    machine: Machine,
    /// Tasks that were launched a moment ago, and when they are no longer [`SHORT`].
    launched: VecDeque<(Instant, TaskId)>,
    /// Status updates that the agent has not received yet, oldest first.
    outbox: VecDeque<Update>,
    /// The request with the first update of the outbox.
    sending: Option<BoxFuture<'static, Result<(), ExecutorError>>>,
    messages: Arc<Semaphore>,
    heartbeats: u64,
    /// When the last task ended.
    idle_since: Instant,
    /// How long the executor stays without tasks.
    idle: Duration,
    /// When the agent kills the executor. Set by a shutdown.
    deadline: Option<Instant>,
}

/// Runs an executor until it exits. None of its tasks' processes is left then.
///
/// # Errors
/// The agent refuses the first subscription, or the HTTP client or a signal handler cannot be created.
pub async fn run(context: Arc<Context>) -> anyhow::Result<EndReason> {
    let seed = uuid::Uuid::new_v4().as_u64_pair().0;
    let client = ExecutorClient::new(context.settings.mesos.clone(), seed)?;
    let (subscribed, agent_events) = client.subscribe().await?;
    let mut executor = Executor {
        client,
        tasks: Tasks::new(context.clone()),
        machine: Machine::default(),
        launched: VecDeque::new(),
        idle: context.settings.idle,
        context,
        outbox: VecDeque::new(),
        sending: None,
        messages: Arc::new(Semaphore::new(PARALLEL_MESSAGES)),
        heartbeats: 0,
        idle_since: Instant::now(),
        deadline: None,
    };
    executor.on_subscribed(&subscribed);
    let reason = executor.serve(agent_events).await?;
    executor.finish().await;
    Ok(reason)
}

impl Executor {
    async fn serve(&mut self, agent_events: ExecutorEvents) -> anyhow::Result<EndReason> {
        let mut connection = Connection::Up(agent_events);
        let mut lost = None;
        let mut heartbeat = interval(HEARTBEAT_EVERY);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        loop {
            if let Some(reason) = self.end_reason(&mut lost) {
                return Ok(reason);
            }
            self.send_next_update(&connection);
            let busy = !self.tasks.is_empty();
            let idle_check = self.next_idle_check();
            tokio::select! {
                event = next_event(&mut connection) => match event {
                    AgentEvent::Received(event) => self.on_agent_event(*event),
                    AgentEvent::Subscribed(subscribed, events, sent) => {
                        self.on_subscribed(&subscribed);
                        self.outbox = self.updates_without(&sent);
                        connection = Connection::Up(events);
                    }
                    AgentEvent::Disconnected(reason) => {
                        tracing::warn!(reason, "lost the connection to the agent");
                        self.sending = None;
                        connection = self.resubscribe();
                    }
                    AgentEvent::Lost(error) => {
                        tracing::error!(%error, "gave up reconnecting to the agent; shutting down");
                        lost = Some(error);
                        self.shut_down();
                        connection =
                            Connection::Subscribing(std::future::pending().boxed(), HashSet::new());
                    }
                },
                sent = sent(&mut self.sending) => self.on_update_sent(sent),
                output = self.tasks.next() => self.on_output(output),
                () = wait_until(self.launched.front().map(|(at, _)| *at)) => {
                    if let Some((_, task)) = self.launched.pop_front() {
                        self.decide(Input::Lasts(task));
                    }
                }
                _ = heartbeat.tick(), if busy => self.send_heartbeat(),
                // Both only start the next pass of this loop, in which `end_reason` decides.
                () = sleep_until(idle_check), if !busy => {}
                () = wait_until(self.deadline.map(|deadline| deadline - MARGIN)) => {}
                _ = terminate.recv() => self.shut_down(),
                _ = interrupt.recv() => self.shut_down(),
            }
        }
    }

    /// Returns why the executor should exit now, if it should.
    fn end_reason(&self, lost: &mut Option<ExecutorError>) -> Option<EndReason> {
        let no_tasks = self.tasks.is_empty();
        let updates_sent = self.outbox.is_empty() && self.sending.is_none();
        if let Some(deadline) = self.deadline {
            let late = Instant::now() + MARGIN >= deadline;
            // The agent stores the updates that it has received, so acknowledgements are not needed.
            if (no_tasks && (updates_sent || lost.is_some())) || late {
                return Some(
                    lost.take()
                        .map_or(EndReason::Requested, EndReason::AgentLost),
                );
            }
            return None;
        }
        let idle = self.idle_since.elapsed() >= self.idle;
        let logs_sent = self.context.log_uploads.is_empty();
        (no_tasks && updates_sent && idle && logs_sent).then_some(EndReason::Idle)
    }

    /// Returns when to check whether an executor without tasks can exit.
    fn next_idle_check(&self) -> Instant {
        let idle_until = self.idle_since + self.idle;
        idle_until.max(Instant::now() + Duration::from_millis(50))
    }

    fn decide(&mut self, input: Input) {
        for action in self.machine.decide(input, &mut Stamp::now) {
            match action {
                Action::Run { task, payload } => {
                    self.idle = self.context.settings.idle;
                    self.tasks.start(payload);
                    self.launched.push_back((Instant::now() + SHORT, task));
                }
                Action::Stop {
                    task,
                    grace,
                    is_limit,
                } => {
                    let limit = is_limit.then(|| Instant::now() + grace);
                    self.tasks.stop(&task.value, Stop { grace, limit });
                }
                Action::Send(update) => self.outbox.push_back(*update),
            }
        }
    }

    fn on_output(&mut self, output: Output) {
        self.idle_since = Instant::now();
        let Output::Event(task, event) = output else {
            return;
        };
        let task = TaskId::new(task);
        match event {
            TaskEvent::Started(started) => self.decide(Input::Started { task, started }),
            TaskEvent::Message(message) => self.send_message(&message),
            TaskEvent::Ended(outcome) => self.decide(Input::Ended { task, outcome }),
        }
    }

    fn on_agent_event(&mut self, event: Event) {
        match event {
            Event::Subscribed(subscribed) => self.on_subscribed(&subscribed),
            Event::Launch(launch) => self.decide(Input::Launch(Box::new(launch.task))),
            Event::LaunchGroup(group) => {
                for task in group.task_group.tasks {
                    self.decide(Input::Launch(Box::new(task)));
                }
            }
            Event::Kill(kill) => self.decide(Input::Kill(kill)),
            Event::Acknowledged(ack) => self.decide(Input::Acknowledged {
                task: ack.task_id,
                uuid: ack.uuid,
            }),
            Event::Shutdown => {
                tracing::info!("the agent requested a shutdown");
                self.shut_down();
            }
            Event::Message(message) if message.data.0 == EXIT_WHEN_IDLE => {
                self.idle = self.idle.min(SHORT_IDLE);
            }
            Event::Heartbeat => {}
            other => tracing::debug!(event = other.type_name(), "ignored an event of the agent"),
        }
    }

    fn on_subscribed(&mut self, subscribed: &Subscribed) {
        let host = &subscribed.agent_info.hostname;
        if !host.is_empty() {
            let _ = self.context.host.set(host.clone());
        }
        let killing_state = subscribed
            .framework_info
            .can(&CapabilityType::TaskKillingState);
        tracing::info!(agent = %self.context.settings.mesos.agent_endpoint, "subscribed");
        self.decide(Input::KillingState(killing_state));
    }

    fn send_heartbeat(&mut self) {
        let tasks: Vec<_> = self
            .tasks
            .running()
            .filter_map(|task| task.parse().ok())
            .collect();
        for tasks in tasks.chunks(HEARTBEAT_TASKS) {
            self.heartbeats += 1;
            self.send_message(&ExecutorMessage::Heartbeat {
                tasks: tasks.to_vec(),
                sequence: self.heartbeats,
            });
        }
    }

    /// Sends a message that may be lost.
    fn send_message(&self, message: &ExecutorMessage) {
        let Ok(permit) = self.messages.clone().try_acquire_owned() else {
            return;
        };
        match message.encode() {
            Ok(bytes) => {
                let client = self.client.clone();
                tokio::spawn(async move {
                    let message = Call::Message(Message { data: bytes.into() });
                    if let Err(error) = client.call(message).await {
                        tracing::debug!(%error, "dropped a message");
                    }
                    drop(permit);
                });
            }
            Err(error) => tracing::warn!(%error, "cannot encode a message"),
        }
    }

    /// Starts to send the first status update of the outbox, if the agent is connected.
    fn send_next_update(&mut self, connection: &Connection) {
        if self.sending.is_some() || matches!(connection, Connection::Subscribing(..)) {
            return;
        }
        let Some(update) = self.outbox.front().cloned() else {
            return;
        };
        let client = self.client.clone();
        let sending = async move {
            let mut retry = Retry::new(UPDATE_PAUSE);
            loop {
                match client.call(Call::Update(update.clone())).await {
                    Err(ExecutorError::Unavailable { reason, .. }) => {
                        tracing::debug!(reason, "sending a status update again");
                        retry.wait().await;
                    }
                    other => return other,
                }
            }
        };
        self.sending = Some(sending.boxed());
    }

    fn on_update_sent(&mut self, sent: Result<(), ExecutorError>) {
        self.sending = None;
        self.outbox.pop_front();
        if let Err(error) = sent {
            // The update stays unacknowledged, so the next subscription contains it.
            tracing::error!(%error, "the agent refused a status update");
        }
    }

    fn resubscribe(&self) -> Connection {
        let known = self.machine.subscription();
        let updates = known
            .unacknowledged_updates
            .iter()
            .filter_map(|update| update.status.uuid.clone())
            .collect();
        let client = self.client.clone();
        let subscribing = async move {
            client
                .resubscribe(known.unacknowledged_tasks, known.unacknowledged_updates)
                .await
        };
        Connection::Subscribing(subscribing.boxed(), updates)
    }

    /// Returns the unacknowledged updates that were not part of the last subscription.
    fn updates_without(&self, sent: &HashSet<Data>) -> VecDeque<Update> {
        let mut updates = self.machine.subscription().unacknowledged_updates;
        updates.retain(|update| {
            update
                .status
                .uuid
                .as_ref()
                .is_none_or(|uuid| !sent.contains(uuid))
        });
        updates.into()
    }

    fn shut_down(&mut self) {
        if self.deadline.is_some() {
            return;
        }
        let time = self.context.settings.mesos.shutdown_grace_period;
        self.deadline = Some(Instant::now() + time);
        let grace = match self.context.settings.shells {
            // On a laptop, most of the time is for the last checkpoint of a training.
            Some(_) => LAPTOP_GRACE,
            None => time * GRACE_PERCENT / 100,
        };
        self.decide(Input::Shutdown { grace });
    }

    /// Waits for log uploads, and kills the remaining processes.
    async fn finish(self) {
        let limit = self.deadline.map_or(FINISH_WITHIN, |deadline| {
            deadline.saturating_duration_since(Instant::now() + MARGIN)
        });
        self.context.finish_logs(limit).await;
        self.tasks.kill_all().await;
    }
}

/// A change of the connection to the agent, or an event from it.
enum AgentEvent {
    Received(Box<Event>),
    Subscribed(Box<Subscribed>, ExecutorEvents, HashSet<Data>),
    /// Contains the reason.
    Disconnected(String),
    /// The executor could not reconnect within the recovery timeout.
    Lost(ExecutorError),
}

async fn next_event(connection: &mut Connection) -> AgentEvent {
    match connection {
        Connection::Up(events) => match events.next().await {
            Some(Ok(event)) => AgentEvent::Received(Box::new(event)),
            Some(Err(error)) => AgentEvent::Disconnected(error.to_string()),
            None => AgentEvent::Disconnected("the agent closed the connection".to_owned()),
        },
        Connection::Subscribing(subscribing, sent) => match subscribing.await {
            Ok((subscribed, events)) => {
                AgentEvent::Subscribed(Box::new(subscribed), events, std::mem::take(sent))
            }
            Err(error) => AgentEvent::Lost(error),
        },
    }
}

/// Waits for the current request, or forever if there is none.
async fn sent(
    sending: &mut Option<BoxFuture<'static, Result<(), ExecutorError>>>,
) -> Result<(), ExecutorError> {
    match sending {
        Some(sending) => sending.await,
        None => std::future::pending().await,
    }
}
