//! The commands that a release records.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use meson_consensus::{FolderId, Member, NodeId};
use meson_core::automation::news::{News, NewsEvent, Source};
use meson_core::automation::outbox::{Occasion, Start, Starts};
use meson_core::automation::triggers::Cause;
use meson_core::expression::ArtifactRef;
use meson_core::ids::{self, Attempt, Instance, IterPath};
use meson_core::resources::MilliCpus;
use meson_core::run::journal::{self, Call, CallId, Entry, StoredCallee, Suspension};
use meson_core::run::record::{
    GroupProgress, ItemsList, KillReason, LoopProgress, PartialRetry, Todo, Work,
};
use meson_core::run::{
    Failure, FailureCause, FailureClass, LateReport, Origin, Pause, Reads, Reuse, RunEvent,
    RunHeader, RunState, SavedFolder, Selection, StepCode, StepState, TaskPlacement, Training,
};
use meson_core::search::{Course, Score};
use meson_core::sizing::{GpuUsage, MeasuredEnd, SizedRequest, SizingReason, Usage, UsageSummary};
use meson_core::trigger::Trigger;
use meson_core::units::{self, Timestamp};
use meson_core::version::ClusterVersion;
use meson_protocol::api::{Identity, Role, ShapePlaces, ShapePool, ShapeProgress};
use serde_json::json;

use crate::foundation::layout::Layout;
use crate::foundation::places::{PlaceChange, PlaceMove, Places};
use crate::foundation::topology::{self, Repair, Topology};
use crate::machine::{
    ArtifactEntry, Change, Command, Deletion, Generation, OwnedArtifact, Stuck, TokenRecord,
    digest_of, encode, keys,
};

