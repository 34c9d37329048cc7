//! Tests of the state machine in a real shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use meson_consensus::{ClusterId, ConsensusNode, Consistency, NodeId, Options, Shard, Term};
use meson_core::expression::ArtifactRef;
use meson_core::ids::{Attempt, Instance, IterPath, RunId};
use meson_core::resources::MilliCpus;
use meson_core::run::{RunEvent, RunHeader, RunState};
use meson_core::sizing::{MeasuredEnd, Usage};
use meson_core::units::{self, Timestamp};
use meson_core::version::ClusterVersion;

use super::*;

pub(crate) async fn open(dir: &std::path::Path) -> (ConsensusNode, Shard, Term) {
    let options = Options::single(ClusterId::new("test"), NodeId::new(1), 1);
    let node = ConsensusNode::open(dir, options, Arc::new(ShardMachine))
        .await
        .unwrap();
    let shard = node.shards()[0].clone();
    let term = shard.wait_until_leader().await.unwrap();
    (node, shard, term)
}

/// Commits a command as an earlier release has done: the cluster version stays as it is.
pub(crate) async fn commit_as_is(shard: &Shard, term: Term, command: Command) {
    let written = command::written(&command).unwrap();
    let committed = shard.propose(term, written.into()).await.unwrap();
    let response: Response = command::decode(&committed.response).unwrap();
    assert!(matches!(response, Response::Done | Response::Deleted(_)));
}

pub(super) async fn reader(shard: &Shard) -> Reader {
    Reader::latest(shard).await.unwrap()
}

pub(super) fn header(id: &str, at: u64) -> Box<RunHeader> {
    Box::new(RunHeader {
        context: None,
        id: id.parse().unwrap(),
        workflow: "w".to_owned(),
        definition: "sha256:00".to_owned(),
        bundle: None,
        params: BTreeMap::new().into(),
        owner: "".into(),
        force: false,
        created_at: Timestamp(at),
        parent: None,
        learned: BTreeMap::new(),
        retention: None,
        version: None,
        tags: BTreeMap::new(),
        scheduled_at: None,
        due_at: None,
        started_by: None,
        max_runs: None,
        breakpoints: Vec::new(),
        dates_children: false,
        signals_before: BTreeMap::new(),
        from: None,
        code: BTreeMap::new(),
        refusal: None,
        flags: BTreeMap::new(),
    })
}

pub(super) fn create(id: &str, at: u64) -> Command {
    Command::CreateRun {
        header: header(id, at),
        definition: Bytes::from_static(b"{}"),
        indexed: true,
        generation: None,
    }
}

pub(super) fn events(run: &RunId, first_seq: u64, events: &[RunEvent]) -> Command {
    let events = events
        .iter()
        .map(|event| event.encode().unwrap().into())
        .collect();
    Command::RunEvents {
        run: run.clone(),
        first_seq,
        at: Timestamp(9),
        events,
    }
}

#[tokio::test]
async fn closed_shard_refuses_new_ids_of_former_layouts() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let send = async |command: &Command| propose(&shard, term, command).await.unwrap();
    let derived = |id: &str, generation| Command::CreateRun {
        header: header(id, 5),
        definition: Bytes::from_static(b"{}"),
        indexed: true,
        generation: Some(generation),
    };
    assert_eq!(send(&derived("w-1", 0)).await, Response::Done);
    let changes = vec![Change::put(Generation::NAME, 0, &Generation(1)).unwrap()];
    assert_eq!(send(&Command::Write { changes }).await, Response::Done);

    assert_eq!(send(&derived("w-1", 0)).await, Response::Exists);
    assert_eq!(send(&derived("w-2", 0)).await, Response::FormerLayout);
    assert_eq!(send(&derived("w-2", 1)).await, Response::Done);
    assert_eq!(send(&create("w-3", 5)).await, Response::Done);
    node.shutdown().await;
}

#[tokio::test]
async fn repeated_commands_of_a_run_have_no_effect() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let send = async |command: &Command| propose(&shard, term, command).await.unwrap();
    let run: RunId = "w-1".parse().unwrap();

    assert_eq!(send(&events(&run, 1, &[])).await, Response::NoSuchRun);
    assert_eq!(send(&create("w-1", 5)).await, Response::Done);
    assert_eq!(
        send(&create("w-1", 6)).await,
        Response::Exists,
        "the same request, later"
    );
    let mut other = header("w-1", 5);
    other.force = true;
    let other = Command::CreateRun {
        header: other,
        definition: Bytes::new(),
        indexed: true,
        generation: None,
    };
    assert_eq!(send(&other).await, Response::Conflict);

    let started = RunEvent::RunStarted { at: Timestamp(7) };
    let ended = RunEvent::RunEnded {
        state: RunState::Failed,
        error: Some("no".to_owned()),
        at: Timestamp(8),
    };
    assert_eq!(send(&events(&run, 1, &[started])).await, Response::Done);
    let again = send(&events(&run, 1, std::slice::from_ref(&ended))).await;
    assert_eq!(again, Response::OutOfSequence { expected: 2 });
    assert_eq!(
        reader(&shard).await.status(&run).unwrap().unwrap().state,
        RunState::Running
    );
    assert_eq!(send(&events(&run, 2, &[ended])).await, Response::Done);

    let read = reader(&shard).await;
    let status = read.status(&run).unwrap().unwrap();
    assert_eq!(
        (status.state, status.finished_at),
        (RunState::Failed, Some(Timestamp(8)))
    );
    assert_eq!(read.last_seq(&run).unwrap(), 2);
    let history = read.events(&run, 1, 10).unwrap();
    assert_eq!(
        (history.len(), history[0].seq, history[0].at),
        (1, 2, Timestamp(9))
    );
    drop(read);
    let view = shard.read(Consistency::Stale).await.unwrap();
    assert!(
        view.scan(keys::ACTIVE, None, 10).unwrap().is_empty(),
        "it is not active any more"
    );
    assert_eq!(view.scan(keys::ENDED, None, 10).unwrap().len(), 1);
    drop(view);
    node.shutdown().await;
}

