//! Measures the latency of proposals: `cargo run --example latency -p meson-consensus [-- DIR]`.
//!
//! Prints the time of a write with fdatasync to a file in the same directory, of a single proposal,
//! and of many concurrent proposals. Then prints the CPU time of an idle node with 8 shards.

use std::{fs::File, io::Write, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use meson_consensus::{
    CannotApply, ClusterId, ConsensusNode, NodeId, Options, ShardId, StateMachine, Transaction,
};
use tokio::time::Instant;

struct Counter;

impl StateMachine for Counter {
    fn apply(
        &self,
        _: ShardId,
        command: &[u8],
        tx: &mut Transaction<'_>,
    ) -> Result<Vec<u8>, CannotApply> {
        tx.put(command.get(..8).unwrap_or_default(), command.to_vec());
        Ok(Vec::new())
    }
}

fn percentiles(mut times: Vec<Duration>) -> String {
    times.sort();
    let at = |share: usize| {
        times
            .get(times.len() * share / 100)
            .copied()
            .unwrap_or_default()
    };
    format!("p50 {:?}, p90 {:?}, p99 {:?}", at(50), at(90), at(99))
}

/// Returns the CPU time of this process, from `/proc/self/stat`.
fn cpu() -> Result<Duration, Box<dyn std::error::Error>> {
    let stat = meson_procfs::Stat::of(std::process::id().cast_signed());
    let ticks = stat.ok_or("cannot read /proc/self/stat")?.cpu_ticks;
    Ok(Duration::from_millis(ticks * 10))
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::args()
        .nth(1)
        .map_or_else(|| PathBuf::from("/tmp"), PathBuf::from);
    let dir = tempfile::TempDir::new_in(dir)?;

    let mut file = File::create(dir.path().join("bare"))?;
    file.set_len(64 << 20)?;
    let mut bare = Vec::new();
    for _ in 0..2_000 {
        let begin = Instant::now();
        file.write_all(&[1; 300])?;
        file.sync_data()?;
        bare.push(begin.elapsed());
    }
    println!("bare write + fdatasync:   {}", percentiles(bare));

    let options = Options::single(ClusterId::new("latency"), NodeId::new(1), 8);
    let node = ConsensusNode::open(dir.path().join("data"), options, Arc::new(Counter)).await?;
    let shard = node.shards().first().cloned().ok_or("no shard")?;
    let fence = shard.wait_until_leader().await?;
    let mut single = Vec::new();
    for n in 0..2_000_u64 {
        let command = Bytes::from([n.to_be_bytes().as_slice(), &[7; 100]].concat());
        let begin = Instant::now();
        shard.propose(fence, command).await?;
        single.push(begin.elapsed());
    }
    println!("one proposal at a time:   {}", percentiles(single));

    for (label, proposers) in [("64", 64_usize), ("512", 512)] {
        let (begin, before) = (Instant::now(), node.status().io);
        let mut tasks = tokio::task::JoinSet::new();
        for task in 0..proposers {
            let shard = node.shards().get(task % 8).cloned().ok_or("no shard")?;
            tasks.spawn(async move {
                let fence = shard.wait_until_leader().await?;
                let mut times = Vec::new();
                for n in 0..100_u64 {
                    let command = Bytes::from([n.to_be_bytes().as_slice(), &[7; 100]].concat());
                    let begin = Instant::now();
                    shard.propose(fence, command).await?;
                    times.push(begin.elapsed());
                }
                Ok::<_, meson_consensus::ProposeError>(times)
            });
        }
        let mut times = Vec::new();
        while let Some(task) = tasks.join_next().await {
            times.extend(task??);
        }
        let (after, took) = (node.status().io, begin.elapsed());
        let rate = times.len() as f64 / took.as_secs_f64();
        println!(
            "{label} proposers, 8 shards: {rate:.0} per second in {} entries and {} fsyncs, {}",
            after.entries - before.entries,
            after.fsyncs - before.fsyncs,
            percentiles(times)
        );
    }

    // Gives the node time to finish snapshots and compactions.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (idle, before) = (Duration::from_secs(20), cpu()?);
    tokio::time::sleep(idle).await;
    let spent = cpu()? - before;
    println!(
        "idle, 8 shards: {spent:?} of CPU in {idle:?} ({:.2} %)",
        100.0 * spent.as_secs_f64() / idle.as_secs_f64()
    );
    node.shutdown().await;
    Ok(())
}
