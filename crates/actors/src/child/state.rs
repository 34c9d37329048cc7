//! The part of a child that survives restarts: mailbox, phase, and the supervisors that belong to
//! it.
//!
//! A [`Child`] is shared by its senders, by the task of the current incarnation and by its
//! supervisor. Its lock is held only briefly, and never while foreign code runs. Dropping a message
//! counts as foreign code.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use actix::{Actor, Addr, Context, WeakAddr};
use futures::future::LocalBoxFuture;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::incarnation::Incarnation;
use super::message::{Envelope, Permit};
use super::spec::{ChildSpec, Factory, Policy};
use crate::error::{EndReason, Failure, SendError};
use crate::key::ChildKey;

/// The state of a child, as [`ChildRef::watch`](crate::ChildRef::watch) publishes it.
pub enum Phase<A: Actor> {
    /// The factory runs. Messages wait in the mailbox. Incarnations count from 1.
    Starting { incarnation: u64 },
    Running {
        incarnation: u64,
        /// The address of this incarnation only. Messages to it bypass the bounded mailbox.
        addr: Addr<A>,
    },
    /// The incarnation has ended, and the supervisor has not decided about a restart yet.
    Down,
    /// The child has ended and will not be restarted.
    Gone(EndReason),
}

impl<A: Actor> fmt::Debug for Phase<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting { incarnation } => write!(f, "Starting({incarnation})"),
            Self::Running { incarnation, .. } => write!(f, "Running({incarnation})"),
            Self::Down => f.write_str("Down"),
            Self::Gone(reason) => write!(f, "Gone({reason})"),
        }
    }
}

/// The phase as it is stored. A weak address needs 8 bytes, a strong one two allocations.
enum StoredPhase<A: Actor> {
    Starting,
    Running(WeakAddr<A>),
    Down,
    Gone(EndReason),
}

/// A supervisor that belongs to an incarnation and ends with it. `supervisor` implements this
/// trait.
pub(crate) trait OwnedSupervisor: Send + Sync {
    /// Stops the supervisor's children, and returns when all have ended.
    fn shut_down(&self) -> LocalBoxFuture<'static, ()>;
}

struct State<A: Actor<Context = Context<A>>> {
    queue: VecDeque<Box<dyn Envelope<A>>>,
    phase: StoredPhase<A>,
    /// The current incarnation, or the last one. Counts from 1.
    incarnation: u64,
    /// Wakes the incarnation's task.
    waker: Option<Waker>,
    /// Supervisors of the current incarnation, in order of creation.
    supervisors: Vec<Box<dyn OwnedSupervisor>>,
    /// Why one of them gave up.
    escalation: Option<Arc<str>>,
    /// Created for the first subscriber, because most children never have one.
    phases: Option<watch::Sender<Phase<A>>>,
    /// Dropped when the child has ended, so that a remaining `ChildRef` does not keep the factory's
    /// captures.
    factory: Option<Arc<Factory<A>>>,
}

/// Bits of [`Child::control`]. The incarnation reads them at each poll without taking the lock.
pub(super) const STOP: u8 = 1;
pub(super) const ESCALATED: u8 = 2;

pub(crate) struct Child<A: Actor<Context = Context<A>>> {
    key: ChildKey,
    policy: Policy,
    control: AtomicU8,
    /// Messages that are queued or wait for their reply.
    in_flight: Arc<AtomicUsize>,
    state: Mutex<State<A>>,
}

