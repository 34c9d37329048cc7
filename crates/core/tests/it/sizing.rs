//! Tests of requests that follow measured usage, and of attempts that run out of memory.

use meson_core::ids::Attempt;
use meson_core::run::{
    Failure, FailureClass, Input, Outcome, Record, RecordKey, Records, RunEvent, RunState,
    StepState, view,
};
use meson_core::sizing::{LEARN_FIRST, Samples, SizingReason, Usage, UsageSummary};
use meson_core::units::{Bytes, Timestamp};
use serde_json::json;

use crate::flow::{Flow, each, numbers, step};
use crate::world::{World, at, outputs};

const fn mib(n: u64) -> Bytes {
    Bytes::from_mib(n)
}

fn done() -> Outcome {
    Outcome::Succeeded {
        outputs: outputs(json!(1)),
    }
}

fn starved() -> Outcome {
    Outcome::Failed(Failure::new(FailureClass::OutOfMemory, "out of memory"))
}

/// Returns the memory that the newest attempt of an iteration requests.
fn asks(world: &World, place: &str) -> Bytes {
    let (name, path) = place.split_once(':').unwrap_or((place, ""));
    let path: Vec<u32> = path.split('-').filter_map(|n| n.parse().ok()).collect();
    let instance = at(world.node(name).0, &path);
    let attempt = world.step_record(&instance).unwrap().attempt;
    world.launch_spec(&instance, attempt).unwrap().resources.mem
}

fn sweep(count: usize) -> World {
    World::begin(each("n", numbers(count), step("a").auto(1_024, 8_192)).define())
}

