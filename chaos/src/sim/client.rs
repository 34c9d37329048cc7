//! Sends requests to simulated coordinators, as `mesonctl` does.

use std::time::Duration;

use futures::FutureExt;
use meson_engine::Engine;
use tokio::{
    task::spawn_local,
    time::{sleep, timeout},
};

use super::{
    node::{Directory, Task},
    pool::Cluster,
    wire::{Place, Process, Wire},
};

/// The first members of the cluster.
pub(super) const FOUNDERS: u64 = 3;
/// With the node that joins later.
pub(super) const NODES: u64 = FOUNDERS + 1;

/// Longer than a coordinator waits for a leader.
const TIMEOUT: Duration = Duration::from_secs(12);

#[derive(Clone)]
pub(super) struct Client {
    pub(super) wire: Wire,
    pub(super) own: Process,
    pub(super) directory: Directory,
}

impl Client {
    /// Sends a request to a node. `None`: it does not answer.
    pub(super) async fn ask<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        node: u64,
        request: impl FnOnce(Engine) -> F + Send + 'static,
    ) -> Option<T> {
        if node == NODES && self.directory.lock().task == Task::Nothing {
            return None;
        }
        let (directory, to) = (self.directory.clone(), Place::Node(node));
        let answer = self.wire.call(self.own, to, 1, move |reply| {
            let engine = directory.get(node).and_then(|services| services.engine);
            if let Some(engine) = engine {
                spawn_local(async move { reply.send(1, request(engine).await) });
            }
        });
        timeout(TIMEOUT, answer).await.ok().flatten()
    }

    /// Passes the requests of workers to one node after the other, and the answers back.
    pub(super) async fn serve_workers(self, cluster: Cluster) {
        let mut nodes = (1..=FOUNDERS).cycle();
        loop {
            let requests = cluster.lock().mesos.take_requests();
            for ((worker, request), node) in requests.into_iter().zip(&mut nodes) {
                let (client, cluster) = (self.clone(), cluster.clone());
                spawn_local(async move {
                    let (id, last) = (worker.clone(), request.succeeded.clone());
                    let work = |engine: Engine| async move { engine.work(id, request).await.ok() };
                    if let Some(answer) = client.ask(node, work).await.flatten() {
                        cluster.lock().mesos.answer(&worker, &last, answer);
                    }
                });
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Sends a request to one node after the other, until one returns `true`.
    pub(super) async fn insist<F: Future<Output = bool> + Send + 'static>(
        &self,
        request: impl Fn(Engine) -> F + Clone + Send + 'static,
    ) {
        let is_done = move |engine| request(engine).map(|done| done.then_some(()));
        self.answer(is_done).await;
    }

    /// Sends a request to one node after the other, until one returns a value.
    pub(super) async fn answer<
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    >(
        &self,
        request: impl Fn(Engine) -> F + Clone + Send + 'static,
    ) -> T {
        let mut node = 0;
        loop {
            node = node % NODES + 1;
            if let Some(Some(answer)) = self.ask(node, request.clone()).await {
                return answer;
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
}
