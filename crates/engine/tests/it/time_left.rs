//! Tests of the estimated time until a run ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meson_core::units::Timestamp;
use meson_protocol::task::{TaskResult, Usage};

use crate::flows::{task, workflow};
use crate::scripted::{Cluster, Fate};
use crate::world::{World, until};

#[actix::test]
async fn running_run_shows_the_time_left() {
    const MINUTE: u64 = 60_000;
    let dir = tempfile::tempdir().unwrap();
    let now = Arc::new(AtomicU64::new(1_795_449_600_000));
    let clock = Arc::clone(&now);
    let cluster = Cluster::new(Duration::ZERO, move |task, _| {
        if task.run.as_str() == "w-4" {
            return Fate::Hang;
        }
        clock.fetch_add(10 * MINUTE, Ordering::SeqCst);
        let usage = Usage {
            peak_rss_bytes: 1,
            cpu_ms: 1,
            wall_ms: 8 * MINUTE,
            start_ms: None,
            gpu: None,
        };
        Fate::Report(Box::new(TaskResult {
            usage,
            ..TaskResult::default()
        }))
    });
    let clock = Arc::clone(&now);
    let world = World::open_with(dir.path(), &cluster, 2, |options| {
        options.clock = Arc::new(move || Timestamp(clock.load(Ordering::SeqCst)));
    });
    let world = world.await;
    let definition = workflow("w", task("a"));
    for id in ["w-1", "w-2", "w-3"] {
        let run = world.submit(id, &definition).await;
        assert_eq!(world.ended(&run).await.state, "succeeded");
    }
    let run = world.submit("w-4", &definition).await;
    let left = async || {
        let detail = world.engine.run(&run).await.unwrap();
        let attempt = detail.live.first().and_then(|live| live.remaining_s);
        (detail.remaining_s, attempt)
    };
    until("the attempt runs", async || left().await.1.is_some()).await;
    let (of_run, of_attempt) = left().await;
    // Histograms are accurate to three percent.
    assert!((580..=620).contains(&of_run.unwrap()), "{of_run:?}");
    assert!((465..=495).contains(&of_attempt.unwrap()), "{of_attempt:?}");
    now.fetch_add(60 * MINUTE, Ordering::SeqCst);
    assert_eq!(
        left().await,
        (None, None),
        "it takes longer than all others"
    );
    world.close().await;
}