#[test]
fn later_iterations_request_what_the_first_ones_used() {
    let mut world = sweep(40);
    assert_eq!(
        world.live().len(),
        LEARN_FIRST as usize,
        "the number is limited while the usage is unknown"
    );
    assert_eq!(asks(&world, "a:0"), mib(1_024));
    for n in 0..2 {
        world.end_using(&format!("a:{n}"), done(), 300);
    }
    assert_eq!(world.live().len(), LEARN_FIRST as usize);
    assert_eq!(asks(&world, "a:9"), mib(1_024));
    world.end_using("a:2", done(), 310);
    assert_eq!(world.live().len(), 37, "there are enough samples");
    assert_eq!(asks(&world, "a:10"), mib(448));
    for n in 3..40 {
        world.end_using(&format!("a:{n}"), done(), 300);
    }
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn processes_that_report_only_their_end_have_a_start() {
    let failed =
        || Outcome::Failed(Failure::new(FailureClass::Step, "exit code 3").retryable(false));
    for (outcome, wall_ms) in [(done(), 15), (failed(), 15), (failed(), 0)] {
        let mut world = World::begin(step("a").define());
        let instance = world.instance("a");
        let attempt = world.step_record(&instance).unwrap().attempt;
        world.now = Timestamp(5_000);
        world.feed(Input::Ended {
            instance: instance.clone(),
            attempt,
            outcome,
            usage: Some(Usage {
                wall_ms,
                ..Usage::default()
            }),
            reads: None,
        });
        let started_at = world.step_record(&instance).unwrap().started_at;
        assert_eq!(started_at, (wall_ms > 0).then_some(Timestamp(4_985)));
    }
}

#[test]
fn loop_continues_without_measured_usage() {
    let mut world = sweep(40);
    for n in 0..LEARN_FIRST {
        // These attempts have no measured usage.
        world.succeed(&format!("a:{n}"));
    }
    assert_eq!(world.live().len(), 32);
}

#[test]
fn first_request_follows_earlier_runs() {
    let learned = UsageSummary {
        samples: 12,
        mem_p95: mib(400),
        mem_max: mib(410),
        ..UsageSummary::default()
    };
    let flow = each("n", numbers(40), step("a").auto(1_024, 8_192));
    let mut world = World::with(flow.define(), |header| {
        header.learned.insert("a".to_owned(), learned);
    });
    world.feed(meson_core::run::Input::Start);
    assert_eq!(world.live().len(), 40, "the usage is known from the start");
    assert_eq!(asks(&world, "a:39"), mib(640));
    let asked = world.step_record(&at(world.node("a").0, &[39])).unwrap();
    assert_eq!(
        asked.asked.unwrap().why,
        SizingReason::EarlierRuns { samples: 12 }
    );
}

#[test]
fn out_of_memory_attempt_is_retried_with_more() {
    let mut world = World::begin(step("a").auto(1_024, 3_000).retries(0).define());
    for expected in [2_048, 3_000] {
        let events = world.end_using("a", starved(), 1_000);
        let Some(RunEvent::AttemptFailed { failure, .. }) = events.last() else {
            panic!("{events:?}")
        };
        assert_eq!(failure.class, FailureClass::OutOfMemory);
        assert!(
            failure.message.contains("the next attempt gets"),
            "{}",
            failure.message
        );
        world.fire("a");
        assert_eq!(asks(&world, "a"), mib(expected));
    }
    let shown = view::run(&world.plan, &world.records).unwrap();
    assert_eq!(shown.steps[0].retries_used.out_of_memory, 2);
    assert_eq!(shown.steps[0].retries_used.step, 0);
    let asked = shown.steps[0].asked.clone().unwrap();
    assert_eq!(asked.mem_bytes, mib(3_000).0);
    assert!(asked.why.contains("ran out of memory"), "{}", asked.why);
    // The step may not get more memory, and it has no retries.
    let events = world.end_using("a", starved(), 2_900);
    let Some(RunEvent::StepEnded { failure, .. }) = events
        .iter()
        .find(|event| matches!(event, RunEvent::StepEnded { .. }))
    else {
        panic!("{events:?}")
    };
    let failure = failure.clone().unwrap();
    assert_eq!(failure.class, FailureClass::Step);
    assert!(failure.message.contains("max_mem"), "{}", failure.message);
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn larger_memory_request_survives_a_lost_agent() {
    let mut world = World::begin(step("a").auto(1_024, 8_192).define());
    world.end_using("a", starved(), 1_000);
    world.fire("a");
    world.fail("a", FailureClass::Infrastructure);
    world.fire("a");
    assert_eq!(asks(&world, "a"), mib(2_048));
    world.end_using("a", starved(), 2_000);
    world.fire("a");
    assert_eq!(asks(&world, "a"), mib(4_096));
}

#[test]
fn exhausted_stated_memory_uses_the_steps_retries() {
    let stated = |flow: Flow| {
        flow.with(|step| {
            step.resources.mem = mib(512);
            step.resources.stated = true;
        })
    };
    let mut world = World::begin(stated(step("a").retries(1)).define());
    world.end_using("a", starved(), 512);
    let record = world.step_record(&at(world.node("a").0, &[])).unwrap();
    assert_eq!(record.failures, [1, 0, 0, 0]);
    let message = &record.failure.unwrap().message;
    assert!(message.contains("resources = auto"), "{message}");
    world.fire("a");
    assert_eq!(asks(&world, "a"), mib(512));
    world.end_using("a", starved(), 512);
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn default_memory_grows_after_exhaustion() {
    let mut world = World::begin(step("a").retries(0).define());
    for expected in [512, 1_024, 2_048] {
        world.end_using("a", starved(), 200);
        world.fire("a");
        assert_eq!(asks(&world, "a"), mib(expected));
    }
    world.end_using("a", starved(), 2_000);
    assert_eq!(world.state(), RunState::Failed);
}

#[test]
fn usage_is_stored_per_attempt_and_per_step() {
    let mut world = World::begin(each("n", numbers(3), step("a")).define());
    for (n, used) in [(0, 100), (1, 300), (2, 200)] {
        world.end_using(&format!("a:{n}"), done(), used);
    }
    let node = world.node("a");
    let record = world.step_record(&at(node.0, &[1])).unwrap();
    assert_eq!(record.usage.unwrap().peak_rss_bytes, 300 << 20);
    let shown = view::run(&world.plan, &world.records).unwrap();
    let usage = shown.steps[0].usage.unwrap();
    assert_eq!(usage.attempts, 3);
    assert_eq!(
        (usage.peak_rss_bytes.min, usage.peak_rss_bytes.max),
        (100 << 20, 300 << 20)
    );
    let page = view::iterations(&world.plan, &world.records, node, None, 10);
    assert_eq!(page.items[2].usage.unwrap().peak_rss_bytes, 200 << 20);
    assert_eq!(page.items[2].state, StepState::Succeeded.name());
    // Failed attempts do not count as samples.
    let Some(Record::Samples(samples)) = world
        .records
        .get(&RecordKey::Samples(node))
        .map(std::borrow::Cow::into_owned)
    else {
        panic!("no samples")
    };
    let mut expected = Samples::default();
    for used in [100, 300, 200] {
        let usage = Usage {
            peak_rss_bytes: used << 20,
            cpu_ms: 900,
            wall_ms: 1_000,
            start_ms: None,
            gpu: None,
        };
        expected.add(meson_core::sizing::MeasuredEnd::Succeeded, mib(256), &usage);
    }
    assert_eq!(*samples, expected);
    assert_eq!(record.attempt, Attempt(1));
}
