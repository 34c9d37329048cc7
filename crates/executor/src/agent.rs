//! The loop of an executor that serves a Mesos agent.
//!
//! It passes the events of the agent and of the task workers to the state machine, and executes its actions.
//! Status updates are sent one after the other, because their order matters. If the connection is lost, the
//! machine keeps the unacknowledged updates, and the next subscription contains them.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::FutureExt;
use futures::future::BoxFuture;
use meson_mesos::client::executor::{ExecutorClient, ExecutorError, ExecutorEvents};
use meson_mesos::executor::{Call, Event, Message, Subscribed, Update};
use meson_mesos::types::{CapabilityType, Data, TaskId};
use meson_protocol::task::ExecutorMessage;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use crate::logs::FINISH_WITHIN;
use crate::machine::{Action, Input, Machine, Outcome, SHORT, Stamp};
use crate::retry::Retry;
use crate::runner::{EventSender, StopSignal, TaskEvent};
use crate::task::Context;
use crate::worker;

/// The pause between two heartbeats while tasks run.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(5);
/// The number of tasks in one heartbeat. With the longest ids, it stays below the limit of a message.
const HEARTBEAT_TASKS: usize = 50;
/// Messages that are sent at the same time. Further ones are dropped, because newer ones follow.
const PARALLEL_MESSAGES: usize = 16;
const EVENT_QUEUE: usize = 256;
/// At a shutdown, the percentage of the available time between SIGTERM and SIGKILL. The rest is for the end of
/// processes, status updates and logs.
const GRACE_PERCENT: u32 = 60;
const LAPTOP_GRACE: Duration = Duration::from_secs(3);
/// At a shutdown, the executor exits this long before the agent kills it.
const MARGIN: Duration = Duration::from_millis(300);
/// The longest pause before a status update is sent again.
const UPDATE_PAUSE: Duration = Duration::from_secs(1);

/// Why the executor exits.
#[derive(Debug)]
pub enum EndReason {
    /// It had no tasks for [`Settings::idle`](crate::settings::Settings::idle).
    Idle,
    /// The agent or a signal requested it.
    Requested,
    /// The executor could not reconnect to the agent.
    AgentLost(ExecutorError),
}

/// The worker of a running task.
#[derive(Debug)]
struct Running {
    stop: watch::Sender<Option<Duration>>,
    /// The number of the last message about the task.
    sequence: u64,
}

impl Running {
    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }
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
    machine: Machine,
    running: BTreeMap<String, Running>,
    /// The futures of the workers. A worker sends its last event before its future ends.
    tasks: JoinSet<()>,
    events: mpsc::Sender<(String, TaskEvent)>,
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
    let (events, task_events) = mpsc::channel(EVENT_QUEUE);
    let mut executor = Executor {
        client,
        context,
        machine: Machine::default(),
        running: BTreeMap::new(),
        tasks: JoinSet::new(),
        events,
        launched: VecDeque::new(),
        outbox: VecDeque::new(),
        sending: None,
        messages: Arc::new(Semaphore::new(PARALLEL_MESSAGES)),
        heartbeats: 0,
        idle_since: Instant::now(),
        deadline: None,
    };
    executor.on_subscribed(&subscribed);
    let reason = executor.serve(agent_events, task_events).await?;
    executor.finish().await;
    Ok(reason)
}

