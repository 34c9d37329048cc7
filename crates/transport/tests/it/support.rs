//! Test nodes with real certificates and real sockets on the loopback interface.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::future::BoxFuture;
use meson_certs::{AUTHORITY_CERTIFICATE, Authority, Identity, PeerId};
use meson_transport::{
    CallError, FrameReceiver, FrameSender, Handler, Members, Mesh, MeshOptions, Refusal, Service,
    Urgency, bind,
};
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use tempfile::TempDir;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// A deadline that only a hanging test reaches.
pub(crate) const LONG: Duration = Duration::from_secs(300);
pub(crate) const DAY: Duration = Duration::from_secs(86_400);
/// The time of the tests, for certificates.
const TODAY: Duration = Duration::from_secs(20_000 * 86_400);

/// Returns the request.
pub(crate) const ECHO: Service = Service(1);
/// Refuses the request.
pub(crate) const REFUSE: Service = Service(2);
/// Never answers.
pub(crate) const HANG: Service = Service(3);
/// Returns the caller's number.
pub(crate) const WHO: Service = Service(4);
/// Panics.
pub(crate) const PANIC: Service = Service(5);

/// A wall clock that the test sets.
#[derive(Debug)]
pub(crate) struct WallClock(AtomicU64);

impl WallClock {
    /// Returns a clock that shows `later` after the certificates were issued.
    pub(crate) fn showing(later: Duration) -> Arc<Self> {
        let clock = Self(AtomicU64::new(0));
        clock.set(later);
        Arc::new(clock)
    }

    pub(crate) fn set(&self, later: Duration) {
        self.0.store((TODAY + later).as_secs(), Ordering::Relaxed);
    }
}

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        let seconds = self.0.load(Ordering::Relaxed);
        Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
    }
}

/// A handler with one behavior for each service.
#[derive(Default)]
pub(crate) struct TestHandler {
    /// Notified when a call to `HANG` has begun.
    pub(crate) began: Notify,
    /// Notified when that call was dropped.
    pub(crate) dropped: Notify,
    /// Lets a stream to `HANG` begin to read.
    pub(crate) read_on: Notify,
}

struct NotifyOnDrop<'a>(&'a Notify);

impl Drop for NotifyOnDrop<'_> {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

impl Handler for TestHandler {
    fn call(
        &self,
        from: PeerId,
        service: Service,
        body: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, Refusal>> {
        Box::pin(async move {
            match service {
                ECHO => Ok(body),
                WHO => Ok(Bytes::from(from.to_string())),
                HANG => {
                    let _notify = NotifyOnDrop(&self.dropped);
                    self.began.notify_one();
                    std::future::pending().await
                }
                PANIC => panic!("a handler that panics, on purpose"),
                _ => Err(Refusal::new("not today")),
            }
        })
    }

    fn stream(
        &self,
        _from: PeerId,
        service: Service,
        opening: Bytes,
        mut requests: FrameReceiver,
        mut answers: FrameSender,
    ) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if service == HANG {
                self.read_on.notified().await;
            }
            if answers.send(Urgency::Append, opening).await.is_err() {
                return;
            }
            loop {
                let frame = match requests.next().await {
                    Ok(Some(frame)) => frame,
                    Ok(None) => return answers.finish(),
                    Err(_) => return,
                };
                // For large frames, only the length is returned.
                let answer = if frame.len() > 1000 {
                    Bytes::from(frame.len().to_string())
                } else {
                    frame
                };
                if answers.send(Urgency::Append, answer).await.is_err() {
                    return;
                }
            }
        })
    }
}

/// A certificate authority.
pub(crate) struct TestCa {
    dir: TempDir,
    authority: Authority,
}

impl TestCa {
    pub(crate) fn new(cluster: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::create(dir.path(), cluster, UNIX_EPOCH + TODAY).unwrap();
        Self { dir, authority }
    }

    pub(crate) fn identity(&self, id: u64) -> Identity {
        self.identity_for(id, 30 * DAY)
    }

    pub(crate) fn identity_for(&self, id: u64, validity: Duration) -> Identity {
        Identity::load(&self.folder(id, validity), UNIX_EPOCH + TODAY).unwrap()
    }

    fn folder(&self, id: u64, validity: Duration) -> PathBuf {
        let now = UNIX_EPOCH + TODAY;
        let files = self.authority.issue(PeerId::new(id), validity, now);
        files.unwrap().write(self.dir.path()).unwrap()
    }

