//! The server side of a remote broker: it passes messages from step actors on another coordinator
//! to the local broker, and sends the broker's signals back.

use std::collections::BTreeMap;

use actix::prelude::*;
use bytes::Bytes;
use meson_broker::BrokerLink;
use meson_broker::messages::{Acknowledge, Adopt, Confirm, Enqueue, Kill, Signal, Unheard};
use meson_consensus::{FrameSink, FrameSource, FrameStream, NodeId, Urgency};
use meson_core::ids::TaskId;
use serde::Serialize;
use tokio::sync::{mpsc, oneshot, watch};

use super::directory::BrokerDirectory;
use super::messages::{FromBroker, ToBroker};
use super::reachability::Session;
use crate::cluster::{Cluster, wire};

/// Signals that wait to be sent. If there are more, the connection is closed, and the other
/// coordinator connects again.
const MAX_QUEUED: usize = 8_192;

/// Serves a connection until the broker's current incarnation ends or the connection is closed.
pub(crate) async fn serve(
    cluster: &Cluster,
    brokers: &BrokerDirectory,
    from: NodeId,
    pool: String,
    stream: FrameStream,
) {
    let Some(spawner) = cluster.options().spawners.first() else {
        return;
    };
    let (ended, end) = oneshot::channel();
    let brokers = brokers.clone();
    // Actors must run on one of the engine's threads.
    spawner.spawn(Box::new(move || {
        Box::pin(async move {
            connect(&brokers, from, &pool, stream).await;
            let _ = ended.send(());
        })
    }));
    let _ = end.await;
}

async fn connect(brokers: &BrokerDirectory, from: NodeId, pool: &str, stream: FrameStream) {
    let FrameStream { sink, mut source } = stream;
    let mut links = brokers.watch_local(pool);
    // The client closes the stream when another coordinator becomes the leader.
    let link = tokio::select! {
        link = links.wait_for(Option::is_some) => match link.as_deref() {
            Ok(Some(link)) => link.clone(),
            _ => return,
        },
        _ = source.next() => return,
    };
    let sessions = brokers.watch_local_session(pool);
    let (out, signals) = mpsc::channel(MAX_QUEUED);
    if out.try_send(FromBroker::Up).is_err() {
        return;
    }
    let relay = SignalRelay { out }.start();
    tracing::debug!(%from, pool, "coordinator connected to the broker");
    let reason = tokio::select! {
        reason = receive(&mut *source, &link, &relay) => reason,
        reason = send_all("a broker's signal", sink, signals) => reason,
        reason = report_sessions(sessions, &relay) => reason,
        // The new broker does not know the requests of the old one. The client sends them again.
        _ = links.changed() => "the broker restarted".to_owned(),
    };
    tracing::debug!(%from, pool, reason, "coordinator disconnected from the broker");
}

async fn receive(
    source: &mut dyn FrameSource,
    link: &BrokerLink,
    relay: &Addr<SignalRelay>,
) -> String {
    let mut payloads = BTreeMap::new();
    loop {
        let frame = match source.next().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return "the other coordinator closed it".to_owned(),
            Err(error) => return error.to_string(),
        };
        match wire::decode::<ToBroker>("a message to a broker", &frame) {
            Ok(message) => {
                if !forward(link, relay, &mut payloads, message) {
                    return "the broker's mailbox is full".to_owned();
                }
            }
            Err(error) => {
                tracing::warn!(%error, "invalid message to a broker");
                return error.to_string();
            }
        }
    }
}