impl Executor {
    async fn serve(
        &mut self,
        agent_events: ExecutorEvents,
        mut task_events: mpsc::Receiver<(String, TaskEvent)>,
    ) -> anyhow::Result<EndReason> {
        let mut connection = Connection::Up(agent_events);
        let mut lost = None;
        let mut heartbeat = interval(HEARTBEAT_EVERY);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let sampling = self.context.children.clone().sample_regularly();
        tokio::pin!(sampling);
        loop {
            if let Some(reason) = self.end_reason(&mut lost) {
                return Ok(reason);
            }
            self.send_next_update(&connection);
            let busy = !self.running.is_empty();
            let unjoined = !self.tasks.is_empty();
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
                Some((task, event)) = task_events.recv() => self.on_task_event(&task, event),
                Some(done) = self.tasks.join_next(), if unjoined => self.on_task_joined(done),
                _ = heartbeat.tick(), if busy => self.send_heartbeat(),
                () = &mut sampling, if busy => {}
                // Both only start the next pass of this loop, in which `end_reason` decides.
                () = sleep_until(idle_check), if !busy => {}
                () = before(self.deadline.map(|deadline| deadline - MARGIN)) => {}
                () = before(self.launched.front().map(|(at, _)| *at)) => {
                    if let Some((_, task)) = self.launched.pop_front() {
                        self.decide(Input::Lasts(task));
                    }
                }
                _ = terminate.recv() => self.shut_down(),
                _ = interrupt.recv() => self.shut_down(),
            }
        }
    }

    /// Returns why the executor should exit now, if it should.
    fn end_reason(&self, lost: &mut Option<ExecutorError>) -> Option<EndReason> {
        let no_tasks = self.running.is_empty() && self.tasks.is_empty();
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
        let idle = self.idle_since.elapsed() >= self.context.settings.idle;
        let logs_sent = self.context.log_uploads.is_empty();
        (no_tasks && updates_sent && idle && logs_sent).then_some(EndReason::Idle)
    }

    /// Returns when to check whether an executor without tasks can exit.
    fn next_idle_check(&self) -> Instant {
        let idle_until = self.idle_since + self.context.settings.idle;
        idle_until.max(Instant::now() + Duration::from_millis(50))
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

    fn decide(&mut self, input: Input) {
        for action in self.machine.decide(input, &mut stamp) {
            match action {
                Action::Run { task, payload } => {
                    self.launched
                        .push_back((Instant::now() + SHORT, task.clone()));
                    let (stop, stop_signal) = StopSignal::new();
                    self.running
                        .insert(task.value.clone(), Running { stop, sequence: 0 });
                    let events = EventSender::new(task.value, self.events.clone());
                    let context = self.context.clone();
                    let run = worker::run(context, payload, stop_signal, events);
                    self.tasks.spawn(async { drop(run.await) });
                }
                Action::Stop { task, grace } => {
                    if let Some(running) = self.running.get(&task.value) {
                        running.stop.send_replace(Some(grace));
                    }
                }
                Action::Send(update) => {
                    let status = &update.status;
                    let message = status.message.as_deref().unwrap_or_default();
                    tracing::info!(task = %status.task_id, state = %status.state, message, "status update");
                    self.outbox.push_back(*update);
                }
            }
        }
    }

    fn on_task_event(&mut self, task: &str, event: TaskEvent) {
        let id = TaskId::new(task);
        match event {
            TaskEvent::Started(started) => self.decide(Input::Started { task: id, started }),
            TaskEvent::Progress(progress) => {
                if let (Some(running), Ok(task)) = (self.running.get_mut(task), task.parse()) {
                    let message = progress.into_message(task, running.next_sequence());
                    self.send_message(&message);
                }
            }
            TaskEvent::Usage(usage) => {
                if let (Some(running), Ok(task)) = (self.running.get_mut(task), task.parse()) {
                    let sequence = running.next_sequence();
                    self.send_message(&ExecutorMessage::Usage {
                        task,
                        sequence,
                        usage,
                    });
                }
            }
            TaskEvent::Ended(outcome) => {
                self.running.remove(task);
                if self.running.is_empty() {
                    self.idle_since = Instant::now();
                    // Not awaited: the next task may start meanwhile.
                    let children = self.context.children.clone();
                    tokio::spawn(async move { children.kill_orphans().await });
                }
                self.decide(Input::Ended { task: id, outcome });
            }
        }
    }

    /// Reports the failure of a worker that panicked, because it could not do so itself.
    fn on_task_joined(&mut self, done: Result<(), tokio::task::JoinError>) {
        let Err(error) = done else { return };
        tracing::error!(%error, "a task panicked");
        // The error does not name the task. A worker that has ended no longer receives stop requests.
        let ended: Vec<String> = self
            .running
            .iter()
            .filter(|(_, running)| running.stop.receiver_count() == 0)
            .map(|(task, _)| task.clone())
            .collect();
        for task in ended {
            self.on_task_event(&task, TaskEvent::Ended(Outcome::panicked()));
        }
    }

    fn send_heartbeat(&mut self) {
        let tasks: Vec<_> = self
            .running
            .keys()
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
    async fn finish(&mut self) {
        let limit = self.deadline.map_or(FINISH_WITHIN, |deadline| {
            deadline.saturating_duration_since(Instant::now() + MARGIN)
        });
        self.context.finish_logs(limit).await;
        // A worker that has not ended in time is dropped. This kills its processes.
        self.tasks.shutdown().await;
        self.context.children.kill_orphans().await;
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

/// Waits until shortly before the deadline, or forever if there is none.
async fn before(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "Mesos requires the time in status updates; no decision depends on it"
)]
pub(crate) fn stamp() -> Stamp {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Stamp {
        uuid: *uuid::Uuid::new_v4().as_bytes(),
        seconds: since.as_secs_f64(),
    }
}