    /// Returns an identity of this authority that also trusts `other`.
    pub(crate) fn identity_trusting(&self, id: u64, other: &TestCa) -> Identity {
        let folder = self.folder(id, 30 * DAY);
        let both = [self, other]
            .map(|ca| std::fs::read_to_string(ca.dir.path().join(AUTHORITY_CERTIFICATE)).unwrap());
        std::fs::write(folder.join(AUTHORITY_CERTIFICATE), both.concat()).unwrap();
        Identity::load(&folder, UNIX_EPOCH + TODAY).unwrap()
    }
}

/// Returns why a node is not connected to its only peer. Empty if no error has happened.
pub(crate) fn last_error(node: &Node) -> String {
    node.mesh.peers()[0].last_error.clone().unwrap_or_default()
}

/// A running node.
pub(crate) struct Node {
    pub(crate) mesh: Mesh,
    pub(crate) handler: Arc<TestHandler>,
}

impl Node {
    pub(crate) fn address(&self) -> SocketAddr {
        self.mesh.local_addr()
    }
}

/// Starts a node on a free port, without members.
pub(crate) fn node(identity: Identity) -> Node {
    node_with(identity, any_port(), |_| {})
}

pub(crate) fn any_port() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 0))
}

pub(crate) fn node_with(
    identity: Identity,
    listen: SocketAddr,
    adjust: impl FnOnce(&mut MeshOptions),
) -> Node {
    let handler = Arc::new(TestHandler::default());
    let mut options = options(identity, listen, handler.clone());
    adjust(&mut options);
    let mesh = Mesh::start(options).unwrap();
    Node { mesh, handler }
}

pub(crate) fn options(
    identity: Identity,
    listen: SocketAddr,
    handler: Arc<dyn Handler>,
) -> MeshOptions {
    // The seed must differ for each process of a node.
    static SEEDS: AtomicU64 = AtomicU64::new(1);
    let seed = SEEDS.fetch_add(1, Ordering::Relaxed);
    let socket = bind(listen).unwrap();
    let mut options = MeshOptions::new(identity, socket, Members::new(), seed, handler);
    options.wall_clock = WallClock::showing(Duration::ZERO);
    options
}

/// Makes all nodes members of the same cluster.
pub(crate) fn connect_all(nodes: &[&Node]) {
    let members: BTreeMap<_, _> = nodes
        .iter()
        .map(|node| (node.mesh.id(), node.address().to_string()))
        .collect();
    for node in nodes {
        node.mesh.set_members(members.clone());
    }
}

pub(crate) fn member(id: u64, address: SocketAddr) -> Members {
    Members::from([(PeerId::new(id), address.to_string())])
}

/// Starts two nodes of one cluster.
pub(crate) fn pair() -> (TestCa, Node, Node) {
    let ca = TestCa::new("test");
    let (one, two) = (node(ca.identity(1)), node(ca.identity(2)));
    connect_all(&[&one, &two]);
    (ca, one, two)
}

pub(crate) async fn ask(from: &Node, to: u64, service: Service) -> Result<Bytes, CallError> {
    let body = Bytes::from_static(b"hello");
    from.mesh
        .call(PeerId::new(to), Urgency::Call, service, body, LONG)
        .await
}

/// Makes a call without a body, which must fail.
pub(crate) async fn failed_call(
    from: &Node,
    to: u64,
    urgency: Urgency,
    service: Service,
    deadline: Duration,
) -> CallError {
    let to = PeerId::new(to);
    let call = from.mesh.call(to, urgency, service, Bytes::new(), deadline);
    call.await.unwrap_err()
}

/// Calls `HANG` in the background.
pub(crate) fn hanging_call(from: &Node, to: u64) -> JoinHandle<Result<Bytes, CallError>> {
    let (mesh, to) = (from.mesh.clone(), PeerId::new(to));
    tokio::spawn(async move { mesh.call(to, Urgency::Call, HANG, Bytes::new(), LONG).await })
}

/// Opens a stream with the frame `begin`.
pub(crate) async fn open_stream(
    from: &Node,
    to: u64,
    urgency: Urgency,
    service: Service,
) -> (FrameSender, FrameReceiver) {
    let to = PeerId::new(to);
    let opened = from.mesh.open(to, urgency, service, "begin".into(), LONG);
    opened.await.unwrap()
}

/// Waits until a condition holds.
pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    if tokio::time::timeout(LONG, waiting).await.is_err() {
        panic!("timed out: {what}");
    }
}