/// Returns at least one command of each type, and one event of each type, with all fields.
pub(super) fn samples() -> Vec<Command> {
    let header = |id: &str| {
        Box::new(RunHeader {
            context: None,
            id: id.parse().unwrap(),
            workflow: "recommend".to_owned(),
            definition: digest_of(b"{}"),
            bundle: Some(digest_of(b"hello world")),
            params: BTreeMap::from([("date".to_owned(), json!({"day": 17, "rate": 0.5}))]).into(),
            owner: "ranking".into(),
            force: true,
            created_at: Timestamp(1_000),
            parent: Some("daily-1.recommend.1".to_owned()),
            learned: BTreeMap::from([(
                "train".to_owned(),
                UsageSummary {
                    samples: 30,
                    mem_p95: units::Bytes(1 << 30),
                    mem_max: units::Bytes(2 << 30),
                    cpus_p95: MilliCpus(1_500),
                    ..UsageSummary::default()
                },
            )]),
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
    };
    let create = |id: &str| Command::CreateRun {
        header: header(id),
        definition: Bytes::from_static(b"{}"),
        indexed: false,
        generation: None,
    };
    let append = |id: &str, first_seq: u64, events: &[RunEvent]| Command::RunEvents {
        run: id.parse().unwrap(),
        first_seq,
        at: Timestamp(2_000 + first_seq),
        events: events
            .iter()
            .map(|event| event.encode().unwrap().into())
            .collect(),
    };
    let piece = |index: u32, piece: &'static [u8]| Command::PutBundlePiece {
        digest: digest_of(b"hello world"),
        bytes: 11,
        pieces: 2,
        index,
        piece: Bytes::from_static(piece),
    };
    let (began, ended) = (beginning(), end());
    let first_end = 1 + u64::try_from(began.len()).unwrap();
    let artifact = |id, announced| Command::PutArtifact(Box::new(artifact_entry(id, announced)));
    let registered = |id: &str| Command::CreateRun {
        header: Box::new(RunHeader {
            retention: Some(units::Duration::from_secs(3_600)),
            version: Some(2),
            tags: BTreeMap::from([("team".to_owned(), "ads".to_owned())]),
            scheduled_at: Some(Timestamp(900)),
            due_at: Some(Timestamp(9_000)),
            started_by: Some("schedule".to_owned()),
            max_runs: Some(1),
            breakpoints: vec![ids::NodeId(3)],
            dates_children: true,
            signals_before: BTreeMap::from([(0, 900)]),
            ..*header(id)
        }),
        definition: Bytes::from_static(b"{}"),
        indexed: true,
        generation: None,
    };
    let continued = |id: &str, generation: usize| Command::CreateRun {
        header: Box::new(RunHeader {
            from: Some(Box::new(origin())),
            code: BTreeMap::from([("train.py:train".to_owned(), step_code())]),
            ..*header(id)
        }),
        definition: Bytes::from_static(b"{}"),
        indexed: true,
        generation: Some(generation),
    };
    let refused = |id: &str| Command::CreateRun {
        header: Box::new(RunHeader {
            flags: [("lr".to_owned(), "0.1".to_owned())].into(),
            refusal: Some(Box::new(meson_core::run::record::Refusal {
                reason: "secret \"db\" does not exist".to_owned(),
                is_final: true,
            })),
            ..*header(id)
        }),
        definition: Bytes::from_static(b"{}"),
        indexed: true,
        generation: None,
    };
    let run_ended = [RunEvent::RunEnded {
        state: RunState::Succeeded,
        error: None,
        at: Timestamp(3_000),
    }];
    let mut commands = vec![
        // The upgrade converts the profile of this run.
        Command::RaiseVersion {
            to: ClusterVersion::V2,
        },
        create("recommend-0"),
        append("recommend-0", 1, &began),
        Command::RaiseVersion {
            to: ClusterVersion::NEWEST,
        },
        Command::RegisterNode {
            node: NodeId::new(1),
            incarnation: "5f1c".to_owned(),
        },
        Command::SetFrameworkId {
            pool: "default".to_owned(),
            id: "meson-1".to_owned(),
            replace: false,
        },
        piece(0, b"hello "),
        piece(1, b"world"),
        create("recommend-1"),
        append("recommend-1", 1, &began),
        append("recommend-1", first_end, &ended),
        create("recommend-2"),
        // This run stays active.
        append("recommend-2", 1, &began),
        append("recommend-2", first_end, &training()),
        artifact("global/2026", false),
        artifact("assigned", false),
        Command::AssignArtifacts {
            items: vec![OwnedArtifact {
                name: "model".to_owned(),
                id: "assigned".to_owned(),
                task: "recommend-1.train.2-17.3".parse().unwrap(),
                owner: "ranking".into(),
            }],
        },
        artifact("announced", true),
        artifact("expired", true),
        registered("recommend-3"),
        append("recommend-3", 1, &run_ended),
        registered("recommend-4"),
        append("recommend-4", 1, &run_ended),
        registered("recommend-5"),
        append("recommend-5", 1, &run_ended),
        change_of_shape(),
        continued("recommend-6", 1),
        append("recommend-6", 1, &began),
        append("recommend-6", first_end, &continuation()),
        // The id of this run is from a former layout, so the run is not created.
        continued("recommend-7", 0),
        create("recommend-8"),
        append("recommend-8", 1, &began),
        append("recommend-8", first_end, &dynamic_calls()),
        create("recommend-9"),
        append("recommend-9", 1, &began),
        append("recommend-9", first_end, &failures()),
        refused("recommend-10"),
    ];
    commands.extend(upkeep());
    commands.push(short_lived_entries());
    commands
}

fn artifact_entry(id: &str, announced: bool) -> ArtifactEntry {
    ArtifactEntry {
        name: "model".to_owned(),
        id: id.to_owned(),
        blob: ArtifactRef {
            name: "model".to_owned(),
            digest: digest_of(b"model"),
            bytes: units::Bytes(5),
            directory: true,
        },
        run: "recommend-1".parse().unwrap(),
        step: "train".to_owned(),
        task: "recommend-1.train.2-17.3".parse().unwrap(),
        outputs: BTreeMap::from([("rmse".to_owned(), json!(0.25))]),
        created_at: Timestamp(4_000),
        announced,
        owner: announced.then(|| "ranking".into()),
        depth: announced.then_some(1),
    }
}

fn origin() -> Origin {
    Origin {
        run: "recommend-1".parse().unwrap(),
        time: Timestamp(900),
        keep_checkpoints: true,
        changed: Some("parameter date".to_owned()),
        repeat: vec!["train".to_owned()],
        reuse: vec!["prepare".to_owned()],
    }
}

fn step_code() -> StepCode {
    StepCode {
        code: BTreeMap::from([("code in train.py".to_owned(), "5f1c".to_owned())]),
        inputs: BTreeMap::from([("rates.csv".to_owned(), "07be".to_owned())]),
        parameters: Some(vec!["date".to_owned()]),
        modules: Some(vec!["train.py".to_owned()]),
    }
}

/// Returns the pools and stores of a cluster that has retired a region.
fn places(retired: &str) -> Places {
    let of = |region: &str| ShapePlaces {
        pools: vec![ShapePool {
            name: format!("{region}-batch"),
            region: region.to_owned(),
        }],
        stores: vec![region.to_owned()],
    };
    Places {
        open: of("us"),
        closed: of(retired),
        retired: BTreeSet::from([retired.to_owned()]),
        digest: digest_of(b"s3://example/meson"),
    }
}

/// Writes a topology whose change and repair are in progress. The recorded cluster has finished both.
fn change_of_shape() -> Command {
    let [repaired, removed, leaving, new] = [1, 2, 3, 4].map(NodeId::new);
    let repair = Repair {
        member: Member {
            folder: FolderId::new(4),
            ..Member::at("127.0.0.1:7071")
        },
        incarnation: "07be".to_owned(),
        reason: "its data folder is empty".to_owned(),
        at: Timestamp(4_500),
        left: BTreeSet::from([0]),
    };
    let retirement = PlaceChange {
        wanted: places("eu"),
        left: vec![
            PlaceMove::Announce("close [store.eu]".to_owned()),
            PlaceMove::Drain {
                closed: vec!["eu-batch".to_owned()],
                writing: vec!["us-batch".to_owned()],
            },
            PlaceMove::Copy("eu".to_owned()),
        ],
        known_at: Some(Timestamp(4_600)),
        unconfine: true,
    };
    let change = topology::Change {
        members: BTreeMap::from([(new, Member::at("127.0.0.1:7171"))]),
        leaving: BTreeSet::from([leaving]),
        layout: Layout::single(1),
        voters: vec![BTreeSet::from([new])],
        leaders: BTreeMap::from([(0, new)]),
        is_creating: true,
        places: Some(Box::new(retirement)),
        progress: ShapeProgress {
            id: 5,
            done: 1,
            moves: 3,
            current: "add node 4".to_owned(),
            problem: Some("node 4 is down".to_owned()),
        },
    };
    let topology = Topology {
        revision: 6,
        leaders: BTreeMap::from([(0, leaving)]),
        removed: BTreeSet::from([removed]),
        change: Some(change),
        finished: 2,
        repairs: BTreeMap::from([(repaired, repair)]),
        places: Box::new(places("ap")),
        ..Topology::of(Layout::single(1))
    };
    Command::Write {
        changes: vec![
            Change::put(Topology::NAME, 0, &topology).unwrap(),
            Change::put(Generation::NAME, 0, &Generation(1)).unwrap(),
        ],
    }
}

fn token_record(name: &str) -> TokenRecord {
    TokenRecord {
        name: name.to_owned(),
        role: Role::Author,
        owners: vec!["ranking".into()],
        digest: Some(digest_of(name.as_bytes())),
        created_at: Timestamp(5_000),
        expires_at: Some(Timestamp(9_000)),
        identity: Some(Identity {
            person: "ada@example.com".to_owned(),
            provider: "company".to_owned(),
            subject: "1815".to_owned(),
        }),
        reads: vec!["ads".into()],
    }
}

/// Writes the entries that a coordinator keeps only for a short time, so that its recorded data lacks them.
fn short_lived_entries() -> Command {
    let time = Timestamp(8_000);
    let occasions = [
        Occasion::Schedule {
            time,
            replaces: Some(Timestamp(7_000)),
        },
        Occasion::Backfill { time },
        Occasion::Event {
            key: "recommend/0/1".to_owned(),
            tags: BTreeMap::from([("team".to_owned(), "ads".to_owned())]),
            values: Some(BTreeMap::from([("rate".to_owned(), json!(0.5))])),
            time: None,
        },
    ];
    let start = |occasion| Start {
        by: "ada".to_owned(),
        occasion,
    };
    let starts = Starts {
        workflow: "recommend".to_owned(),
        version: 2,
        owner: "ranking".into(),
        runs: occasions.map(start).into(),
    };
    let cause = Cause {
        trigger: Trigger::SharedArtifact {
            name: "clicks".to_owned(),
            owner: "ads".into(),
        },
        news: News {
            at: time,
            event: NewsEvent::ArtifactStored {
                name: "clicks".to_owned(),
                id: "monday".to_owned(),
                run: Some("export-1".parse().unwrap()),
            },
            source: Some(Source {
                owner: "ads".into(),
                depth: Some(1),
            }),
        },
    };
    Command::Write {
        changes: vec![
            Change::put("recommend/0/1", 0, &starts).unwrap(),
            Change::put("recommend/0/2", 0, &cause).unwrap(),
            Change::put("ada", 0, &token_record("ada")).unwrap(),
            // The type of this table is private. It wraps an artifact.
            Change {
                key: format!("{}recommend-1/4000/train/model", keys::NEW_ARTIFACTS),
                revision: 0,
                value: Some(encode(&artifact_entry("waiting", true)).unwrap().into()),
            },
        ],
    }
}

/// Commands for tokens, entries, stuck runs and retention.
fn upkeep() -> Vec<Command> {
    let token = |name: &str| Command::PutToken(Box::new(token_record(name)));
    let change = |key: &str, revision: u64, value: Option<&'static [u8]>| Change {
        key: key.to_owned(),
        revision,
        value: value.map(Bytes::from_static),
    };
    let ended = |run: &str| Deletion::Run {
        run: run.parse().unwrap(),
        ended_at: Timestamp(3_000),
    };
    let idle = ["used", "idle", "deleted"].map(|it| digest_of(it.as_bytes()));
    vec![
        token("kept"),
        token("revoked"),
        Command::RemoveToken {
            name: "revoked".to_owned(),
        },
        Command::MarkStuck {
            run: "recommend-2".parse().unwrap(),
            stuck: Some(Stuck {
                reason: "the actor has crashed".to_owned(),
                at: Timestamp(5_000),
                release: "0.2.0".to_owned(),
            }),
        },
        Command::Write {
            changes: vec![
                change("limit/kept", 0, Some(b"one")),
                change("limit/deleted", 0, Some(b"two")),
                change("news", 0, Some(b"three")),
            ],
        },
        Command::Write {
            changes: vec![change("limit/deleted", 1, None)],
        },
        // A conflict.
        Command::Write {
            changes: vec![change("limit/kept", 0, None)],
        },
        Command::MarkIdle {
            at: Timestamp(6_000),
            idle: idle.to_vec(),
            used: Vec::new(),
        },
        Command::MarkIdle {
            at: Timestamp(7_000),
            idle: vec![idle[1].clone()],
            used: vec![idle[0].clone()],
        },
        Command::Delete {
            items: vec![
                ended("recommend-4"),
                ended("recommend-5"),
                Deletion::RunMark {
                    run: "recommend-5".parse().unwrap(),
                },
                Deletion::Artifact {
                    owner: Some("ranking".into()),
                    name: "model".to_owned(),
                    id: "expired".to_owned(),
                    created_at: Timestamp(4_000),
                },
                Deletion::Idle {
                    digest: idle[2].clone(),
                },
                Deletion::Profiles {
                    before: Timestamp(0),
                },
            ],
            keys: 1_000,
        },
    ]
}