impl<A: Actor<Context = Context<A>>> Child<A> {
    pub(crate) fn new(spec: ChildSpec<A>) -> Self {
        Self {
            key: spec.key,
            policy: spec.policy,
            control: AtomicU8::new(0),
            in_flight: Arc::new(AtomicUsize::new(0)),
            state: Mutex::new(State {
                queue: VecDeque::new(),
                phase: StoredPhase::Starting,
                incarnation: 1,
                waker: None,
                supervisors: Vec::new(),
                escalation: None,
                phases: None,
                factory: Some(spec.factory),
            }),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State<A>> {
        // No foreign code runs under the lock, so the state is consistent even if the lock is
        // poisoned.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reserves a place in the mailbox.
    pub(super) fn permit(&self) -> Result<Permit, SendError> {
        Permit::take(&self.in_flight, self.policy.capacity).ok_or_else(|| SendError::Busy {
            key: self.key.clone(),
            capacity: self.policy.capacity,
        })
    }

    /// Queues a message and returns the number of the incarnation that will get it.
    pub(super) fn push(&self, envelope: Box<dyn Envelope<A>>) -> Result<u64, SendError> {
        let mut state = self.lock();
        let error = match &state.phase {
            StoredPhase::Starting | StoredPhase::Running(_) => {
                let wake = state.queue.is_empty();
                state.queue.push_back(envelope);
                let incarnation = state.incarnation;
                let waker = if wake { state.waker.clone() } else { None };
                drop(state);
                if let Some(waker) = waker {
                    waker.wake();
                }
                return Ok(incarnation);
            }
            StoredPhase::Down => SendError::Restarting {
                key: self.key.clone(),
            },
            StoredPhase::Gone(reason) => SendError::Gone {
                key: self.key.clone(),
                reason: reason.clone(),
            },
        };
        drop(state); // before the refused message is dropped
        Err(error)
    }

    /// Takes the next message for the running incarnation.
    pub(super) fn pop(&self) -> Option<Box<dyn Envelope<A>>> {
        let mut state = self.lock();
        let envelope = state.queue.pop_front();
        // Frees the memory of a burst. There may be tens of thousands of children.
        if state.queue.is_empty() && state.queue.capacity() > 256 {
            state.queue = VecDeque::new();
        }
        envelope
    }

    /// Returns why the reply to a message that was sent to `incarnation` will not come. `None`: the
    /// incarnation is down, and the supervisor has not decided about a restart yet.
    pub(super) fn fate(&self, incarnation: u64) -> Option<SendError> {
        let state = self.lock();
        let key = self.key.clone();
        Some(match &state.phase {
            StoredPhase::Gone(reason) => SendError::Gone {
                key,
                reason: reason.clone(),
            },
            _ if state.incarnation != incarnation => SendError::Restarting { key },
            StoredPhase::Down => return None,
            StoredPhase::Starting | StoredPhase::Running(_) => SendError::NoReply { key },
        })
    }

    pub(super) fn phase(&self) -> Phase<A> {
        Self::phase_of(&self.lock())
    }

    fn phase_of(state: &State<A>) -> Phase<A> {
        let incarnation = state.incarnation;
        match &state.phase {
            StoredPhase::Starting => Phase::Starting { incarnation },
            StoredPhase::Running(addr) => addr
                .upgrade()
                .map_or(Phase::Down, |addr| Phase::Running { incarnation, addr }),
            StoredPhase::Down => Phase::Down,
            StoredPhase::Gone(reason) => Phase::Gone(reason.clone()),
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Phase<A>> {
        let mut state = self.lock();
        if let Some(phases) = &state.phases {
            return phases.subscribe();
        }
        let (phases, receiver) = watch::channel(Self::phase_of(&state));
        state.phases = Some(phases);
        receiver
    }

    fn set_phase(state: &mut State<A>, phase: StoredPhase<A>) {
        state.phase = phase;
        if let Some(phases) = &state.phases {
            if phases.receiver_count() == 0 {
                state.phases = None;
            } else {
                phases.send_replace(Self::phase_of(state));
            }
        }
    }

    fn wake(&self) {
        let waker = self.lock().waker.clone();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// The methods for the incarnation's task.
impl<A: Actor<Context = Context<A>>> Child<A> {
    pub(super) fn set_waker(&self, waker: &Waker) {
        self.lock().waker = Some(waker.clone());
    }

    pub(super) fn control(&self) -> u8 {
        self.control.load(Ordering::Acquire)
    }

    pub(super) fn factory(&self) -> Option<Arc<Factory<A>>> {
        self.lock().factory.clone()
    }

    pub(super) fn set_running(&self, incarnation: u64, addr: &Addr<A>) {
        let mut state = self.lock();
        if state.incarnation == incarnation {
            Self::set_phase(&mut state, StoredPhase::Running(addr.downgrade()));
        }
    }

    pub(super) fn set_down(&self, incarnation: u64) {
        let mut state = self.lock();
        if state.incarnation == incarnation && !matches!(state.phase, StoredPhase::Gone(_)) {
            state.waker = None;
            Self::set_phase(&mut state, StoredPhase::Down);
        }
    }

    pub(super) fn escalation(&self) -> Arc<str> {
        let reason = self.lock().escalation.clone();
        reason.unwrap_or_else(|| "no reason given".into())
    }
}

/// A [`Child`] without its actor type, as its supervisor sees it.
pub(crate) trait AnyChild: Any + Send + Sync {
    fn child_key(&self) -> &ChildKey;
    fn policy(&self) -> &Policy;
    /// Starts an incarnation on the current thread. Messages that still wait for an earlier one get
    /// `Restarting`.
    fn spawn(self: Arc<Self>, incarnation: u64) -> JoinHandle<Result<(), Failure>>;
    /// Asks the incarnation to stop: first its supervisors, then the actor.
    fn request_stop(&self);
    /// Ends the child. Messages that still wait get `Gone`.
    fn end(&self, reason: EndReason);
    /// Makes `supervisor` part of the incarnation. Returns false if the incarnation is over.
    fn adopt(&self, incarnation: u64, supervisor: Box<dyn OwnedSupervisor>) -> bool;
    fn take_supervisors(&self) -> Vec<Box<dyn OwnedSupervisor>>;
    /// Crashes the incarnation, because one of its supervisors gave up.
    fn escalate(&self, incarnation: u64, reason: Arc<str>);
}

impl<A: Actor<Context = Context<A>>> AnyChild for Child<A> {
    fn child_key(&self) -> &ChildKey {
        &self.key
    }

    fn policy(&self) -> &Policy {
        &self.policy
    }

    fn spawn(self: Arc<Self>, incarnation: u64) -> JoinHandle<Result<(), Failure>> {
        let lost = {
            let mut state = self.lock();
            let lost = if incarnation > state.incarnation {
                std::mem::take(&mut state.queue)
            } else {
                VecDeque::new()
            };
            state.incarnation = incarnation;
            state.escalation = None;
            self.control.store(0, Ordering::Release);
            Self::set_phase(&mut state, StoredPhase::Starting);
            lost
        };
        drop(lost);
        tokio::task::spawn_local(Incarnation::new(self, incarnation))
    }

    fn request_stop(&self) {
        self.control.fetch_or(STOP, Ordering::AcqRel);
        self.wake();
    }

    fn end(&self, reason: EndReason) {
        let lost = {
            let mut state = self.lock();
            if !matches!(state.phase, StoredPhase::Gone(_)) {
                Self::set_phase(&mut state, StoredPhase::Gone(reason));
            }
            (
                std::mem::take(&mut state.queue),
                state.factory.take(),
                std::mem::take(&mut state.supervisors),
                state.waker.take(),
            )
        };
        drop(lost);
    }

    fn adopt(&self, incarnation: u64, supervisor: Box<dyn OwnedSupervisor>) -> bool {
        let mut state = self.lock();
        let current = state.incarnation == incarnation
            && matches!(state.phase, StoredPhase::Starting | StoredPhase::Running(_));
        if current {
            state.supervisors.push(supervisor);
        }
        current
    }

    fn take_supervisors(&self) -> Vec<Box<dyn OwnedSupervisor>> {
        std::mem::take(&mut self.lock().supervisors)
    }

    fn escalate(&self, incarnation: u64, reason: Arc<str>) {
        {
            let mut state = self.lock();
            if state.incarnation != incarnation {
                return;
            }
            state.escalation = Some(reason);
        }
        self.control.fetch_or(ESCALATED, Ordering::AcqRel);
        self.wake();
    }
}
