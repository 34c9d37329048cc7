//! The referee for deletion. Uploads, promotions, copies, restores and lost leaders race against the collectors of two stores.
//!
//! It knows no rule of the collector: a blob must be readable, with its content, for as long as a shard refers to it.
//! It must find the defects in `chaos/defects` that name it.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use futures::future::{BoxFuture, join_all};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{BlobStore, Catalog, Collector, Digest, Error, Fact, Store, Stores};
use meson_tests::amount;
use tempfile::TempDir;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::collecting::{LARGE, list_of, two_stores};

const SHARDS: usize = 2;
/// The time for which a promoted checkpoint keeps its reference.
const PROMOTED_FOR: Duration = Duration::from_secs(5);

struct World {
    stores: Stores,
    /// The same stores on the machine of the collectors.
    collected: Stores,
    folder: TempDir,
    /// The references of each shard, by the name of their holder.
    shards: Mutex<[BTreeMap<String, Digest>; SHARDS]>,
    /// The holders whose reference moves to the first shard when a collector has read that shard.
    moving: Mutex<Vec<String>>,
    /// Pieces that only released checkpoints have had, the latest last.
    released: Mutex<Vec<String>>,
    /// Wakes the uploads that aim at the moment after a collector has read the last shard.
    after_read: Notify,
    random: AtomicU64,
    freed: AtomicU64,
    is_over: AtomicBool,
}

impl Catalog for World {
    fn facts(&self) -> BoxStream<'_, Result<Vec<(Digest, Fact)>, Error>> {
        let read = move |shard: usize| async move {
            self.pause(100).await;
            let mut shards = self.shards.lock().unwrap();
            let page = Vec::from_iter(
                shards[shard]
                    .values()
                    .map(|it| (*it, Fact::Reference(None))),
            );
            for name in self.moving.lock().unwrap().extract_if(.., |_| shard == 0) {
                let moved = shards[1].remove(&name);
                shards[0].extend(moved.map(|it| (name, it)));
            }
            if shard == SHARDS - 1 {
                self.after_read.notify_waiters();
            }
            Ok(page)
        };
        futures::stream::iter(0..SHARDS).then(read).boxed()
    }

    fn mark(&self, _: Vec<Digest>, _: Vec<Digest>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async { Ok(()) })
    }
}

impl World {
    fn below(&self, limit: u64) -> u64 {
        let digest = Digest::of(&self.random.fetch_add(1, Relaxed).to_le_bytes());
        u64::from_le_bytes(digest.as_bytes()[..8].try_into().unwrap()) % limit
    }

    async fn pause(&self, most_ms: u64) {
        sleep(Duration::from_millis(self.below(most_ms))).await;
    }

    fn goes_on(&self) -> bool {
        !self.is_over.load(Relaxed)
    }

    /// Uploads as an executor does: it skips the pieces that exist, and starts again if the store refuses its list.
    async fn upload(&self, store: &BlobStore, pieces: &[String]) -> Digest {
        let (digest, list) = list_of(pieces);
        if let [whole] = pieces {
            return store.put_bytes(whole.clone().into()).await.unwrap().digest;
        }
        loop {
            for (text, piece) in pieces.iter().zip(&list.content) {
                if store.size(&piece.digest).await.unwrap().is_none() {
                    store.put_bytes(text.clone().into()).await.unwrap();
                }
            }
            self.pause(50).await;
            if store.put_list(&digest, list.encode()).await.is_ok() {
                return digest;
            }
        }
    }

    async fn check(&self, region: &str, holder: &str, digest: Digest) {
        let found = self
            .stores
            .of(region)
            .blobs
            .locate(&digest, |_| true)
            .await
            .unwrap();
        let found = found.unwrap_or_else(|| panic!("{region} has lost the file of {holder}"));
        let blocks: Result<Vec<_>, _> = found.stream(0..u64::MAX).try_collect().await;
        let blocks =
            blocks.unwrap_or_else(|error| panic!("{region} has lost a piece of {holder}: {error}"));
        assert_eq!(Digest::of(&blocks.concat()), digest, "{holder}");
    }

    fn release(&self, holder: &str) {
        for shard in self.shards.lock().unwrap().iter_mut() {
            shard.remove(holder);
        }
    }

    /// Keeps a reference for a while, and checks its blob in these regions before its end.
    async fn hold(
        &self,
        shard: usize,
        holder: String,
        digest: Digest,
        regions: &[&str],
        time: Duration,
    ) {
        self.shards.lock().unwrap()[shard].insert(holder.clone(), digest);
        sleep(time).await;
        for region in regions {
            self.check(region, &holder, digest).await;
        }
        self.release(&holder);
    }