fn at(node: u32, path: &[u32]) -> Instance {
    Instance {
        node: ids::NodeId(node),
        path: IterPath(path.into()),
    }
}

/// Events of a run that stays active.
fn beginning() -> Vec<RunEvent> {
    let now = Timestamp(2_000);
    let (root, each) = (at(0, &[]), at(1, &[]));
    let (first, second) = (at(3, &[0]), at(3, &[1]));
    let seat = |number: u32| TaskPlacement {
        agent: format!("agent-{number}").into(),
        host: format!("host-{number}"),
    };
    let started = |instance: &Instance, attempt: u32| RunEvent::AttemptStarted {
        instance: instance.clone(),
        attempt: Attempt(attempt),
        at: now,
    };
    let mut events = vec![RunEvent::RunStarted { at: now }];
    for (instance, group) in [
        (root.clone(), GroupProgress::Sequence),
        (
            each.clone(),
            GroupProgress::ForEach(LoopProgress {
                total: Some(3),
                ..LoopProgress::default()
            }),
        ),
        (
            at(2, &[0]),
            GroupProgress::Parallel {
                succeeded: 0,
                failed: 0,
            },
        ),
        (at(4, &[0]), GroupProgress::When { taken: Some(true) }),
        (at(5, &[0]), GroupProgress::Repeat { round: 0, base: 0 }),
    ] {
        events.push(RunEvent::Entered { instance, group });
    }
    events.extend([
        RunEvent::ItemsListed {
            instance: each.clone(),
            lists: vec![ItemsList {
                len: 3,
                chunk: 1,
                starts: vec![0, 2],
            }],
        },
        RunEvent::ItemsStored {
            instance: each.clone(),
            chunk: 1,
            values: vec![json!("nl"), json!({"region": "de", "weight": 1.5})],
        },
        RunEvent::LoopMoved {
            instance: each,
            progress: LoopProgress {
                total: Some(3),
                next: 2,
                running: 2,
                succeeded: 0,
                failed: 0,
            },
        },
        RunEvent::StepReady {
            instance: first.clone(),
            at: now,
        },
        started(&first, 1),
        RunEvent::AttemptSized {
            instance: first.clone(),
            attempt: Attempt(1),
            asked: SizedRequest {
                cpus: MilliCpus(500),
                mem: units::Bytes(1 << 30),
                why: SizingReason::EarlierRuns { samples: 30 },
            },
        },
        RunEvent::AttemptRequested {
            instance: first.clone(),
            attempt: Attempt(1),
            at: now,
        },
        RunEvent::AttemptPoolChanged {
            instance: first.clone(),
            attempt: Attempt(1),
            from: "eu".to_owned(),
            to: "us".to_owned(),
            reason: "the pool is unreachable".to_owned(),
            at: now,
        },
        RunEvent::AttemptLaunching {
            instance: first.clone(),
            attempt: Attempt(1),
            pool: "us".to_owned(),
            agent: "agent-1".into(),
            host: "host-1".to_owned(),
            mates: vec![seat(2), seat(3)],
            at: now,
        },
        RunEvent::AttemptRunning {
            instance: first.clone(),
            attempt: Attempt(1),
            url: Some("http://host-1:4040".to_owned()),
            timer: Some(Timestamp(9_000)),
            at: now,
        },
        RunEvent::AttemptUnreachable {
            instance: first.clone(),
            attempt: Attempt(1),
            reason: Some("the pool is unreachable".to_owned()),
            timer: Some(Timestamp(9_000)),
            at: now,
        },
        RunEvent::TimerMoved {
            instance: first.clone(),
            attempt: Attempt(1),
            timer: Timestamp(9_500),
        },
        RunEvent::KillRequested {
            instance: first,
            attempt: Attempt(1),
            reason: KillReason::Timeout,
            at: now,
        },
        RunEvent::StepReady {
            instance: second.clone(),
            at: now,
        },
        started(&second, 1),
        RunEvent::AttemptMeasured {
            instance: second.clone(),
            attempt: Attempt(1),
            step: "train".to_owned(),
            asked_cpus: MilliCpus(1_000),
            asked_mem: units::Bytes(1 << 30),
            usage: Usage {
                peak_rss_bytes: 700 << 20,
                cpu_ms: 1_200,
                wall_ms: 2_000,
                start_ms: None,
                gpu: None,
            },
            end: MeasuredEnd::Succeeded,
        },
        RunEvent::AttemptFailed {
            instance: second.clone(),
            attempt: Attempt(1),
            failure: Failure {
                class: FailureClass::Infrastructure,
                message: "the agent is gone".to_owned(),
                retryable: true,
                cause: None,
            },
            given_up: true,
            retry_at: Timestamp(9_000),
            at: now,
        },
        RunEvent::TodoSet {
            instance: root,
            todo: Todo {
                generation: 0,
                work: Work::Kill {
                    reason: KillReason::OtherBranchWon,
                    spare: Some(ids::NodeId(7)),
                    after: Some(second),
                },
            },
        },
        RunEvent::CancelRequested {
            reason: "not needed".to_owned(),
            at: now,
        },
    ]);
    events
}

