//! Steps that run however the steps before them end.

use meson_core::ids::Attempt;
use meson_core::run::{Effect, FailureClass, Input, Outcome, RunState};
use meson_core::validate::validate;

use crate::flow::{Flow, all, any, each, numbers, seq, step};
use crate::input;
use crate::world::World;

fn rented() -> Flow {
    seq([
        step("up"),
        step("train"),
        step("down").cleanup(),
        step("report"),
    ])
}

/// Returns a run in which `train` is active.
fn training() -> World {
    let mut world = World::begin(rented().define());
    world.succeed("up");
    world
}

fn cancel(world: &mut World) {
    let reason = "enough".to_owned();
    world.feed(Input::Cancel { reason });
}

#[test]
fn failure_of_a_cleanup_step_does_not_fail_the_run() {
    let mut world = training();
    world.succeed("train");
    world.fail("down", FailureClass::Step);
    world.succeed("report");
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn run_fails_with_its_own_error_after_the_cleanup() {
    let mut world = training();
    world.fail_with("train", "no rows");
    assert_eq!(world.live_names(), ["down"]);
    world.fail_with("down", "no cluster");
    assert_eq!(world.state(), RunState::Failed);
    assert_eq!(world.error(), "step train failed: no rows");
}

#[test]
fn retry_cleans_up_again() {
    let mut world = training();
    world.fail_with("train", "no rows");
    world.succeed("down");
    world.feed(input::retry(None));
    for name in ["train", "down", "report"] {
        assert_eq!(world.live_names(), [name]);
        world.succeed(name);
        world.check();
    }
    assert_eq!(world.state(), RunState::Succeeded);
}

#[test]
fn cancelled_run_cleans_up_after_its_steps_have_ended() {
    let mut world = training();
    cancel(&mut world);
    assert_eq!(world.live_names(), ["train"]);
    world.end("train", Outcome::Killed);
    assert_eq!(world.live_names(), ["down"]);
    world.succeed("down");
    assert_eq!(world.state(), RunState::Cancelled);
}

#[test]
fn cancellation_does_not_kill_a_cleanup_step() {
    let mut world = training();
    world.succeed("train");
    cancel(&mut world);
    assert_eq!(
        world.step_record(&world.instance("down")).unwrap().kill,
        None
    );
    world.succeed("down");
    assert_eq!(world.state(), RunState::Cancelled);
}

#[test]
fn cleanups_of_started_iterations_run_before_the_outer_one() {
    let body = seq([step("work"), step("inner").cleanup()]);
    let flow = seq([
        each("x", numbers(5), body).at_most(2),
        step("outer").cleanup(),
    ]);
    let mut world = World::begin(flow.define());
    cancel(&mut world);
    world.end("work:0", Outcome::Killed);
    world.succeed("inner:0");
    assert_eq!(world.live_names(), ["work:1"]);
    world.end("work:1", Outcome::Killed);
    world.succeed("inner:1");
    world.succeed("outer");
    assert_eq!(world.state(), RunState::Cancelled);
}

#[test]
fn branch_that_loses_cleans_up_while_the_run_continues() {
    let slow = seq([step("slow"), step("inner").cleanup()]);
    let flow = seq([
        any([step("fast"), slow]),
        step("next"),
        step("outer").cleanup(),
    ]);
    let mut world = World::begin(flow.define());
    world.succeed("fast");
    world.end("slow", Outcome::Killed);
    world.succeed("inner");
    assert_eq!(world.live_names(), ["next"]);
}

/// Returns a run in which `fast` has won the first of two iterations, with one place for them.
fn late_cleanup() -> World {
    let race = any([step("fast"), seq([step("up"), step("down").cleanup()])]);
    let mut world = World::begin(each("i", numbers(2), race).at_most(1).define());
    world.succeed("fast:0");
    world.feed(Input::Continue);
    assert_eq!(world.live_names(), ["up:0"]);
    world.end("up:0", Outcome::Killed);
    world.feed(Input::Continue);
    assert_eq!(world.live_names(), ["down:0"]);
    world
}

#[test]
fn cleanup_of_a_loser_counts_for_max_parallel() {
    let mut world = late_cleanup();
    world.pending.clear();
    world.succeed("down:0");
    assert_eq!(world.pending, [Effect::Continue]);
    world.feed(Input::Continue);
    assert_eq!(world.live_names(), ["fast:1", "up:1"]);
}

#[test]
fn cancel_during_a_late_cleanup_starts_no_iteration() {
    let mut world = late_cleanup();
    cancel(&mut world);
    world.feed(Input::Continue);
    assert_eq!(world.live_names(), ["down:0"]);
    world.succeed("down:0");
    assert_eq!(world.state(), RunState::Cancelled);
}

#[test]
fn cleanup_step_must_follow_other_steps() {
    let down = || step("down").cleanup();
    for flow in [down(), seq([down(), step("a")]), all([step("a"), down()])] {
        let problems = validate(&flow.define()).unwrap_err();
        assert_eq!(problems[0].field, "cleanup");
    }
}

/// `down` uses the output of `up`. `mount` uses it too, and `read` does not.
fn machine(down: &str) -> Flow {
    let first = all([
        seq([step("up"), step("mount").shell("mount ${{ up.out }}")]),
        step("read"),
    ]);
    seq([
        first,
        step("train"),
        step("down").shell(down).cleanup(),
        step("report"),
    ])
}

/// Lets all attempts succeed, except that at `failing`. Returns their places, sorted.
fn finish(world: &mut World, failing: &str) -> String {
    let mut ran = Vec::new();
    while let Some(place) = world.live_names().pop() {
        match place == failing {
            true => world.fail_with(&place, "no"),
            false => drop(world.succeed(&place)),
        }
        ran.push(place);
    }
    world.check();
    ran.sort();
    ran.join(" ")
}

#[test]
fn retry_from_before_a_skipped_cleanup_acquires_again() {
    let mut world = World::begin(machine("release ${{ up.out }}").define());
    while let Some(place) = world.live_names().pop() {
        match place.as_str() {
            "down" | "report" => world.fail_with(&place, "no"),
            _ => drop(world.succeed(&place)),
        }
    }
    world.feed(Input::Skip {
        node: world.node("down"),
        path: None,
        by: "ada".to_owned(),
    });
    world.feed(input::retry(Some(world.node("train"))));
    assert_eq!(finish(&mut world, ""), "down mount report train up");
}

#[test]
fn retry_repeats_what_a_cleanup_step_has_released() {
    let flow = || machine("release ${{ up.out }}");
    for (flow, failing, from, expected) in [
        (flow(), "train", None, "down mount report train up"),
        (flow(), "", Some("train"), "down mount report train up"),
        (flow(), "report", None, "report"),
        (flow(), "", Some("down"), "down report"),
        (
            each("x", numbers(2), flow()),
            "train:0",
            None,
            "down:0 mount:0 report:0 train:0 up:0",
        ),
    ] {
        let mut world = World::begin(flow.define());
        finish(&mut world, failing);
        world.feed(input::retry(from.map(|it| world.node(it))));
        assert_eq!(finish(&mut world, ""), expected, "{failing} {from:?}");
        assert_eq!(world.state(), RunState::Succeeded);
    }
}

#[test]
fn missing_output_is_noted_or_refused_in_a_path() {
    for (command, notes) in [
        ("rm -rf /scratch/${{ up.out }}", None),
        ("rm -rf \"${{ up.out }}\"/*", None),
        ("rm -rf job-${{ up.out }}*", None),
        ("/bin/release --id=${{ up.out }} >/dev/null", Some(1)),
        (
            "rm -rf /scratch/${{ up.out == null ? 'none' : up.out }} /scratch/${{ read.out }}",
            Some(0),
        ),
    ] {
        let mut world = World::begin(machine(command).define());
        world.fail_with("up", "no");
        world.succeed("read");
        let spec = world.launch_spec(&world.instance("down"), Attempt(1));
        assert_eq!(spec.ok().map(|it| it.notes.len()), notes, "{command}");
    }
}

#[test]
fn forced_cancel_ends_the_run_from_each_state() {
    for (steps, is_cancelled) in (0..4).flat_map(|it| [(it, false), (it, true)]) {
        let flow = seq([
            step("a"),
            step("b"),
            step("c").cleanup(),
            step("d").cleanup(),
        ]);
        let mut world = World::begin(flow.define());
        for _ in 0..steps {
            world.succeed(&world.live_names()[0]);
        }
        if is_cancelled {
            cancel(&mut world);
        }
        world.feed(Input::ForceCancel {
            reason: String::new(),
        });
        let active = world.live_names().remove(0);
        assert!(
            world
                .step_record(&world.instance(&active))
                .unwrap()
                .kill
                .is_some()
        );
        world.end(&active, Outcome::Killed);
        assert_eq!(world.state(), RunState::Cancelled);
        world.feed(input::retry(None));
        assert!(finish(&mut world, "").ends_with('d'));
    }
}

#[test]
fn retry_does_not_clean_up_after_a_lost_race_again() {
    let loser = seq([
        step("up").with(|it| it.outputs = vec!["id".to_owned()]),
        step("down").shell("echo ${{ up.id }}").cleanup(),
    ]);
    let mut world =
        World::begin(seq([any([loser, step("fast")]), step("report").retries(0)]).define());
    world.succeed("fast");
    world.end("up", Outcome::Killed);
    world.succeed("down");
    world.fail("report", FailureClass::Step);
    world.feed(input::retry(None));
    assert_eq!(world.live_names(), ["report"]);
}

#[test]
fn retry_after_a_forced_cancel_reuses_no_released_result() {
    let up = step("up").with(|it| {
        it.outputs = vec!["out".to_owned()];
        it.cache = Some(Default::default());
    });
    let down = step("down").shell("echo ${{ up.out }}").cleanup();
    let mut world = World::begin(seq([up, step("work").retries(0), down]).define());
    let retry = || input::retry(None);
    let instance = world.instance("up");
    world.feed(input::looked_up(instance.clone(), None));
    world.succeed("up");
    world.fail("work", FailureClass::Step);
    world.succeed("down");
    world.feed(retry());
    world.feed(Input::ForceCancel {
        reason: String::new(),
    });
    world.end("up", Outcome::Killed);
    world.feed(retry());
    assert_eq!(world.step_record(&instance).unwrap().attempt, Attempt(3));
}

#[test]
fn skip_of_a_cleanup_keeps_no_result_of_a_replaced_step() {
    let flow = seq([
        step("up").with(|it| it.outputs = vec!["out".to_owned()]),
        step("fill").shell("echo ${{ up.out }}"),
        step("work"),
        step("down").shell("echo ${{ up.out }}").cleanup(),
    ]);
    let retry = || input::retry(None);
    let mut world = World::begin(flow.define());
    world.succeed("up");
    world.succeed("fill");
    world.fail_with("work", "no rows");
    world.succeed("down");
    world.feed(retry());
    world.fail_with("up", "sold out");
    world.fail_with("down", "no machine");
    world.feed(Input::Skip {
        node: world.node("down"),
        path: None,
        by: String::new(),
    });
    world.feed(retry());
    world.succeed("up");
    assert_eq!(world.live_names(), ["fill"]);
}
