//! Nodes with different histories.

use std::{collections::BTreeMap, fs, path::PathBuf, sync::Arc, time::Duration};

use meson_consensus::{
    ConsensusNode, Consistency, FailureKind, ForkCause, Member, NodeId, OfflineReplicas, Options,
    ShardId, SnapshotPolicy, StartMode, Timing,
};
use tempfile::TempDir;

use crate::{
    network::{NodeNetwork, TestNetwork},
    replicas::{copy, leader, set},
    support::{TextMachine, open, options, until},
};

const SHARD: ShardId = ShardId::new(0);

/// Three voters of one shard.
struct Cluster {
    network: Arc<TestNetwork>,
    options: Options,
    dir: TempDir,
}

impl Cluster {
    fn new() -> Self {
        let members = (1..=3).map(|it| (NodeId::new(it), Member::at(format!("node-{it}"))));
        Self {
            network: Arc::default(),
            options: Options {
                members: members.collect(),
                timing: Timing::lan(),
                ..options(1)
            },
            dir: TempDir::new().expect("a folder"),
        }
    }

    fn path(&self, name: impl ToString) -> PathBuf {
        self.dir.path().join(name.to_string())
    }

    fn options(&self, number: u64) -> Options {
        let (network, node) = (Arc::clone(&self.network), NodeId::new(number));
        Options {
            node_id: node,
            network: Arc::new(NodeNetwork { network, node }),
            ..self.options.clone()
        }
    }

    fn nodes(&self) -> BTreeMap<NodeId, ConsensusNode> {
        self.network.nodes.lock().expect("no panic").clone()
    }

    async fn start(&self, numbers: &[u64]) {
        for number in numbers {
            let node = open(&self.path(number), self.options(*number)).await;
            let (id, network) = (node.node_id(), &self.network);
            *network
                .restarts
                .lock()
                .expect("no panic")
                .entry(id)
                .or_default() += 1;
            network.nodes.lock().expect("no panic").insert(id, node);
        }
    }

    async fn stop(&self) {
        let nodes = std::mem::take(&mut *self.network.nodes.lock().expect("no panic"));
        for node in nodes.values() {
            node.shutdown().await;
        }
    }

    /// Sets the value several times, and waits until all running nodes have applied their whole log.
    async fn write(&self, value: &str, times: usize) {
        let nodes = self.nodes();
        leader(&nodes, |_| true).await;
        for _ in 0..times {
            set(&nodes, value).await;
        }
        let all = || nodes.values().map(|it| it.shards()[0].status());
        let last = all().filter_map(|it| it.last_index).max();
        until("all nodes catch up", || {
            all().all(|it| it.applied_index >= last)
        })
        .await;
        assert!(nodes.values().all(|it| it.status().forks.is_empty()));
    }

    fn offline(&self, number: u64) -> OfflineReplicas {
        OfflineReplicas::open(
            &self.path(number),
            &self.options(number),
            Arc::new(TextMachine),
        )
        .expect("the folder is fit for use")
    }

    /// Lets nodes 1 and 2 commit in some terms. Then node 2 gets an old copy, and continues with node 3.
    async fn fork(&self, terms: usize, later_writes: usize) {
        self.start(&[1, 2, 3]).await;
        self.write("common", 1).await;
        self.stop().await;
        copy(&self.path(2), &self.path("old"));
        for _ in 0..terms {
            self.start(&[1, 2]).await;
            self.write("kept", 3).await;
            self.stop().await;
        }
        fs::remove_dir_all(self.path(2)).expect("a folder");
        fs::rename(self.path("old"), self.path(2)).expect("a folder");
        self.start(&[2, 3]).await;
        self.write("other", later_writes).await;
    }

