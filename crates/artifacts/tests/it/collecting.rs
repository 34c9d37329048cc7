//! The collector, without races.

use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use meson_artifacts::{
    BlobStore, Catalog, Collector, Digest, Error, Fact, Piece, PieceList, Saver, StoreConfig,
    Stores,
};
use tempfile::TempDir;

/// Large enough for a label.
pub(crate) const LARGE: u64 = 1 << 20;
const MINUTE: Duration = Duration::from_secs(60);

/// The stores of `eu` and `us`, and the references of one run.
struct Site {
    stores: Stores,
    folder: TempDir,
    references: Mutex<Vec<Digest>>,
}

impl Catalog for Site {
    fn facts(&self) -> BoxStream<'_, Result<Vec<(Digest, Fact)>, Error>> {
        let fact = Fact::Reference(Some(("run".to_owned(), "w-1".to_owned())));
        let all = Vec::from_iter(
            self.references
                .lock()
                .unwrap()
                .iter()
                .map(|it| (*it, fact.clone())),
        );
        futures::stream::iter([Ok(all)]).boxed()
    }

    fn mark(&self, _: Vec<Digest>, _: Vec<Digest>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async { Ok(()) })
    }
}

pub(crate) fn two_stores(folder: &TempDir) -> Stores {
    let config =
        |name: &str| StoreConfig::new(format!("file://{}/{name}", folder.path().display()));
    let regional = ["eu", "us"].map(|it| (it.to_owned(), config(it)));
    Stores::open(&config("eu"), &regional.into(), "eu").unwrap()
}

/// Returns the digest and the list of a blob with these pieces.
pub(crate) fn list_of(pieces: &[String]) -> (Digest, PieceList) {
    let piece = |it: &String| Piece {
        digest: Digest::of(it.as_bytes()),
        bytes: it.len() as u64,
    };
    let list = PieceList {
        content: pieces.iter().map(piece).collect(),
        files: Vec::new(),
    };
    (Digest::of(pieces.concat().as_bytes()), list)
}

/// Stores one word as a blob, and several words as the pieces of one. It starts again after an error, as an executor does.
pub(crate) async fn put(store: &BlobStore, words: &str) -> Digest {
    let pieces = Vec::from_iter(words.split(' ').map(str::to_owned));
    let (digest, list) = list_of(&pieces);
    if let [whole] = &pieces[..] {
        return store.put_bytes(whole.clone().into()).await.unwrap().digest;
    }
    loop {
        for (text, piece) in pieces.iter().zip(&list.content) {
            if store.size(&piece.digest).await.unwrap().is_none() {
                store.put_bytes(text.clone().into()).await.unwrap();
            }
        }
        match store.put_list(&digest, list.encode()).await {
            Ok(()) => return digest,
            Err(error) => assert!(error.is_retryable(), "{error}"),
        }
    }
}

pub(crate) async fn save(store: &BlobStore, words: &str, task: &str, number: u32) -> Digest {
    let (digest, task) = (put(store, words).await, task.to_owned());
    store
        .label_checkpoint(&digest, LARGE, Some(&Saver { task, number }))
        .await
        .unwrap();
    digest
}

impl Site {
    fn new() -> Self {
        let folder = TempDir::new().unwrap();
        Self {
            stores: two_stores(&folder),
            folder,
            references: Mutex::default(),
        }
    }

    fn blobs(&self, region: &str) -> &BlobStore {
        &self.stores.of(region).blobs
    }

    fn collector(&self, region: &str) -> Collector<'_> {
        Collector {
            store: self.stores.of(region),
            stores: &self.stores,
            catalog: self,
            scratch: self.folder.path(),
        }
    }

    async fn free_checkpoints(&self, region: &str) {
        let collector = self.collector(region);
        collector
            .free_checkpoints(collector.replaced().await.unwrap())
            .await
            .unwrap();
    }

    /// Returns those of the words that a store has.
    async fn left(&self, region: &str, words: &str) -> String {
        let mut left = Vec::new();
        for word in words.split(' ') {
            let found = self
                .blobs(region)
                .locate(&Digest::of(word.as_bytes()), |_| true)
                .await;
            left.extend(found.unwrap().map(|_| word));
        }
        left.join(" ")
    }
}

#[tokio::test]
async fn replaced_checkpoint_leaves_its_shared_pieces() {
    for is_listing in [false, true] {
        let site = Site::new();
        let eu = site.blobs("eu");
        save(eu, "a b c d", "fit", 1).await;
        let current = save(eu, "b e", "fit", 2).await;
        // An upload before its commit.
        put(eu, "c f").await;
        *site.references.lock().unwrap() = vec![current, Digest::of(b"d")];
        let usage = meson_artifacts::usage(site.stores.all(), &site, site.folder.path())
            .await
            .unwrap();
        let list = |words: &str| {
            list_of(&Vec::from_iter(words.split(' ').map(str::to_owned)))
                .1
                .encode()
                .len() as u64
        };
        let sizes = [
            usage.used,
            usage.replaced_checkpoints,
            usage.unused,
            usage.holders[0].1,
        ];
        assert_eq!(
            sizes,
            [
                list("b e") + 3,
                list("a b c d") + 1,
                list("c f") + 2,
                list("b e") + 3
            ]
        );
        match is_listing {
            true => drop(site.collector("eu").free_older_than(MINUTE).await.unwrap()),
            false => site.free_checkpoints("eu").await,
        }
        assert_eq!(
            site.left("eu", "abcd be cf a b c d e f").await,
            "be cf b c d e f"
        );
    }
}

#[tokio::test]
async fn label_counts_for_other_stores_but_not_other_owners() {
    let site = Site::new();
    for word in ["own", "shared"] {
        let digest = save(site.blobs("eu"), word, "fit", 1).await;
        site.stores.duplicate("", &digest).await.unwrap();
    }
    put(&site.blobs("eu").in_area("other"), "shared").await;
    for region in ["eu", "us"] {
        site.free_checkpoints(region).await;
        assert_eq!(site.left(region, "own shared").await, "shared");
    }
}

#[tokio::test]
async fn file_stays_if_any_copy_may_be_a_new_upload() {
    let site = Site::new();
    for word in ["old", "area", "region"] {
        let file = site
            .blobs("eu")
            .file_of(&put(site.blobs("eu"), word).await)
            .unwrap();
        std::fs::File::open(file)
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
    }
    put(&site.blobs("eu").in_area("other"), "area").await;
    put(site.blobs("us"), "region").await;
    let (freed, _) = site.collector("eu").free_older_than(MINUTE).await.unwrap();
    assert_eq!(
        (freed.objects, site.left("eu", "old area region").await),
        (1, "area region".to_owned())
    );
}

#[tokio::test]
async fn lone_region_keeps_the_last_checkpoint_of_each_attempt() {
    let site = Site::new();
    for (word, task, number) in [
        ("a1", "a", 1),
        ("a2", "a", 2),
        ("b3", "b", 3),
        ("far1", "far", 1),
        ("far2", "far", 2),
    ] {
        save(site.blobs("eu"), word, task, number).await;
    }
    site.stores.of("us").set_up(false);
    let collector = site.collector("eu");
    let own = collector
        .superseded(collector.replaced().await.unwrap(), &|it| it != "far")
        .await;
    collector.free_checkpoints(own.unwrap()).await.unwrap();
    assert_eq!(
        site.left("eu", "a1 a2 b3 far1 far2").await,
        "a2 b3 far1 far2"
    );
}