#[tokio::test]
async fn newest_runs_are_listed_first() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    for (id, at) in [("w-1", 10), ("w-2", 30), ("w-3", 20)] {
        propose(&shard, term, &create(id, at)).await.unwrap();
    }
    let read = reader(&shard).await;
    let page = read.run_index(None, 2).unwrap();
    let ids: Vec<&str> = page.iter().map(|(_, run)| run.as_str()).collect();
    assert_eq!(ids, ["w-2", "w-3"]);
    let rest = read.run_index(page.last(), 2).unwrap();
    assert_eq!(rest[0].1.as_str(), "w-1");
    drop(read);
    node.shutdown().await;
}

#[tokio::test]
async fn bundle_exists_when_all_pieces_have_the_right_digest() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let send = async |command: &Command| propose(&shard, term, command).await.unwrap();
    let digest = digest_of(b"hello world");
    let piece = |index: u32, bytes: &'static [u8]| Command::PutBundlePiece {
        digest: digest.clone(),
        bytes: 11,
        pieces: 2,
        index,
        piece: Bytes::from_static(bytes),
    };
    assert_eq!(
        send(&piece(1, b"world")).await,
        Response::MorePieces { missing: 1 }
    );
    assert!(!reader(&shard).await.has_bundle(&digest).unwrap());
    let broken = send(&piece(0, b"Hello ")).await;
    assert!(
        matches!(broken, Response::DigestMismatch { .. }),
        "{broken:?}"
    );
    assert_eq!(
        send(&piece(0, b"hello ")).await,
        Response::MorePieces { missing: 1 }
    );
    assert_eq!(send(&piece(1, b"world")).await, Response::Done);
    assert_eq!(
        send(&piece(1, b"again")).await,
        Response::Done,
        "it is already complete"
    );
    assert_eq!(
        reader(&shard).await.bundle(&digest).unwrap().unwrap(),
        "hello world"
    );
    node.shutdown().await;
}

#[tokio::test]
async fn newest_artifact_is_kept_in_any_order() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let entry = |at: u64, digest: &str| {
        Command::PutArtifact(Box::new(ArtifactEntry {
            name: "model".to_owned(),
            id: "global/2026".to_owned(),
            blob: ArtifactRef {
                name: "model".to_owned(),
                digest: digest.to_owned(),
                bytes: units::Bytes(1),
                directory: false,
            },
            run: "w-1".parse().unwrap(),
            step: "train".to_owned(),
            task: "w-1.train.1".parse().unwrap(),
            outputs: BTreeMap::new(),
            created_at: Timestamp(at),
            announced: true,
            owner: None,
            depth: None,
        }))
    };
    for command in [entry(2, "new"), entry(1, "old")] {
        assert_eq!(
            propose(&shard, term, &command).await.unwrap(),
            Response::Done
        );
    }
    let read = reader(&shard).await;
    let found = read
        .artifacts_with("model", "global/2026")
        .unwrap()
        .remove(0);
    assert_eq!(found.blob.digest, "new");
    assert_eq!(
        read.artifacts(Some("mode"), None, 9).unwrap().len(),
        0,
        "a prefix of the name does not match"
    );
    assert_eq!(read.artifacts(Some("model"), None, 9).unwrap().len(), 1);
    drop(read);
    node.shutdown().await;
}

#[tokio::test]
async fn framework_id_is_replaced_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let set = async |id: &str, replace: bool| {
        let (pool, id) = ("default".to_owned(), id.to_owned());
        let command = Command::SetFrameworkId { pool, id, replace };
        propose(&shard, term, &command).await.unwrap()
    };
    assert_eq!(
        set("one", false).await,
        Response::FrameworkId("one".to_owned())
    );
    assert_eq!(
        set("two", false).await,
        Response::FrameworkId("one".to_owned())
    );
    assert_eq!(
        set("two", true).await,
        Response::FrameworkId("two".to_owned())
    );
    node.shutdown().await;
}

