//! Supervisors: start children, restart crashed ones, and stop all in reverse order of start.
//!
//! ```text
//!  Supervisor::start_child ──► Inbox ──► Task ──► AnyChild::spawn
//!                                         ▲              │
//!                                         └── Watcher ◄──┘ the incarnation has ended
//! ```
//!
//! * `mod.rs`: [`Supervisor`], the handle; [`SupervisorOptions`]; the inbox that handle and task
//!   share.
//! * `task`: the loop that starts, restarts and stops children.
//! * `watcher`: waits for the end of one incarnation and of its own supervisors.
//! * `intensity`: the limit on restarts.
//!
//! This module may import all others of the crate.

mod intensity;
mod task;
mod watcher;

use std::any::Any;
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use actix::{Actor, Context};
use futures::future::LocalBoxFuture;
use tokio::sync::{Notify, watch};

pub use self::intensity::Intensity;
use self::task::Task;
use crate::child::{AnyChild, Child, ChildRef, ChildSpec, OwnedSupervisor, Scope};
use crate::error::{EndReason, Failure, StartError};
use crate::key::ChildKey;
use crate::spawner::{LocalSpawner, Spawner};

/// A change in the life of a child or of the supervisor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// An incarnation was started. Incarnations count from 1.
    Started { key: ChildKey, incarnation: u64 },
    Crashed {
        key: ChildKey,
        incarnation: u64,
        failure: Failure,
    },
    /// A child has ended and is not restarted.
    Ended { key: ChildKey, reason: EndReason },
    /// There were too many restarts. All children have been stopped, and the supervisor ends.
    Escalated { reason: Arc<str> },
}

/// Is called in the supervisor's task for each [`Event`]. It must return quickly.
pub type Observer = Arc<dyn Fn(&Event) + Send + Sync>;

#[derive(Clone)]
pub struct SupervisorOptions {
    name: Arc<str>,
    intensity: Intensity,
    max_children: usize,
    shutdown_within: Duration,
    observer: Option<Observer>,
}

impl SupervisorOptions {
    /// Returns the defaults: 3 restarts in 5 s, 100,000 children, 30 s for a shutdown. `name` is
    /// for logs.
    #[must_use]
    pub fn new(name: impl Into<Arc<str>>) -> Self {
        Self {
            name: name.into(),
            intensity: Intensity::default(),
            max_children: 100_000,
            shutdown_within: Duration::from_secs(30),
            observer: None,
        }
    }

    /// Sets the limit on restarts.
    #[must_use]
    pub fn intensity(mut self, intensity: Intensity) -> Self {
        self.intensity = intensity;
        self
    }

    /// Sets how many children may live at the same time.
    #[must_use]
    pub fn max_children(mut self, limit: usize) -> Self {
        self.max_children = limit;
        self
    }

    /// Sets how long a shutdown of all children may take. After that the remaining children are
    /// dropped, still in reverse order of start.
    #[must_use]
    pub fn shutdown_within(mut self, limit: Duration) -> Self {
        self.shutdown_within = limit;
        self
    }