    /// Starts node 1, and checks that only this node fails, with its data.
    async fn assert_first_is_kept(&self, cause: ForkCause) {
        let (others, id) = (self.nodes(), NodeId::new(1));
        self.start(&[1]).await;
        let first = self.nodes()[&id].clone();
        until("it fails", || first.status().failure.is_some()).await;
        let failure = first.status().failure.expect("a failure");
        assert_eq!(failure.kind, FailureKind::Diverged, "{failure}");
        assert!(failure.action.contains("shard 0"), "{failure}");
        let forks = Vec::from_iter(others.values().flat_map(|it| it.status().forks));
        assert!(forks.iter().any(|it| (it.node, it.cause) == (id, cause)));
        set(&others, "later").await;
        self.stop().await;
        let view = self.offline(1).view(SHARD).expect("a state");
        assert_eq!(
            view.get(b"key").expect("readable").expect("a value"),
            "kept"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_commits_that_the_others_have_lost() {
    // The log of the others is shorter, as long, longer, and in an earlier term.
    for (terms, later_writes) in [(1, 0), (1, 3), (1, 6), (3, 1)] {
        let cluster = Cluster::new();
        cluster.fork(terms, later_writes).await;
        cluster.assert_first_is_kept(ForkCause::LostCommits).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_snapshot_replaces_lost_commits() {
    let mut cluster = Cluster::new();
    cluster.options.snapshots = SnapshotPolicy {
        every_entries: 15,
        keep_entries: 0,
        ..SnapshotPolicy::default()
    };
    cluster.fork(1, 20).await;
    let is_purged = |it: &ConsensusNode| it.shards()[0].status().purged_index.is_some();
    until("the logs are purged", || {
        cluster.nodes().values().all(is_purged)
    })
    .await;
    cluster.assert_first_is_kept(ForkCause::LostCommits).await;
}

#[tokio::test(start_paused = true)]
async fn two_histories_elect_no_leader_until_a_recovery() {
    let cluster = Cluster::new();
    cluster.fork(2, 1).await;
    cluster.stop().await;
    cluster.start(&[1, 2]).await;
    for node in cluster.nodes().values() {
        until("it reports the fork", || !node.status().forks.is_empty()).await;
        assert_eq!(node.status().failure, None);
        assert!(!node.shards()[0].leadership().borrow().local);
    }
    cluster.stop().await;
    let voters = &cluster.options.members;
    cluster
        .offline(1)
        .force_voters(SHARD, voters)
        .await
        .unwrap();
    cluster.start(&[1, 2]).await;
    cluster.write("recovered", 1).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_from_another_backup_is_refused() {
    let (old, mut new) = (Cluster::new(), Cluster::new());
    old.start(&[1, 2]).await;
    for (number, value) in [(2, "other"), (1, "kept")] {
        let node = set(&old.nodes(), value).await;
        let view = node.shards()[0].read(Consistency::Stale).await.unwrap();
        let mut file = fs::File::create(old.path(value)).unwrap();
        view.write_backup(|_| true, &mut file).unwrap();
        let backups = BTreeMap::from([(SHARD, vec![old.path(value)])]);
        ConsensusNode::restore(new.path(number), &new.options(number), &backups).unwrap();
    }
    old.stop().await;
    new.options.start_mode = StartMode::Join;
    new.start(&[2, 3]).await;
    new.write("other", 1).await;
    new.assert_first_is_kept(ForkCause::Origin).await;

    // Node 3 began empty, and has adopted the origin of node 2.
    new.start(&[1, 3]).await;
    let forks = || new.nodes()[&NodeId::new(3)].status().forks;
    until("it reports the fork", || !forks().is_empty()).await;
    assert_eq!(forks()[0].cause, ForkCause::Origin);
    new.stop().await;
}

#[tokio::test(start_paused = true)]
async fn transfer_to_an_unfit_node_ends_in_an_election() {
    let mut cluster = Cluster::new();
    // Longer than the time after which a shard rests.
    cluster.options.timing.election_min = Duration::from_secs(3);
    cluster.options.timing.election_max = Duration::from_secs(4);
    cluster.start(&[1, 2, 3]).await;
    cluster.write("before", 1).await;
    let nodes = cluster.nodes();
    let (first, term) = leader(&nodes, |_| true).await;
    let next = NodeId::new(first.node_id().get() % 3 + 1);
    nodes[&next].leave_service("a test");
    first.shards()[0].transfer(next).await.unwrap();
    until("a new term begins", || {
        first.shards()[0].status().term > term
    })
    .await;
    cluster.stop().await;
}
