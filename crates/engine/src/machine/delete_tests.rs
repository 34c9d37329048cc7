//! Tests that a deletion in a real shard is complete and changes nothing else.

use std::collections::{BTreeMap, BTreeSet};

use meson_consensus::Consistency;
use meson_core::ids::RunId;
use meson_core::run::{RunEvent, RunState};
use meson_core::units::Timestamp;
use proptest::prelude::*;

use super::tests::{create, events, open, reader};
use super::*;

/// A command for one of a few runs.
#[derive(Debug, Clone, Copy)]
enum Step {
    Create,
    End,
    Retry,
    /// Deletes at most this number of keys.
    Delete(u32),
}

/// The expected state of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Expected {
    #[default]
    Absent,
    Running,
    Ended(u64),
    /// Some of its keys are left.
    PartlyDeleted,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        Just(Step::Create),
        Just(Step::End),
        Just(Step::Retry),
        (1..12_u32).prop_map(Step::Delete),
    ]
}

async fn dump(shard: &meson_consensus::Shard) -> Vec<(bytes::Bytes, bytes::Bytes)> {
    let view = shard.read(Consistency::Linearizable).await.unwrap();
    view.iter(b"", None).map(Result::unwrap).collect()
}

fn deletion(run: &RunId, ended_at: u64, keys: u32) -> Command {
    Command::Delete {
        items: vec![Deletion::Run {
            run: run.clone(),
            ended_at: Timestamp(ended_at),
        }],
        keys,
    }
}

/// Sends the steps to a shard and compares the responses with the model. Then completes all
/// deletions. Returns the state, and the steps of the remaining runs.
async fn play(steps: &[(u8, Step)]) -> (Vec<(bytes::Bytes, bytes::Bytes)>, Vec<(u8, Step)>) {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let send = async |command: &Command| propose(&shard, term, command).await.unwrap();
    let mut model: BTreeMap<u8, (Expected, u64)> = BTreeMap::new();
    for (number, step) in steps {
        let id = format!("w-{number}");
        let run: RunId = id.parse().unwrap();
        let (state, seq) = model.entry(*number).or_default();
        match (*step, *state) {
            (Step::Create, now) => {
                let answer = send(&create(&id, 5)).await;
                let expected = match now {
                    Expected::Absent => Response::Done,
                    Expected::PartlyDeleted => Response::Conflict,
                    _ => Response::Exists,
                };
                assert_eq!(answer, expected, "{run}");
                if now == Expected::Absent {
                    (*state, *seq) = (Expected::Running, 0);
                }
            }
            (Step::End, Expected::Running) => {
                let at = 100 + *seq;
                let ended = RunEvent::RunEnded {
                    state: RunState::Failed,
                    error: None,
                    at: Timestamp(at),
                };
                let started = RunEvent::RunStarted { at: Timestamp(at) };
                let batch = events(&run, *seq + 1, &[started, ended]);
                assert_eq!(send(&batch).await, Response::Done);
                (*state, *seq) = (Expected::Ended(at), *seq + 2);
            }
            (Step::Retry, Expected::Ended(_)) => {
                let retried = RunEvent::Retried {
                    from: None,
                    fresh: Vec::new(),
                    reopened: Vec::new(),
                    only: None,
                    at: Timestamp(7),
                };
                assert_eq!(
                    send(&events(&run, *seq + 1, &[retried])).await,
                    Response::Done
                );
                (*state, *seq) = (Expected::Running, *seq + 1);
            }
            (Step::Delete(keys), now) => {
                let ended_at = match now {
                    Expected::Ended(at) => at,
                    _ => 100,
                };
                let Response::Deleted(result) = send(&deletion(&run, ended_at, keys)).await else {
                    panic!("unexpected response");
                };
                let allowed: &[Deleted] = match now {
                    Expected::Absent => &[Deleted::All],
                    Expected::Running => &[Deleted::InUse],
                    Expected::Ended(_) | Expected::PartlyDeleted => &[Deleted::All, Deleted::Part],
                };
                assert!(allowed.contains(&result[0]), "{run} {now:?}: {result:?}");
                if matches!(now, Expected::Ended(_)) {
                    *state = Expected::PartlyDeleted;
                }
            }
            _ => {}
        }
    }
    for (number, (state, _)) in &model {
        let run: RunId = format!("w-{number}").parse().unwrap();
        let listed = reader(&shard).await.header(&run).unwrap().is_some();
        let expected = matches!(state, Expected::Running | Expected::Ended(_));
        assert_eq!(listed, expected, "{run}");
        if *state == Expected::PartlyDeleted {
            while send(&deletion(&run, 0, 1)).await != Response::Deleted(vec![Deleted::All]) {}
            let items = vec![Deletion::RunMark { run }];
            let mark = Command::Delete { items, keys: 1 };
            assert_eq!(send(&mark).await, Response::Deleted(vec![Deleted::All]));
        }
    }
    let kept: BTreeSet<u8> = model
        .iter()
        .filter(|(_, (state, _))| matches!(state, Expected::Running | Expected::Ended(_)))
        .map(|(number, _)| *number)
        .collect();
    let rest = steps
        .iter()
        .filter(|(number, _)| kept.contains(number))
        .copied()
        .collect();
    let state = dump(&shard).await;
    node.shutdown().await;
    (state, rest)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn deleted_run_leaves_no_trace_in_the_state(
        steps in prop::collection::vec((0..3_u8, step()), 1..24),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (state, rest) = play(&steps).await;
            let (without, _) = play(&rest).await;
            // Definitions are deleted later, by the search for unused data.
            let runs = |state: Vec<(bytes::Bytes, bytes::Bytes)>| {
                let other = |(key, _): &(bytes::Bytes, _)| !key.starts_with(keys::DEFINITIONS);
                state.into_iter().filter(other).collect::<Vec<_>>()
            };
            assert_eq!(runs(state), runs(without));
        });
    }
}