/// Events of checkpoints, trials, GPUs and graphs. They follow [`beginning`].
fn training() -> Vec<RunEvent> {
    let (first, second) = (at(3, &[0]), at(3, &[1]));
    let saved = |instance: &Instance, number: u32, rank: u32| RunEvent::CheckpointSaved {
        instance: instance.clone(),
        attempt: Attempt(1),
        number,
        rank,
        tasks: 2,
        folder: SavedFolder {
            hash: format!("{number:032}{rank:032}"),
            bytes: units::Bytes(2_048),
        },
        at: Timestamp(2_500),
    };
    let scored = |score: f64| RunEvent::TrialScored {
        instance: first.clone(),
        score: Score(score),
    };
    vec![
        saved(&first, 1, 0),
        saved(&first, 1, 1),
        // This checkpoint stays incomplete.
        saved(&first, 2, 1),
        scored(0.25),
        RunEvent::RungReached {
            instance: first.clone(),
        },
        scored(f64::NAN),
        RunEvent::TrialPaused {
            instance: first.clone(),
        },
        // A complete checkpoint resets the count of infrastructure failures.
        saved(&second, 1, 0),
        saved(&second, 1, 1),
        RunEvent::TrainingReset { instance: second },
        RunEvent::AttemptMeasured {
            instance: first.clone(),
            attempt: Attempt(1),
            step: "train".to_owned(),
            asked_cpus: MilliCpus(500),
            asked_mem: units::Bytes(1 << 30),
            usage: Usage {
                peak_rss_bytes: 600 << 20,
                cpu_ms: 900,
                wall_ms: 3_000,
                start_ms: Some(400),
                gpu: Some(GpuUsage {
                    busy_percent: 80,
                    peak_bytes: 6 << 30,
                }),
            },
            end: MeasuredEnd::Succeeded,
        },
        RunEvent::GraphMoved {
            instance: at(2, &[0]),
            succeeded: 1,
            failed: 1,
            next: vec![
                (ids::NodeId(8), 1, None),
                (ids::NodeId(9), 2, Some(ids::NodeId(3))),
            ],
        },
    ]
}

