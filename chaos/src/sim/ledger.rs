//! Consensus alone: writers on the leader of each shard propose numbered commands.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use futures::future::{FutureExt, join_all};
use meson_consensus::{
    CannotApply, ConsensusNode, Consistency, Limits, NodeId, Options, Shard, ShardId,
    SnapshotPolicy, StateMachine, Term, Transaction,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use super::{
    Report,
    node::{Link, Release, Services, Start, member, options},
    turnover::Turnover,
    wire::{Place, Process, Wire},
    world::{World, simulate},
};
use crate::crash::{Acknowledged, Command, Depth, Ledger, compare, last_key, number};

const NODES: u64 = 3;
const SHARDS: u16 = 2;
const WRITERS: u16 = 3;
const FAULTS: u32 = 6;
/// The shard with changing members.
const CHANGING: usize = 1;
/// The prefix of a key that each command replaces by another one. A second key is a remainder of an earlier state.
const TOKEN: &[u8] = b"t";
/// Milliseconds that the cluster has to work again after all faults.
const RECOVERY: u64 = 30_000;

/// The acknowledged writes, and the request to stop, which all clients share.
#[derive(Clone, Default)]
struct Clients {
    acknowledged: Arc<Mutex<Acknowledged>>,
    stop: Arc<AtomicBool>,
}

/// The ledger of one node. Each command begins with the term of its writer.
#[derive(Default)]
struct FencedLedger {
    /// The last term in which this node has led each shard. It has applied all entries of earlier terms.
    led: [AtomicU64; SHARDS as usize],
}

impl StateMachine for FencedLedger {
    fn apply(
        &self,
        shard: ShardId,
        command: &[u8],
        tx: &mut Transaction<'_>,
    ) -> Result<Vec<u8>, CannotApply> {
        let (term, command) = command.split_first_chunk().unwrap_or((&[0; 8], command));
        let term = u64::from_be_bytes(*term);
        let led = self.led[usize::from(shard.get())].load(SeqCst);
        if term < led {
            return Err(CannotApply {
                cause: format!("a command of term {term} is applied in term {led}"),
                remedy: "a deposed leader must change nothing".to_owned(),
            });
        }
        let response = Ledger.apply(shard, command, tx)?;
        let position = number(Some(&response));
        let token = |position: u64| [TOKEN, &position.to_be_bytes()].concat();
        tx.delete(token(position.saturating_sub(1)));
        tx.put(token(position), Bytes::new());
        Ok(response)
    }

    /// The commands of the first writer.
    fn short_lived(&self) -> &'static [&'static [u8]] {
        &[b"c\0\0"]
    }

    fn check(&self, state: &Transaction<'_>) -> Result<(), CannotApply> {
        if state.scan(TOKEN).count() > 1 {
            return Err(CannotApply {
                cause: "the state contains a deleted key".to_owned(),
                remedy: "a snapshot or an erasure must replace the whole state".to_owned(),
            });
        }
        Ok(())
    }
}

async fn serve(start: Start, clients: Clients, turnover: Turnover) {
    let options = Options {
        snapshots: SnapshotPolicy {
            every_entries: 60,
            every_log_bytes: 1 << 20,
            keep_entries: 10,
        },
        limits: Limits {
            log_cache_bytes: 16 << 10,
            ..Limits::default()
        },
        ..options(&start, SHARDS)
    };
    let ledger = Arc::new(FencedLedger::default());
    let opened = ConsensusNode::open(start.shards(), options, ledger.clone()).await;
    let node = match opened {
        Ok(node) => node,
        Err(error) => panic!("node {} does not start: {error}", start.node),
    };
    let services = Services {
        runtime: tokio::runtime::Handle::current(),
        consensus: node.clone(),
        engine: None,
    };
    let Link {
        wire,
        own,
        directory,
    } = &*start.link;
    directory.witness().examine(&node, ledger.short_lived());
    directory.lock().running.insert(start.node, services);
    for shard in node.shards() {
        let seed = start.seed ^ u64::from(shard.id().get());
        let leading = lead(shard.clone(), wire.clone(), *own, clients.clone(), seed);
        tokio::task::spawn_local(leading);
        tokio::task::spawn_local(note_terms(shard.clone(), Arc::clone(&ledger)));
    }
    let (shard, guest) = (&node.shards()[CHANGING], turnover.guest.get());
    if start.node == guest {
        // An erased replica applies the commands of earlier terms again.
        let forget = || ledger.led[CHANGING].store(0, SeqCst);
        turnover.visit(shard, &start.link, forget).await;
    } else {
        let guest = member(guest, start.region(guest));
        turnover.host(shard, guest, start.seed).await;
    }
}

/// Passes each term in which this node leads the shard to its ledger.
async fn note_terms(shard: Shard, ledger: Arc<FencedLedger>) {
    let mut leadership = shard.leadership();
    while leadership.changed().await.is_ok() {
        let now = *leadership.borrow_and_update();
        if now.local {
            ledger.led[usize::from(shard.id().get())].store(now.term.get(), SeqCst);
        }
    }
}

