//! Games with rare orders of moves, on a real coordinator. Each states how many processes its steps need.

use std::time::Duration;

use meson_chaos::combinations::game::Move::{Fail, Retry, RetryFrom, RetryWhere, Skip, Succeed};
use meson_chaos::combinations::game::{Game, Id, Items, Key, Kind, Loop, Move, Node, Process};
use meson_chaos::combinations::{real::RealCluster, referee};
use tokio::task::LocalSet;

fn step(id: Id, process: Process, uses: &[Id]) -> Node {
    Node {
        uses: uses.to_vec(),
        ..group(id, Kind::Process(process), Vec::new())
    }
}

fn group(id: Id, kind: Kind, children: Vec<Node>) -> Node {
    Node {
        id,
        kind,
        uses: Vec::new(),
        children,
    }
}

/// Plays the moves, lets all later steps succeed, and returns the number of processes.
async fn processes(node: Node, moves: Vec<Move>) -> u32 {
    let flow = group(9, Kind::Sequence, vec![node]);
    let play = async {
        let programs = meson_tests::binaries();
        let cluster = RealCluster::start(&programs, Duration::from_secs(180)).await?;
        referee::play(&cluster, &Game { flow, moves }, "game").await
    };
    let played = LocalSet::new().run_until(Box::pin(play)).await;
    played.expect("the coordinator agrees with the model")
}

#[tokio::test]
async fn partial_retry_keeps_other_iterations_off_the_cache() {
    let rules = Loop {
        items: Items::List,
        count: 2,
        max_parallel: 2,
        is_tolerant: false,
    };
    let each = group(2, Kind::Each(rules), vec![step(1, Process::Cached, &[])]);
    let at = |index| Key(1, vec![index]);
    let moves = vec![
        Succeed(at(0)),
        Succeed(at(1)),
        RetryFrom(1),
        Fail(at(0)),
        Fail(at(1)),
        RetryWhere(2, 0, Some(1)),
        Succeed(at(0)),
        // Iteration 1 still lacks the new result that the first retry has asked for.
        Retry,
    ];
    assert_eq!(processes(each, moves).await, 6);
}

#[tokio::test]
async fn result_that_is_newer_than_its_cleanup_stays() {
    let [rent, train, release] = [1, 2, 3];
    let steps = vec![
        step(rent, Process::Plain, &[]),
        step(train, Process::Plain, &[rent]),
        step(release, Process::Cleanup, &[rent]),
    ];
    let key = |id| Key(id, Vec::new());
    let moves = vec![
        Fail(key(rent)),
        Fail(key(release)),
        Skip(key(release)),
        Retry,
        Succeed(key(rent)),
        Succeed(key(train)),
        // The machine is still rented, so only the training and the cleanup run.
        RetryFrom(train),
    ];
    assert_eq!(processes(group(4, Kind::Guarded, steps), moves).await, 6);
}