/// Events of a continued run, of a worker and of a forced cancellation. They follow [`beginning`].
fn continuation() -> Vec<RunEvent> {
    let (first, second, now) = (at(3, &[0]), at(3, &[1]), Timestamp(2_500));
    let course = Course {
        epochs: 3,
        step: Some(300),
        rungs: BTreeMap::from([(0, 100)]),
        logs_late: true,
    };
    vec![
        RunEvent::ResultSearched {
            instance: first.clone(),
            reuse: Reuse::Called(origin()),
        },
        RunEvent::TrialAdvanced {
            instance: first,
            course: course.clone(),
        },
        RunEvent::ResultSearched {
            instance: second.clone(),
            reuse: Reuse::Checkpoint {
                run: "recommend-1".to_owned(),
                number: 3,
            },
        },
        RunEvent::TrainingTakenOver {
            instance: second.clone(),
            training: Box::new(Training {
                checkpoints: 3,
                saved_at: Some(Timestamp(950)),
                score: Some(Score(0.25)),
                rungs: vec![Score(0.5)],
                course: Some(course),
                ..Training::default()
            }),
            folders: vec![SavedFolder {
                hash: "3".repeat(64),
                bytes: units::Bytes(2_048),
            }],
        },
        RunEvent::AttemptStarted {
            instance: second.clone(),
            attempt: Attempt(2),
            at: now,
        },
        RunEvent::AttemptLaunching {
            instance: second.clone(),
            attempt: Attempt(2),
            pool: "us".to_owned(),
            agent: "agent-1/recommend-6.train.0.1".into(),
            host: "host-1".to_owned(),
            mates: Vec::new(),
            at: now,
        },
        RunEvent::Observed {
            instance: second.clone(),
            reads: Some(Box::new(Reads {
                parameters: ["DATE".to_owned()].into(),
                shell: "9c0f".to_owned(),
                packages: [("/site-packages/six.py".to_owned(), "7 1.5".to_owned())].into(),
                outside: [("/data/".to_owned(), "41d2".to_owned())].into(),
                written: ["/data/model".to_owned()].into(),
                touched: ["/data/log".to_owned()].into(),
                changed: [("/\0a71c/\0e4f2".to_owned(), "58b0".to_owned())].into(),
                extent: meson_core::run::reads::Extent::Partial,
                ..Reads::unknown()
            })),
        },
        RunEvent::ResultSearched {
            instance: second.clone(),
            reuse: Reuse::Files("recommend-1".to_owned()),
        },
        RunEvent::FilesGiven {
            instance: second.clone(),
            folder: Some(SavedFolder {
                hash: "5".repeat(64),
                bytes: units::Bytes(2_048),
            }),
        },
        RunEvent::FilesLeft {
            instance: second.clone(),
            attempt: Attempt(2),
            folder: SavedFolder {
                hash: "4".repeat(64),
                bytes: units::Bytes(1_024),
            },
        },
        RunEvent::ResultsOutdated {
            steps: vec![(second.node, "package six changed".to_owned())],
        },
        RunEvent::AttemptReturned {
            instance: second,
            attempt: Attempt(2),
            at: now,
        },
        RunEvent::CancelForced { at: now },
    ]
}