#[tokio::test]
async fn idle_definition_is_deleted_unless_a_run_uses_it() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let send = async |command: &Command| propose(&shard, term, command).await.unwrap();
    let digest = digest_of(b"{}");
    let create = |id: &str| match create(id, 5) {
        Command::CreateRun {
            mut header,
            definition,
            indexed,
            generation,
        } => {
            header.definition.clone_from(&digest);
            Command::CreateRun {
                header,
                definition,
                indexed,
                generation,
            }
        }
        _ => unreachable!(),
    };
    let mark = Command::MarkIdle {
        at: Timestamp(1),
        idle: vec![digest.clone()],
        used: Vec::new(),
    };
    let delete = Command::Delete {
        items: vec![Deletion::Idle {
            digest: digest.clone(),
        }],
        keys: 10,
    };
    assert_eq!(send(&create("w-1")).await, Response::Done);
    let page = reader(&shard).await.digests(None, 1 << 20).await.unwrap();
    let expected: Vec<meson_artifacts::Digest> = vec![digest.parse().unwrap()];
    assert_eq!(page.held.iter().collect::<Vec<_>>(), expected);
    assert_eq!(
        page.runs.iter().collect::<Vec<_>>(),
        expected,
        "the header refers to it"
    );

    assert_eq!(
        send(&delete).await,
        Response::Deleted(vec![Deleted::InUse]),
        "it has no mark"
    );
    assert_eq!(send(&mark).await, Response::Done);
    assert_eq!(
        send(&create("w-2")).await,
        Response::Done,
        "this removes the mark"
    );
    assert_eq!(send(&delete).await, Response::Deleted(vec![Deleted::InUse]));
    assert_eq!(send(&mark).await, Response::Done);
    let page = reader(&shard).await.digests(None, 1 << 20).await.unwrap();
    assert_eq!(page.idle, [(expected[0], Timestamp(1))]);
    assert_eq!(send(&delete).await, Response::Deleted(vec![Deleted::All]));
    let page = reader(&shard).await.digests(None, 1 << 20).await.unwrap();
    assert!(page.held.iter().next().is_none() && page.idle.is_empty());
    node.shutdown().await;
}
