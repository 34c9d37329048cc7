//! Tests of the requests of a dynamic function.

use std::sync::Arc;

use meson_core::definition::{Callee, NodeKind};
use meson_core::ids::{Attempt, NodeId};
use meson_core::run::calls::{CallResult, page, with_callees};
use meson_core::run::journal::{Call, CallId, Entry, Journal, Request, Turn};
use meson_core::run::{
    FailureClass, Input, Outcome, Plan, Record, RecordKey, RecordsMut, Rejected, RunEvent,
    RunState, journal, limits,
};
use meson_core::units::Timestamp;
use serde_json::json;

use crate::flow::{Flow, all, seq, step};
use crate::pausing::{pause, resume};
use crate::world::World;

const FUNCTION: &str = "workflow";

fn function(name: &str) -> Flow {
    step(name).with(|it| it.dynamic = Some(meson_core::definition::Dynamic::default()))
}

fn callee(flow: Flow, result: &str) -> Callee {
    Callee {
        format: meson_core::definition::FORMAT,
        key: result.to_owned(),
        nodes: flow.define().nodes,
        result: result.to_owned(),
    }
}

fn define(number: u32, name: &str) -> Request {
    Request::Define {
        number,
        callee: callee(step(name), name),
    }
}

fn start_with(number: u32, id: CallId, is_guarded: bool, argument: &str) -> Request {
    let call = Call {
        id,
        position: number,
        fingerprint: String::new(),
        place: String::new(),
        is_in_handler: false,
        releases: Vec::new(),
        is_guarded,
    };
    Request::Start {
        number,
        call,
        arguments: [("value".to_owned(), json!(argument))].into(),
    }
}

fn start(number: u32) -> Request {
    start_with(number, CallId(0, number), false, "")
}

/// Sends a request of an attempt, and extends the plan as the engine does.
fn send_as(
    world: &mut World,
    place: &str,
    attempt: u32,
    request: Request,
) -> Result<Vec<RunEvent>, Rejected> {
    let events = world.try_feed(Input::Dynamic {
        instance: world.instance(place),
        attempt: Attempt(attempt),
        request: Box::new(request),
    })?;
    let definition = with_callees(world.plan.definition(), &world.records).unwrap();
    world.plan = Plan::new(Arc::new(definition)).unwrap();
    Ok(events)
}

/// Returns whether a request of the function changes the run.
fn send(world: &mut World, attempt: u32, request: Request) -> bool {
    !send_as(world, FUNCTION, attempt, request)
        .unwrap()
        .is_empty()
}

fn refusal(world: &mut World, request: Request) -> String {
    send_as(world, FUNCTION, 1, request)
        .unwrap_err()
        .to_string()
}

fn suspend(world: &mut World, until: Option<CallId>) -> bool {
    let seen = journal(&world.records).entries;
    send(
        world,
        1,
        Request::Suspend {
            seen,
            until,
            timer: None,
        },
    )
}

fn attempts(world: &World) -> u32 {
    world
        .step_record(&world.instance(FUNCTION))
        .unwrap()
        .attempt
        .0
}

/// Returns a run whose function has called `fit`.
fn calling(is_guarded: bool) -> World {
    let mut world = World::begin(all([function(FUNCTION)]).define());
    world.run_on(FUNCTION);
    assert!(send(&mut world, 1, define(0, "fit")));
    assert!(send(
        &mut world,
        1,
        start_with(0, CallId(0, 0), is_guarded, "")
    ));
    world.run_on("fit:0");
    world
}

fn cancel(world: &mut World, is_forced: bool) {
    let (reason, live) = (String::new(), world.live_names());
    world.feed(if is_forced {
        Input::ForceCancel { reason }
    } else {
        Input::Cancel { reason }
    });
    let (attempt, next) = (attempts(world), journal(&world.records).calls);
    assert!(!send(world, attempt, start(next)));
    for place in live {
        world.end(&place, Outcome::Killed);
    }
}

