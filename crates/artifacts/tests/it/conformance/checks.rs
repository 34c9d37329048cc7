//! What each store must do. On NFS, a machine looks before the other one acts, so that its cache is wrong.

use std::sync::Mutex;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{
    BlobStore, Catalog, Collector, Digest, Error, Fact, LogStore, Marker, Stores,
};
use meson_tests::DEADLINE;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::Place;
use crate::collecting::{put, save};
use crate::common::unless_stale;
use crate::logs::key;

pub(super) async fn all(place: &Place) {
    let [store, _] = place.open("alone");
    store.check().await.unwrap();
    store.check_features(async |_| ()).await.unwrap();
    tokio::join!(
        Box::pin(crate::logs::suite(&store)),
        Box::pin(crate::log_packs::suite(&store)),
        Box::pin(crate::areas::check(&store)),
        Box::pin(logs_appear_at_once(place.open("logs"))),
        Box::pin(one_machine_wins_a_conditional_write(place.open("marker"))),
        Box::pin(replaced_checkpoints_go_with_their_pieces(
            place.open("common"),
            ""
        )),
        Box::pin(replaced_checkpoints_go_with_their_pieces(
            place.open("owner"),
            "ada"
        )),
        Box::pin(upload_waits_until_a_deletion_is_withdrawn(
            place.open("waiting")
        )),
    );
}

/// The references of a cluster.
#[derive(Default)]
pub(super) struct References {
    pub(super) kept: Mutex<Vec<Digest>>,
    /// With it, a read reports its start here, and never ends.
    stuck: Option<Notify>,
}

impl Catalog for References {
    fn facts(&self) -> BoxStream<'_, Result<Vec<(Digest, Fact)>, Error>> {
        if let Some(stuck) = &self.stuck {
            stuck.notify_one();
            return futures::stream::pending().boxed();
        }
        let kept = self.kept.lock().unwrap();
        let facts = Vec::from_iter(kept.iter().map(|it| (*it, Fact::Reference(None))));
        futures::stream::iter([Ok(facts)]).boxed()
    }

    fn mark(&self, _: Vec<Digest>, _: Vec<Digest>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async { Ok(()) })
    }
}

impl References {
    pub(super) fn collector<'a>(&'a self, stores: &'a Stores) -> Collector<'a> {
        Collector {
            store: &stores.all()[0],
            stores,
            catalog: self,
            scratch: "/tmp".as_ref(),
        }
    }

    /// Collects until no checkpoint without a reference is left. A bucket keeps young ones for some seconds.
    pub(super) async fn free_all(&self, stores: &Stores) {
        let collector = self.collector(stores);
        let free = async {
            loop {
                let replaced = collector.replaced().await.unwrap();
                if replaced.is_empty() {
                    return;
                }
                collector.free_checkpoints(replaced).await.unwrap();
                sleep(Duration::from_secs(1)).await;
            }
        };
        timeout(DEADLINE, Box::pin(free)).await.unwrap();
    }
}

pub(super) async fn content(store: &BlobStore, text: &str) -> Option<String> {
    let found = store.locate(&Digest::of(text.as_bytes()), |_| false).await;
    let blocks: Vec<_> = found
        .unwrap()?
        .stream(0..u64::MAX)
        .try_collect()
        .await
        .unwrap();
    Some(String::from_utf8(blocks.concat()).unwrap())
}

pub(super) async fn count(store: &BlobStore) -> usize {
    let objects: Vec<_> = store.list("").try_collect().await.unwrap();
    objects.len()
}

