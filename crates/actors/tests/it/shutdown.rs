//! Shutdown: reverse order, grace periods, limits.

use std::time::Duration;

use meson_actors::{
    ChildSpec, EndReason, Event, SendError, Supervisor, SupervisorOptions, SupervisorState,
};
use tokio::time::Instant;

use crate::common::{
    Block, Count, Journal, Worker, run, running, start_worker, supervisor, worker,
};

/// A worker that delays its stop by `linger`.
fn lingering(name: &'static str, journal: &Journal, linger: Duration) -> ChildSpec<Worker> {
    let journal = journal.clone();
    ChildSpec::new(name, move |_| {
        let mut worker = Worker::new(name, &journal);
        worker.linger = linger;
        async move { Ok(worker) }
    })
}

#[test]
fn children_are_stopped_in_reverse_order_of_start() {
    run(async {
        let journal = Journal::default();
        let supervisor = supervisor();
        let mut last = None;
        for name in ["a", "b", "c"] {
            let spec = lingering(name, &journal, Duration::from_millis(100));
            last = Some(supervisor.start_child(spec).unwrap());
        }
        running(&last.unwrap(), 1).await;
        journal.take();
        let began = Instant::now();
        supervisor.shutdown().await;
        assert_eq!(journal.take(), ["stop c", "stop b", "stop a"]);
        assert!(
            began.elapsed() >= Duration::from_millis(300),
            "each waits for the one before"
        );
        assert_eq!(*supervisor.state().borrow(), SupervisorState::Stopped);
        assert_eq!(supervisor.escalated().await, None);
    });
}

#[test]
fn an_actor_is_dropped_after_its_grace_period() {
    run(async {
        let journal = Journal::default();
        let supervisor = supervisor();
        let spec = lingering("a", &journal, Duration::from_secs(600)).grace(Duration::from_secs(2));
        let child = supervisor.start_child(spec).unwrap();
        running(&child, 1).await;
        let began = Instant::now();
        supervisor.shutdown().await;
        assert_eq!(began.elapsed().as_secs(), 2);
        assert_eq!(child.ended().await, EndReason::Shutdown);
    });
}

#[test]
fn shutdown_within_limits_the_sum_of_grace_periods() {
    run(async {
        let journal = Journal::default();
        let ended = Journal::default();
        let seen = ended.clone();
        let options = SupervisorOptions::new("test")
            .shutdown_within(Duration::from_secs(7))
            .observer(move |event| {
                if let Event::Ended { key, .. } = event {
                    seen.note(key.as_str());
                }
            });
        let supervisor = Supervisor::start(options);
        let mut last = None;
        for name in ["a", "b", "c", "d", "e"] {
            let spec = lingering(name, &journal, Duration::from_secs(600));
            last = Some(
                supervisor
                    .start_child(spec.grace(Duration::from_secs(5)))
                    .unwrap(),
            );
        }
        running(&last.unwrap(), 1).await;
        let began = Instant::now();
        supervisor.shutdown().await;
        assert_eq!(began.elapsed().as_secs(), 7);
        assert_eq!(ended.take(), ["e", "d", "c", "b", "a"]);
    });
}

#[test]
fn a_blocked_actor_is_dropped_after_its_grace_period() {
    run(async {
        let supervisor = supervisor();
        let child = start_worker(&supervisor);
        child.send(Block).await.unwrap();
        let waiting = child.send(Count);
        let began = Instant::now();
        supervisor.shutdown().await;
        assert!(began.elapsed() <= Duration::from_secs(5));
        assert!(matches!(waiting.await, Err(SendError::Gone { .. })));
    });
}

#[test]
fn a_child_stops_at_once_while_its_factory_runs() {
    run(async {
        let supervisor = supervisor();
        let spec = ChildSpec::<Worker>::new("a", |_| std::future::pending());
        let child = supervisor.start_child(spec).unwrap();
        let began = Instant::now();
        supervisor.shutdown().await;
        assert_eq!(began.elapsed(), Duration::ZERO);
        assert_eq!(child.ended().await, EndReason::Shutdown);
    });
}

#[test]
fn dropping_the_last_handle_stops_the_supervisor() {
    run(async {
        let journal = Journal::default();
        let supervisor = supervisor();
        let child = supervisor.start_child(worker("a", &journal)).unwrap();
        running(&child, 1).await;
        let other = supervisor.clone();
        drop(supervisor);
        assert_eq!(child.send(Count).await, Ok(1));
        drop(other);
        assert_eq!(child.ended().await, EndReason::Shutdown);
    });
}

#[test]
fn children_end_with_their_runtime() {
    let child = {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let local = tokio::task::LocalSet::new();
        local.block_on(&runtime, async {
            let supervisor = supervisor();
            let spec = worker("a", &Journal::default());
            let child = supervisor.start_child(spec).unwrap();
            child.send(Count).await.unwrap();
            std::mem::forget(supervisor);
            child
        })
    };
    assert!(matches!(child.try_send(Count), Err(SendError::Gone { .. })));
}
