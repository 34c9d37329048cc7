//! Sessions with Kubernetes. A session runs only while its stream of events is polled, and ends when the stream is dropped.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use k8s_openapi::api::core::v1::{ConfigMap, Event as PodEvent, Node, Pod};
use kube::runtime::{WatchStreamExt, watcher};
use meson_broker::manager::{
    Command, Event, Identity, LaunchTask, Remarks, ResourceManager, Session, SessionEnd,
    SessionError, TaskFailure, events,
};
use meson_core::clock::SharedClock;
use meson_core::ids::TaskId;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::attempts::{Action, Attempts, Hold};
use crate::cluster::{self, Cluster, SESSION, UNAUTHORIZED};
use crate::exclusion;
use crate::nodes::{Nodes, classes};
use crate::objects::{Objects, POOL, note};
use crate::quota::{lacks_only_gpus, never_fits};
use crate::refusal::NotCreated;
use crate::{KubernetesPool, PodTemplate, check, verdict};

/// Most commands that wait. If there are more, the broker gives the session up.
const BACKLOG: usize = 8192;
/// Most Pods that are created at once.
const CREATIONS: usize = 16;
/// Decisions and reports of capacity follow events after this time, so that many events need one calculation.
const SETTLE: Duration = Duration::from_millis(20);
/// How often deadlines are checked without events.
const TICK: Duration = Duration::from_secs(1);
const READ_NODES: Duration = Duration::from_secs(60);
/// How often the nodes are read while there are none, as in a new cluster.
const AWAIT_NODES: Duration = Duration::from_secs(3);
/// After this time without an answer to a watch, the session ends.
const SILENCE: Duration = Duration::from_secs(60);
/// The artifact store is asked again after this time.
const READ_AGAIN: Duration = Duration::from_secs(5);
/// If the quota is exhausted or a request is blocked, it is sent again after this time.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);

/// A namespace as a resource manager.
pub(crate) struct KubernetesManager {
    pool: Arc<KubernetesPool>,
    clock: SharedClock,
    random: Mutex<StdRng>,
    remarks: Remarks,
}

impl KubernetesManager {
    pub(crate) fn new(pool: Arc<KubernetesPool>, clock: SharedClock) -> Self {
        Self {
            random: Mutex::new(StdRng::seed_from_u64(pool.seed)),
            remarks: Remarks::default(),
            pool,
            clock,
        }
    }

    fn random_id(&self) -> String {
        let mut random = self.random.lock().unwrap_or_else(PoisonError::into_inner);
        format!("{:016x}", random.random::<u64>())
    }

    /// Shows the error as a remark of the pool.
    fn remarked<T>(&self, result: Result<T, SessionError>) -> Result<T, SessionError> {
        result.inspect_err(|error| self.remarks.set(vec![format!("Kubernetes: {error}")]))
    }

    async fn read_identity(&self, id: Option<&str>) -> Result<Option<Identity>, SessionError> {
        let pool = &self.pool;
        let cluster = cluster::connect(pool).await?;
        cluster.check_rights().await?;
        let has_pool = match id {
            Some(id) => cluster.config_map(id).await?.is_some(),
            None => false,
        };
        let file = pool.kubeconfig.clone().unwrap_or_default();
        let context = pool.context.as_deref().unwrap_or_default();
        Ok(cluster.name().await?.map(|name| Identity {
            name,
            settings: format!("{} {context} {}", pool.namespace, file.display()),
            has_pool,
            to_move: format!(
                "end its Pods in the other cluster, and run `mesonctl pool reset {}`",
                pool.name
            ),
        }))
    }

