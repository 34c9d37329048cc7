//! The current address of each pool's broker.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dashmap::DashMap;
use meson_broker::BrokerLink;
use tokio::sync::watch;

use super::reachability::{Cause, Outage, Reachability, Session};
use super::route::Route;

/// The brokers of all pools. Cheap to clone.
///
/// A pool has a local broker, or a [remote one](super::remote_broker). While leadership moves, it
/// can have both for a moment. Then the local one is used.
#[derive(Clone, Default)]
pub(crate) struct BrokerDirectory {
    pools: Arc<DashMap<String, Arc<Entry>>>,
}

#[derive(Default)]
struct Entry {
    /// The number of the newest [`LocalBroker`].
    generation: AtomicU64,
    local: watch::Sender<Option<BrokerLink>>,
    /// Whether the local broker has a session with the resource manager.
    local_session: watch::Sender<Session>,
    remote: Mutex<Remote>,
    /// The local or the remote broker.
    current: watch::Sender<Option<BrokerLink>>,
    reachability: watch::Sender<Reachability>,
}

/// A broker on another coordinator.
#[derive(Default)]
struct Remote {
    link: Option<BrokerLink>,
    /// Whether it has a session with the resource manager.
    session: Session,
}

impl Entry {
    /// Publishes whether the pool is reachable. The caller holds the lock of `remote`, so that
    /// concurrent updates are published in order.
    fn update_reachability(&self, remote: &Remote) {
        let cause = if self.local.borrow().is_some() {
            self.local_session.borrow().problem()
        } else if remote.link.is_some() {
            remote.session.problem()
        } else {
            Some(Cause::NoBroker)
        };
        self.reachability.send_if_modified(|reachability| {
            let next = reachability.next(cause);
            next != std::mem::replace(reachability, next)
        });
    }
}

impl BrokerDirectory {
    fn entry(&self, pool: &str) -> Arc<Entry> {
        if let Some(entry) = self.pools.get(pool) {
            return Arc::clone(&entry);
        }
        Arc::clone(&self.pools.entry(pool.to_owned()).or_default())
    }

    /// Starts to measure how long a pool has been unreachable.
    pub(crate) fn add(&self, pool: &str) {
        self.entry(pool);
    }

    /// Watches the address of a pool's broker. `None`: no broker can be reached.
    pub(crate) fn watch(&self, pool: &str) -> watch::Receiver<Option<BrokerLink>> {
        self.entry(pool).current.subscribe()
    }

    /// Watches the address of a pool's broker on this coordinator.
    pub(super) fn watch_local(&self, pool: &str) -> watch::Receiver<Option<BrokerLink>> {
        self.entry(pool).local.subscribe()
    }

    /// Returns the address of a pool's broker. `None`: no broker can be reached.
    pub(crate) fn current(&self, pool: &str) -> Option<BrokerLink> {
        self.pools.get(pool)?.current.borrow().clone()
    }

    pub(crate) fn watch_reachability(&self, pool: &str) -> watch::Receiver<Reachability> {
        self.entry(pool).reachability.subscribe()
    }

    /// Returns the outage of each pool of a route, in the order of the route. `None`: the pool is
    /// reachable.
    pub(crate) fn outages(&self, route: &Route, is_launched: bool) -> Vec<Option<Outage>> {
        // The resource manager reports the agent of a launched attempt. Without a choice, the broker explains the wait.
        let counts = |it: &Outage| it.cause != Cause::Empty || (route.has_choice() && !is_launched);
        let pools = route.pools().iter();
        pools
            .map(|pool| {
                self.entry(&pool.name)
                    .reachability
                    .borrow()
                    .outage()
                    .filter(counts)
            })
            .collect()
    }

    /// Watches whether the broker on this coordinator has a session with the resource manager.
    pub(super) fn watch_local_session(&self, pool: &str) -> watch::Receiver<Session> {
        self.entry(pool).local_session.subscribe()
    }

    /// Gives the place of the pool's broker on this coordinator to a broker that is about to start.
    pub(crate) fn replace_local(&self, pool: &str) -> LocalBroker {
        let entry = self.entry(pool);
        let generation = entry.generation.fetch_add(1, Ordering::SeqCst) + 1;
        let local = LocalBroker { entry, generation };
        local.publish(None);
        local
    }

    /// Sets the broker on another coordinator. It has no session until it reports one.
    pub(super) fn publish_remote(&self, pool: &str, link: Option<BrokerLink>) {
        let entry = self.entry(pool);
        let mut remote = lock(&entry.remote);
        if remote.link.is_none() && link.is_none() {
            return;
        }
        *remote = Remote {
            link: link.clone(),
            session: Session::Closed,
        };
        entry.update_reachability(&remote);
        if entry.local.borrow().is_none() {
            entry.current.send_replace(link);
        }
    }

    /// Sets whether the broker on another coordinator has a session with the resource manager.
    pub(super) fn publish_remote_session(&self, pool: &str, session: Session) {
        let entry = self.entry(pool);
        let mut remote = lock(&entry.remote);
        remote.session = session;
        entry.update_reachability(&remote);
    }
}

/// Publishes the state of one broker on this coordinator, until a later broker of the pool replaces it.
///
/// If a pool moves between two shards with the same leader, its new broker can start before the old one stops.
pub(crate) struct LocalBroker {
    entry: Arc<Entry>,
    generation: u64,
}

impl LocalBroker {
    /// Locks the entry. `None`: this broker has been replaced.
    fn lock(&self) -> Option<MutexGuard<'_, Remote>> {
        let remote = lock(&self.entry.remote);
        (self.entry.generation.load(Ordering::SeqCst) == self.generation).then_some(remote)
    }

    /// Sets the broker's address. `None`: it does not run.
    pub(crate) fn publish(&self, link: Option<BrokerLink>) {
        let Some(remote) = self.lock() else { return };
        self.entry.local.send_replace(link.clone());
        self.entry.update_reachability(&remote);
        let current = link.or_else(|| remote.link.clone());
        self.entry.current.send_replace(current);
    }

    /// Sets whether the broker has a session with the resource manager.
    pub(crate) fn publish_session(&self, session: bool) {
        let Some(remote) = self.lock() else { return };
        self.entry.local_session.send_replace(session.into());
        self.entry.update_reachability(&remote);
    }

    /// Sets whether attempts wait although the broker knows no agent.
    pub(crate) fn publish_lack_of_agents(&self, lacks: bool) {
        let Some(remote) = self.lock() else { return };
        let next = if lacks {
            Session::NoAgents
        } else {
            Session::Open
        };
        let change =
            |it: &mut Session| *it != Session::Closed && std::mem::replace(it, next) != next;
        if self.entry.local_session.send_if_modified(change) {
            self.entry.update_reachability(&remote);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic while the lock was held leaves a valid value.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_broker_does_not_withdraw_its_successor() {
        let brokers = BrokerDirectory::default();
        let old = brokers.replace_local("gpu");
        let new = brokers.replace_local("gpu");
        new.publish_session(true);
        let address = brokers.watch("gpu");

        old.publish_lack_of_agents(true);
        old.publish_session(false);
        old.publish(None);
        assert_eq!(*brokers.watch_local_session("gpu").borrow(), Session::Open);
        assert!(!address.has_changed().unwrap());

        new.publish(None);
        assert!(address.has_changed().unwrap());
    }
}
