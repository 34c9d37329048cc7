//! The client of a broker on another coordinator. For step actors on this coordinator, it is the
//! broker: it forwards their messages, and passes the broker's signals back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use meson_actors::{ChildSpec, Restart, Scope, Supervisor};
use meson_broker::messages::{
    Acknowledge, Adopt, Confirm, Enqueue, Explain, Kill, Look, Reset, Signal, Unheard, Waiting,
    Work,
};
use meson_broker::{BrokerLink, MAILBOX};
use meson_consensus::{FrameSource, FrameStream, NodeId};
use meson_core::ids::TaskId;
use meson_protocol::worker::WorkerAnswer;

use super::directory::BrokerDirectory;
use super::flow::{Backlog, Window};
use super::messages::{FromBroker, Opening, Request, ToBroker};
use super::reachability::Session;
use crate::cluster::{Cluster, wire};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between two connections.
const RECONNECT_AFTER: Duration = Duration::from_millis(50);
const STOP_WITHIN: Duration = Duration::from_millis(200);

struct RemoteBroker {
    cluster: Cluster,
    brokers: BrokerDirectory,
    pool: String,
    /// Sends messages to the broker. `None`: not connected.
    out: Option<Arc<Backlog<ToBroker>>>,
    /// The step actors of attempts, by the id of the attempt's first task.
    observers: BTreeMap<TaskId, Recipient<Signal>>,
}

/// Starts the client for the broker of a pool. It connects whenever another coordinator leads the
/// pool's shard.
pub(crate) fn start(
    cluster: &Cluster,
    brokers: &BrokerDirectory,
    pool: &str,
    supervisor: &Supervisor,
) {
    let (cluster, brokers, pool) = (cluster.clone(), brokers.clone(), pool.to_owned());
    let spec = ChildSpec::new(format!("remote-broker-{pool}"), move |scope: Scope| {
        let (cluster, brokers, pool) = (cluster.clone(), brokers.clone(), pool.clone());
        async move {
            if scope.incarnation() > 1 {
                cluster.metrics().restarted("remote_broker");
                brokers.publish_remote(&pool, None);
            }
            Ok(RemoteBroker {
                cluster,
                brokers,
                pool,
                out: None,
                observers: BTreeMap::new(),
            })
        }
    })
    .restart(Restart::Permanent)
    .grace(STOP_WITHIN);
    if let Err(error) = supervisor.start_child(spec) {
        tracing::error!(%error, "cannot start the client of a remote broker");
    }
}

impl Actor for RemoteBroker {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(MAILBOX);
        let connections = keep_connected(self.cluster.clone(), self.pool.clone(), ctx.address());
        ctx.spawn(connections.into_actor(self));
    }
}

/// Keeps a connection to the leader of the pool's shard while that is another coordinator.
async fn keep_connected(cluster: Cluster, pool: String, client: Addr<RemoteBroker>) {
    let own = cluster.consensus().node_id();
    let key = cluster.pool_key(&pool);
    loop {
        let topology = cluster.topology();
        let serve = async {
            let Some(shard) = cluster.consensus().shard(topology.shard_of(&key)) else {
                return std::future::pending().await;
            };
            let leader = cluster.leaders().wait_for(&shard, |it| it != own).await;
            let moved = cluster.leaders().wait_for(&shard, |it| it != leader);
            tokio::select! {
                reason = connect(&cluster, &pool, leader, &client) => reason,
                _ = moved => "another coordinator leads the pool's shard".to_owned(),
            }
        };
        let reason = tokio::select! {
            biased;
            reason = serve => reason,
            () = cluster.topology_changes(&topology, |it| it.shard_of(&key)) => "the pool has another shard".to_owned(),
        };
        tracing::debug!(pool, reason, "connection to the remote broker closed");
        if client.send(ConnectionEvent::Closed).await.is_err() {
            return;
        }
        tokio::time::sleep(RECONNECT_AFTER).await;
    }
}

/// Opens one connection and serves it. Returns why it ended.
async fn connect(
    cluster: &Cluster,
    pool: &str,
    leader: NodeId,
    client: &Addr<RemoteBroker>,
) -> String {
    let opening = Opening::Broker {
        pool: pool.to_owned(),
    };
    let opening = match wire::encode("the first message of a stream", &opening) {
        Ok(opening) => opening,
        Err(error) => return error.to_string(),
    };
    let stream = cluster.peers().open(leader, opening, CONNECT_TIMEOUT).await;
    let FrameStream { sink, source } = match stream {
        Ok(stream) => stream,
        Err(error) => return error.to_string(),
    };
    let out = Arc::new(Backlog::<ToBroker>::new());
    let window = Window::new(cluster.limits().link_window);
    tokio::select! {
        reason = receive(source, client, Arc::clone(&out), window) => reason,
        reason = out.send_all("a message to a broker", sink) => reason,
    }
}

async fn receive(
    mut source: Box<dyn FrameSource>,
    client: &Addr<RemoteBroker>,
    out: Arc<Backlog<ToBroker>>,
    mut window: Window,
) -> String {
    let signals = client.clone().recipient::<ConnectionEvent>();
    let mut out = Some(out);
    loop {
        let frame = match source.next().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return "the other coordinator closed it".to_owned(),
            Err(error) => return error.to_string(),
        };
        let message = match wire::decode::<FromBroker>("a broker's signal", &frame) {
            Ok(message) => message,
            Err(error) => return error.to_string(),
        };
        let event = match message {
            FromBroker::Up => match out.take() {
                Some(out) => ConnectionEvent::Opened(out),
                None => continue,
            },
            FromBroker::Session(is_open) => ConnectionEvent::Session(is_open.into()),
            FromBroker::NoAgents => ConnectionEvent::Session(Session::NoAgents),
            FromBroker::Signal(signal) => {
                window.pass(&signals, ConnectionEvent::Signal(signal)).await;
                continue;
            }
        };
        // Waits for the actor, so the stream is read no faster than the signals are handled.
        if client.send(event).await.is_err() {
            return "the client stopped".to_owned();
        }
    }
}

