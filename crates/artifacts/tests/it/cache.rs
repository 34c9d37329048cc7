//! The cache of an agent.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use meson_artifacts::{BlobRef, Cache, Cached, Error, Wanted};

use crate::common::{Fixture, fixture, model_folder, noise, tree, upload};

fn at(second: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000 + second)
}

impl Fixture {
    fn cache(&self, limit: u64) -> Arc<Cache> {
        let user = self.folder.path().metadata().unwrap().uid();
        Cache::open(&self.path("cache"), user, limit).unwrap()
    }

    async fn get(&self, cache: &Arc<Cache>, blob: &BlobRef, second: u64) -> Result<Cached, Error> {
        cache
            .get(
                &self.store,
                blob,
                &Wanted::new(blob, "input", ""),
                at(second),
            )
            .await
    }

    async fn model(&self) -> BlobRef {
        model_folder(&self.path("model"));
        upload(&self.store, &self.path("model")).await.unwrap()
    }

    async fn files(&self, count: u64) -> Vec<BlobRef> {
        let put = (0..count).map(|seed| self.store.put_bytes(noise(1000, seed)));
        futures::future::try_join_all(put).await.unwrap()
    }
}

#[tokio::test]
async fn tasks_share_one_read_only_entry_or_get_a_copy() {
    let fixture = fixture();
    let (blob, cache) = (fixture.model().await, fixture.cache(1 << 30));
    let first = fixture.get(&cache, &blob, 0).await.unwrap();
    for path in [
        first.path(),
        &first.path().join("bin"),
        &first.path().join("run"),
    ] {
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o555);
    }
    // Later tasks need no download.
    fs::remove_file(fixture.blob(&blob.digest)).unwrap();
    for name in ["task1/model", "task2/model"] {
        let (to, again) = (
            fixture.path(name),
            fixture.get(&cache, &blob, 1).await.unwrap(),
        );
        assert_eq!(again.path(), first.path());
        again.copy_to(&to).await.unwrap();
        assert_eq!(tree(&to), tree(&fixture.path("model")));
        fs::write(to.join("secret"), "changed by a task").unwrap();
    }
    let of_other_owner = Wanted::new(&blob, "input", "other");
    let refused = cache
        .get(&fixture.store, &blob, &of_other_owner, at(2))
        .await;
    assert!(
        matches!(refused, Err(Error::NotFound { .. })),
        "{refused:?}"
    );
}

#[tokio::test]
async fn changed_entry_is_downloaded_again() {
    let fixture = fixture();
    let (blob, cache) = (fixture.model().await, fixture.cache(1 << 30));
    for change in 0..4 {
        let path = fixture
            .get(&cache, &blob, 0)
            .await
            .unwrap()
            .path()
            .to_owned();
        let (file, seal) = (
            path.join("secret"),
            path.ancestors().nth(2).unwrap().join("seal"),
        );
        for path in [&path, &file] {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let written = file.metadata().unwrap().modified().unwrap();
        let after_restart = fs::read_to_string(&seal)
            .unwrap()
            .replace("\"boot\":\"", "\"boot\":\"0");
        // The clock of files is coarse.
        while change == 0 && file.metadata().unwrap().modified().unwrap() == written {
            fs::write(&file, "t").unwrap();
        }
        match change {
            1 => fs::remove_file(&file).unwrap(),
            2 => fs::write(path.join("new"), "").unwrap(),
            3 => {
                fs::write(&file, "t").unwrap();
                fs::File::open(&file)
                    .unwrap()
                    .set_modified(written)
                    .unwrap();
                fs::write(&seal, after_restart).unwrap();
            }
            _ => {}
        }
        let to = fixture.path(&change.to_string());
        fixture
            .get(&cache, &blob, 1)
            .await
            .unwrap()
            .copy_to(&to)
            .await
            .unwrap();
        assert_eq!(tree(&to), tree(&fixture.path("model")), "{change}");
    }
}

#[tokio::test]
async fn least_recently_used_entry_goes_first_unless_it_is_used() {
    let fixture = fixture();
    let (blobs, cache) = (fixture.files(4).await, fixture.cache(3500));
    let used = fixture.get(&cache, &blobs[3], 0).await.unwrap();
    let mut paths = Vec::new();
    // Another process shares the folder.
    let other = fixture.cache(3500);
    for (second, n) in (1..).zip([0, 1, 0, 2]) {
        paths.push(
            fixture
                .get(&other, &blobs[n], second)
                .await
                .unwrap()
                .path()
                .to_owned(),
        );
    }
    let exist: Vec<bool> = paths.iter().map(|it| it.exists()).collect();
    assert_eq!(
        (used.path().exists(), exist),
        (true, vec![true, false, true, true])
    );
}

#[tokio::test]
async fn download_of_a_dead_process_is_deleted() {
    let fixture = fixture();
    let (blobs, cache) = (fixture.files(1).await, fixture.cache(1 << 20));
    let [dead, alive] = [".a.1.part", ".b.2.part"].map(|name| {
        let path = fixture.path("cache").join(name);
        fs::create_dir(&path).unwrap();
        let folder = fs::File::open(&path).unwrap();
        folder.set_modified(at(0)).unwrap();
        (path, folder)
    });
    alive.1.lock_shared().unwrap();
    fixture.get(&cache, &blobs[0], 3600).await.unwrap();
    assert!(!dead.0.exists() && alive.0.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn several_caches_can_share_a_folder() {
    let fixture = Arc::new(fixture());
    // Two processes share the folder, and it is too small for all blobs.
    let (blobs, caches) = (
        fixture.files(8).await,
        [fixture.cache(5000), fixture.cache(5000)],
    );
    let mut tasks = tokio::task::JoinSet::new();
    for n in 0..200 {
        let seed = n / 2 * 7 % 8;
        let (blob, cache, fixture) = (
            blobs[seed],
            Arc::clone(&caches[n % 2]),
            Arc::clone(&fixture),
        );
        tasks.spawn(async move {
            let to = fixture.path(&format!("out/{n}"));
            fixture
                .get(&cache, &blob, n as u64)
                .await
                .unwrap()
                .copy_to(&to)
                .await
                .unwrap();
            assert_eq!(fs::read(&to).unwrap(), noise(1000, seed as u64));
        });
    }
    tasks.join_all().await;
}

#[tokio::test]
async fn folder_of_another_user_is_refused() {
    let fixture = fixture();
    let user = fixture.folder.path().metadata().unwrap().uid();
    let opened = Cache::open(&fixture.path("cache"), user + 1, 1);
    assert!(matches!(opened, Err(Error::Io { .. })), "{opened:?}");
}