async fn logs_appear_at_once(stores: [BlobStore; 2]) {
    let [reader, writer] = stores.each_ref().map(LogStore::new);
    let out = key("train", "stdout");
    let read = async || reader.read(&out, 0, 100).await.unwrap().bytes;
    let report = async || reader.report_file(&out, "a.md").await.unwrap();
    // The second round has the same names in new folders.
    for _ in 0..2 {
        assert_eq!(read().await, "");
        assert_eq!(report().await, None);
        assert_eq!(reader.summaries(out.run.as_str().into()).await.unwrap(), []);
        writer.append(&out, 0, "one ".into()).await.unwrap();
        assert_eq!(read().await, "one ");
        writer.append(&out, 4, "two".into()).await.unwrap();
        assert_eq!(read().await, "one two");
        writer.compact(&out).await.unwrap();
        assert_eq!(read().await, "one two");
        for text in ["first", "the second"] {
            let (bytes, most) = (text.into(), 1);
            assert!(
                writer
                    .put_report_file(&out, "a.md", bytes, most)
                    .await
                    .unwrap()
            );
            assert_eq!(report().await.unwrap(), text);
            writer.put_summary(&out, text.into()).await.unwrap();
            assert_eq!(reader.summary(&out).await.unwrap(), text);
        }
        assert_eq!(writer.delete_run(&out.run).await.unwrap(), 3);
    }
    // Both machines delete at the same time.
    writer.append(&out, 0, "one ".into()).await.unwrap();
    let (one, two) = tokio::join!(reader.delete_run(&out.run), writer.delete_run(&out.run));
    assert!([one, two].map(unless_stale).iter().any(Option::is_some));
    assert_eq!(reader.list(out.run.as_str().into()).await.unwrap(), []);
}

async fn one_machine_wins_a_conditional_write([one, two]: [BlobStore; 2]) {
    let marker = |id: &str| Marker {
        id: id.to_owned(),
        ..Marker::default()
    };
    assert_eq!(two.marker().await.unwrap(), None);
    one.create_marker(&marker("one")).await.unwrap();
    assert_eq!(two.marker().await.unwrap(), Some(marker("one")));
    assert!(!two.create_marker(&marker("two")).await.unwrap());
    assert_eq!(one.marker().await.unwrap(), Some(marker("one")));
}

async fn replaced_checkpoints_go_with_their_pieces([one, two]: [BlobStore; 2], area: &str) {
    let (store, references) = (one.in_area(area), References::default());
    assert_eq!(count(&two).await, 0);
    save(&store, "a b shared", "fit", 1).await;
    let newest = save(&store, "shared c", "fit", 2).await;
    references.kept.lock().unwrap().push(newest);
    let piece = Digest::of(b"a");
    assert_eq!(store.size(&piece).await.unwrap(), Some(1));
    // The machine of the collector serves a download of this piece.
    let _open = two.in_area(area).file_of(&piece).map(std::fs::File::open);

    references.free_all(&two.clone().into()).await;
    assert_eq!(store.size(&piece).await.unwrap(), None);
    assert_eq!(count(&one).await, 3, "two pieces and their list");
    assert_eq!(content(&store, "sharedc").await.unwrap(), "sharedc");
}

async fn upload_waits_until_a_deletion_is_withdrawn([one, two]: [BlobStore; 2]) {
    save(&one, "a b", "fit", 1).await;
    let (stores, references) = (Stores::from(two.clone()), References::default());
    let replaced = references.collector(&stores).replaced().await.unwrap();
    let killed = References {
        stuck: Some(Notify::new()),
        ..References::default()
    };
    let delete = async {
        loop {
            let collector = killed.collector(&stores);
            collector.free_checkpoints(replaced.clone()).await.unwrap();
            // The machine of the upload finds no announcement.
            put(&one, "x y").await;
            sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        () = killed.stuck.as_ref().unwrap().notified() => {}
        () = Box::pin(delete) => {}
    }
    let mut upload = Box::pin(put(&one, "b c"));
    let early = timeout(Duration::from_secs(3), &mut upload).await;
    assert!(early.is_err(), "the upload has missed the announcement");
    two.withdraw_abandoned(Duration::ZERO).await.unwrap();
    timeout(Duration::from_secs(60), upload)
        .await
        .expect("the announcement is withdrawn");
    references.free_all(&stores).await;
    assert_eq!(content(&one, "bc").await.unwrap(), "bc");
    assert_eq!(content(&one, "a").await, None);
}