#[derive(Message)]
#[rtype(result = "()")]
enum ConnectionEvent {
    Opened(Arc<Backlog<ToBroker>>),
    Closed,
    /// Whether the broker has a session with the resource manager.
    Session(Session),
    Signal(Signal),
}

impl RemoteBroker {
    fn send(&self, message: ToBroker) {
        if let Some(out) = &self.out {
            out.push(message);
        }
    }

    fn observe(&mut self, task: &TaskId, observer: Recipient<Signal>) {
        self.observers.insert(task.first(), observer);
        // Entries of stopped step actors are removed from time to time.
        if self.observers.len() > 1024 && self.observers.len().is_power_of_two() {
            self.observers.retain(|_, observer| observer.connected());
        }
    }

    fn pass_on(&mut self, signal: Signal) {
        let attempt = signal.task().first();
        let observer = self.observers.get(&attempt);
        match observer.filter(|observer| observer.connected()) {
            Some(observer) => observer.do_send(signal),
            None => {
                let task = signal.task().clone();
                self.observers.remove(&attempt);
                self.send(ToBroker::Unheard { task });
            }
        }
    }
}

impl Handler<ConnectionEvent> for RemoteBroker {
    type Result = ();

    fn handle(&mut self, event: ConnectionEvent, ctx: &mut Context<Self>) {
        match event {
            ConnectionEvent::Opened(out) => {
                self.out = Some(out);
                let link = BrokerLink::from(ctx.address());
                self.brokers.publish_remote(&self.pool, Some(link));
            }
            ConnectionEvent::Closed => {
                self.out = None;
                // Step actors send their requests again when a broker is available.
                self.observers.clear();
                self.brokers.publish_remote(&self.pool, None);
            }
            ConnectionEvent::Session(_) if self.out.is_none() => {}
            ConnectionEvent::Session(session) => {
                self.brokers.publish_remote_session(&self.pool, session);
            }
            ConnectionEvent::Signal(signal) => self.pass_on(signal),
        }
    }
}

impl Handler<Enqueue> for RemoteBroker {
    type Result = ();

    fn handle(&mut self, request: Enqueue, _: &mut Context<Self>) {
        self.observe(&request.task, request.observer);
        self.send(ToBroker::Enqueue(Box::new(Request {
            task: request.task,
            shape: request.shape,
            deadline: request.deadline,
            owner: request.owner,
            backlog: request.backlog,
            is_recount: request.is_recount,
            term: request.term,
        })));
    }
}

impl Handler<Confirm> for RemoteBroker {
    type Result = ();

    fn handle(&mut self, confirm: Confirm, _: &mut Context<Self>) {
        self.send(ToBroker::Confirm(confirm));
    }
}

impl Handler<Adopt> for RemoteBroker {
    type Result = ();

    fn handle(&mut self, adopt: Adopt, _: &mut Context<Self>) {
        self.observe(&adopt.task, adopt.observer);
        self.send(ToBroker::Adopt {
            task: adopt.task,
            agent: adopt.agent,
            claim: adopt.claim,
            term: adopt.term,
        });
    }
}

impl Handler<Kill> for RemoteBroker {
    type Result = ();

    fn handle(&mut self, kill: Kill, _: &mut Context<Self>) {
        let (task, agent) = (kill.task, kill.agent);
        let known = self.observers.get(&task.first());
        if !known.is_some_and(Recipient::connected) {
            self.observe(&task, kill.observer);
        }
        self.send(ToBroker::Kill { task, agent });
    }
}

impl Handler<Acknowledge> for RemoteBroker {
    type Result = ();

    fn handle(&mut self, ack: Acknowledge, _: &mut Context<Self>) {
        self.send(ToBroker::Acknowledge(ack));
    }
}

impl Handler<Unheard> for RemoteBroker {
    type Result = ();

    fn handle(&mut self, Unheard { task, .. }: Unheard, _: &mut Context<Self>) {
        self.send(ToBroker::Unheard { task });
    }
}

// The following requests are sent to the coordinator with the broker, so they never arrive here.

impl Handler<Explain> for RemoteBroker {
    type Result = MessageResult<Explain>;

    fn handle(&mut self, _: Explain, _: &mut Context<Self>) -> Self::Result {
        MessageResult(None::<Waiting>)
    }
}

impl Handler<Reset> for RemoteBroker {
    type Result = Result<String, String>;

    fn handle(&mut self, _: Reset, _: &mut Context<Self>) -> Self::Result {
        Err("another coordinator runs the pool's broker".to_owned())
    }
}

impl Handler<Work> for RemoteBroker {
    type Result = MessageResult<Work>;

    fn handle(&mut self, _: Work, _: &mut Context<Self>) -> Self::Result {
        MessageResult(WorkerAnswer::Wait)
    }
}

impl Handler<Look> for RemoteBroker {
    type Result = MessageResult<Look>;

    fn handle(&mut self, _: Look, _: &mut Context<Self>) -> Self::Result {
        MessageResult(None)
    }
}