    /// Commits checkpoints. Each shares one piece with few others, so that piece is often garbage when an upload skips it.
    async fn train(&self, name: u64) {
        let (store, mut number) = (&self.stores.of("eu").blobs, 0);
        while self.goes_on() {
            number += 1;
            let pieces = [
                format!("{name}-{number};"),
                format!("shared-{};", self.below(40)),
            ];
            let digest = self.upload(store, &pieces).await;
            let holder = format!("checkpoint {number} of training {name}");
            self.shards.lock().unwrap()[1].insert(holder.clone(), digest);
            store.label_checkpoint(&digest, LARGE, None).await.unwrap();
            let short = Duration::from_millis(self.below(600));
            match name % 4 {
                // A promotion moves the reference to another shard, and makes a second copy.
                0 => {
                    while self.stores.duplicate("", &digest).await.is_err() {
                        self.check("eu", &holder, digest).await;
                    }
                    self.moving.lock().unwrap().push(holder.clone());
                    sleep(PROMOTED_FOR).await;
                    for region in ["eu", "us"] {
                        self.check(region, &holder, digest).await;
                    }
                    self.release(&holder);
                }
                // A backup keeps the checkpoint. After its restore, the run has it again.
                1 => {
                    let backup = self.hold(
                        1,
                        format!("the backup with {holder}"),
                        digest,
                        &[],
                        2 * short,
                    );
                    let restored = async {
                        self.hold(1, holder.clone(), digest, &["eu"], short / 2)
                            .await;
                        sleep(short).await;
                        self.hold(1, holder.clone(), digest, &["eu"], 2 * short)
                            .await;
                    };
                    tokio::join!(biased; backup, restored);
                }
                _ => self.hold(1, holder, digest, &["eu"], 3 * short).await,
            }
            self.released.lock().unwrap().push(pieces[0].clone());
        }
    }

    /// Commits files that share a piece with a released checkpoint, at the moments in which a collector deletes.
    async fn reuse_pieces(&self, name: u64) {
        let (store, mut number) = (&self.stores.of("eu").blobs, 0);
        while self.goes_on() {
            number += 1;
            let own = format!("file {number} of step {name}");
            store.put_bytes(own.clone().into()).await.unwrap();
            let _ = timeout(Duration::from_secs(1), self.after_read.notified()).await;
            let old = {
                let released = self.released.lock().unwrap();
                released.iter().rev().nth(self.below(60) as usize).cloned()
            };
            let Some(old) = old else { continue };
            let digest = self.upload(store, &[own.clone(), old]).await;
            self.hold(0, own, digest, &["eu"], Duration::from_millis(200))
                .await;
        }
    }

    /// Uploads a file that the store has had for long without a reference, and commits it late.
    async fn upload_again(&self, name: u64) {
        let (store, mut number) = (&self.stores.of("us").blobs, 0);
        while self.goes_on() {
            number += 1;
            let content = [format!("output {number} of step {name}")];
            // The objects of a bucket cannot be given an age.
            let Some(file) = store.file_of(&self.upload(store, &content).await) else {
                return;
            };
            std::fs::File::open(file)
                .unwrap()
                .set_modified(SystemTime::UNIX_EPOCH)
                .unwrap();
            self.pause(500).await;
            let digest = self.upload(store, &content).await;
            sleep(Duration::from_millis(1_500)).await;
            self.hold(0, content.concat(), digest, &["us"], Duration::ZERO)
                .await;
        }
    }

    /// Runs the collector of a store. Its leader is lost at random moments, also in the middle of a deletion.
    async fn collect(&self, store: &Store, slowness: u64) {
        let collector = Collector {
            store,
            stores: &self.collected,
            catalog: self,
            scratch: self.folder.path(),
        };
        while self.goes_on() {
            let work = async {
                match (store.region.as_str(), self.below(4)) {
                    ("eu", 1..) | (_, 0) => {
                        collector
                            .free_checkpoints(collector.replaced().await?)
                            .await
                    }
                    _ => Ok(collector
                        .free_older_than(Duration::from_secs(3_600))
                        .await?
                        .0),
                }
            };
            match timeout(
                Duration::from_millis(slowness * (1_000 + self.below(4_000))),
                work,
            )
            .await
            {
                Ok(freed) => drop(self.freed.fetch_add(freed.unwrap().objects, Relaxed)),
                // The next leader withdraws its announcement, once its requests have arrived.
                Err(_) => {
                    sleep(Duration::from_secs(1)).await;
                    store
                        .blobs
                        .withdraw_abandoned(Duration::ZERO)
                        .await
                        .unwrap();
                    collector.finish_interrupted().await.unwrap();
                }
            }
        }
    }
}

#[tokio::test]
async fn no_file_with_a_reference_is_ever_lost() {
    let folder = TempDir::new().unwrap();
    let stores = [two_stores(&folder), two_stores(&folder)];
    race(stores, amount(400, 8_000), 1).await;
}

/// Runs until the collectors have freed this number of objects. Uploads and collectors each have their own machine.
/// With a `slowness` above 1, there are fewer uploads, and the leaders last longer.
pub(crate) async fn race([stores, collected]: [Stores; 2], objects: u64, slowness: u64) {
    let world = &World {
        stores,
        collected,
        folder: TempDir::new().unwrap(),
        shards: Mutex::default(),
        moving: Mutex::default(),
        released: Mutex::default(),
        after_read: Notify::new(),
        random: AtomicU64::new(0),
        freed: AtomicU64::new(0),
        is_over: AtomicBool::new(false),
    };
    let end = async {
        let deadline = Instant::now() + meson_tests::DEADLINE * objects.div_ceil(800) as u32;
        while world.freed.load(Relaxed) < objects {
            assert!(Instant::now() < deadline, "the collectors free too little");
            sleep(Duration::from_millis(100)).await;
        }
        world.is_over.store(true, Relaxed);
    };
    tokio::join!(
        join_all((0..16 / slowness).map(|it| world.train(it))),
        join_all((0..4 / slowness).map(|it| world.upload_again(it))),
        join_all((0..12 / slowness).map(|it| world.reuse_pieces(it))),
        join_all(
            world
                .collected
                .all()
                .iter()
                .map(|it| world.collect(it, slowness))
        ),
        end
    );
}
