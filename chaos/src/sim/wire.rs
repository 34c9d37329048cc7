//! The network between the simulated processes: it delays messages, and loses them if a direction is cut or a
//! process has been killed.
//!
//! As with QUIC, messages of a connection are not lost one by one. While a direction is cut, its messages wait. After
//! [`SILENCE`], the connection breaks, with all of its calls and streams.

use std::{
    collections::BTreeMap,
    fmt,
    future::Future,
    hash::{DefaultHasher, Hash, Hasher},
    ops::RangeInclusive,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use meson_consensus::{FrameSink, FrameSource, FrameStream, NetworkError, NodeId, Urgency};
use rand::{RngExt, rngs::StdRng};
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};

/// Milliseconds without an answer after which a connection breaks.
const SILENCE: u64 = 1_500;
/// How often connections are checked, in milliseconds.
const LOOK: u64 = 20;
/// How often a process tries to reach another one.
const RECONNECT: Duration = Duration::from_millis(20);
/// Frames that may wait in a stream. If there are more, the stream breaks.
const STREAM_FRAMES: usize = 4_096;

/// Where a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Place {
    Clients,
    Mesos,
    Node(u64),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clients => f.write_str("clients"),
            Self::Mesos => f.write_str("Mesos"),
            Self::Node(node) => write!(f, "{node}"),
        }
    }
}

/// A running process. After a restart, another one runs at its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Process {
    pub(super) place: Place,
    life: u32,
}

/// The effect of a message when it arrives.
pub(super) type Act = Box<dyn FnOnce() + Send>;

struct Message {
    from: Process,
    to: Process,
    sent: u64,
    act: Act,
}

struct Connection {
    ends: [Process; 2],
    /// Tells both ends that the connection has ended.
    end: Act,
}

/// What a node has sent to other nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Traffic {
    pub(super) messages: u64,
    pub(super) bytes: u64,
}

struct State {
    /// Milliseconds since the start of the simulation.
    now: u64,
    random: StdRng,
    delay: RangeInclusive<u64>,
    /// Additional delay between two places.
    distances: BTreeMap<(Place, Place), u64>,
    next: u64,
    /// Messages on their way, by receiver, time of arrival and number.
    messages: BTreeMap<Place, BTreeMap<(u64, u64), Message>>,
    connections: BTreeMap<u64, Connection>,
    /// The last process at each place, and when it was killed.
    processes: BTreeMap<Place, (u32, Option<u64>)>,
    /// A process was started again. The connections of its predecessor break.
    restarted: bool,
    /// Directions without traffic, and since when.
    cuts: BTreeMap<(Place, Place), u64>,
    /// A hash of everything that was sent. Two runs with the same seed have the same.
    digest: DefaultHasher,
    /// By sender.
    traffic: BTreeMap<u64, Traffic>,
}

/// The network. Clones share it.
#[derive(Clone)]
pub(super) struct Wire(Arc<Mutex<State>>);

fn is_silent(since: Option<u64>, now: u64) -> bool {
    since.is_some_and(|since| since + SILENCE <= now)
}

