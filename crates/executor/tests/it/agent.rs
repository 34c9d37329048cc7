//! A simulated Mesos agent, and the executor that it starts.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use meson_core::run::Failure;
use meson_launcher::Process;
use meson_mesos::executor::{
    Acknowledged, Call, Envelope, Event, EventEnvelope, Kill, Launch, Subscribe, Subscribed,
};
use meson_mesos::recordio;
use meson_mesos::types::{
    AgentInfo, CapabilityType, Data, ExecutorInfo, FrameworkInfo, KillPolicy, TaskInfo, TaskState,
    TaskStatus,
};
use meson_protocol::task::{ExecutorMessage, TaskPayload, TaskResult};
use tokio::sync::mpsc;

use crate::http::{Handler, Response, Server};
use crate::support::{children_of, eventually};

/// The requests that the agent has received, and its behavior.
#[derive(Default)]
pub(crate) struct Received {
    pub(crate) subscriptions: Vec<Subscribe>,
    pub(crate) updates: Vec<TaskStatus>,
    pub(crate) messages: Vec<ExecutorMessage>,
    /// Do not acknowledge status updates.
    pub(crate) silent: bool,
    /// The number of subscriptions to answer with 503, as a recovering agent does.
    pub(crate) refuse: usize,
    stream: Option<mpsc::Sender<Vec<u8>>>,
}

impl Received {
    pub(crate) fn states(&self, task: &str) -> Vec<TaskState> {
        self.updates
            .iter()
            .filter(|u| u.task_id.value == task)
            .map(|u| u.state.clone())
            .collect()
    }
}

/// The agent and its executor. Dropping it kills the executor.
pub(crate) struct Agent {
    received: Arc<Mutex<Received>>,
    pub(crate) sandbox: PathBuf,
    executor: Process,
    server: Option<Server>,
    port: u16,
    _folder: tempfile::TempDir,
}

impl Agent {
    pub(crate) async fn start() -> Self {
        Self::with(&[]).await
    }

    /// Adds variables to the environment of the executor, as `environment` of a pool does.
    pub(crate) async fn with(extra: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let sandbox = folder.path().join("sandbox");
        std::fs::create_dir(&sandbox).unwrap();
        let received = Arc::<Mutex<Received>>::default();
        let server = Server::start(0, handler(received.clone())).await;
        let port = server.address.port();
        // An agent sets no `HOME`. An engine at another address needs `environment` in the pool.
        let mut command = crate::support::executor(&["PATH", "DOCKER_HOST"]);
        command
            .current_dir(&sandbox)
            .envs([
                ("MESOS_FRAMEWORK_ID", "framework-1"),
                ("MESOS_EXECUTOR_ID", "executor-1"),
                ("MESOS_CHECKPOINT", "1"),
                ("MESOS_RECOVERY_TIMEOUT", "15mins"),
                ("MESOS_SUBSCRIPTION_BACKOFF_MAX", "2secs"),
                ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "5secs"),
                ("MESON_LOG", "meson_executor=debug,info"),
            ])
            // Tests run in parallel, so each agent needs its own id.
            .env("MESOS_SLAVE_ID", format!("agent-{port}"))
            .env("MESOS_SANDBOX", &sandbox)
            .env("MESOS_DIRECTORY", &sandbox)
            .env("MESOS_AGENT_ENDPOINT", format!("127.0.0.1:{port}"))
            .envs(extra.iter().copied());
        let executor = Process::spawn(&mut command, &sandbox.join("stderr")).unwrap();
        let mut agent = Self {
            received,
            sandbox,
            executor,
            server: Some(server),
            port,
            _folder: folder,
        };
        eventually("the subscription", || {
            agent.executor.check().expect("the executor runs");
            (!agent.received().subscriptions.is_empty()).then_some(())
        })
        .await;
        agent
    }

    pub(crate) fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap()
    }

    /// Waits until `look` finds something in the received requests.
    pub(crate) async fn until<T>(
        &self,
        what: &str,
        mut look: impl FnMut(&Received) -> Option<T>,
    ) -> T {
        eventually(what, || look(&self.received())).await
    }

    pub(crate) fn send(&self, event: Event) {
        let stream = self.received().stream.clone();
        stream
            .expect("no executor is subscribed")
            .try_send(framed(event))
            .unwrap();
    }

    pub(crate) fn launch(&self, payload: &TaskPayload) -> String {
        let id = payload.spec.task.to_string();
        self.launch_bytes(&id, payload.encode().unwrap());
        id
    }

    pub(crate) fn launch_bytes(&self, id: &str, data: Vec<u8>) {
        let task = TaskInfo {
            name: id.into(),
            task_id: id.into(),
            data: Some(data.into()),
            ..TaskInfo::default()
        };
        self.send(Event::Launch(Launch { task }));
    }

    pub(crate) fn kill(&self, task: &str, grace: Duration) {
        let kill_policy = Some(KillPolicy {
            grace_period: Some(grace.into()),
        });
        self.send(Event::Kill(Kill {
            task_id: task.into(),
            kill_policy,
        }));
    }

    /// Waits for the terminal update of a task.
    pub(crate) async fn end(&self, task: &str) -> TaskStatus {
        self.until(&format!("the end of {task}"), |received| {
            received
                .updates
                .iter()
                .find(|u| u.task_id.value == task && u.state.is_terminal())
                .cloned()
        })
        .await
    }

    /// Kills a task, which must end as killed.
    pub(crate) async fn stop(&self, task: &str, grace: Duration) {
        self.kill(task, grace);
        assert_eq!(self.end(task).await.state, TaskState::Killed);
    }

    /// Runs a task that must succeed.
    pub(crate) async fn succeed(&self, payload: &TaskPayload) -> TaskResult {
        let task = self.launch(payload);
        let status = self.end(&task).await;
        assert_eq!(
            status.state,
            TaskState::Finished,
            "{:?}\n{}",
            status.message,
            self.log()
        );
        result(&status)
    }

    /// Runs a task that must fail.
    pub(crate) async fn fail(&self, payload: &TaskPayload) -> Failure {
        let task = self.launch(payload);
        let status = self.end(&task).await;
        assert_eq!(status.state, TaskState::Failed, "{}", self.log());
        let failure = result(&status).failure.unwrap();
        assert_eq!(status.message.as_ref(), Some(&failure.message));
        failure
    }

    /// Runs a task that must fail with these words, and must not be retried.
    pub(crate) async fn fail_for_good(&self, payload: &TaskPayload, words: &str) {
        let failure = self.fail(payload).await;
        assert!(failure.message.contains(words), "{failure:?}");
        assert!(!failure.retryable, "{failure:?}");
    }

    pub(crate) async fn until_state(&self, task: &str, state: TaskState) {
        self.until(&format!("{task} to be {state:?}"), |received| {
            received.states(task).contains(&state).then_some(())
        })
        .await;
    }

    /// Returns the log of the executor.
    pub(crate) fn log(&self) -> String {
        self.executor.log()
    }

    /// Returns the pid of the executor. It is a child of the guard process, which the agent starts.
    pub(crate) fn executor_pid(&self) -> i32 {
        children_of(self.guard_pid())[0]
    }

    pub(crate) fn guard_pid(&self) -> i32 {
        self.executor.pid.as_raw()
    }

    /// Waits until the guard process has exited, and returns its exit status.
    pub(crate) async fn exited(&mut self) -> Option<i32> {
        let end = eventually("the end of the executor", || self.executor.status());
        end.await.code()
    }

    /// Stops the agent, but not the executor.
    pub(crate) async fn disconnect(&mut self) {
        self.received().stream = None;
        self.server.take().unwrap().stop().await;
    }

    pub(crate) async fn reconnect(&mut self) {
        self.server = Some(Server::start(self.port, handler(self.received.clone())).await);
    }
}