#[test]
fn repeated_and_stale_requests_change_nothing() {
    let mut world = calling(false);
    for request in [
        define(0, "fit"),
        start(0),
        start(2),
        Request::Suspend {
            seen: 1,
            until: None,
            timer: None,
        },
    ] {
        assert!(!send(&mut world, 1, request));
    }
    world.fail(FUNCTION, FailureClass::Infrastructure);
    assert!(!send(&mut world, 1, start(1)));
    world.fire(FUNCTION);
    assert!(!suspend(&mut world, None));
    for request in [define(1, "score"), start(1)] {
        assert!(!send(&mut world, 1, request.clone()));
        assert!(send(&mut world, 2, request));
    }
    assert_eq!(world.live_names(), [FUNCTION, "fit:0", "fit:1"]);
    assert_eq!(world.replayed(), world.records);
}

#[test]
fn suspension_lasts_until_its_call_and_the_pause_end() {
    let mut world = calling(false);
    assert!(send(&mut world, 1, start(1)));
    assert!(suspend(&mut world, Some(CallId(0, 0))));
    assert!(!send(&mut world, 1, start(2)));
    world.succeed(FUNCTION);
    world.succeed("fit:1");
    assert_eq!(
        world.step_record(&world.instance(FUNCTION)).unwrap().timer,
        None
    );
    world.feed(pause());
    world.succeed("fit:0");
    world.fire(FUNCTION);
    assert_eq!(attempts(&world), 1);
    world.feed(resume());
    world.fire(FUNCTION);
    assert_eq!(attempts(&world), 2);
    world.succeed(FUNCTION);
    assert_eq!(world.state(), RunState::Succeeded);
    assert_eq!(world.replayed(), world.records);
}

#[test]
fn call_that_ends_before_the_exit_wakes_the_function() {
    let mut world = calling(false);
    assert!(suspend(&mut world, None));
    world.succeed_with("fit:0", json!(7));
    assert!(page(&world.plan, &world.records, Attempt(1), 0).is_suspended);
    world.succeed(FUNCTION);
    world.fire(FUNCTION);
    assert_eq!(attempts(&world), 2);
    let news = page(&world.plan, &world.records, Attempt(2), 2);
    assert!(!news.is_suspended);
    assert_eq!(
        news.entries[0].1,
        Some(CallResult::Outputs(json!({ "out": 7 })))
    );
}

#[test]
fn function_without_an_active_call_is_not_suspended() {
    let mut world = calling(false);
    world.succeed("fit:0");
    assert!(!suspend(&mut world, None));
}

#[test]
fn guarded_function_cleans_up_after_a_cancellation() {
    for is_interrupted in [false, true] {
        let mut world = calling(true);
        cancel(&mut world, false);
        assert_eq!(
            page(&world.plan, &world.records, Attempt(2), 2).entries,
            [(Entry::Cancelled, None)]
        );
        assert!(send(&mut world, 2, start(1)));
        assert_eq!(world.live_names(), [FUNCTION, "fit:1"]);
        if is_interrupted {
            cancel(&mut world, true);
        } else {
            world.succeed("fit:1");
            world.succeed(FUNCTION);
        }
        assert_eq!((world.state(), attempts(&world)), (RunState::Cancelled, 2));
    }
}

#[test]
fn forced_or_unguarded_cancellation_does_not_unwind() {
    for (is_guarded, is_forced) in [(true, true), (false, false)] {
        let mut world = calling(is_guarded);
        cancel(&mut world, is_forced);
        assert_eq!((world.state(), attempts(&world)), (RunState::Cancelled, 1));
    }
}

#[test]
fn refusals_name_their_limit() {
    let mut world = calling(false);
    let large = start_with(1, CallId(0, 1), false, &"x".repeat(limits::ARGUMENTS_BYTES));
    assert!(refusal(&mut world, large).contains("limit of 524288"));
    let full = Journal {
        calls: limits::CALLS,
        callees: limits::CALLEES,
        ..journal(&world.records)
    };
    world
        .records
        .put(RecordKey::Journal, Record::Journal(Box::new(full)));
    assert!(refusal(&mut world, start(limits::CALLS)).contains("100000 calls"));
    assert!(refusal(&mut world, define(limits::CALLEES, "score")).contains("1000 different steps"));
}

#[test]
fn calls_with_a_wrong_id_or_sender_are_refused() {
    let mut world = calling(false);
    for id in [
        CallId(0, 0),
        CallId(0, 2),
        CallId(0, u32::MAX),
        CallId(1, 0),
        CallId(u32::MAX, 0),
    ] {
        assert!(
            refusal(&mut world, start_with(1, id, false, "")).contains("its callee"),
            "{id:?}"
        );
    }
    assert!(send_as(&mut world, "fit:0", 1, start(1)).is_err());
}