impl Wire {
    pub(super) fn new(random: StdRng, delay: RangeInclusive<u64>) -> Self {
        Self(Arc::new(Mutex::new(State {
            now: 0,
            random,
            delay,
            distances: BTreeMap::new(),
            next: 0,
            messages: BTreeMap::new(),
            connections: BTreeMap::new(),
            processes: BTreeMap::new(),
            restarted: false,
            cuts: BTreeMap::new(),
            digest: DefaultHasher::new(),
            traffic: BTreeMap::new(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn now(&self) -> u64 {
        self.lock().now
    }

    pub(super) fn digest(&self) -> u64 {
        self.lock().digest.finish()
    }

    pub(super) fn traffic(&self) -> BTreeMap<u64, Traffic> {
        self.lock().traffic.clone()
    }

    /// Starts a process at a place.
    pub(super) fn start(&self, place: Place) -> Process {
        let mut state = self.lock();
        let life = state.processes.get(&place).map_or(0, |(life, _)| life + 1);
        state.processes.insert(place, (life, None));
        state.restarted |= life > 0;
        Process { place, life }
    }

    /// Kills a process. Nothing that it has sent since the last [`tick`](Self::tick) will arrive.
    pub(super) fn kill(&self, process: Process) {
        let mut lost = Vec::new();
        let mut state = self.lock();
        let now = state.now;
        state
            .processes
            .insert(process.place, (process.life, Some(now)));
        for messages in state.messages.values_mut() {
            lost.extend(messages.extract_if(.., |_, it| it.from == process && it.sent == now));
        }
        drop(state);
    }

    /// Cuts a direction, or restores it.
    pub(super) fn cut(&self, from: Place, to: Place, is_cut: bool) {
        let mut state = self.lock();
        let now = state.now;
        if is_cut {
            state.cuts.entry((from, to)).or_insert(now);
        } else {
            state.cuts.remove(&(from, to));
        }
    }

    pub(super) fn heal(&self) {
        self.lock().cuts.clear();
    }

    pub(super) fn set_distance(&self, one: Place, other: Place, ms: u64) {
        let mut state = self.lock();
        state.distances.insert((one, other), ms);
        state.distances.insert((other, one), ms);
    }

    /// Sets the time, and breaks connections that were silent for too long.
    pub(super) fn tick(&self, now: u64) {
        let mut state = self.lock();
        state.now = now;
        if !now.is_multiple_of(LOOK) {
            return;
        }
        let State {
            messages,
            connections,
            processes,
            cuts,
            restarted,
            ..
        } = &mut *state;
        let all_live = processes.values().all(|(_, killed)| killed.is_none());
        if cuts.is_empty() && all_live && !std::mem::take(restarted) {
            return;
        }
        let is_dead = |process: Process| match processes.get(&process.place) {
            Some((life, killed)) if *life == process.life => is_silent(*killed, now),
            _ => true,
        };
        let is_broken = |one: Process, other: Process| {
            let cut = |from: Process, to: Process| cuts.get(&(from.place, to.place)).copied();
            is_dead(one)
                || is_dead(other)
                || is_silent(cut(one, other), now)
                || is_silent(cut(other, one), now)
        };
        let mut lost: Vec<Act> = Vec::new();
        for messages in messages.values_mut() {
            let broken = messages.extract_if(.., |_, it| is_broken(it.from, it.to));
            lost.extend(broken.map(|(_, message)| message.act));
        }
        let broken = connections.extract_if(.., |_, it| is_broken(it.ends[0], it.ends[1]));
        let ends: Vec<Act> = broken.map(|(_, connection)| connection.end).collect();
        drop(state);
        // Not under the lock: both may send messages.
        drop(lost);
        for end in ends {
            end();
        }
    }

    /// Returns the messages that arrive at a place now, in their order.
    pub(super) fn deliver(&self, place: Place) -> Vec<Act> {
        let mut state = self.lock();
        let now = state.now;
        let State {
            messages,
            processes,
            cuts,
            ..
        } = &mut *state;
        let Some(messages) = messages.get_mut(&place) else {
            return Vec::new();
        };
        if messages
            .first_key_value()
            .is_none_or(|((at, _), _)| *at > now)
        {
            return Vec::new();
        }
        let arrived = messages.extract_if(..=(now, u64::MAX), |_, it| {
            !cuts.contains_key(&(it.from.place, place))
        });
        let (arrived, lost): (Vec<_>, Vec<_>) = arrived
            .map(|(_, message)| message)
            .partition(|it| processes.get(&place) == Some(&(it.to.life, None)));
        drop(state);
        drop(lost);
        arrived.into_iter().map(|message| message.act).collect()
    }

    /// Returns a number that changes while something arrives from the other place.
    pub(super) fn received(&self, from: Place, to: Place) -> u64 {
        let state = self.lock();
        let killed = state
            .processes
            .get(&from)
            .map_or(Some(0), |(_, killed)| *killed);
        let cut = state.cuts.get(&(from, to)).copied();
        killed.or(cut).unwrap_or(state.now)
    }

    /// Returns the number of the process at a place.
    pub(super) fn life(&self, of: Place) -> Option<u64> {
        let (life, _) = *self.lock().processes.get(&of)?;
        Some(u64::from(life))
    }

    /// Returns the shortest time of a message to another place and back.
    pub(super) fn round_trip(&self, from: Place, to: Place) -> Duration {
        let state = self.lock();
        let distance = state.distances.get(&(from, to)).copied().unwrap_or(0);
        Duration::from_millis(2 * (state.delay.start() + distance))
    }

    /// Sends a message that arrives at `earliest` or later. Returns when it arrives.
    fn send(&self, from: Process, to: Process, bytes: usize, earliest: u64, act: Act) -> u64 {
        let mut state = self.lock();
        let delay = state.delay.clone();
        let delay = state.random.random_range(delay)
            + state
                .distances
                .get(&(from.place, to.place))
                .copied()
                .unwrap_or(0);
        let (sent, number) = (state.now, state.next);
        let arrives = (sent + delay).max(earliest);
        // A dead process sends nothing.
        if state.processes.get(&from.place) != Some(&(from.life, None)) {
            drop(state);
            return arrives;
        }
        state.next += 1;
        (from, to, bytes, arrives).hash(&mut state.digest);
        if let (Place::Node(node), Place::Node(_)) = (from.place, to.place) {
            let traffic = state.traffic.entry(node).or_default();
            traffic.messages += 1;
            traffic.bytes += bytes as u64;
        }
        let message = Message {
            from,
            to,
            sent,
            act,
        };
        let messages = state.messages.entry(to.place).or_default();
        messages.insert((arrives, number), message);
        arrives
    }

    /// Waits until a place can be reached. Returns its process, and the number of a new call or stream to it.
    /// `end` is called if the connection breaks. The caller sets a deadline.
    async fn connect(&self, from: Process, to: Place, end: impl Fn() -> Act) -> (Process, u64) {
        loop {
            if let Some(connected) = self.try_connect(from, to, &end) {
                return connected;
            }
            sleep(RECONNECT).await;
        }
    }

    fn try_connect(
        &self,
        from: Process,
        to: Place,
        end: impl Fn() -> Act,
    ) -> Option<(Process, u64)> {
        let mut state = self.lock();
        let now = state.now;
        let (life, killed) = *state.processes.get(&to)?;
        let cuts = [(from.place, to), (to, from.place)].map(|key| state.cuts.get(&key).copied());
        if cuts
            .into_iter()
            .chain([killed])
            .any(|since| is_silent(since, now))
        {
            return None;
        }
        let to = Process { place: to, life };
        let number = state.next;
        state.next += 1;
        let (ends, end) = ([from, to], end());
        state.connections.insert(number, Connection { ends, end });
        Some((to, number))
    }

    fn close(&self, connection: u64) {
        let closed = self.lock().connections.remove(&connection);
        drop(closed);
    }

    /// Calls a process. `serve` runs there, and answers with [`Reply::send`]. Returns `None` if there is no answer.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        from: Process,
        to: Place,
        bytes: usize,
        serve: impl FnOnce(Reply<T>) + Send + 'static,
    ) -> Option<T> {
        let (sender, answer) = oneshot::channel();
        let slot = Slot::new(sender);
        let (to, number) = self.connect(from, to, || slot.emptied()).await;
        let _open = Open {
            wire: self.clone(),
            number,
        };
        let reply = Reply {
            wire: self.clone(),
            from: to,
            to: from,
            slot,
            is_sent: false,
        };
        self.send(from, to, bytes, 0, Box::new(move || serve(reply)));
        answer.await.ok()
    }

    /// Opens a stream to a process. `accept` gets the other end there.
    pub(super) async fn open(
        &self,
        from: Process,
        to: Place,
        accept: impl FnOnce(FrameStream) + Send + 'static,
    ) -> FrameStream {
        let (there, received_there) = mpsc::channel(STREAM_FRAMES);
        let (here, received_here) = mpsc::channel(STREAM_FRAMES);
        let (there, here) = (Slot::new(there), Slot::new(here));
        let end = || -> Act {
            let (end_there, end_here) = (there.emptied(), here.emptied());
            Box::new(move || {
                end_there();
                end_here();
            })
        };
        let (to, number) = self.connect(from, to, end).await;
        let open = Arc::new(Open {
            wire: self.clone(),
            number,
        });
        let sink = |from: Process, to: Process, slot: &Slot<_>| -> Box<dyn FrameSink> {
            Box::new(Sink {
                wire: self.clone(),
                from,
                to,
                slot: slot.clone(),
                last: 0,
                is_finished: false,
                _open: Arc::clone(&open),
            })
        };
        let source = |from: Process, to: Process, frames, slot: &Slot<_>| -> Box<dyn FrameSource> {
            Box::new(Source {
                wire: self.clone(),
                from,
                to,
                frames,
                slot: slot.clone(),
                _open: Arc::clone(&open),
            })
        };
        let other = FrameStream {
            sink: sink(to, from, &here),
            source: source(from, to, received_there, &there),
        };
        self.send(from, to, 0, 0, Box::new(move || accept(other)));
        FrameStream {
            sink: sink(from, to, &there),
            source: source(to, from, received_here, &here),
        }
    }
}

/// Removes a call or a stream from the connections when it has ended.
struct Open {
    wire: Wire,
    number: u64,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.wire.close(self.number);
    }
}

/// A sender that can be taken away from its owner.
struct Slot<T> {
    sender: Arc<Mutex<Option<T>>>,
    /// Whether the sending side knows that nothing arrives any more.
    is_broken: Arc<AtomicBool>,
}

impl<T> Clone for Slot<T> {
    fn clone(&self) -> Self {
        Self {
            sender: Arc::clone(&self.sender),
            is_broken: Arc::clone(&self.is_broken),
        }
    }
}

impl<T: Send + 'static> Slot<T> {
    fn new(sender: T) -> Self {
        Self {
            sender: Arc::new(Mutex::new(Some(sender))),
            is_broken: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<T>> {
        self.sender.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn empty(&self) {
        let taken = self.lock().take();
        drop(taken);
    }

    /// Returns an act that empties the slot, and tells the sending side.
    fn emptied(&self) -> Act {
        let slot = self.clone();
        Box::new(move || {
            slot.is_broken.store(true, SeqCst);
            slot.empty();
        })
    }
}

/// Answers a call. If it is dropped, the caller gets no answer.
pub(super) struct Reply<T: Send + 'static> {
    wire: Wire,
    from: Process,
    to: Process,
    slot: Slot<oneshot::Sender<T>>,
    is_sent: bool,
}

impl<T: Send + 'static> Reply<T> {
    pub(super) fn send(mut self, bytes: usize, answer: T) {
        self.is_sent = true;
        let slot = self.slot.clone();
        let act = Box::new(move || {
            let sender = slot.lock().take();
            if let Some(sender) = sender {
                let _ = sender.send(answer);
            }
        });
        self.wire.send(self.from, self.to, bytes, 0, act);
    }
}

impl<T: Send + 'static> Drop for Reply<T> {
    fn drop(&mut self) {
        if !self.is_sent {
            let slot = self.slot.clone();
            let act = Box::new(move || slot.empty());
            self.wire.send(self.from, self.to, 0, 0, act);
        }
    }
}

/// A frame, or the end of the stream.
type Frame = Option<Bytes>;

struct Sink {
    wire: Wire,
    from: Process,
    to: Process,
    slot: Slot<mpsc::Sender<Frame>>,
    /// When the last frame arrives. The next ones arrive later.
    last: u64,
    is_finished: bool,
    _open: Arc<Open>,
}

impl Sink {
    fn push(&mut self, frame: Frame) {
        let slot = self.slot.clone();
        let bytes = frame.as_ref().map_or(0, Bytes::len);
        let act = Box::new(move || {
            let is_full = match &*slot.lock() {
                Some(frames) => frames.try_send(frame).is_err(),
                None => false,
            };
            if is_full {
                slot.emptied()();
            }
        });
        self.last = self.wire.send(self.from, self.to, bytes, self.last, act);
    }
}

fn interrupted(process: Process) -> NetworkError {
    let target = match process.place {
        Place::Node(node) => NodeId::new(node),
        _ => NodeId::new(0),
    };
    NetworkError::Interrupted {
        target,
        reason: "the connection is broken".to_owned(),
    }
}

impl FrameSink for Sink {
    fn send(&mut self, _: Urgency, frame: Bytes) -> BoxFuture<'_, Result<(), NetworkError>> {
        let sent = if self.slot.is_broken.load(SeqCst) {
            Err(interrupted(self.to))
        } else {
            self.push(Some(frame));
            Ok(())
        };
        Box::pin(async move { sent })
    }

    fn finish(mut self: Box<Self>) {
        self.is_finished = true;
        self.push(None);
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        if !self.is_finished {
            let act = self.slot.emptied();
            self.wire.send(self.from, self.to, 0, self.last, act);
        }
    }
}

struct Source {
    wire: Wire,
    from: Process,
    to: Process,
    frames: mpsc::Receiver<Frame>,
    slot: Slot<mpsc::Sender<Frame>>,
    _open: Arc<Open>,
}

impl FrameSource for Source {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Bytes>, NetworkError>> {
        Box::pin(async move {
            match self.frames.recv().await {
                Some(frame) => Ok(frame),
                None => Err(interrupted(self.from)),
            }
        })
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        let sender = self.slot.clone();
        let act = Box::new(move || sender.is_broken.store(true, SeqCst));
        self.wire.send(self.to, self.from, 0, 0, act);
    }
}

/// Returns the answer of a node, or the error that there is none.
pub(super) async fn answered(
    target: NodeId,
    answer: impl Future<Output = Option<Bytes>>,
) -> Result<Bytes, NetworkError> {
    answer.await.ok_or_else(|| NetworkError::Unreachable {
        target,
        reason: "the node does not answer".to_owned(),
    })
}
