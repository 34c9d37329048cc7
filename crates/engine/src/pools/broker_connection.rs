//! The server side of a remote broker: it passes messages from step actors on another coordinator
//! to the local broker, and sends the broker's signals back.

use std::sync::{Arc, Weak};

use actix::prelude::*;
use meson_broker::BrokerLink;
use meson_broker::messages::{Adopt, Enqueue, Kill, Signal, Unheard};
use meson_consensus::{FrameSource, FrameStream, NodeId};
use tokio::sync::{oneshot, watch};

use super::directory::BrokerDirectory;
use super::flow::{Backlog, Window};
use super::messages::{FromBroker, ToBroker};
use super::reachability::Session;
use crate::cluster::{Cluster, wire};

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
    let window = Window::new(cluster.limits().link_window);
    // Actors must run on one of the engine's threads.
    spawner.spawn(Box::new(move || {
        Box::pin(async move {
            connect(&brokers, from, &pool, stream, window).await;
            let _ = ended.send(());
        })
    }));
    let _ = end.await;
}

async fn connect(
    brokers: &BrokerDirectory,
    from: NodeId,
    pool: &str,
    stream: FrameStream,
    window: Window,
) {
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
    let signals = Arc::new(Backlog::<FromBroker>::new());
    signals.push(FromBroker::Up);
    let out = Arc::downgrade(&signals);
    let relay = SignalRelay { out }.start();
    tracing::debug!(%from, pool, "coordinator connected to the broker");
    let reason = tokio::select! {
        reason = receive(&mut *source, &link, &relay, window) => reason,
        reason = signals.send_all("a broker's signal", sink) => reason,
        reason = report_sessions(sessions, &signals) => reason,
        // The new broker does not know the requests of the old one. The client sends them again.
        _ = links.changed() => "the broker restarted".to_owned(),
    };
    tracing::debug!(%from, pool, reason, "coordinator disconnected from the broker");
}

async fn receive(
    source: &mut dyn FrameSource,
    link: &BrokerLink,
    relay: &Addr<SignalRelay>,
    mut window: Window,
) -> String {
    loop {
        let frame = match source.next().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return "the other coordinator closed it".to_owned(),
            Err(error) => return error.to_string(),
        };
        match wire::decode::<ToBroker>("a message to a broker", &frame) {
            Ok(message) => forward(link, relay, &mut window, message).await,
            Err(error) => {
                tracing::warn!(%error, "invalid message to a broker");
                return error.to_string();
            }
        }
    }
}

/// Passes a message to the broker. Waits while the broker is behind.
async fn forward(
    link: &BrokerLink,
    relay: &Addr<SignalRelay>,
    window: &mut Window,
    message: ToBroker,
) {
    let observer = relay.clone().recipient();
    match message {
        ToBroker::Enqueue(request) => {
            let enqueue = Enqueue {
                task: request.task,
                shape: request.shape,
                deadline: request.deadline,
                owner: request.owner,
                backlog: request.backlog,
                is_recount: request.is_recount,
                term: request.term,
                observer,
            };
            window.pass(&link.enqueue, enqueue).await;
        }
        ToBroker::Confirm(confirm) => window.pass(&link.confirm, confirm).await,
        ToBroker::Adopt {
            task,
            agent,
            claim,
            term,
        } => {
            let adopt = Adopt {
                task,
                agent,
                claim,
                term,
                observer,
            };
            window.pass(&link.adopt, adopt).await;
        }
        ToBroker::Kill { task, agent } => {
            let kill = Kill {
                task,
                agent,
                observer,
            };
            window.pass(&link.kill, kill).await;
        }
        ToBroker::Acknowledge(acknowledge) => window.pass(&link.acknowledge, acknowledge).await,
        ToBroker::Unheard { task } => {
            let unheard = Unheard { task, observer };
            window.pass(&link.unheard, unheard).await;
        }
    }
}

/// Reports whether the broker has a session with the resource manager, now and after each change.
async fn report_sessions(
    mut sessions: watch::Receiver<Session>,
    out: &Backlog<FromBroker>,
) -> String {
    loop {
        let session = *sessions.borrow_and_update();
        out.push(match session {
            Session::NoAgents => FromBroker::NoAgents,
            other => FromBroker::Session(other == Session::Open),
        });
        if sessions.changed().await.is_err() {
            return "this coordinator shuts down".to_owned();
        }
    }
}

/// Receives the broker's signals for all step actors of the other coordinator.
struct SignalRelay {
    out: Weak<Backlog<FromBroker>>,
}

impl Actor for SignalRelay {
    type Context = Context<Self>;
}

impl Handler<Signal> for SignalRelay {
    type Result = ();

    fn handle(&mut self, signal: Signal, ctx: &mut Context<Self>) {
        match self.out.upgrade() {
            Some(out) => out.push(FromBroker::Signal(signal)),
            // The connection has ended. The broker notices that these attempts have no observer.
            None => ctx.stop(),
        }
    }
}