#[test]
fn malformed_callees_are_refused() {
    let good = callee(seq([step("score")]), "score");
    let mut malformed = vec![
        Callee {
            nodes: Vec::new(),
            ..good.clone()
        },
        callee(step("fit"), "fit"),
        callee(step("score"), "fit"),
        callee(step("score"), "absent"),
        callee(step("score").shell("echo ${{ absent.out }}"), "score"),
        callee(all([function("score")]), "score"),
    ];
    for children in [
        vec![],
        vec![0],
        vec![1, 0],
        vec![1, 1],
        vec![2],
        vec![1, u32::MAX],
    ] {
        let mut bad = good.clone();
        bad.nodes[0].kind = NodeKind::Sequence(children.into_iter().map(NodeId).collect());
        malformed.push(bad);
    }
    for (node, parent) in [
        (0_usize, Some(0)),
        (0, Some(1)),
        (1, None),
        (1, Some(1)),
        (1, Some(u32::MAX)),
    ] {
        let mut bad = good.clone();
        bad.nodes[node].parent = parent.map(NodeId);
        malformed.push(bad);
    }
    let mut world = calling(false);
    for callee in malformed {
        let request = Request::Define { number: 1, callee };
        let answer = send_as(&mut world, FUNCTION, 1, request.clone());
        assert!(matches!(answer, Err(Rejected::Call { .. })), "{request:?}");
    }
    assert!(send(
        &mut world,
        1,
        Request::Define {
            number: 1,
            callee: good
        }
    ));
}

fn cancelling(number: u32, id: CallId) -> Request {
    let turn = Turn {
        moments: Vec::new(),
        cancelled: vec![(id.1, Some(id))],
    };
    Request::Turn { number, turn }
}

fn ended_calls(world: &World) -> Vec<CallId> {
    let entries = page(&world.plan, &world.records, Attempt(1), 0).entries;
    let ended = entries.iter().filter_map(|it| match it.0 {
        Entry::Ended { id, .. } => Some(id),
        _ => None,
    });
    ended.collect()
}

#[test]
fn cancelled_call_ends_once_in_each_phase() {
    let mut world = calling(false);
    let callee = callee(seq([step("a"), step("b")]), "b");
    assert!(send(&mut world, 1, Request::Define { number: 1, callee }));
    let ids = [CallId(0, 1), CallId(1, 0), CallId(0, 0)];
    let starts = Request::Group(vec![start(1), start_with(2, ids[1], false, "")]);
    assert!(send(&mut world, 1, starts.clone()) && !send(&mut world, 1, starts));
    world.fail("fit:1", FailureClass::Infrastructure);
    for (number, id) in (0..).zip([ids, ids].concat()) {
        assert!(send(&mut world, 1, cancelling(number, id)));
        assert!(!send(&mut world, 1, cancelling(number, id)));
    }
    assert_eq!(ended_calls(&world), ids[..2]);
    world.end("fit:0", Outcome::Killed);
    world.succeed("a:0");
    assert_eq!(ended_calls(&world), ids);
    world.succeed(FUNCTION);
    assert_eq!(world.state(), RunState::Succeeded);
    assert_eq!(world.replayed(), world.records);
}

#[test]
fn timer_wakes_a_function_without_a_call() {
    let mut world = calling(false);
    world.succeed("fit:0");
    let (seen, timer) = (journal(&world.records).entries, Some(Timestamp(1 << 42)));
    assert!(send(
        &mut world,
        1,
        Request::Suspend {
            seen,
            until: None,
            timer
        }
    ));
    world.succeed(FUNCTION);
    let record = world.step_record(&world.instance(FUNCTION)).unwrap();
    assert_eq!((record.timer, attempts(&world)), (timer, 1));
    world.fire(FUNCTION);
    assert_eq!(attempts(&world), 2);
}

#[test]
fn run_keeps_its_first_different_warnings() {
    let mut world = calling(false);
    for number in 0..100 {
        send_as(
            &mut world,
            "fit:0",
            1,
            Request::Warn(format!("\x1b{}", number / 2)),
        )
        .unwrap();
    }
    let expected = Vec::from_iter((0..limits::WARNINGS).map(|it| format!(" {it}")));
    assert_eq!(journal(&world.records).warnings, expected);
}
