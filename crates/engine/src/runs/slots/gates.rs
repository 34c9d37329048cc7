//! Locks with names.

use std::sync::Arc;

use dashmap::DashMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Gates by name. A gate exists while it is in use.
#[derive(Default)]
pub(crate) struct Gates(DashMap<String, Arc<Semaphore>>);

/// A place behind a gate. When it is dropped, the next one in line gets it.
pub(super) struct Place<'g> {
    gates: &'g Gates,
    name: String,
    permit: Option<OwnedSemaphorePermit>,
}

impl Gates {
    /// Waits for the only place behind a gate. It is given in the order of the calls.
    pub(super) async fn enter(&self, name: String) -> Place<'_> {
        let gate = self.0.entry(name.clone());
        let gate = Arc::clone(&gate.or_insert_with(|| Arc::new(Semaphore::new(1))));
        Place {
            // Gates are never closed.
            permit: gate.acquire_owned().await.ok(),
            gates: self,
            name,
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.permit = None;
        let gates = &self.gates.0;
        gates.remove_if(&self.name, |_, gate| Arc::strong_count(gate) == 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn gate_admits_in_order_and_leaves_nothing_behind() {
        let gates = Gates::default();
        let first = gates.enter("a".to_owned()).await;
        let other = gates.enter("b".to_owned()).await;
        let mut second = Box::pin(gates.enter("a".to_owned()));
        assert!(futures::poll!(&mut second).is_pending());
        drop((first, other));
        drop(second.await);
        assert!(gates.0.is_empty());
    }
}
