//! Several masters with leader election. Schedulers and agents find the leader, and tasks survive
//! its end.

use std::path::Path;
use std::process::{Command, ExitStatus};

use meson_launcher::Process;
use meson_mesos::client::StreamError;
use meson_mesos::client::scheduler::{EventStream, SchedulerClient, SchedulerOptions, Session};
use meson_mesos::scheduler::{Accept, Acknowledge, Call, Event, Reconcile, ReconcileTask};
use meson_mesos::types::{
    AgentId, Capability, CapabilityType, FrameworkId, FrameworkInfo, Offer, Operation, Resource,
    TaskId, TaskInfo, TaskState, TaskStatus,
};
use meson_tests::zookeeper::{self, ZooKeeper};
use nix::sys::signal::Signal;
use tokio::time::timeout;

use crate::support::{Agent, DEADLINE, custom, http, until};

/// Long enough for a slow machine.
const SESSION: &str = "--zk_session_timeout=5secs";

/// A master process.
struct Master {
    port: u16,
    process: Process,
}

impl Master {
    /// Starts a master and waits until it accepts requests.
    async fn start(folder: &Path, name: &str, more: &[&str]) -> Self {
        let log = folder.join(format!("{name}.log"));
        let mut master = Command::new(env!("CARGO_BIN_EXE_minimesos"));
        master
            .args(["master", "--port=0", "--allocation_interval=50ms"])
            .args(more)
            .env("RUST_LOG", "minimesos=debug");
        let mut process = Process::serve(&mut master, &log).unwrap();
        let url = until("a ready master", || process.url().unwrap()).await;
        let port = url.rsplit_once(':').unwrap().1.parse().unwrap();
        Self { port, process }
    }

    fn signal(&self, signal: Signal) {
        self.process.signal(signal).unwrap();
    }

    async fn ended(&mut self) -> ExitStatus {
        let process = &mut self.process;
        until("the master's end", || process.status()).await
    }
}

/// ZooKeeper and two masters.
struct Masters {
    zookeeper: ZooKeeper,
    both: [Master; 2],
}

impl Masters {
    async fn start(folder: &Path) -> Self {
        let zookeeper = ZooKeeper::start(folder);
        let zk = format!("--zk={}", zookeeper.url());
        let work_dir = |name: &str| format!("--work_dir={}", folder.join(name).display());
        let first = Master::start(folder, "first", &[&zk, SESSION, &work_dir("first")]).await;
        let second = Master::start(folder, "second", &[&zk, SESSION, &work_dir("second")]).await;
        Self {
            zookeeper,
            both: [first, second],
        }
    }

    /// Returns the master of a session, and the other one.
    fn split(&mut self, session: &Session) -> (&mut Master, &mut Master) {
        let [first, second] = &mut self.both;
        if session.master().contains(&format!(":{}/", first.port)) {
            (first, second)
        } else {
            (second, first)
        }
    }
}

fn client(master: &str) -> SchedulerClient {
    let options = SchedulerOptions {
        give_up_after: Some(DEADLINE),
        ..SchedulerOptions::default()
    };
    SchedulerClient::new([master], options).unwrap()
}

async fn subscribe(client: &SchedulerClient, id: Option<FrameworkId>) -> (Session, EventStream) {
    let info = FrameworkInfo {
        user: "root".into(),
        name: "test".into(),
        failover_timeout: Some(600.0),
        checkpoint: Some(true),
        capabilities: vec![Capability::from(CapabilityType::PartitionAware)],
        ..FrameworkInfo::default()
    };
    client.subscribe(info, id).await.unwrap()
}

async fn next(events: &mut EventStream) -> Result<Event, StreamError> {
    let next = timeout(DEADLINE, events.next());
    next.await.expect("an event in time").expect("no end yet")
}

/// Waits for an event and skips all others.
async fn wait_for<T>(events: &mut EventStream, mut look: impl FnMut(Event) -> Option<T>) -> T {
    let looking = async {
        loop {
            if let Some(seen) = look(next(events).await.unwrap()) {
                return seen;
            }
        }
    };
    // Heartbeats never end, so a time limit is needed.
    timeout(DEADLINE, looking).await.expect("seen in time")
}

/// Waits for the end of the stream and returns its reason.
async fn end(events: &mut EventStream) -> StreamError {
    loop {
        if let Err(end) = next(events).await {
            return end;
        }
    }
}

async fn offer(events: &mut EventStream) -> Offer {
    wait_for(events, |event| match event {
        Event::Offers(mut offers) => offers.offers.pop(),
        _ => None,
    })
    .await
}

async fn update(events: &mut EventStream) -> TaskStatus {
    wait_for(events, |event| match event {
        Event::Update(update) => Some(update.status),
        _ => None,
    })
    .await
}

/// Launches a task and waits until it runs. It runs until it is killed.
async fn launch(session: &Session, events: &mut EventStream, offer: Offer, id: &str) -> AgentId {
    let mut task = custom(id, id, "hold");
    task["agent_id"] = serde_json::json!({"value": offer.agent_id.as_str()});
    let task = TaskInfo {
        resources: vec![Resource::scalar("cpus", 0.1), Resource::scalar("mem", 32.0)],
        ..serde_json::from_value(task).unwrap()
    };
    let accept = Accept {
        offer_ids: vec![offer.id],
        operations: vec![Operation::launch(vec![task])],
        filters: None,
    };
    session.call(Call::Accept(accept)).await.unwrap();
    loop {
        let status = update(events).await;
        if let Some(uuid) = status.uuid.clone() {
            let acknowledge = Acknowledge {
                agent_id: offer.agent_id.clone(),
                task_id: status.task_id.clone(),
                uuid,
            };
            session.call(Call::Acknowledge(acknowledge)).await.unwrap();
        }
        if status.state == TaskState::Running {
            return offer.agent_id;
        }
    }
}

