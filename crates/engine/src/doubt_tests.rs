//! A node that knows too little must say so, and not give a final answer.

use std::sync::Arc;

use meson_consensus::{ClusterId, ConsensusNode, NodeId, Options};
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use meson_protocol::token::ClusterSecret;
use serde_json::json;
use tempfile::TempDir;

use crate::cluster::upgrade;
use crate::cluster::wire::{self, LeaderCall, PeerAnswer};
use crate::machine::ShardMachine;
use crate::routing::{Leader, Node};
use crate::runs::ids::{close, confirm_absence};
use crate::{Engine, EngineOptions};

/// Opens a node with one shard, and waits until it leads that.
async fn open(dir: &TempDir) -> (ConsensusNode, EngineOptions) {
    let options = Options::single(ClusterId::new("test"), NodeId::new(1), 1);
    let opened = ConsensusNode::open(dir.path(), options, Arc::new(ShardMachine));
    let consensus = opened.await.unwrap();
    let mut leadership = consensus.shards()[0].leadership();
    leadership.wait_for(|it| it.local).await.unwrap();
    let secret = ClusterSecret::new(*b"a secret of test").unwrap();
    (consensus, EngineOptions::new(|| Timestamp(1), 7, secret))
}

#[actix::test]
async fn call_for_a_shard_that_is_not_open_is_repeated() {
    let dir = TempDir::new().unwrap();
    let (consensus, options) = open(&dir).await;
    let engine = Engine::start(consensus, options);
    let call = json!({"HasBundle": {"digest": "d"}});
    let request = wire::encode("a test", &LeaderCall::Shard { shard: 3, call }).unwrap();
    let answer = engine.answer(NodeId::new(2), request).await;
    let answer: PeerAnswer = wire::decode("an answer", &answer).unwrap();
    let error = answer.unexpected("start a run", NodeId::new(1));
    assert!(error.is_brief(), "{error}");
}

#[actix::test]
async fn run_is_not_absent_for_a_node_with_former_groups() {
    let dir = TempDir::new().unwrap();
    let (consensus, options) = open(&dir).await;
    let (node, run) = (Node::new(consensus, options), "w-1".parse().unwrap());
    confirm_absence(&node, &run, 0).await.unwrap();
    let leader = Leader::here(&node, &node.shards()[0]).unwrap();
    close(&leader, 1).await.unwrap();
    let error = confirm_absence(&node, &run, 0).await.unwrap_err();
    assert!(!error.refuses_start(), "{error}");
    confirm_absence(&node, &run, 1).await.unwrap();
}

#[actix::test]
async fn leader_raises_no_version_that_it_does_not_know() {
    let dir = TempDir::new().unwrap();
    let (consensus, mut options) = open(&dir).await;
    options.newest_version = ClusterVersion::FLOOR;
    let node = Node::new(consensus, options);
    let error = upgrade::check(&node, ClusterVersion::NEWEST)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("node 1 runs release"), "{error}");
}
