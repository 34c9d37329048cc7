//! Several nodes in one process, with a network that can be interrupted.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use meson_consensus::{
    ClusterId, ConsensusNode, Consistency, LogIndex, Member, Members, MessageKind, NodeId,
    OpenError, Options, ReadError, SnapshotPolicy, StartMode, Term,
};
use tempfile::TempDir;

use crate::{
    network::{NodeNetwork, TestNetwork},
    support::{DEADLINE, TextMachine, get, options, propose, until},
};

/// Long enough that a slow test machine causes no elections.
const TIMING: meson_consensus::Timing = meson_consensus::Timing {
    heartbeat: Duration::from_millis(100),
    election_min: Duration::from_millis(800),
    election_max: Duration::from_millis(1_200),
};

async fn cluster(
    dir: &Path,
    snapshots: SnapshotPolicy,
) -> (Arc<TestNetwork>, BTreeMap<NodeId, ConsensusNode>) {
    cluster_of(3, 3, dir, snapshots).await
}

/// Starts nodes. The first `founders` bootstrap the cluster, the others wait to be added.
async fn cluster_of(
    nodes: u64,
    founders: u64,
    dir: &Path,
    snapshots: SnapshotPolicy,
) -> (Arc<TestNetwork>, BTreeMap<NodeId, ConsensusNode>) {
    let network = Arc::new(TestNetwork::default());
    let ids: Vec<NodeId> = (1..=nodes).map(NodeId::new).collect();
    let members: Members = (1..=founders)
        .map(NodeId::new)
        .map(|id| (id, Member::at(format!("node-{id}"))))
        .collect();
    let mut nodes = BTreeMap::new();
    for id in &ids {
        let node = member(&network, *id, &members, dir, snapshots).await;
        nodes.insert(*id, node.expect("the node opens"));
    }
    network.nodes.lock().expect("no panic").clone_from(&nodes);
    (network, nodes)
}

async fn member(
    network: &Arc<TestNetwork>,
    id: NodeId,
    members: &Members,
    dir: &Path,
    snapshots: SnapshotPolicy,
) -> Result<ConsensusNode, OpenError> {
    let options = Options {
        node_id: id,
        cluster_id: ClusterId::new("three"),
        members: members.clone(),
        start_mode: if members.contains_key(&id) {
            StartMode::Bootstrap
        } else {
            StartMode::Join
        },
        network: Arc::new(NodeNetwork {
            network: Arc::clone(network),
            node: id,
        }),
        timing: TIMING,
        snapshots,
        ..options(1)
    };
    ConsensusNode::open(dir.join(id.to_string()), options, Arc::new(TextMachine)).await
}

async fn shut_down(nodes: &BTreeMap<NodeId, ConsensusNode>) {
    for node in nodes.values() {
        node.shutdown().await;
    }
}

pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a folder");
    for entry in std::fs::read_dir(from).expect("a folder") {
        let (path, name) = entry
            .map(|entry| (entry.path(), entry.file_name()))
            .expect("an entry");
        if path.is_dir() {
            copy(&path, &to.join(name));
        } else {
            std::fs::copy(&path, to.join(name)).expect("a copy");
        }
    }
}

