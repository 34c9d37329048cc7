//! A broker with a scripted resource manager. The resource manager survives restarts of brokers and
//! coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use actix::prelude::*;
use meson_actors::{BoxError, ChildSpec, Supervisor};
use meson_broker::messages::Work;
use meson_broker::messages::*;
use meson_broker::{BrokerContext, BrokerFactory};
use meson_core::ids::TaskId;
use meson_core::run::{Failure, FailureCause, FailureClass};
use meson_protocol::api::{PoolView, Reason};
use meson_protocol::task::{TaskPayload, TaskResult};
use meson_protocol::worker::WorkerAnswer;
use serde_json::Value;
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;

/// How an attempt ends.
#[derive(Debug, Clone)]
pub(crate) enum Fate {
    /// It succeeds with these outputs.
    Succeed(BTreeMap<String, Value>),
    /// It succeeds with this result.
    Report(Box<TaskResult>),
    /// It fails with this class.
    Fail(FailureClass),
    /// It runs until it is killed.
    Hang,
}

pub(crate) type Script = dyn Fn(&TaskId, &TaskPayload) -> Fate + Send + Sync;

/// A task that was launched.
#[derive(Debug, Clone)]
struct Task {
    fate: Fate,
    /// The terminal update.
    ended: Option<AttemptState>,
    acknowledged: bool,
}

#[derive(Default)]
pub(crate) struct Tasks {
    tasks: BTreeMap<TaskId, Task>,
    /// Number of launches of each attempt. It must never be more than one.
    pub(crate) launches: BTreeMap<TaskId, u32>,
    /// Attempts in the order of their launch.
    pub(crate) order: Vec<TaskId>,
    pub(crate) killed: BTreeSet<TaskId>,
    pub(crate) panic_next: bool,
    /// While this is set, no task ends by itself.
    pub(crate) are_held: bool,
    /// The highest number of tasks that ran at the same time.
    pub(crate) most_alive: usize,
    /// Whether attempts may be adopted without their resources.
    pub(crate) allows_unknown_claims: bool,
}

/// The resource manager.
pub(crate) struct Cluster {
    script: Box<Script>,
    /// Whether there are resources for an attempt.
    has_room: Box<dyn Fn(&TaskId) -> bool + Send + Sync>,
    tasks: Mutex<Tasks>,
    delay: Duration,
    /// Whether brokers have a session.
    session: watch::Sender<bool>,
}

impl Cluster {
    pub(crate) fn new(
        delay: Duration,
        script: impl Fn(&TaskId, &TaskPayload) -> Fate + Send + Sync + 'static,
    ) -> Arc<Self> {
        Self::with_room(|_| true, delay, script)
    }

    /// A cluster with resources for some attempts only.
    pub(crate) fn with_room(
        has_room: impl Fn(&TaskId) -> bool + Send + Sync + 'static,
        delay: Duration,
        script: impl Fn(&TaskId, &TaskPayload) -> Fate + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            script: Box::new(script),
            has_room: Box::new(has_room),
            tasks: Mutex::default(),
            delay,
            session: watch::Sender::new(true),
        })
    }

    /// A cluster where each task succeeds at once.
    pub(crate) fn willing() -> Arc<Self> {
        Self::new(Duration::ZERO, |_, _| Fate::Succeed(BTreeMap::new()))
    }

    /// A cluster where no task ends by itself.
    pub(crate) fn hanging() -> Arc<Self> {
        Self::new(Duration::ZERO, |_, _| Fate::Hang)
    }

    pub(crate) fn tasks(&self) -> MutexGuard<'_, Tasks> {
        self.tasks.lock().unwrap()
    }

    /// Ends or restores the sessions of all brokers. Without a session, brokers send no updates.
    pub(crate) fn set_session(&self, session: bool) {
        self.session.send_replace(session);
    }

    pub(crate) fn assert_launched_once_each(&self) {
        for (task, launches) in &self.tasks().launches {
            assert_eq!(*launches, 1, "{task} was launched more than once");
        }
    }

    pub(crate) fn steps_launched(&self) -> Vec<String> {
        self.tasks()
            .order
            .iter()
            .map(|task| task.step.clone())
            .collect()
    }
}

/// Starts the broker of the default pool.
pub(crate) struct Factory(pub(crate) Arc<Cluster>);