    #[must_use]
    pub fn observer(mut self, observer: impl Fn(&Event) + Send + Sync + 'static) -> Self {
        self.observer = Some(Arc::new(observer));
        self
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SupervisorState {
    Running,
    /// It was shut down, and all children have ended.
    Stopped,
    /// There were too many restarts. All children have ended, and the parent must decide.
    Escalated(Arc<str>),
}

/// Children that the task must start, and the live children by key.
#[derive(Default)]
struct Inbox {
    starts: VecDeque<Arc<dyn AnyChild>>,
    closing: bool,
    /// Only for lookups. No decision depends on its order.
    children: HashMap<ChildKey, Arc<dyn AnyChild>>,
}

struct Shared {
    options: SupervisorOptions,
    inbox: Mutex<Inbox>,
    notify: Notify,
    state: watch::Sender<SupervisorState>,
}

impl Shared {
    fn inbox(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn close(&self) {
        self.inbox().closing = true;
        self.notify.notify_one();
    }
}

/// The incarnation that a supervisor belongs to.
type Owner = (Weak<dyn AnyChild>, u64);

/// Closes the supervisor when the last handle is dropped.
struct Handle(Arc<Shared>);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A handle to a supervisor. It is cheap to clone and can be used from any thread. When the last
/// clone is dropped, the supervisor shuts down.
#[derive(Clone)]
pub struct Supervisor {
    handle: Arc<Handle>,
}

impl Supervisor {
    /// Starts a supervisor on the current thread's `LocalSet` or arbiter.
    ///
    /// # Panics
    /// If there is neither, as `tokio::task::spawn_local` does.
    #[must_use]
    pub fn start(options: SupervisorOptions) -> Self {
        Self::launch(&LocalSpawner, options, None)
    }

    /// Starts a supervisor on the thread of `spawner`. Its children run there too. If that thread
    /// has ended, the supervisor is `Stopped` from the start.
    #[must_use]
    pub fn start_on(spawner: &dyn Spawner, options: SupervisorOptions) -> Self {
        Self::launch(spawner, options, None)
    }

    fn launch(spawner: &dyn Spawner, options: SupervisorOptions, owner: Option<Owner>) -> Self {
        let shared = Arc::new(Shared {
            options,
            inbox: Mutex::default(),
            notify: Notify::new(),
            state: watch::Sender::new(SupervisorState::Running),
        });
        // Created here, so that the supervisor ends if the spawner drops the task.
        let seed = task::Seed::new(Arc::clone(&shared), owner);
        spawner.spawn(Box::new(move || Box::pin(Task::new(seed).run())));
        Self {
            handle: Arc::new(Handle(shared)),
        }
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.handle.0
    }

    /// Starts a child and returns at once. Messages that are sent before its factory has finished
    /// wait in the mailbox.
    ///
    /// # Errors
    /// The key is in use, the supervisor is full, or it is ending.
    pub fn start_child<A>(&self, spec: ChildSpec<A>) -> Result<ChildRef<A>, StartError>
    where
        A: Actor<Context = Context<A>>,
    {
        let shared = self.shared();
        let supervisor = || Arc::clone(&shared.options.name);
        let mut inbox = shared.inbox();
        let key = spec.key.clone();
        if inbox.closing {
            let supervisor = supervisor();
            return Err(StartError::Closed { key, supervisor });
        }
        if inbox.children.contains_key(&key) {
            let supervisor = supervisor();
            return Err(StartError::Duplicate { key, supervisor });
        }
        let limit = shared.options.max_children;
        if inbox.children.len() >= limit {
            return Err(StartError::TooMany {
                key,
                supervisor: supervisor(),
                limit,
            });
        }
        let child = Arc::new(Child::new(spec));
        inbox.children.insert(key, Arc::clone(&child) as Arc<_>);
        inbox.starts.push_back(Arc::clone(&child) as Arc<_>);
        drop(inbox);
        shared.notify.notify_one();
        Ok(ChildRef::new(child))
    }

    /// Returns the live child with this key, if its actor is an `A`.
    #[must_use]
    pub fn child<A>(&self, key: &str) -> Option<ChildRef<A>>
    where
        A: Actor<Context = Context<A>>,
    {
        let child = Arc::clone(self.shared().inbox().children.get(key)?);
        let child: Arc<dyn Any + Send + Sync> = child;
        child.downcast::<Child<A>>().ok().map(ChildRef::new)
    }

    /// Returns the number of live children.
    #[must_use]
    pub fn len(&self) -> usize {
        self.shared().inbox().children.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the keys of the live children, sorted.
    #[must_use]
    pub fn keys(&self) -> Vec<ChildKey> {
        let mut keys: Vec<_> = self.shared().inbox().children.keys().cloned().collect();
        keys.sort_unstable();
        keys
    }

    /// Refuses new children and begins to stop the live ones.
    pub fn close(&self) {
        self.shared().close();
    }

    /// Stops all children, the newest first, each within its grace period. Returns when the
    /// supervisor has ended.
    pub fn shutdown(&self) -> impl Future<Output = ()> + use<> {
        self.close();
        let mut state = self.state();
        async move {
            // An error means that the task is gone, so the supervisor has ended.
            let _ = state.wait_for(|s| *s != SupervisorState::Running).await;
        }
    }

    /// Subscribes to the supervisor's state.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<SupervisorState> {
        self.shared().state.subscribe()
    }

    /// Waits until the supervisor ends. Returns the reason if it gave up after too many restarts.
    /// The owner of a root supervisor must watch this.
    pub fn escalated(&self) -> impl Future<Output = Option<Arc<str>>> + use<> {
        let mut state = self.state();
        async move {
            let ended = state.wait_for(|s| *s != SupervisorState::Running).await;
            match ended.as_deref() {
                Ok(SupervisorState::Escalated(reason)) => Some(Arc::clone(reason)),
                _ => None,
            }
        }
    }
}

impl OwnedSupervisor for Supervisor {
    fn shut_down(&self) -> LocalBoxFuture<'static, ()> {
        Box::pin(self.shutdown())
    }
}

impl Scope {
    /// Starts a supervisor that belongs to this incarnation, on the current thread.
    ///
    /// It is stopped before its actor. After a crash it is stopped before the next incarnation
    /// starts. If it gives up, the incarnation crashes. If the incarnation is already over, the
    /// returned supervisor shuts down at once.
    #[must_use]
    pub fn supervisor(&self, options: SupervisorOptions) -> Supervisor {
        let owner = (Arc::downgrade(&self.child), self.incarnation);
        let supervisor = Supervisor::launch(&LocalSpawner, options, Some(owner));
        let owned = Box::new(supervisor.clone());
        if !self.child.adopt(self.incarnation, owned) {
            supervisor.close();
        }
        supervisor
    }
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Supervisor")
            .field("name", &self.shared().options.name)
            .field("children", &self.len())
            .field("state", &*self.shared().state.borrow())
            .finish()
    }
}