    async fn start_session(&self, id: Option<String>) -> Result<Session, SessionError> {
        let pool = &self.pool;
        let cluster = cluster::connect(pool).await?;
        let is_new = id.is_none();
        // The id is the name of a ConfigMap, and the value of a label with at most 63 characters.
        let name = pool.name.to_lowercase().replace(['_', '.'], "-");
        let id = id.unwrap_or_else(|| format!("meson-{name:.40}-{}", self.random_id()));
        let session = self.random_id();
        let owner = cluster.open(&id, &session, is_new).await?;
        let known = check::node_classes(pool, &cluster).await?;
        let has_template =
            pool.template != PodTemplate::default() || !pool.node_templates.is_empty();
        let refusals = match has_template {
            true => check::refused_pods(pool, &cluster, &known).await,
            false => Vec::new(),
        };
        for problem in &refusals {
            tracing::error!(pool = pool.name, problem, "the Pod template is refused");
        }
        let (commands, received) = mpsc::channel(BACKLOG);
        let own = watcher::Config::default().labels(&format!("{POOL}={id}"));
        let now = Instant::now();
        let driver = Driver {
            nodes: Nodes::new(&pool.settings.role, &pool.region, pool.executor_mib, known),
            attempts: Attempts::default(),
            pods: watcher(cluster.pods.clone(), own.clone())
                .default_backoff()
                .boxed(),
            pools: watcher(cluster.pools.clone(), own)
                .default_backoff()
                .boxed(),
            objects: Objects {
                pool: Arc::clone(pool),
                id: id.clone(),
                owner,
            },
            cluster,
            session,
            clock: self.clock.clone(),
            remarks: self.remarks.clone(),
            commands: received,
            refusals,
            listed: None,
            is_complete: false,
            queue: VecDeque::new(),
            creating: 0,
            quota: None,
            gpu_quota: None,
            without_gpus: Vec::new(),
            work: JoinSet::new(),
            ready: VecDeque::new(),
            end: None,
            decide_at: now,
            read_nodes_at: now + AWAIT_NODES,
            answered_at: now,
        };
        self.remarks.set(Vec::new());
        Ok(Session {
            id,
            exclusive: false,
            events: events(driver, |driver| Box::pin(driver.next())),
            commands,
        })
    }
}

#[async_trait]
impl ResourceManager for KubernetesManager {
    async fn open_session(&self, id: Option<String>) -> Result<Session, SessionError> {
        self.remarked(self.start_session(id).await)
    }

    async fn identity(&self, id: Option<&str>) -> Result<Option<Identity>, SessionError> {
        self.remarked(self.read_identity(id).await)
    }

    async fn remove(&self, id: &str) -> Result<(), String> {
        let cluster = cluster::connect(&self.pool).await;
        let cluster = cluster.map_err(|error| error.to_string())?;
        cluster.uninstall(id).await
    }

    fn remarks(&self) -> Vec<String> {
        self.remarks.get()
    }
}

struct Driver {
    cluster: Cluster,
    objects: Objects,
    /// The id of the session.
    session: String,
    clock: SharedClock,
    remarks: Remarks,
    /// Why the namespace refused the Pod template at the start of the session.
    refusals: Vec<String>,
    attempts: Attempts,
    nodes: Nodes,
    commands: mpsc::Receiver<Command>,
    pods: BoxStream<'static, watcher::Result<watcher::Event<Pod>>>,
    pools: BoxStream<'static, watcher::Result<watcher::Event<ConfigMap>>>,
    /// The attempts in the list of Pods that is being received.
    listed: Option<BTreeSet<TaskId>>,
    /// Whether the first list is complete. Before, an attempt may exist although it is unknown.
    is_complete: bool,
    /// Pods that will be created.
    queue: VecDeque<(Box<LaunchTask>, String)>,
    creating: usize,
    /// The message of an exhausted quota, and when to try again.
    quota: Option<(String, Instant)>,
    /// The same for a quota of GPUs, and the Pods that wait for it.
    gpu_quota: Option<(String, Instant)>,
    without_gpus: Vec<(Box<LaunchTask>, String)>,
    work: JoinSet<Completed>,
    /// Events for the broker.
    ready: VecDeque<Event>,
    end: Option<SessionEnd>,
    decide_at: Instant,
    read_nodes_at: Instant,
    /// When the API server last answered the watch.
    answered_at: Instant,
}

/// The result of work in the background.
enum Completed {
    Created(Box<LaunchTask>, String, Result<Box<Pod>, NotCreated>),
    /// The pause of a blocked Pod is over.
    Paused(Box<LaunchTask>, String),
    Examined(TaskId, Result<Vec<PodEvent>, String>),
    Read(TaskId, Result<Option<Box<Pod>>, String>),
    Forbidden(TaskId, Result<bool, String>),
    Fetched(TaskId, Option<Bytes>),
    Deleted(TaskId, Result<(), String>),
    Removed(TaskId, Result<(), String>),
    Nodes(Result<Vec<Node>, String>),
}