/// Waits until a node has applied all entries that `with` has applied now.
async fn caught_up(node: &ConsensusNode, with: &ConsensusNode) {
    let applied = |node: &ConsensusNode| node.shards()[0].status().applied_index;
    let target = applied(with);
    until("the node catches up", || applied(node) >= target).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_older_copy_of_its_data_stops_for_good() {
    let dir = TempDir::new().unwrap();
    let snapshots = SnapshotPolicy::default();
    let (network, mut nodes) = cluster(dir.path(), snapshots).await;
    let (first, term) = leader(&nodes, |_| true).await;
    let shard = &first.shards()[0];
    propose(shard, term, "set key 1").await;
    let id = *nodes.keys().find(|id| **id != first.node_id()).unwrap();
    let members: Members = nodes
        .keys()
        .map(|id| (*id, Member::at(format!("node-{id}"))))
        .collect();
    let data = dir.path().join(id.to_string());
    let open = || member(&network, id, &members, dir.path(), snapshots);
    let put = |node: &ConsensusNode| network.nodes.lock().unwrap().insert(id, node.clone());

    caught_up(&nodes[&id], &first).await;
    nodes.remove(&id).unwrap().shutdown().await;
    network.nodes.lock().unwrap().remove(&id);
    copy(&data, &dir.path().join("old"));
    let node = open().await.unwrap();
    put(&node);
    for n in 2..20 {
        propose(shard, term, format!("set key {n}")).await;
    }
    caught_up(&node, &first).await;
    node.shutdown().await;
    network.nodes.lock().unwrap().remove(&id);
    drop(node);

    std::fs::remove_dir_all(&data).unwrap();
    copy(&dir.path().join("old"), &data);
    let node = open().await.unwrap();
    put(&node);
    let mut failures = node.failures();
    let failure = tokio::time::timeout(DEADLINE, failures.wait_for(Option::is_some))
        .await
        .expect("the node stops")
        .unwrap()
        .clone()
        .unwrap();
    assert!(failure.cause.contains("acknowledged"), "{failure}");
    propose(shard, term, "set key 20").await;
    assert_eq!(get(shard, "key").await.as_deref(), Some("20"));

    node.shutdown().await;
    network.nodes.lock().unwrap().remove(&id);
    drop((node, failures));
    let again = open().await.map(drop).unwrap_err();
    assert!(matches!(again, OpenError::Unfit { .. }), "{again}");
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_node_leaves_unless_the_majority_needs_it() {
    for count in [1, 2, 3] {
        let dir = TempDir::new().unwrap();
        let (_network, nodes) =
            cluster_of(count, count, dir.path(), SnapshotPolicy::default()).await;
        let (first, term) = leader(&nodes, |_| true).await;
        propose(&first.shards()[0], term, "set key 1").await;
        let folder = dir.path().join(format!("{}/node", first.node_id()));
        for table in std::fs::read_dir(folder.join("db/keyspaces/0/tables")).unwrap() {
            std::fs::write(table.unwrap().path(), "damaged").unwrap();
        }
        let reason = first.scrub(false).await.unwrap_err().to_string();
        assert_eq!(first.damage().as_ref(), Some(&reason));
        let expected = (count > 2).then_some(reason);
        assert_eq!(first.status().failure.map(|it| it.cause), expected);
        assert_eq!(std::fs::read_to_string(folder.join("unfit")).ok(), expected);
        shut_down(&nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pinned_state_is_the_same_despite_later_writes() {
    let dir = TempDir::new().unwrap();
    let (_network, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    let (first, term) = leader(&nodes, |_| true).await;
    let shard = &first.shards()[0];
    propose(shard, term, "set key before").await;
    let entry = shard.pin().await.unwrap();
    propose(shard, term, "set key after").await;
    for node in nodes.values() {
        caught_up(node, &first).await;
        let view = node.shards()[0].pinned(entry).await.unwrap();
        assert_eq!(view.applied(), Some(entry.1));
        assert_eq!(view.get(b"key").unwrap().unwrap(), "before");
    }
    shut_down(&nodes).await;
}

/// Waits until one of the selected nodes leads, and returns it.
pub(crate) async fn leader(
    nodes: &BTreeMap<NodeId, ConsensusNode>,
    among: impl Fn(NodeId) -> bool,
) -> (ConsensusNode, Term) {
    tokio::time::timeout(DEADLINE, async {
        loop {
            for (id, node) in nodes {
                let leadership = *node.shards()[0].leadership().borrow();
                if leadership.local && among(*id) {
                    return (node.clone(), leadership.term);
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .expect("a leader is elected")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_is_replaced() {
    let dir = TempDir::new().unwrap();
    let (network, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    let (first, term) = leader(&nodes, |_| true).await;
    propose(&first.shards()[0], term, "set key 1").await;

    network.cut_off.lock().unwrap().insert(first.node_id());
    let stuck = {
        let shard = first.shards()[0].clone();
        tokio::spawn(async move { shard.propose(term, Bytes::from("set key lost")).await })
    };
    let (second, next) = leader(&nodes, |id| id != first.node_id()).await;
    assert!(next > term);
    assert_eq!(get(&second.shards()[0], "key").await.as_deref(), Some("1"));
    propose(&second.shards()[0], next, "set key 2").await;
    assert!(matches!(
        first.shards()[0].read(Consistency::Linearizable).await,
        Err(ReadError::NoQuorum { .. } | ReadError::NotLeader { .. })
    ));

    network.cut_off.lock().unwrap().clear();
    let outcome = tokio::time::timeout(DEADLINE, stuck)
        .await
        .expect("in time")
        .unwrap();
    assert!(outcome.is_err(), "{outcome:?}");
    tokio::time::timeout(DEADLINE, async {
        loop {
            let view = first.shards()[0].read(Consistency::Stale).await.unwrap();
            if view.get(b"key").unwrap().as_deref() == Some(b"2") {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .expect("the old leader catches up");
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_a_majority_shuts_down_during_a_write() {
    let dir = TempDir::new().unwrap();
    let (network, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    let (first, term) = leader(&nodes, |_| true).await;
    propose(&first.shards()[0], term, "set key 1").await;

    network.cut_off.lock().unwrap().insert(first.node_id());
    let shard = first.shards()[0].clone();
    let stuck = tokio::spawn(async move { shard.propose(term, Bytes::from("set key 2")).await });
    leader(&nodes, |id| id != first.node_id()).await;
    tokio::time::timeout(DEADLINE, first.shutdown())
        .await
        .expect("the shutdown ends");
    assert!(stuck.await.unwrap().is_err());
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_behind_a_busy_log_gets_one_snapshot() {
    let dir = TempDir::new().unwrap();
    let snapshots = SnapshotPolicy {
        every_entries: 20,
        keep_entries: 0,
        ..SnapshotPolicy::default()
    };
    let (network, nodes) = cluster(dir.path(), snapshots).await;
    let (first, _) = leader(&nodes, |_| true).await;
    let behind = nodes
        .keys()
        .copied()
        .find(|id| *id != first.node_id())
        .unwrap();
    network.cut_off.lock().unwrap().insert(behind);
    let (first, term) = leader(&nodes, |id| id != behind).await;
    let shard = &first.shards()[0];
    for n in 0..100 {
        propose(shard, term, format!("set key-{n} {}", "v".repeat(40_000))).await;
    }
    until("the log is purged", || {
        shard.status().purged_index >= Some(LogIndex::new(50))
    })
    .await;
    let sent = || first.status().traffic.sent(MessageKind::Snapshot).bytes;
    let before = sent();
    network.cut_off.lock().unwrap().clear();
    let late = &nodes[&behind].shards()[0];
    tokio::time::timeout(DEADLINE, async {
        while nodes[&behind].status().io.snapshots_installed == 0 {
            if sent() > before {
                propose(shard, term, "set busy 1").await;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .expect("a snapshot arrives");
    caught_up(&nodes[&behind], &first).await;
    let view = late.read(Consistency::Stale).await.unwrap();
    assert_eq!(view.scan_live(b"key-", None, 1_000).unwrap().len(), 100);
    drop(view);
    let status = nodes[&behind].status();
    assert_eq!(status.io.snapshots_installed, 1);
    let received = status.traffic.received(MessageKind::Snapshot).bytes;
    let sent = sent();
    assert!(
        received > 1_000_000 && sent >= received,
        "{sent}, {received}"
    );
    assert!(first.status().traffic.sent(MessageKind::Append).bytes > 4_000_000);
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_leads_after_step_down() {
    let dir = TempDir::new().unwrap();
    let (_lan, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    let (first, term) = leader(&nodes, |_| true).await;
    propose(&first.shards()[0], term, "set key 1").await;
    first.shards()[0].step_down().await;
    let (second, next) = leader(&nodes, |id| id != first.node_id()).await;
    assert!(next > term);
    assert_eq!(get(&second.shards()[0], "key").await.as_deref(), Some("1"));
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_makes_the_selected_voter_the_leader() {
    let dir = TempDir::new().unwrap();
    let (_lan, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    let (first, _) = leader(&nodes, |_| true).await;
    // The former leader may not know yet that it is deposed, so the test remembers the new one.
    let mut now = first.clone();
    for target in nodes.keys().copied() {
        caught_up(&nodes[&target], &now).await;
        // On a busy machine, the target may answer too late, or an election may come first.
        let mut retries = 0..100;
        while let Err(refusal) = now.shards()[0].transfer(target).await {
            assert!(retries.next().is_some(), "{refusal}");
            (now, _) = leader(&nodes, |_| true).await;
        }
        (now, _) = leader(&nodes, |id| id == target).await;
    }
    let unknown = first.shards()[0].transfer(NodeId::new(9)).await;
    assert!(unknown.is_err(), "{unknown:?}");
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_voter_that_is_behind_costs_no_election() {
    let dir = TempDir::new().unwrap();
    let (network, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    let (first, term) = leader(&nodes, |_| true).await;
    let shard = &first.shards()[0];
    let behind = *nodes.keys().find(|id| **id != first.node_id()).unwrap();
    caught_up(&nodes[&behind], &first).await;
    *network.cut_off.lock().unwrap() = [behind].into();
    propose(shard, term, "set key 1").await;
    // The status of a shard may be one entry late.
    propose(shard, term, "set key 2").await;

    let refusal = shard.transfer(behind).await.unwrap_err().to_string();
    assert!(refusal.contains("has not caught up"), "{refusal}");
    propose(shard, term, "set key 3").await;

    network.cut_off.lock().unwrap().clear();
    caught_up(&nodes[&behind], &first).await;
    shard.transfer(behind).await.unwrap();
    leader(&nodes, |id| id == behind).await;
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_node_does_not_become_a_voter() {
    let dir = TempDir::new().unwrap();
    let (_lan, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    let (first, _) = leader(&nodes, |_| true).await;
    let shard = &first.shards()[0];
    let refused = shard
        .add_voter(NodeId::new(4), Member::at("nowhere"))
        .await
        .unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("does not answer at \"nowhere\""),
        "{refused}"
    );
    let status = shard.status();
    assert_eq!((status.voters.len(), status.replicas.len()), (3, 3));
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_serves_while_members_join_and_leave() {
    let dir = TempDir::new().unwrap();
    let (network, mut nodes) = cluster_of(4, 3, dir.path(), SnapshotPolicy::default()).await;
    let joining = NodeId::new(4);
    let (first, term) = leader(&nodes, |_| true).await;
    for n in 0..50 {
        propose(&first.shards()[0], term, format!("set key-{n} x")).await;
    }
    assert!(nodes[&joining].members().borrow().is_empty());
    let shard = &first.shards()[0];
    shard
        .add_voter(joining, Member::at("node-4"))
        .await
        .expect("joins");
    shard
        .add_voter(joining, Member::at("node-4"))
        .await
        .expect("joining again changes nothing");
    let members = nodes[&joining].members();
    tokio::time::timeout(
        DEADLINE,
        members.clone().wait_for(|members| members.len() == 4),
    )
    .await
    .expect("in time")
    .expect("the new node knows all members");

    let leaving = first.node_id();
    let (next, _) = {
        shard.step_down().await;
        leader(&nodes, |id| id != leaving).await
    };
    next.shards()[0].remove(leaving).await.expect("leaves");
    network.cut_off.lock().unwrap().insert(leaving);
    nodes.remove(&leaving);
    let (now, term) = leader(&nodes, |_| true).await;
    propose(&now.shards()[0], term, "set after leaving").await;
    assert_eq!(get(&now.shards()[0], "key-49").await.as_deref(), Some("x"));
    let status = now.shards()[0].status();
    assert!(!status.replicas.contains(&leaving), "{status:?}");
    assert_eq!(status.voters.len(), 3);
    shut_down(&nodes).await;
}

/// Waits until the shard rests: no node sends heartbeats any more.
async fn rests(nodes: &BTreeMap<NodeId, ConsensusNode>) {
    let heartbeats = || {
        let sent = nodes.values().map(|node| node.status().traffic);
        let sent = sent.map(|traffic| traffic.sent(MessageKind::Heartbeat).messages);
        sent.sum::<u64>()
    };
    tokio::time::timeout(DEADLINE, async {
        loop {
            let before = heartbeats();
            tokio::time::sleep(5 * TIMING.heartbeat).await;
            if heartbeats() == before {
                return;
            }
        }
    })
    .await
    .expect("the shard rests");
}

/// Sets a value on the present leader, and returns the leader. A slow machine may cause an election meanwhile.
pub(crate) async fn set(nodes: &BTreeMap<NodeId, ConsensusNode>, value: &str) -> ConsensusNode {
    loop {
        let (node, term) = leader(nodes, |_| true).await;
        let command = Bytes::from(format!("set key {value}"));
        if node.shards()[0].propose(term, command).await.is_ok() {
            return node;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shard_without_work_rests_until_it_is_needed() {
    let dir = TempDir::new().unwrap();
    let (network, mut nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    set(&nodes, "1").await;
    rests(&nodes).await;
    let first = set(&nodes, "2").await;
    rests(&nodes).await;

    // A follower that restarts finds the leader.
    let id = *nodes.keys().find(|id| **id != first.node_id()).unwrap();
    let members = first.members().borrow().clone();
    nodes.remove(&id).unwrap().shutdown().await;
    let policy = SnapshotPolicy::default();
    let node = member(&network, id, &members, dir.path(), policy).await;
    let node = node.unwrap();
    network.nodes.lock().unwrap().insert(id, node.clone());
    nodes.insert(id, node.clone());
    let mut leadership = node.shards()[0].leadership();
    let followed = leadership.wait_for(|leadership| leadership.leader.is_some());
    let followed = tokio::time::timeout(DEADLINE, followed).await;
    drop(followed.expect("in time").unwrap());
    rests(&nodes).await;

    // Without this follower, the others are a majority.
    network.cut_off.lock().unwrap().insert(id);
    for n in 0..30 {
        let value = n.to_string();
        tokio::time::timeout(DEADLINE, set(&nodes, &value))
            .await
            .expect("the majority serves");
        tokio::time::sleep(TIMING.heartbeat / 2).await;
    }
    network.cut_off.lock().unwrap().clear();
    let first = set(&nodes, "3").await;
    rests(&nodes).await;

    // A leader that fails during the rest is replaced.
    network.cut_off.lock().unwrap().insert(first.node_id());
    let (second, _) = leader(&nodes, |id| id != first.node_id()).await;
    assert_eq!(get(&second.shards()[0], "key").await.as_deref(), Some("3"));
    network.cut_off.lock().unwrap().clear();
    let third = set(&nodes, "4").await;
    rests(&nodes).await;

    // A leader that restarts is replaced, although it sends signs of life before it has opened its data.
    let lost = third.node_id();
    third.shutdown().await;
    network.restarts.lock().unwrap().insert(lost, 1);
    let (fourth, _) = leader(&nodes, |id| id != lost).await;
    assert_eq!(get(&fourth.shards()[0], "key").await.as_deref(), Some("4"));
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_voter_needs_no_other_node() {
    let dir = TempDir::new().unwrap();
    let options = Options {
        timing: TIMING,
        ..options(1)
    };
    let node = ConsensusNode::open(dir.path(), options, Arc::new(TextMachine));
    let node = node.await.unwrap();
    let shard = &node.shards()[0];
    let term = shard.wait_until_leader().await.unwrap();
    for n in 0..30 {
        propose(shard, term, format!("set key {n}")).await;
        assert_eq!(get(shard, "key").await, Some(n.to_string()));
        tokio::time::sleep(TIMING.heartbeat / 2).await;
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_hears_nobody_is_replaced() {
    let dir = TempDir::new().unwrap();
    let (network, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    for rested in [false, true] {
        let (first, term) = leader(&nodes, |_| true).await;
        propose(&first.shards()[0], term, "set key 1").await;
        if rested {
            rests(&nodes).await;
        }
        network.deaf.lock().unwrap().insert(first.node_id());
        let (second, next) = leader(&nodes, |id| id != first.node_id()).await;
        assert!(next > term);
        propose(&second.shards()[0], next, "set key 2").await;
        let refused = first.shards()[0].read(Consistency::Linearizable).await;
        assert!(refused.is_err());
        network.deaf.lock().unwrap().clear();
        caught_up(&first, &second).await;
    }
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erased_replica_is_empty_and_can_be_added_again() {
    let dir = TempDir::new().unwrap();
    let snapshots = SnapshotPolicy {
        every_entries: 5,
        keep_entries: 0,
        ..SnapshotPolicy::default()
    };
    let (_network, nodes) = cluster(dir.path(), snapshots).await;
    let (first, term) = leader(&nodes, |_| true).await;
    let (id, node) = nodes.iter().find(|it| *it.0 != first.node_id()).unwrap();
    let (shard, lost) = (&first.shards()[0], &node.shards()[0]);
    let written = async {
        while lost.status().snapshot_index.is_none() {
            propose(shard, term, "set key 1").await;
        }
    };
    tokio::time::timeout(DEADLINE, written).await.unwrap();
    let has_key = async || {
        lost.read(Consistency::Stale)
            .await
            .unwrap()
            .iter(b"", None)
            .count()
            > 0
    };

    shard.remove(*id).await.unwrap();
    assert!(!lost.erase_if(async { false }).await);
    assert!(has_key().await);
    assert!(lost.erase_if(async { true }).await);
    assert!(!has_key().await);
    assert_eq!(lost.replica_log().last, None);

    shard.add_voter(*id, Member::at("back")).await.unwrap();
    caught_up(node, &first).await;
    shard.transfer(*id).await.unwrap();
    leader(&nodes, |it| it == *id).await;
    assert_eq!(get(lost, "key").await.as_deref(), Some("1"));
    shut_down(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erased_replica_elects_no_former_voter() {
    let dir = TempDir::new().unwrap();
    let (network, nodes) = cluster(dir.path(), SnapshotPolicy::default()).await;
    let (first, _) = leader(&nodes, |_| true).await;
    let mut others = nodes.values().filter(|it| it.node_id() != first.node_id());
    let (erased, absent) = (others.next().unwrap(), others.next().unwrap());
    caught_up(absent, &first).await;
    *network.cut_off.lock().unwrap() = [absent.node_id()].into();
    for node in [absent, erased] {
        first.shards()[0].remove(node.node_id()).await.unwrap();
    }
    assert!(erased.shards()[0].erase_if(async { true }).await);

    // For the absent node, these two are still a majority.
    let requests = || erased.status().traffic.received(MessageKind::Vote).messages;
    let before = requests();
    *network.cut_off.lock().unwrap() = [first.node_id()].into();
    let refused = async {
        while requests() < before + 4 {
            assert_ne!(absent.shards()[0].status().leader, Some(absent.node_id()));
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, refused).await.unwrap();
    shut_down(&nodes).await;
}