/// Events of a dynamic function and of its calls. They follow [`beginning`].
fn dynamic_calls() -> Vec<RunEvent> {
    let (function, id, attempt) = (at(3, &[0]), CallId(0, 1), Attempt(1));
    let changed = |instance: Instance, change: journal::Change| RunEvent::Dynamic {
        instance,
        change: Box::new(change),
    };
    let appended = |entry: Entry| changed(function.clone(), journal::Change::Appended(entry));
    let raised = |iteration: u32, cause: journal::Cause| {
        changed(
            at(3, &[iteration]),
            journal::Change::Raised { attempt, cause },
        )
    };
    let added = journal::Change::CalleeAdded {
        callee: StoredCallee {
            nodes: "[]".to_owned(),
            result: ids::NodeId(3),
        },
        digest: "5f1c".to_owned(),
    };
    let started = Entry::Started(Call {
        id,
        position: 2,
        fingerprint: "07be".to_owned(),
        place: "train.py:17".to_owned(),
        is_in_handler: true,
        releases: vec![CallId(0, 0)],
        is_guarded: true,
    });
    let suspension = Suspension {
        attempt,
        until: Some(id),
        is_over: false,
        timer: Some(Timestamp(9_000)),
    };
    vec![
        changed(function.clone(), added),
        appended(Entry::Defined {
            key: "c4d2".to_owned(),
            steps: vec!["train".to_owned()],
        }),
        appended(started.clone()),
        raised(1, journal::Cause::Exception("ValueError".to_owned())),
        raised(2, journal::Cause::OutOfMemory),
        raised(3, journal::Cause::Timeout),
        appended(Entry::Ended {
            id,
            has_succeeded: false,
            at: Some(Timestamp(2_400)),
        }),
        appended(Entry::Retried {
            from: Some("train".to_owned()),
            reuse: vec!["load".to_owned()],
        }),
        appended(started),
        appended(Entry::Turn(journal::Turn {
            moments: vec![[0, 3, 2_450, -1]],
            cancelled: vec![(2, Some(id))],
        })),
        changed(
            function.clone(),
            journal::Change::Warned("a seed".to_owned()),
        ),
        appended(Entry::Cancelled),
        changed(function.clone(), journal::Change::Suspension(suspension)),
        RunEvent::AttemptSuspended {
            instance: function.clone(),
            attempt,
            at: Timestamp(2_500),
        },
    ]
}

