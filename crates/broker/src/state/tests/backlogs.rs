//! Steps that have more waiting iterations than requests.

use meson_core::run::backlog::Backlog;

use super::*;

fn iteration(n: u32) -> TaskId {
    format!("sweep-1.fit.{n}.1").parse().unwrap()
}

fn backlog(count: usize) -> Backlog {
    Backlog {
        count,
        refills: count > 0,
        since: Some(Timestamp(999_000)),
    }
}

fn request(n: u32, behind: usize) -> Input {
    Input::EnqueueWithBacklog {
        task: iteration(n),
        shape: shape(1),
        owner: "ada".to_owned(),
        deadline: None,
        backlog: backlog(behind),
    }
}

#[test]
fn backlog_counts_while_its_step_has_requests() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.input(request(0, 99));
    let view = world.broker.explain(&task(1), world.now).unwrap().view;
    assert_eq!((view.position, view.queue_length), (100, 101));
    world.input(Input::Recount {
        task: iteration(0),
        backlog: backlog(9),
    });
    assert_eq!(world.broker.queued(), 11);
    world.input(Input::Kill {
        task: iteration(0),
        agent: None,
    });
    assert_eq!(world.broker.queued(), 1);
}

#[test]
fn later_request_waits_briefly_for_a_backlog() {
    for refills in [true, false] {
        let mut world = World::new();
        world.enqueue(1, 1);
        world.input(request(0, 1));
        assert_eq!(placed(&world.report("a", 4)), [iteration(0)]);
        world.input(world.broker.confirmation(iteration(0)));
        assert!(placed(&world.report("b", 4)).is_empty());
        let (out, expected) = if refills {
            (world.input(request(1, 0)), vec![iteration(1), task(1)])
        } else {
            (world.wait(500), vec![task(1)])
        };
        assert_eq!(placed(&out), expected);
    }
}
