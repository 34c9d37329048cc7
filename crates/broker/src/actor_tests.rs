use std::collections::BTreeMap;

use async_trait::async_trait;
use futures::StreamExt;
use meson_actors::{Supervisor, SupervisorOptions};
use meson_core::matching::{Agent, Shape};
use meson_core::resources::{MilliCpus, Resources};

use super::*;
use crate::fixtures::{resources, task};
use crate::manager::{Capacity, Event, Session, SessionError};
use crate::session::tests::{Host, context};

/// Has one agent, and passes the broker's commands to the test.
struct Manager(mpsc::Sender<Command>);

#[async_trait]
impl ResourceManager for Manager {
    async fn open_session(&self, _: Option<String>) -> Result<Session, SessionError> {
        let free = resources(4, 4_096);
        let capacity = Event::Capacity(Capacity {
            role: "*".to_owned(),
            agent: Arc::new(Agent::new("a", "a", "", "", BTreeMap::new())),
            free,
            revocable: Resources::ZERO,
            ports: Vec::new(),
            warm: true,
            cpu_unit: MilliCpus(0),
            outage: None,
            observed: 0,
        });
        let events = futures::stream::iter([Ok(capacity)]);
        Ok(Session {
            id: "f-1".to_owned(),
            exclusive: false,
            events: events.chain(futures::stream::pending()).boxed(),
            commands: self.0.clone(),
        })
    }
}

/// Passes signals to the test.
struct StepActor(mpsc::Sender<Signal>);

impl Actor for StepActor {
    type Context = Context<Self>;
}

impl Handler<Signal> for StepActor {
    type Result = ();

    fn handle(&mut self, signal: Signal, _: &mut Context<Self>) {
        self.0.try_send(signal).unwrap();
    }
}

/// Starts a broker, and returns the addresses for its messages.
async fn start(supervisor: &Supervisor, commands: mpsc::Sender<Command>) -> crate::BrokerLink {
    let host = Arc::new(Host::default());
    let manager = Arc::new(Manager(commands));
    crate::start(supervisor, context(&host), Settings::new("*"), manager).unwrap();
    loop {
        let link = host.link.lock().unwrap().clone();
        match link {
            Some(link) => return link,
            None => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}

fn enqueue(n: u32, term: u64, observer: &Recipient<Signal>) -> Enqueue {
    Enqueue {
        task: task(n),
        shape: Shape::default(),
        deadline: None,
        owner: String::new(),
        backlog: None,
        is_recount: false,
        term,
        observer: observer.clone(),
    }
}

/// The step actor of a deposed leader may send its last request after the next leader's step actor has sent its first.
#[actix::test]
async fn late_request_of_an_earlier_term_takes_no_signals() {
    let (commands, _sent) = mpsc::channel(64);
    let supervisor = Supervisor::start(SupervisorOptions::new("test"));
    let link = start(&supervisor, commands).await;
    let (signals, mut received) = mpsc::channel(64);
    let (late_signals, mut late) = mpsc::channel(64);
    let observer = StepActor(signals).start().recipient();
    let late_observer = StepActor(late_signals).start().recipient();
    link.enqueue.do_send(enqueue(1, 2, &observer));
    link.enqueue.do_send(enqueue(1, 1, &late_observer));
    while !matches!(received.recv().await, Some(Signal::Placed { .. })) {}
    assert!(late.try_recv().is_err());
    supervisor.shutdown().await;
}

/// The attempt has waited at the previous broker, which has left before it answered the kill.
#[actix::test]
async fn kill_of_an_unknown_attempt_is_answered() {
    let (commands, _sent) = mpsc::channel(64);
    let supervisor = Supervisor::start(SupervisorOptions::new("test"));
    let link = start(&supervisor, commands).await;
    let (signals, mut received) = mpsc::channel(64);
    link.kill.do_send(Kill {
        task: task(1),
        agent: None,
        observer: StepActor(signals).start().recipient(),
    });
    let answer = received.recv().await;
    assert!(matches!(answer, Some(Signal::Withdrawn { task: it }) if it == task(1)));
    supervisor.shutdown().await;
}

#[actix::test]
async fn stopping_broker_sends_its_last_launches() {
    let (commands, mut sent) = mpsc::channel(64);
    let (signals, mut received) = mpsc::channel(64);
    let supervisor = Supervisor::start(SupervisorOptions::new("test"));
    let link = start(&supervisor, commands).await;
    let observer = StepActor(signals).start().recipient();
    for n in 1..=2 {
        link.enqueue.do_send(enqueue(n, 1, &observer));
    }
    let mut placed = 0;
    while placed < 2 {
        let signal = received.recv().await.unwrap();
        placed += usize::from(matches!(signal, Signal::Placed { .. }));
    }
    // The second task is not confirmed, so the first one waits for it.
    link.confirm.do_send(Confirm {
        task: task(1),
        agents: vec!["a".into()],
        payload: Default::default(),
    });
    tokio::time::sleep(Duration::from_millis(20)).await;
    supervisor.shutdown().await;
    let mut launched = Vec::new();
    while let Ok(command) = sent.try_recv() {
        if let Command::Launch(launch) = command {
            launched.extend(launch.tasks.into_iter().map(|launch| launch.task));
        }
    }
    assert_eq!(launched, [task(1)]);
}

#[actix::test]
async fn full_session_gets_all_commands_later() {
    let (commands, mut sent) = mpsc::channel(1);
    let supervisor = Supervisor::start(SupervisorOptions::new("test"));
    let link = start(&supervisor, commands).await;
    let (signals, _received) = mpsc::channel(64);
    let observer = StepActor(signals).start().recipient();
    let mut alive: Vec<TaskId> = (1..=20).map(task).collect();
    for task in alive.clone() {
        link.kill.do_send(Kill {
            task,
            agent: Some("a".into()),
            observer: observer.clone(),
        });
    }
    while !alive.is_empty() {
        let command = tokio::time::timeout(Duration::from_secs(60), sent.recv()).await;
        if let Command::Kill { task, .. } = command.unwrap().unwrap() {
            alive.retain(|it| *it != task);
        }
    }
    supervisor.shutdown().await;
}
