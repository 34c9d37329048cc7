//! Kills the collector of a training after each of its requests to MinIO.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use futures::future::join_all;
use meson_artifacts::Stores;
use meson_tests::DEADLINE;
use meson_tests::minio::Minio;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::checks::{References, content, count};
use super::{Place, proxy};
use crate::collecting::save;

/// Returns whether the collector has ended before this number of requests.
async fn kill_after(server: &Minio, requests: usize) -> bool {
    let (name, references) = (format!("after-{requests}"), References::default());
    let [store, successor] = Place::minio(server.address).open(&name);
    save(&store, "a b c", "fit", 1).await;
    *references.kept.lock().unwrap() = vec![save(&store, "c d", "fit", 2).await];
    // Younger objects of a bucket are not deleted.
    sleep(Duration::from_secs(7)).await;

    let (sent, kill) = (AtomicUsize::new(0), Arc::new(Notify::new()));
    let killed = Arc::clone(&kill);
    let address = proxy::serve(server.address, move |request| {
        let (number, kill) = (sent.fetch_add(1, SeqCst) + 1, Arc::clone(&kill));
        async move {
            if number <= requests {
                let response = request.forward().await;
                if number < requests {
                    return response;
                }
                kill.notify_one();
            }
            std::future::pending().await
        }
    });
    let [stores, _] = Place::minio(address.await).open(&name).map(Stores::from);
    let has_ended = tokio::select! {
        () = references.free_all(&stores) => true,
        () = killed.notified() => false,
    };

    // The next checkpoint has a piece of the replaced one.
    let train = async {
        let next = save(&store, "b e", "fit", 3).await;
        references.kept.lock().unwrap().push(next);
    };
    let recover = async {
        successor
            .withdraw_abandoned(Duration::from_secs(1))
            .await
            .unwrap();
        let stores = Stores::from(successor.clone());
        references
            .collector(&stores)
            .finish_interrupted()
            .await
            .unwrap();
        stores
    };
    let both = timeout(DEADLINE, async {
        tokio::join!(Box::pin(train), Box::pin(recover))
    });
    let ((), stores) = both.await.expect("no upload hangs");
    references.free_all(&stores).await;
    for text in ["cd", "be"] {
        assert_eq!(content(&store, text).await.as_deref(), Some(text), "{name}");
    }
    assert_eq!(
        count(&store).await,
        6,
        "{name}: two lists with two pieces each"
    );
    has_ended
}

#[tokio::test]
async fn killed_collector_loses_nothing_and_leaves_nothing() {
    let Some(server) = Minio::start() else { return };
    let ended = join_all((1..=30).map(|it| Box::pin(kill_after(&server, it)))).await;
    assert_eq!(
        (ended[0], ended[29]),
        (false, true),
        "each request is tried"
    );
}