/// Writes while this node leads the shard.
async fn lead(shard: Shard, wire: Wire, own: Process, clients: Clients, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    while let Ok(fence) = shard.wait_until_leader().await {
        if let Ok(view) = shard.read(Consistency::Linearizable).await {
            let writers = (0..WRITERS).map(|writer| {
                let last = view.get(&last_key(writer)).ok().flatten();
                let last = number(last.as_deref());
                let (shard, wire, clients) = (shard.clone(), wire.clone(), clients.clone());
                let random = StdRng::seed_from_u64(random.random());
                write(shard, fence, (writer, last), wire, own, clients, random)
            });
            let writers: Vec<_> = writers.collect();
            drop(view);
            join_all(writers).await;
        }
        sleep(Duration::from_millis(20)).await;
    }
}

async fn write(
    shard: Shard,
    fence: Term,
    (writer, mut last): (u16, u64),
    wire: Wire,
    own: Process,
    clients: Clients,
    mut random: StdRng,
) {
    while !clients.stop.load(SeqCst) {
        last += 1;
        let padding = match random.random_ratio(1, 40) {
            true => random.random_range(0..20_000),
            false => random.random_range(0..200),
        };
        let command = Command::new(writer, last, padding).encode();
        let command = [fence.get().to_be_bytes().as_slice(), &command].concat();
        let Ok(committed) = shard.propose(fence, Bytes::from(command)).await else {
            return;
        };
        let position = number(Some(&committed.response));
        let (at, clients) = ((shard.id().get(), writer), clients.clone());
        let told = wire.call(own, Place::Clients, 8, move |reply| {
            let mut known = clients
                .acknowledged
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            known.entry(at).or_default().insert(last, position);
            drop(known);
            reply.send(0, ());
        });
        if told.await.is_none() {
            return;
        }
        sleep(Duration::from_millis(random.random_range(0..300))).await;
    }
}

/// Runs a simulation.
pub(super) fn run(seed: u64) -> Report {
    let clients = Clients::default();
    let known = clients.clone();
    let turnover = Turnover {
        guest: NodeId::new(seed % NODES + 1),
        is_over: Arc::default(),
    };
    let shared = turnover.clone();
    let program = Box::new(move |start| serve(start, known.clone(), shared.clone()).boxed_local());
    simulate(seed, NODES, NODES, Release::Present, program, |world| {
        let commands = write_and_check(world, &clients, &turnover)?;
        Ok(format!("{commands} commands"))
    })
}

/// Returns the number of acknowledged commands.
fn write_and_check(world: &mut World, clients: &Clients, turnover: &Turnover) -> Result<u64> {
    world.add_clients(|_, _| std::future::pending())?;
    world.trouble(FAULTS)?;
    turnover.is_over.store(true, SeqCst);
    let count = |clients: &Clients| {
        let known = clients.acknowledged.lock();
        let known = known.unwrap_or_else(PoisonError::into_inner);
        let mut counts = [0; SHARDS as usize];
        for ((shard, _), numbers) in known.iter() {
            counts[usize::from(*shard)] += numbers.len();
        }
        counts
    };
    let (before, limit) = (count(clients), world.now + RECOVERY);
    while count(clients)
        .iter()
        .zip(before)
        .any(|(now, before)| *now < before + 10)
        || lacks_a_voter(world)
    {
        ensure!(
            world.now < limit,
            "the shards do not work again with all voters: {before:?} → {:?}",
            count(clients)
        );
        world.pass(100)?;
    }
    clients.stop.store(true, SeqCst);
    world.pass(3_000)?;
    let known = clients.acknowledged.lock();
    let known = known.unwrap_or_else(PoisonError::into_inner).clone();
    let all = known.values().map(|numbers| numbers.len() as u64).sum();
    for shard in 0..SHARDS {
        check_shard(world, shard, &known)?;
    }
    Ok(all)
}

fn lacks_a_voter(world: &World) -> bool {
    let nodes = world.directory.lock();
    let voters = |node: &Services| node.consensus.shards()[CHANGING].status().voters.len();
    nodes.running.values().any(|it| voters(it) < NODES as usize)
}

/// Compares the replicas of a shard with each other and with the acknowledged commands.
fn check_shard(world: &World, shard: u16, known: &Acknowledged) -> Result<()> {
    let nodes = world.directory.lock();
    let mut states = Vec::new();
    for (node, services) in &nodes.running {
        let shard = &services.consensus.shards()[usize::from(shard)];
        let view = shard.read(Consistency::Stale).now_or_never();
        let Some(Ok(view)) = view else {
            bail!("node {node} cannot be read");
        };
        compare(
            &view,
            shard.id().get(),
            WRITERS,
            known,
            known,
            Depth::Everything,
        )?;
        let records: Result<Vec<_>, _> = view.iter(b"", None).collect();
        states.push((node, view.applied(), records?));
    }
    for pair in states.windows(2) {
        let [(one, applied, records), (other, also, same)] = pair else {
            continue;
        };
        ensure!(
            applied == also && records == same,
            "shard {shard}: nodes {one} and {other} differ ({applied:?}, {also:?})"
        );
    }
    Ok(())
}
