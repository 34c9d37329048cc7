//! Messages: limits, losses, order.

use std::time::Duration;

use meson_actors::{Restart, SendError};

use crate::common::{
    Block, Count, Journal, Panic, Slow, Stop, Worker, run, run_in_real_time, running, start_worker,
    supervisor, worker,
};

#[test]
fn a_full_mailbox_refuses_messages_until_it_has_room() {
    run(async {
        let supervisor = supervisor();
        let child = supervisor
            .start_child(worker("a", &Journal::default()).mailbox(3))
            .unwrap();
        // The actor has not started yet, so they wait.
        for _ in 0..3 {
            child.try_send(Count).unwrap();
        }
        let busy = SendError::Busy {
            key: "a".into(),
            capacity: 3,
        };
        assert_eq!(child.try_send(Count), Err(busy.clone()));
        assert_eq!(
            child.send(Count).await,
            Err(busy),
            "at once, without waiting"
        );
        tokio::task::yield_now().await;
        running(&child, 1).await;
        tokio::task::yield_now().await;
        assert_eq!(
            child.send(Count).await,
            Ok(4),
            "the refused messages were not handled"
        );
        supervisor.shutdown().await;
    });
}

#[test]
fn unanswered_requests_count_against_the_mailbox_limit() {
    run(async {
        let supervisor = supervisor();
        let child = supervisor
            .start_child(worker("a", &Journal::default()).mailbox(2))
            .unwrap();
        let second = Duration::from_secs(1);
        let first = child.send(Slow(second));
        let other = child.send(Slow(2 * second));
        running(&child, 1).await;
        tokio::task::yield_now().await;
        assert!(matches!(child.try_send(Count), Err(SendError::Busy { .. })));
        first.await.unwrap();
        assert_eq!(child.send(Count).await, Ok(1));
        drop(other); // a sender that stops waiting frees its place
        for n in 2..=3 {
            assert_eq!(child.send(Count).await, Ok(n));
        }
        supervisor.shutdown().await;
    });
}

#[test]
fn messages_are_handled_in_the_order_of_sending() {
    run(async {
        let supervisor = supervisor();
        let child = start_worker(&supervisor);
        let replies: Vec<_> = (0..500).map(|_| child.send(Count)).collect();
        for (n, reply) in (1..).zip(replies) {
            assert_eq!(reply.await, Ok(n));
        }
        supervisor.shutdown().await;
    });
}

#[test]
fn messages_queued_behind_a_crash_get_restarting() {
    run(async {
        let supervisor = supervisor();
        let child = start_worker(&supervisor);
        let before = child.send(Count);
        let poison = child.send(Panic);
        let behind: Vec<_> = (0..10).map(|_| child.send(Count)).collect();
        assert_eq!(before.await, Ok(1));
        assert!(poison.await.unwrap_err().is_retryable());
        for reply in behind {
            assert_eq!(reply.await, Err(SendError::Restarting { key: "a".into() }));
        }
        assert_eq!(
            child.send(Count).await,
            Ok(1),
            "the new incarnation got none of them"
        );
        supervisor.shutdown().await;
    });
}

#[test]
fn messages_queued_behind_a_stop_get_gone() {
    run(async {
        let supervisor = supervisor();
        let spec = worker("a", &Journal::default()).restart(Restart::Transient);
        let child = supervisor.start_child(spec).unwrap();
        child.try_send(Stop).unwrap();
        let behind = child.send(Count);
        assert!(matches!(behind.await, Err(SendError::Gone { .. })));
        supervisor.shutdown().await;
    });
}

#[test]
fn a_request_with_a_dropped_future_is_not_handled() {
    run(async {
        let supervisor = supervisor();
        let child = start_worker(&supervisor);
        drop(child.send(Count));
        assert_eq!(child.send(Count).await, Ok(1));
        supervisor.shutdown().await;
    });
}

#[test]
fn an_actor_with_many_messages_lets_others_run() {
    run(async {
        let supervisor = supervisor();
        let journal = Journal::default();
        let flooded = supervisor
            .start_child(worker("a", &journal).mailbox(10_000))
            .unwrap();
        let other = supervisor.start_child(worker("b", &journal)).unwrap();
        running(&flooded, 1).await;
        running(&other, 1).await;
        for _ in 0..10_000 {
            flooded.try_send(Count).unwrap();
        }
        assert_eq!(other.send(Count).await, Ok(1));
        // The number of free places is the number of messages that were taken meanwhile.
        let taken = (0..10_000)
            .take_while(|_| flooded.try_send(Count).is_ok())
            .count();
        assert!(
            taken < 5_000,
            "the other actor waited for {taken} of 10,000 messages"
        );
        supervisor.shutdown().await;
    });
}

#[test]
fn ctx_wait_blocks_the_mailbox() {
    run(async {
        let supervisor = supervisor();
        let child = start_worker(&supervisor);
        child.send(Block).await.unwrap();
        let waiting = child.send(Count);
        let reply = tokio::time::timeout(Duration::from_secs(600), waiting).await;
        assert!(reply.is_err(), "no message is taken");
        supervisor.shutdown().await;
    });
}

#[test]
fn messages_from_other_threads_are_handled() {
    // A paused clock would advance while only the other thread is busy.
    run_in_real_time(async {
        let supervisor = supervisor();
        let child = start_worker(&supervisor);
        let (done, all_done) = tokio::sync::oneshot::channel();
        let sender = child.clone();
        let thread = std::thread::spawn(move || {
            for _ in 0..1000 {
                while sender.try_send(Count).is_err() {
                    std::thread::yield_now();
                }
            }
            done.send(()).unwrap();
        });
        all_done.await.unwrap();
        thread.join().unwrap();
        assert_eq!(child.send(Count).await, Ok(1001));
        supervisor.shutdown().await;
    });
}

#[test]
fn handles_and_reply_futures_are_send() {
    fn is_send_sync<T: Send + Sync>() {}
    fn is_send<T: Send>(_: &T) {}
    is_send_sync::<meson_actors::ChildRef<Worker>>();
    is_send_sync::<meson_actors::Supervisor>();
    run(async {
        let supervisor = supervisor();
        let child = start_worker(&supervisor);
        let reply = child.send(Count);
        is_send(&reply);
        reply.await.unwrap();
        supervisor.shutdown().await;
    });
}