#[tokio::test]
async fn unreadable_command_stops_the_replica() {
    #[derive(serde::Serialize)]
    struct Newer {
        release: &'static str,
        command: BTreeMap<&'static str, u8>,
    }
    let newer = Newer {
        release: "9.1.0",
        command: BTreeMap::from([("PaintRun", 1)]),
    };
    let garbage_event = events(&"w-1".parse().unwrap(), 1, &[]);
    let Command::RunEvents { run, at, .. } = garbage_event else {
        unreachable!()
    };
    let garbage_event = Command::RunEvents {
        run,
        first_seq: 1,
        at,
        events: vec![Bytes::from_static(b"\x01\xc1")],
    };
    for (command, expected) in [
        (encode(&newer).unwrap(), "install release 9.1.0"),
        (b"\x01\xc1".to_vec(), "remove the node"),
        (
            command::written(&garbage_event).unwrap(),
            "an event of a run",
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let (node, shard, term) = open(dir.path()).await;
        propose(&shard, term, &create("w-1", 1)).await.unwrap();
        let error = shard.propose(term, command.into()).await.unwrap_err();
        let failure = node.failures().borrow().clone().unwrap().to_string();
        assert!(failure.contains(expected), "{error}: {failure}");
        node.shutdown().await;
    }
}

#[tokio::test]
async fn state_of_a_later_cluster_version_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    let newest = ClusterVersion::NEWEST;
    begin(&shard, term, newest, false).await.unwrap();
    assert_eq!(stored_version(&shard).await.unwrap(), Some(newest));
    let to = ClusterVersion(ClusterVersion::NEWEST.0 + 1);
    let needs = require(&shard, to).await.unwrap_err();
    assert!(
        needs.to_string().contains("needs cluster version"),
        "{needs}"
    );
    let raised = propose(&shard, term, &Command::RaiseVersion { to }).await;
    assert!(raised.is_err());
    let failure = node.failures().borrow().clone().unwrap().to_string();
    assert!(failure.contains("supports versions up to"), "{failure}");
    node.shutdown().await;
}

#[tokio::test]
async fn old_shard_rises_to_the_floor_before_its_first_change() {
    for old in 1..=5 {
        let dir = tempfile::tempdir().unwrap();
        let (node, shard, term) = open(dir.path()).await;
        let to = ClusterVersion(old);
        commit_as_is(&shard, term, Command::RaiseVersion { to }).await;
        propose(&shard, term, &create("w-1", 1)).await.unwrap();
        assert_eq!(
            stored_version(&shard).await.unwrap(),
            Some(ClusterVersion::V6)
        );
        let begun = begin(&shard, term, ClusterVersion::NEWEST, false).await;
        assert_eq!(
            begun.unwrap(),
            ClusterVersion::V6,
            "an operator decides the rest"
        );
        node.shutdown().await;
    }
}

pub(super) fn measured(node: u32, step: &str, mib: u64) -> RunEvent {
    RunEvent::AttemptMeasured {
        instance: Instance::new(meson_core::ids::NodeId(node), IterPath::default()),
        attempt: Attempt(1),
        step: step.to_owned(),
        asked_cpus: MilliCpus(1_000),
        asked_mem: meson_core::units::Bytes::from_mib(1_024),
        usage: Usage {
            peak_rss_bytes: mib << 20,
            cpu_ms: 10,
            wall_ms: 20,
            start_ms: None,
            gpu: None,
        },
        end: MeasuredEnd::Succeeded,
    }
}

#[tokio::test]
async fn step_profiles_cover_all_runs_of_a_workflow() {
    let dir = tempfile::tempdir().unwrap();
    let (node, shard, term) = open(dir.path()).await;
    for (id, peaks) in [("w-a", [100, 300]), ("w-b", [200, 400])] {
        assert_eq!(
            propose(&shard, term, &create(id, 1)).await.unwrap(),
            Response::Done
        );
        let run: RunId = id.parse().unwrap();
        let batch = [
            measured(0, "train", peaks[0]),
            measured(1, "check", peaks[1]),
        ];
        assert_eq!(
            propose(&shard, term, &events(&run, 1, &batch))
                .await
                .unwrap(),
            Response::Done
        );
        // A repeated command is counted once.
        assert!(matches!(
            propose(&shard, term, &events(&run, 1, &batch))
                .await
                .unwrap(),
            Response::OutOfSequence { .. }
        ));
    }
    let profiles = reader(&shard).await.profiles("w", None).unwrap();
    let steps: Vec<&str> = profiles.iter().map(|(step, _)| step.as_str()).collect();
    assert_eq!(steps, ["check", "train"]);
    let train = profiles[1].1.samples();
    assert_eq!(train.count(), 2);
    assert_eq!(
        (train.memory.min(), train.memory.max()),
        (100 << 20, 200 << 20)
    );
    assert_eq!(profiles[1].1.last_at, Timestamp(9));
    assert!(
        reader(&shard)
            .await
            .profiles("other", None)
            .unwrap()
            .is_empty()
    );
    node.shutdown().await;
}