/// Events of attempts that fail, one for each cause. They follow [`beginning`].
fn failures() -> Vec<RunEvent> {
    let (instance, now) = (at(3, &[1]), Timestamp(2_500));
    let causes = [
        FailureCause::Exit(3),
        FailureCause::Signal(9),
        FailureCause::Preempted(Box::new("recommend-1.train.2-17.3".parse().unwrap())),
        FailureCause::NotStarted,
        FailureCause::ChildRun("recommend-1".parse().unwrap()),
    ];
    let mut events = Vec::new();
    for (attempt, cause) in (2..).map(Attempt).zip(causes) {
        events.push(RunEvent::AttemptStarted {
            instance: instance.clone(),
            attempt,
            at: now,
        });
        events.push(RunEvent::AttemptFailed {
            instance: instance.clone(),
            attempt,
            failure: Failure {
                class: FailureClass::Step,
                message: "the attempt has failed".to_owned(),
                retryable: true,
                cause: Some(cause),
            },
            given_up: false,
            retry_at: Timestamp(9_000),
            at: now,
        });
    }
    events
}

/// Events that end the run and retry it.
fn end() -> Vec<RunEvent> {
    let now = Timestamp(3_000);
    let (root, second) = (at(0, &[]), at(3, &[1]));
    let mut selection = Selection {
        of: at(1, &[]),
        iterations: Default::default(),
        continues: true,
    };
    selection.iterations.insert(1);
    vec![
        RunEvent::TodoDone { instance: root },
        RunEvent::AttemptStarted {
            instance: second.clone(),
            attempt: Attempt(2),
            at: now,
        },
        RunEvent::LateUpdate {
            instance: second.clone(),
            attempt: Attempt(1),
            update: LateReport::Succeeded,
            at: now,
        },
        RunEvent::StepEnded {
            instance: second,
            state: StepState::Succeeded,
            failure: None,
            outputs: BTreeMap::from([("rmse".to_owned(), json!(0.25))]),
            at: now,
        },
        RunEvent::StepEnded {
            instance: at(3, &[0]),
            state: StepState::TimedOut,
            failure: Some(Failure {
                class: FailureClass::Timeout,
                message: "it ran for more than 5m".to_owned(),
                retryable: false,
                cause: Some(FailureCause::Other),
            }),
            outputs: BTreeMap::new(),
            at: now,
        },
        RunEvent::BranchEnded {
            instance: at(2, &[0]),
            succeeded: 1,
            failed: 0,
        },
        RunEvent::RoundStarted {
            instance: at(5, &[0]),
            round: 1,
            base: 0,
            recount: vec![ids::NodeId(6)],
        },
        RunEvent::GroupEnded {
            instance: at(4, &[0]),
            error: Some("step train failed".into()),
        },
        RunEvent::FlowEnded {
            error: Some("step train failed".to_owned()),
        },
        RunEvent::RunEnded {
            state: RunState::Failed,
            error: Some("step train failed".to_owned()),
            at: now,
        },
        RunEvent::Retried {
            from: Some(ids::NodeId(3)),
            fresh: vec![ids::NodeId(3)],
            reopened: vec![ids::NodeId(0), ids::NodeId(1)],
            only: None,
            at: now,
        },
        RunEvent::Retried {
            from: None,
            fresh: Vec::new(),
            reopened: vec![ids::NodeId(0), ids::NodeId(1)],
            only: Some(Box::new(PartialRetry {
                generation: 2,
                selection,
                fresh: vec![ids::NodeId(3)],
                reopened: vec![ids::NodeId(2)],
            })),
            at: now,
        },
        RunEvent::KillRequested {
            instance: at(3, &[0]),
            attempt: Attempt(1),
            reason: KillReason::Withdrawn,
            at: now,
        },
        RunEvent::ReportWritten {
            instance: at(3, &[0]),
            attempt: Attempt(1),
        },
        RunEvent::Paused {
            pause: Pause {
                by: "ada".to_owned(),
                note: "check the data".to_owned(),
                at: now,
            },
            breakpoint: Some(ids::NodeId(3)),
        },
        RunEvent::StepHeld {
            instance: at(3, &[0]),
            at: now,
        },
        RunEvent::ResultSearched {
            instance: at(3, &[0]),
            reuse: Reuse::changed(vec!["input ratings".to_owned()]),
        },
        RunEvent::SkipRequested {
            instance: at(3, &[0]),
            by: "ada".into(),
            at: now,
        },
        RunEvent::Resumed {
            by: "ada".to_owned(),
            at: now,
        },
    ]
}