impl BrokerFactory for Factory {
    fn pools(&self) -> Vec<String> {
        vec!["default".to_owned()]
    }

    fn start(&self, supervisor: &Supervisor, context: BrokerContext) -> Result<(), BoxError> {
        start(&self.0, supervisor, context)
    }
}

/// Fails this many times before it starts a broker.
pub(crate) struct Failing(pub(crate) AtomicU32, pub(crate) Factory);

impl BrokerFactory for Failing {
    fn pools(&self) -> Vec<String> {
        self.1.pools()
    }

    fn start(&self, supervisor: &Supervisor, context: BrokerContext) -> Result<(), BoxError> {
        let left = |left: u32| left.checked_sub(1);
        match self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, left) {
            Ok(_) => Err("its certificate cannot be read".into()),
            Err(_) => self.1.start(supervisor, context),
        }
    }
}

/// Starts the brokers of one pool per region.
pub(crate) struct Regions(pub(crate) Vec<(&'static str, Arc<Cluster>)>);

impl BrokerFactory for Regions {
    fn pools(&self) -> Vec<String> {
        let pools = self.0.iter();
        pools.map(|(region, _)| format!("mesos-{region}")).collect()
    }

    fn region(&self, pool: &str) -> Option<String> {
        pool.strip_prefix("mesos-").map(str::to_owned)
    }

    fn start(&self, supervisor: &Supervisor, context: BrokerContext) -> Result<(), BoxError> {
        let region = self.region(&context.pool);
        let own = |it: &&(&str, _)| region.as_deref() == Some(it.0);
        let (_, cluster) = self.0.iter().find(own).ok_or("no such pool")?;
        start(cluster, supervisor, context)
    }
}

fn start(
    cluster: &Arc<Cluster>,
    supervisor: &Supervisor,
    context: BrokerContext,
) -> Result<(), BoxError> {
    let (cluster, own) = (Arc::clone(cluster), context.clone());
    let name = format!("broker-{}", context.pool);
    let child = supervisor.start_child(ChildSpec::new(name, move |_| {
        let (cluster, context) = (Arc::clone(&cluster), own.clone());
        async move {
            let id = context.host.set_framework_id("framework-1", false).await?;
            assert_eq!(context.host.framework_id().await?, Some(id));
            Ok(ScriptedBroker {
                cluster,
                context,
                queue: BTreeMap::new(),
                watched: BTreeMap::new(),
            })
        }
    }))?;
    context.publish(&child);
    Ok(())
}

pub(crate) struct ScriptedBroker {
    cluster: Arc<Cluster>,
    context: BrokerContext,
    /// Requests without a confirmation.
    queue: BTreeMap<TaskId, Enqueue>,
    watched: BTreeMap<TaskId, Recipient<Signal>>,
}

impl Actor for ScriptedBroker {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.add_stream(WatchStream::new(self.cluster.session.subscribe()));
    }
}

impl StreamHandler<bool> for ScriptedBroker {
    /// Repeats all placements and updates when the session is restored.
    fn handle(&mut self, session: bool, ctx: &mut Context<Self>) {
        self.context.host.publish_session(session);
        if session {
            let tasks: Vec<TaskId> = self.watched.keys().cloned().collect();
            for task in tasks {
                if self.queue.contains_key(&task) {
                    self.place(&task);
                } else {
                    self.follow(task, ctx);
                }
            }
        }
    }

    fn finished(&mut self, _: &mut Context<Self>) {}
}

impl ScriptedBroker {
    fn signal(&self, task: &TaskId, signal: Signal) {
        let about_the_queue = matches!(signal, Signal::Queued { .. } | Signal::Withdrawn { .. });
        if !about_the_queue && !*self.cluster.session.borrow() {
            return;
        }
        if let Some(observer) = self.watched.get(task) {
            observer.do_send(signal);
        }
    }

    fn place(&self, task: &TaskId) {
        if !(self.cluster.has_room)(task) {
            return;
        }
        let placed = Signal::Placed {
            task: task.clone(),
            pool: self.context.pool.clone(),
            agent: "agent-1".into(),
            host: "host-1".to_owned(),
            mates: Vec::new(),
        };
        self.signal(task, placed);
    }

    fn update(&self, task: &TaskId, state: AttemptState) {
        let update = Update {
            host: None,
            task: task.clone(),
            agent: Some("agent-1".into()),
            uuid: Some(uuid_of(&state)),
            state,
        };
        self.signal(task, Signal::Update(Box::new(update)));
    }

    /// Sends the updates of a task: it is running, and later it has ended.
    fn follow(&self, task: TaskId, ctx: &mut Context<Self>) {
        let known = self.cluster.tasks().tasks.get(&task).cloned();
        match known {
            None => {
                let update = Update {
                    host: None,
                    task: task.clone(),
                    agent: Some("agent-1".into()),
                    uuid: None,
                    state: AttemptState::Failed {
                        class: FailureClass::Infrastructure,
                        cause: Some(FailureCause::Other),
                        message: "the agent does not know it".to_owned(),
                        data: bytes::Bytes::new(),
                    },
                };
                self.signal(&task, Signal::Update(Box::new(update)));
            }
            Some(Task {
                ended: Some(state),
                acknowledged: false,
                ..
            }) => self.update(&task, state),
            Some(Task { ended: Some(_), .. }) => {}
            Some(_) => {
                self.update(&task, AttemptState::Running { url: None });
                ctx.run_later(self.cluster.delay, move |broker, ctx| {
                    broker.finish_unless_held(task, ctx)
                });
            }
        }
    }

    fn finish_unless_held(&self, task: TaskId, ctx: &mut Context<Self>) {
        if !self.cluster.tasks().are_held {
            return self.finish(&task);
        }
        ctx.run_later(Duration::from_millis(20), move |broker, ctx| {
            broker.finish_unless_held(task, ctx);
        });
    }

    fn finish(&self, task: &TaskId) {
        let state = {
            let mut tasks = self.cluster.tasks();
            let Some(entry) = tasks
                .tasks
                .get_mut(task)
                .filter(|task| task.ended.is_none())
            else {
                return;
            };
            let state = match &entry.fate {
                Fate::Hang => return,
                Fate::Succeed(outputs) => {
                    let result = TaskResult {
                        outputs: outputs.clone(),
                        ..TaskResult::default()
                    };
                    AttemptState::Finished {
                        data: result.encode().unwrap().into(),
                    }
                }
                Fate::Report(result) => AttemptState::Finished {
                    data: result.encode().unwrap().into(),
                },
                Fate::Fail(class) => {
                    let failure = Failure::new(*class, "scripted");
                    let result = TaskResult {
                        failure: Some(failure),
                        ..TaskResult::default()
                    };
                    AttemptState::Failed {
                        class: FailureClass::Infrastructure,
                        cause: Some(FailureCause::Other),
                        message: String::new(),
                        data: result.encode().unwrap().into(),
                    }
                }
            };
            entry.ended = Some(state.clone());
            state
        };
        self.update(task, state);
    }
}

impl Handler<Enqueue> for ScriptedBroker {
    type Result = ();

    fn handle(&mut self, request: Enqueue, _: &mut Context<Self>) {
        if std::mem::take(&mut self.cluster.tasks().panic_next) {
            panic!("a test asked this broker to panic");
        }
        let task = request.task.clone();
        self.watched.insert(task.clone(), request.observer.clone());
        self.signal(&task, Signal::Queued { task: task.clone() });
        self.queue.insert(task.clone(), request);
        self.place(&task);
    }
}

impl Handler<Confirm> for ScriptedBroker {
    type Result = ();

    fn handle(&mut self, Confirm { task, payload, .. }: Confirm, ctx: &mut Context<Self>) {
        let Some(request) = self.queue.remove(&task) else {
            return;
        };
        let payload = TaskPayload::decode(&payload).unwrap();
        assert_eq!(payload.spec.task, request.task);
        assert_eq!(payload.spec.deadline, request.deadline);
        assert_eq!(payload.spec.resources, request.shape.resources);
        assert_eq!(payload.spec.preemptible, request.shape.preemptible);
        assert_eq!(payload.spec.spread, request.shape.spread);
        let fate = (self.cluster.script)(&task, &payload);
        {
            let mut tasks = self.cluster.tasks();
            *tasks.launches.entry(task.clone()).or_default() += 1;
            tasks.order.push(task.clone());
            tasks.tasks.insert(
                task.clone(),
                Task {
                    fate,
                    ended: None,
                    acknowledged: false,
                },
            );
            let alive = tasks.tasks.values().filter(|task| task.ended.is_none());
            tasks.most_alive = alive.count().max(tasks.most_alive);
        }
        self.follow(task, ctx);
    }
}

impl Handler<Adopt> for ScriptedBroker {
    type Result = ();

    fn handle(&mut self, adopt: Adopt, ctx: &mut Context<Self>) {
        assert_eq!(adopt.agent.id, "agent-1");
        let is_known = adopt.claim.is_some() || self.cluster.tasks().allows_unknown_claims;
        assert!(is_known, "its resources are unknown");
        self.watched.insert(adopt.task.clone(), adopt.observer);
        if self.queue.contains_key(&adopt.task) {
            // The placement was not confirmed, so it is repeated.
            self.place(&adopt.task);
        } else {
            self.follow(adopt.task, ctx);
        }
    }
}

impl Handler<Kill> for ScriptedBroker {
    type Result = ();

    fn handle(&mut self, Kill { task, observer, .. }: Kill, _: &mut Context<Self>) {
        if self.queue.remove(&task).is_some() {
            self.signal(&task, Signal::Withdrawn { task: task.clone() });
            return;
        }
        let runs = {
            let mut tasks = self.cluster.tasks();
            tasks.killed.insert(task.clone());
            match tasks.tasks.get_mut(&task) {
                Some(entry) if entry.ended.is_none() => {
                    entry.ended = Some(AttemptState::Killed);
                    true
                }
                _ => false,
            }
        };
        if runs {
            self.update(&task, AttemptState::Killed);
        } else if !self.cluster.tasks().tasks.contains_key(&task) {
            let observer = self.watched.get(&task).unwrap_or(&observer);
            observer.do_send(Signal::Withdrawn { task });
        }
    }
}

impl Handler<Reset> for ScriptedBroker {
    type Result = Result<String, String>;

    fn handle(&mut self, _: Reset, _: &mut Context<Self>) -> Self::Result {
        Err("not supported".to_owned())
    }
}

impl Handler<Acknowledge> for ScriptedBroker {
    type Result = ();

    /// The acknowledgement of an earlier update may arrive after the task has ended, and must not
    /// count for the last one.
    fn handle(&mut self, ack: Acknowledge, _: &mut Context<Self>) {
        let mut tasks = self.cluster.tasks();
        if let Some(entry) = tasks.tasks.get_mut(&ack.task) {
            entry.acknowledged |= entry
                .ended
                .as_ref()
                .is_some_and(|state| uuid_of(state) == ack.uuid);
        }
    }
}

/// Returns the id of an update.
fn uuid_of(state: &AttemptState) -> Vec<u8> {
    let id: &[u8] = match state {
        AttemptState::Launching => b"launching",
        AttemptState::Running { .. } => b"running",
        AttemptState::Unreachable => b"unreachable",
        AttemptState::Killing => b"killing",
        AttemptState::Returned => b"returned",
        AttemptState::Finished { .. } | AttemptState::Failed { .. } | AttemptState::Killed => {
            b"ended"
        }
    };
    id.to_vec()
}

impl Handler<Unheard> for ScriptedBroker {
    type Result = ();

    fn handle(&mut self, _: Unheard, _: &mut Context<Self>) {}
}

impl Handler<Explain> for ScriptedBroker {
    type Result = Option<Waiting>;

    fn handle(&mut self, Explain { task }: Explain, _: &mut Context<Self>) -> Self::Result {
        self.queue.contains_key(&task).then(|| Waiting {
            position: 0,
            reasons: vec![Reason {
                code: "mem".to_owned(),
                text: "mem: needs 64g, at most 8g free".to_owned(),
                agents: 3,
            }],
            would_fit: vec!["mem = 8g".to_owned()],
            ..Waiting::default()
        })
    }
}

impl Handler<Work> for ScriptedBroker {
    type Result = MessageResult<Work>;

    fn handle(&mut self, _: Work, _: &mut Context<Self>) -> Self::Result {
        MessageResult(WorkerAnswer::Wait)
    }
}

impl Handler<Look> for ScriptedBroker {
    type Result = Option<PoolView>;

    fn handle(&mut self, _: Look, _: &mut Context<Self>) -> Self::Result {
        None
    }
}