/// Decodes the result in a terminal update.
pub(crate) fn result(status: &TaskStatus) -> TaskResult {
    TaskResult::decode(
        status
            .data
            .as_ref()
            .expect("a terminal update without data"),
    )
    .unwrap()
}

fn framed(event: Event) -> Vec<u8> {
    recordio::encode(&serde_json::to_vec(&EventEnvelope { body: event }).unwrap()).to_vec()
}

fn handler(received: Arc<Mutex<Received>>) -> Handler {
    Arc::new(move |request| {
        assert_eq!(request.path, "/api/v1/executor");
        let envelope: Envelope = serde_json::from_slice(&request.body).unwrap();
        assert_eq!(envelope.executor_id.unwrap().value, "executor-1");
        let mut received = received.lock().unwrap();
        match envelope.body {
            Call::Subscribe(_) if received.refuse > 0 => {
                received.refuse -= 1;
                Response::Full(503, b"Agent has not finished recovery".to_vec())
            }
            Call::Subscribe(subscribe) => {
                let (stream, chunks) = mpsc::channel(1000);
                stream
                    .try_send(framed(Event::Subscribed(subscribed())))
                    .unwrap();
                if !received.silent {
                    for update in &subscribe.unacknowledged_updates {
                        stream
                            .try_send(framed(acknowledge(&update.status)))
                            .unwrap();
                    }
                }
                received.updates.extend(
                    subscribe
                        .unacknowledged_updates
                        .iter()
                        .map(|update| update.status.clone()),
                );
                received.stream = Some(stream);
                received.subscriptions.push(subscribe);
                Response::Stream(chunks)
            }
            Call::Update(update) => {
                if let (false, Some(stream)) = (received.silent, &received.stream) {
                    stream
                        .try_send(framed(acknowledge(&update.status)))
                        .unwrap();
                }
                received.updates.push(update.status);
                Response::Full(202, Vec::new())
            }
            Call::Message(message) => {
                received
                    .messages
                    .push(ExecutorMessage::decode(&message.data).unwrap());
                Response::Full(202, Vec::new())
            }
            other => panic!("{other:?}"),
        }
    })
}

fn acknowledge(status: &TaskStatus) -> Event {
    let uuid: Data = status.uuid.clone().expect("a status update without an id");
    Event::Acknowledged(Acknowledged {
        task_id: status.task_id.clone(),
        uuid,
    })
}

fn subscribed() -> Subscribed {
    let framework_info = FrameworkInfo {
        capabilities: vec![CapabilityType::TaskKillingState.into()],
        ..FrameworkInfo::default()
    };
    Subscribed {
        executor_info: ExecutorInfo::default(),
        framework_info,
        agent_info: AgentInfo::default(),
        container_id: None,
    }
}
