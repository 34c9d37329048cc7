//! A state machine with text commands, and helpers for nodes.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use meson_consensus::{
    CannotApply, ClusterId, ConsensusNode, Consistency, NodeId, Options, Shard, ShardId,
    StateMachine, Term, Transaction,
};

/// Commands: `set K V`; `del K`; `append K V` returns the new value; `count P` returns the number
/// of keys that start with P; `long` exceeds the limit on keys after a write; `newer` cannot be
/// applied.
pub(crate) struct TextMachine;

impl StateMachine for TextMachine {
    fn apply(
        &self,
        _: ShardId,
        command: &[u8],
        tx: &mut Transaction<'_>,
    ) -> Result<Vec<u8>, CannotApply> {
        let command = String::from_utf8_lossy(command).into_owned();
        let words: Vec<&str> = command.splitn(3, ' ').collect();
        match words[..] {
            ["set", key, value] => tx.put(key, value.to_owned()),
            ["del", key] => tx.delete(key),
            ["append", key, value] => {
                let mut text = tx
                    .get(key.as_bytes())
                    .map(|old| old.to_vec())
                    .unwrap_or_default();
                text.extend_from_slice(value.as_bytes());
                tx.put(key, text.clone());
                return Ok(text);
            }
            ["long"] => {
                tx.put("half", "done");
                tx.put(vec![b'k'; meson_consensus::MAX_KEY_BYTES + 1], "x");
            }
            ["count", prefix] => {
                return Ok(tx.scan(prefix.as_bytes()).count().to_string().into_bytes());
            }
            ["newer"] => {
                return Err(CannotApply {
                    cause: "release 9 wrote a command that this release cannot read".to_owned(),
                    remedy: "install release 9".to_owned(),
                });
            }
            _ => return Ok(b"error: unknown command".to_vec()),
        }
        Ok(b"ok".to_vec())
    }

    fn short_lived(&self) -> &'static [&'static [u8]] {
        &[b"key-"]
    }
}

/// A deadline that only a hanging test reaches.
pub(crate) const DEADLINE: Duration = Duration::from_secs(300);

pub(crate) fn options(shards: u16) -> Options {
    Options::single(ClusterId::new("test"), NodeId::new(1), shards)
}

pub(crate) async fn open(dir: &Path, options: Options) -> ConsensusNode {
    ConsensusNode::open(dir, options, Arc::new(TextMachine))
        .await
        .expect("the node opens")
}

/// Waits until the node leads the shard, and returns the fence.
pub(crate) async fn leads(shard: &Shard) -> Term {
    tokio::time::timeout(DEADLINE, shard.wait_until_leader())
        .await
        .expect("in time")
        .expect("the shard is led")
}

pub(crate) async fn propose(shard: &Shard, fence: Term, command: impl Into<String>) -> String {
    let committed = shard
        .propose(fence, Bytes::from(command.into()))
        .await
        .expect("committed");
    String::from_utf8(committed.response.to_vec()).expect("text")
}

pub(crate) async fn get(shard: &Shard, key: &str) -> Option<String> {
    let view = shard
        .read(Consistency::Linearizable)
        .await
        .expect("readable");
    let value = view.get(key.as_bytes()).expect("readable");
    value.map(|value| String::from_utf8(value.to_vec()).expect("text"))
}

pub(crate) async fn until(what: &str, holds: impl Fn() -> bool) {
    let waited = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, waited).await.expect(what);
}