impl Driver {
    async fn next(&mut self) -> Result<Event, SessionEnd> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(event);
            }
            if let Some(end) = self.end.take() {
                self.remarks.set(vec![format!("Kubernetes: {end}")]);
                return Err(end);
            }
            self.create_pods();
            let mut actions = Vec::new();
            tokio::select! {
                Some(event) = self.pods.next() => self.watched(event, &mut actions),
                Some(event) = self.pools.next() => self.pool_changed(event),
                command = self.commands.recv(), if self.is_complete => match command {
                    Some(command) => self.command(command, &mut actions),
                    None => self.end = Some(SessionEnd::Lost("the broker gave the session up".to_owned())),
                },
                Some(completed) = self.work.join_next() => match completed {
                    Ok(completed) => self.completed(completed, &mut actions),
                    Err(error) => self.end = Some(SessionEnd::Lost(error.to_string())),
                },
                () = sleep_until(self.decide_at) => {
                    self.decide(&mut actions);
                    self.decide_at = Instant::now() + TICK;
                    self.carry_out(actions);
                    continue;
                }
            }
            self.carry_out(actions);
            self.decide_at = self.decide_at.min(Instant::now() + SETTLE);
        }
    }

    fn decide(&mut self, actions: &mut Vec<Action>) {
        if !self.is_complete {
            return;
        }
        let now = self.clock.now();
        self.attempts.decide(now, actions);
        let mut used = self.attempts.used(now);
        let mut remarks = self.nodes.remarks(&used);
        remarks.extend_from_slice(&self.refusals);
        // Each message may name its Pod.
        remarks.extend(
            self.attempts
                .blocks()
                .first()
                .map(|it| format!("Kubernetes: {it}")),
        );
        if let Some((quota, _)) = &self.gpu_quota {
            remarks.push(format!("Kubernetes: {quota}"));
            used.all_gpus = true;
        }
        if let Some((quota, _)) = &self.quota {
            remarks.push(format!("Kubernetes: {quota}"));
            // Requests wait in the broker, which knows their order.
            self.ready.extend(self.nodes.withdraw());
        } else {
            self.ready.extend(self.nodes.report(&used));
        }
        self.remarks.set(remarks);
        if self.objects.pool.nodes.is_empty() && Instant::now() >= self.read_nodes_at {
            let pause = match self.nodes.is_empty() {
                true => AWAIT_NODES,
                false => READ_NODES,
            };
            self.read_nodes_at = Instant::now() + pause;
            let cluster = self.cluster.clone();
            self.work
                .spawn(async move { Completed::Nodes(cluster.nodes().await) });
        }
    }

    fn watched(&mut self, event: watcher::Result<watcher::Event<Pod>>, actions: &mut Vec<Action>) {
        use watcher::Event::{Apply, Delete, Init, InitApply, InitDone};
        let event = match event {
            Ok(event) => event,
            Err(error) => {
                let silence = self.answered_at.elapsed();
                tracing::warn!(%error, "cannot watch the Pods; trying again");
                if silence > SILENCE {
                    self.end = Some(SessionEnd::Lost(error.to_string()));
                }
                return;
            }
        };
        self.answered_at = Instant::now();
        let now = self.clock.now();
        match event {
            Init => self.listed = Some(BTreeSet::new()),
            InitApply(pod) => {
                self.note_node(&pod);
                let task = self.attempts.seen(&pod, now, actions);
                if let Some(listed) = &mut self.listed {
                    listed.extend(task);
                }
            }
            InitDone => {
                self.is_complete = true;
                if let Some(listed) = self.listed.take() {
                    self.attempts.listed(&listed, actions);
                }
            }
            Apply(pod) => {
                self.note_node(&pod);
                if let Some(task) = self.attempts.seen(&pod, now, actions)
                    && let Some(host) = verdict::node(&pod).map(str::to_owned)
                    && matches!(verdict::state(&pod), verdict::State::Starting(_))
                {
                    self.ready.push_back(Event::Located { task, host });
                }
            }
            Delete(pod) => {
                // Its last state may contain the result.
                if let Some(task) = self.attempts.seen(&pod, now, actions) {
                    self.attempts.gone(&task);
                }
            }
        }
    }

    fn pool_changed(&mut self, event: watcher::Result<watcher::Event<ConfigMap>>) {
        use watcher::Event::{Apply, Delete, InitApply};
        match event {
            Ok(Apply(pool) | InitApply(pool)) => {
                let newest = pool.data.as_ref().and_then(|data| data.get(SESSION));
                if newest != Some(&self.session) {
                    self.end = Some(SessionEnd::Replaced);
                }
            }
            Ok(Delete(_)) => {
                let reason = format!("the ConfigMap {} was deleted", self.objects.id);
                self.end = Some(SessionEnd::Removed(reason));
            }
            // The watch of the Pods notices a longer failure.
            Ok(_) | Err(_) => {}
        }
    }

    fn note_node(&mut self, pod: &Pod) {
        if let (Some(note), Some(node)) = (note(pod), verdict::node(pod)) {
            let (task, node) = (note.task, node.to_owned());
            self.ready.push_back(Event::OnNode { task, node });
        }
    }

    fn command(&mut self, command: Command, actions: &mut Vec<Action>) {
        match command {
            Command::Launch(launch) => {
                let place = launch.on.agent;
                self.nodes.launched(&place);
                for task in launch.tasks {
                    self.attempts
                        .launch(task, &place, self.clock.now(), actions);
                }
            }
            // Capacity is not exclusive, and does not depend on the demand.
            Command::Release(_) | Command::Demand(_) => {}
            Command::Kill { task, .. } => self.attempts.kill(&task, actions),
            Command::Acknowledge { task, uuid, .. } => {
                self.attempts.acknowledge(&task, &uuid, actions);
            }
            Command::Reconcile(tasks) => {
                let tasks: Vec<TaskId> = tasks.into_iter().map(|(task, _)| task).collect();
                self.attempts.reconcile(&tasks, actions);
            }
        }
    }

    /// Creates Pods, but not too many at once.
    fn create_pods(&mut self) {
        if self
            .gpu_quota
            .take_if(|(_, until)| Instant::now() >= *until)
            .is_some()
        {
            self.queue.extend(self.without_gpus.drain(..));
        }
        if let Some((_, until)) = &self.quota {
            if Instant::now() < *until {
                return;
            }
            self.quota = None;
        }
        while self.creating < CREATIONS
            && let Some((mut task, place)) = self.queue.pop_front()
        {
            let mut actions = Vec::new();
            if !self.attempts.may_start(&task.task, &mut actions) {
                self.carry_out(actions);
                continue;
            }
            let avoided = match self.attempts.stranded.only_prefers(&task.task) {
                true => std::mem::take(&mut task.excluded),
                false => Vec::new(),
            };
            let objects = match self.nodes.class(&place) {
                Some(class) => self.objects.attempt(&task, &place, class),
                None => Err(format!(
                    "the cluster has no nodes of the class of {place} any more"
                )),
            };
            let (secret, mut pod) = match objects {
                Ok(objects) => objects,
                Err(problem) => {
                    self.refuse(&task.task, problem);
                    continue;
                }
            };
            for node in &avoided {
                exclusion::avoid(pod.spec.get_or_insert_default(), node);
            }
            // A quota may send the task back to the queue.
            task.excluded.extend(avoided);
            self.creating += 1;
            let cluster = self.cluster.clone();
            self.work.spawn(async move {
                let created = cluster.create(&secret, &pod).await;
                Completed::Created(task, place, created.map(Box::new))
            });
        }
    }

    /// Fails an attempt that Kubernetes cannot run.
    fn refuse(&mut self, task: &TaskId, message: String) {
        let failure = TaskFailure::invalid(message);
        let mut actions = Vec::new();
        self.attempts.refused(task, failure, &mut actions);
        self.carry_out(actions);
    }

    fn completed(&mut self, completed: Completed, actions: &mut Vec<Action>) {
        let now = self.clock.now();
        match completed {
            Completed::Created(task, place, created) => {
                self.creating -= 1;
                match created {
                    Ok(pod) => drop(self.attempts.seen(&pod, now, actions)),
                    // If it waited, it would keep all smaller steps waiting too.
                    Err(NotCreated::Quota(message)) if never_fits(&message, &task.payload) => {
                        let problem = format!(
                            "the step needs more than the whole quota of the namespace: {message}; request less, or \
                             raise the quota and retry the run"
                        );
                        self.refuse(&task.task, problem);
                    }
                    Err(NotCreated::Quota(message)) => {
                        tracing::warn!(task = %task.task, message, "the quota is exhausted");
                        self.attempts
                            .held(&task.task, Hold::Quota(message.clone()), actions);
                        let is_about_gpus =
                            lacks_only_gpus(&message, &self.objects.pool.gpu_resource);
                        let quota = Some((message, Instant::now() + REFUSAL_PAUSE));
                        if is_about_gpus {
                            self.gpu_quota = quota;
                            self.without_gpus.push((task, place));
                        } else {
                            self.quota = quota;
                            self.queue.push_front((task, place));
                        }
                    }
                    Err(NotCreated::Blocked(message)) => {
                        tracing::warn!(task = %task.task, message, "cannot create a Pod; trying again");
                        self.attempts
                            .held(&task.task, Hold::Blocked(message), actions);
                        self.work.spawn(async move {
                            sleep(REFUSAL_PAUSE).await;
                            Completed::Paused(task, place)
                        });
                    }
                    // The next session reads the kubeconfig again, and replaces the attempt without using a retry.
                    Err(NotCreated::Unauthorized) => {
                        self.end = Some(SessionEnd::Lost(UNAUTHORIZED.to_owned()))
                    }
                    Err(NotCreated::Unavailable(error)) => {
                        tracing::warn!(task = %task.task, error, "cannot create a Pod; trying again");
                        self.queue.push_back((task, place));
                    }
                    Err(NotCreated::Invalid(message)) => {
                        self.refuse(
                            &task.task,
                            format!("Kubernetes does not accept the Pod: {message}"),
                        );
                    }
                    Err(NotCreated::Forbidden) => {
                        let failure = TaskFailure::infrastructure("the launch was cancelled");
                        self.attempts.refused(&task.task, failure, actions);
                    }
                }
            }
            Completed::Paused(task, place) => self.queue.push_back((task, place)),
            Completed::Examined(task, Ok(events)) => {
                self.attempts.examined(&task, &events, actions)
            }
            Completed::Read(task, Ok(Some(pod))) => {
                self.attempts.seen(&pod, now, actions);
                tracing::debug!(%task, "the list of Pods was old");
            }
            Completed::Read(task, Ok(None)) => self.attempts.gone(&task),
            Completed::Forbidden(task, Ok(true)) => self.attempts.forbidden(&task, actions),
            Completed::Fetched(task, result) => self.attempts.fetched(&task, result),
            Completed::Removed(task, Ok(())) => self.attempts.gone(&task),
            Completed::Nodes(Ok(nodes)) => self
                .nodes
                .update(classes(&nodes, &self.objects.pool.gpu_resource)),
            // The watch reports the Pod.
            Completed::Forbidden(_, Ok(false)) | Completed::Deleted(_, Ok(())) => {}
            Completed::Nodes(Err(error)) => tracing::warn!(error, "cannot read the nodes"),
            Completed::Removed(task, Err(error)) => {
                tracing::warn!(%task, error, "cannot remove a Pod; trying again");
                actions.push(Action::Remove(task));
            }
            // The broker or a timer asks again.
            Completed::Read(task, Err(error))
            | Completed::Examined(task, Err(error))
            | Completed::Forbidden(task, Err(error))
            | Completed::Deleted(task, Err(error)) => {
                tracing::warn!(%task, error, "Kubernetes does not answer");
            }
        }
    }

    fn carry_out(&mut self, actions: Vec<Action>) {
        for action in actions {
            let cluster = self.cluster.clone();
            match action {
                Action::Create { task, place } => self.queue.push_back((task, place)),
                Action::Report(update) => self.ready.push_back(Event::Update(update)),
                Action::BlameNode(task, message) => {
                    self.ready.push_back(Event::NodeFailed { task, message })
                }
                Action::Examine(task) => {
                    self.work.spawn(async move {
                        let events = cluster.events(&task).await;
                        Completed::Examined(task, events)
                    });
                }
                Action::Delete(task) => {
                    self.work.spawn(async move {
                        let deleted = cluster.delete(&task).await;
                        Completed::Deleted(task, deleted)
                    });
                }
                Action::Remove(task) => {
                    self.work.spawn(async move {
                        let removed = cluster.remove(&task).await;
                        if removed.is_err() {
                            sleep(REFUSAL_PAUSE).await;
                        }
                        Completed::Removed(task, removed)
                    });
                }
                Action::Read(task) => {
                    self.work.spawn(async move {
                        let pod = cluster.read(&task).await;
                        Completed::Read(task, pod.map(|pod| pod.map(Box::new)))
                    });
                }
                Action::Forbid(task) => {
                    let secret = self.objects.empty_secret(&task);
                    self.work.spawn(async move {
                        let forbidden = cluster.forbid(&task, &secret).await;
                        Completed::Forbidden(task, forbidden)
                    });
                }
                Action::Fetch(task, digest) => {
                    let results = Arc::clone(&self.objects.pool.results);
                    self.work.spawn(async move {
                        loop {
                            match results.read(&digest).await {
                                Ok(result) => return Completed::Fetched(task, result),
                                Err(error) => {
                                    tracing::warn!(%task, error, "cannot read a result; trying again");
                                }
                            }
                            sleep(READ_AGAIN).await;
                        }
                    });
                }
            }
        }
    }
}
