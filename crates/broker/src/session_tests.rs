//! Ids of sessions, and the effects of their ends.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use meson_actors::BoxError;
use meson_core::ids::TaskId;
use meson_core::units::Timestamp;
use prometheus_client::registry::Registry;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;

use super::*;
use crate::host::{BrokerHost, BrokerLink};
use crate::metrics::BrokerMetrics;

/// Stores the id and the addresses of the broker, as the engine does.
#[derive(Default)]
pub(crate) struct Host {
    id: Mutex<Option<String>>,
    pub(crate) link: Mutex<Option<BrokerLink>>,
}

#[async_trait]
impl BrokerHost for Host {
    async fn framework_id(&self) -> Result<Option<String>, BoxError> {
        Ok(self.id.lock().unwrap().clone())
    }

    async fn set_framework_id(&self, id: &str, replace: bool) -> Result<String, BoxError> {
        let mut stored = self.id.lock().unwrap();
        if replace || stored.is_none() {
            *stored = Some(id.to_owned());
        }
        Ok(stored.clone().unwrap())
    }

    async fn is_wanted(&self, _: &TaskId) -> Result<bool, BoxError> {
        Ok(true)
    }

    fn publish(&self, link: Option<BrokerLink>) {
        *self.link.lock().unwrap() = link;
    }

    fn publish_session(&self, _: bool) {}

    fn publish_lack_of_agents(&self, _: bool) {}
    fn restarted(&self) {}
}

/// Gives new ids to brokers without one, and ends sessions as planned.
#[derive(Default)]
struct Manager {
    /// The ids that brokers came with.
    opened: Mutex<Vec<Option<String>>>,
    /// How the next sessions end. When there are no more, a session does not end.
    ends: Mutex<Vec<SessionEnd>>,
}

#[async_trait]
impl ResourceManager for Manager {
    async fn open_session(&self, id: Option<String>) -> Result<Session, SessionError> {
        let mut opened = self.opened.lock().unwrap();
        opened.push(id.clone());
        let (end, events) = mpsc::channel(1);
        let mut ends = self.ends.lock().unwrap();
        if ends.is_empty() {
            // Keeps the session open.
            std::mem::forget(end);
        } else {
            end.try_send(Err(ends.remove(0))).unwrap();
        }
        Ok(Session {
            id: id.unwrap_or_else(|| format!("f-{}", opened.len())),
            exclusive: true,
            events: ReceiverStream::new(events).boxed(),
            commands: mpsc::channel(1).0,
        })
    }
}

/// Returns the context of a broker at the start of its pool.
pub(crate) fn context(host: &Arc<Host>) -> BrokerContext {
    BrokerContext {
        pool: "default".to_owned(),
        clock: Arc::new(|| Timestamp(1_000_000)),
        metrics: BrokerMetrics::new(&mut Registry::default()),
        host: Arc::clone(host) as Arc<dyn BrokerHost>,
    }
}

/// Takes the messages in the place of the broker.
struct Sink;

impl Actor for Sink {
    type Context = Context<Self>;
}

impl Handler<SessionMessage> for Sink {
    type Result = ();

    fn handle(&mut self, _: SessionMessage, _: &mut Context<Self>) {}
}

/// Runs sessions until `count` were opened. Returns the ids that the broker came with, and the stored one.
async fn run(ends: Vec<SessionEnd>, count: usize) -> (Vec<Option<String>>, Option<String>) {
    let host = Arc::new(Host::default());
    let manager = Arc::new(Manager::default());
    *manager.ends.lock().unwrap() = ends;
    let broker = Sink.start().recipient();
    let sessions = keep_session_open(context(&host), Arc::clone(&manager) as _, broker);
    let opened = async {
        while manager.opened.lock().unwrap().len() < count {
            sleep(Duration::from_millis(5)).await;
        }
        sleep(Duration::from_millis(20)).await;
    };
    tokio::select! {
        () = sessions => panic!("the broker runs"),
        () = opened => {}
    }
    let opened = manager.opened.lock().unwrap().clone();
    (opened, host.id.lock().unwrap().clone())
}

fn id(id: &str) -> Option<String> {
    Some(id.to_owned())
}

#[actix::test]
async fn next_session_uses_the_stored_id() {
    let lost = SessionEnd::Lost("the master failed".to_owned());
    let (opened, stored) = run(vec![lost], 2).await;
    assert_eq!(opened, [None, id("f-1")]);
    assert_eq!(stored, id("f-1"));
}

#[actix::test]
async fn removed_id_is_replaced() {
    let removed = SessionEnd::Removed("torn down".to_owned());
    let (opened, stored) = run(vec![removed], 2).await;
    assert_eq!(opened, [None, None]);
    assert_eq!(stored, id("f-2"));
}

#[actix::test]
async fn replaced_broker_waits_5_seconds() {
    let started = Instant::now();
    run(vec![SessionEnd::Replaced], 2).await;
    assert!(started.elapsed() >= Duration::from_secs(5));
}
