//! Opens the shards that a change of the shape adds, and starts their actors and jobs.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use meson_actors::Supervisor;
use meson_consensus::Shard;

use super::stream::Feed;
use super::{Engine, fail_with};
use crate::actors::{ActorNode, guardian};
use crate::foundation::lock;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::jobs::{automation, traces};

#[derive(Clone)]
struct Opener {
    node: ActorNode,
    jobs: Jobs,
    feed: Feed,
    supervisors: Weak<Mutex<Vec<Supervisor>>>,
    /// The number of shards that have their actors and jobs. It outlives a crash of this job.
    served: Arc<AtomicUsize>,
}

impl Engine {
    /// Starts the job that opens new shards. The present shards must have their actors and jobs.
    pub(super) fn with_new_shards(self) -> Self {
        let opener = Opener {
            node: self.node.clone(),
            jobs: self.jobs.clone(),
            feed: self.feed.clone(),
            supervisors: Arc::downgrade(&self.supervisors),
            served: Arc::new(AtomicUsize::new(self.node.consensus().shards().len())),
        };
        self.jobs
            .start("open new groups", AtLimit::FailNode, opener, Opener::run);
        self
    }
}

impl Opener {
    async fn run(self) {
        let consensus = self.node.consensus();
        loop {
            let topology = self.node.topology();
            consensus.open_shards(topology.shards_to_open()).await;
            while let Some(shard) = consensus.shards().get(self.served.load(Ordering::Relaxed)) {
                self.serve(shard);
                self.served.fetch_add(1, Ordering::Relaxed);
            }
            self.node
                .topology_changes(&topology, |it| it.shards_to_open())
                .await;
        }
    }

    fn serve(&self, shard: &Shard) {
        let (jobs, node) = (&self.jobs, &self.node);
        if let Some(all) = self.supervisors.upgrade()
            && let Some(supervisor) = guardian::start(node, shard)
        {
            let name = format!("the guardian of shard {}", shard.id());
            fail_with(jobs, &supervisor, name);
            lock(&all).push(supervisor);
        }
        traces::start_for(jobs, node, node.untraced(), shard);
        automation::start_for(jobs, node, shard);
        self.feed.add(jobs, node, shard);
    }
}