/// Checks that the master reports the task as running.
async fn runs(session: &Session, events: &mut EventStream, task: &str, agent: &AgentId) {
    let reconcile = Reconcile {
        tasks: vec![ReconcileTask {
            task_id: TaskId::new(task),
            agent_id: Some(agent.clone()),
        }],
    };
    session.call(Call::Reconcile(reconcile)).await.unwrap();
    let status = update(events).await;
    assert_eq!(status.state, TaskState::Running, "{status:?}");
}

#[tokio::test]
async fn framework_agent_and_task_move_to_the_next_leader() {
    if !zookeeper::available() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut masters = Masters::start(folder.path()).await;
    let zk = masters.zookeeper.url();
    let resources = ["--resources", "cpus:2;mem:512;disk:512"];
    let _agent = Agent::start(&zk, &folder.path().join("agent"), &resources);
    let client = client(&zk);
    let (session, mut events) = subscribe(&client, None).await;
    let framework = session.framework_id().clone();
    let first = offer(&mut events).await;
    let agent = launch(&session, &mut events, first, "t1").await;
    let (leader, other) = masters.split(&session);
    leader.signal(Signal::SIGKILL);
    let other = format!(":{}/", other.port);
    let ended = end(&mut events).await;
    assert!(!ended.is_fenced(), "{ended}");

    let (session, mut events) = subscribe(&client, Some(framework.clone())).await;
    assert_eq!(session.framework_id(), &framework);
    assert!(session.master().contains(&other), "{}", session.master());
    let second = offer(&mut events).await;
    assert_eq!(second.agent_id, agent, "the agent is the same");
    runs(&session, &mut events, "t1", &agent).await;
    launch(&session, &mut events, second, "t2").await;
}

#[tokio::test]
async fn clients_and_agents_follow_redirects_to_the_leader() {
    if !zookeeper::available() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut masters = Masters::start(folder.path()).await;
    let (session, events) = subscribe(&client(&masters.zookeeper.url()), None).await;
    let leader = session.master().to_owned();
    let (_, follower) = masters.split(&session);
    let follower = format!("127.0.0.1:{}", follower.port);
    session.call(Call::Teardown).await.unwrap();
    drop(events);
    let (session, mut events) = subscribe(&client(&follower), None).await;
    assert_eq!(session.master(), leader);
    // An agent that knows only the follower also finds the leader.
    let resources = ["--resources", "cpus:2;mem:512;disk:512"];
    let _agent = Agent::start(&follower, &folder.path().join("agent"), &resources);
    offer(&mut events).await;
}

#[tokio::test]
async fn a_paused_leader_is_replaced_and_ends() {
    if !zookeeper::available() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut masters = Masters::start(folder.path()).await;
    let client = client(&masters.zookeeper.url());
    let (session, mut events) = subscribe(&client, None).await;
    let framework = session.framework_id().clone();
    let (leader, _) = masters.split(&session);
    leader.signal(Signal::SIGSTOP);
    // This takes less time than missed heartbeats.
    let ended = end(&mut events).await;
    assert!(matches!(ended, StreamError::NotLeading(_)), "{ended}");
    let (again, _events) = subscribe(&client, Some(framework.clone())).await;
    assert_eq!(again.framework_id(), &framework);
    assert_ne!(again.master(), session.master());
    let (leader, _) = masters.split(&session);
    leader.signal(Signal::SIGCONT);
    assert!(!leader.ended().await.success());
}

#[tokio::test]
async fn short_zookeeper_outages_keep_the_leader() {
    if !zookeeper::available() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let zookeeper = &mut ZooKeeper::start(folder.path());
    let zk = format!("--zk={}", zookeeper.url());
    let mut master =
        Master::start(folder.path(), "only", &[&zk, "--zk_session_timeout=60secs"]).await;
    let client = client(&zookeeper.url());
    let (session, mut events) = subscribe(&client, None).await;
    zookeeper.kill();
    // The master keeps its leadership and the subscription.
    session
        .call(Call::Reconcile(Reconcile::default()))
        .await
        .unwrap();
    assert!(zookeeper.restart());
    let resources = ["--resources", "cpus:2;mem:512;disk:512"];
    let _agent = Agent::start(&zookeeper.url(), &folder.path().join("agent"), &resources);
    offer(&mut events).await;
    assert!(master.process.status().is_none());
}

#[tokio::test]
async fn masters_without_zookeeper_do_not_lead() {
    if !zookeeper::available() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let zookeeper = &mut ZooKeeper::start(folder.path());
    zookeeper.kill();
    let zk = format!("--zk={}", zookeeper.url());
    let master = Master::start(folder.path(), "only", &[&zk]).await;
    let url = format!("http://127.0.0.1:{}/api/v1/scheduler", master.port);
    let answer = http().post(url).send().await.unwrap();
    assert_eq!(answer.status(), 503);
    assert_eq!(answer.text().await.unwrap(), "No leader elected");
    let client = client(&zookeeper.url());
    let subscribing = tokio::spawn(async move { subscribe(&client, None).await });
    assert!(zookeeper.restart());
    let (session, _events) = subscribing.await.unwrap();
    assert!(session.master().contains(&format!(":{}/", master.port)));
}