/// Passes a message to the broker. Returns false if the broker's mailbox is full.
///
/// Release 0.1 sends the payload of a task with the request, and not with the confirmation.
/// `payloads` keeps it until then.
fn forward(
    link: &BrokerLink,
    relay: &Addr<SignalRelay>,
    payloads: &mut BTreeMap<TaskId, Bytes>,
    message: ToBroker,
) -> bool {
    let observer = relay.clone().recipient();
    match message {
        ToBroker::Enqueue(request) => {
            if !request.payload.is_empty() {
                payloads.insert(request.task.clone(), request.payload);
            }
            has_room(link.enqueue.try_send(Enqueue {
                task: request.task,
                shape: request.shape,
                deadline: request.deadline,
                owner: request.owner,
                payload: Bytes::new(),
                term: request.term,
                observer,
            }))
        }
        ToBroker::Confirm {
            task,
            agents,
            mut payload,
        } => {
            if payload.is_empty() {
                payload = payloads.get(&task).cloned().unwrap_or_default();
            }
            has_room(link.confirm.try_send(Confirm {
                task,
                agents,
                payload,
            }))
        }
        ToBroker::Adopt {
            task,
            agent,
            claim,
            term,
        } => has_room(link.adopt.try_send(Adopt {
            task,
            agent,
            claim,
            term,
            observer,
        })),
        ToBroker::Kill { task, agent } => {
            payloads.remove(&task);
            has_room(link.kill.try_send(Kill { task, agent }))
        }
        ToBroker::Acknowledge { task, agent, uuid } => {
            payloads.remove(&task);
            has_room(link.acknowledge.try_send(Acknowledge { task, agent, uuid }))
        }
        ToBroker::Unheard { task } => {
            payloads.remove(&task);
            has_room(link.unheard.try_send(Unheard { task, observer }))
        }
    }
}

/// Returns false only for a full mailbox. If the broker has stopped, the connection ends by itself.
fn has_room<M>(sent: Result<(), SendError<M>>) -> bool {
    !matches!(sent, Err(SendError::Full(_)))
}

/// Reports whether the broker has a session with the resource manager, now and after each change.
async fn report_sessions(
    mut sessions: watch::Receiver<Session>,
    relay: &Addr<SignalRelay>,
) -> String {
    loop {
        let session = *sessions.borrow_and_update();
        if relay.send(SessionChanged(session)).await.is_err() {
            return "too many signals wait to be sent".to_owned();
        }
        if sessions.changed().await.is_err() {
            return "this coordinator shuts down".to_owned();
        }
    }
}

/// Sends all messages in order. Returns why it stopped.
pub(super) async fn send_all<T: Serialize>(
    what: &'static str,
    mut sink: Box<dyn FrameSink>,
    mut messages: mpsc::Receiver<T>,
) -> String {
    while let Some(message) = messages.recv().await {
        let sent = match wire::encode(what, &message) {
            Ok(frame) => sink.send(Urgency::Append, frame).await,
            Err(error) => {
                tracing::error!(%error, "cannot encode {what}");
                continue;
            }
        };
        if let Err(error) = sent {
            return error.to_string();
        }
    }
    "too many messages wait to be sent".to_owned()
}

/// Whether the broker has a session with the resource manager.
#[derive(Message)]
#[rtype(result = "()")]
struct SessionChanged(Session);

/// Receives the broker's signals for all step actors of the other coordinator.
struct SignalRelay {
    out: mpsc::Sender<FromBroker>,
}

impl Actor for SignalRelay {
    type Context = Context<Self>;
}

impl SignalRelay {
    fn send(&mut self, message: FromBroker, ctx: &mut Context<Self>) {
        if self.out.try_send(message).is_err() {
            // This drops the sender, which closes the connection.
            ctx.stop();
        }
    }
}

impl Handler<Signal> for SignalRelay {
    type Result = ();

    fn handle(&mut self, signal: Signal, ctx: &mut Context<Self>) {
        self.send(FromBroker::Signal(signal), ctx);
    }
}

impl Handler<SessionChanged> for SignalRelay {
    type Result = ();

    fn handle(&mut self, SessionChanged(session): SessionChanged, ctx: &mut Context<Self>) {
        let message = match session {
            Session::NoAgents => FromBroker::NoAgents,
            other => FromBroker::Session(other == Session::Open),
        };
        self.send(message, ctx);
    }
}
