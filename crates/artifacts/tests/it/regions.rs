//! Several stores, each in a folder.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use meson_artifacts::{Digest, Error, Piece, SingleCopy, StoreConfig, Stores};

/// Opens the stores of `asia`, `eu` and `us`. That of `eu` is also the default one.
fn stores(folder: &Path) -> Stores {
    let config = |name: &str| StoreConfig::new(format!("file://{}/{name}", folder.display()));
    let regional = ["asia", "eu", "us"].map(|it| (it.to_owned(), config(it)));
    Stores::open(&config("eu"), &regional.into(), "eu").unwrap()
}

async fn put(stores: &Stores, area: &str) -> Digest {
    stores
        .of("eu")
        .blobs
        .in_area(area)
        .put_bytes("weights".into())
        .await
        .unwrap()
        .digest
}

fn regions_with<'s>(stores: &'s Stores, area: &str, digest: &Digest) -> Vec<&'s str> {
    let having = stores
        .all()
        .iter()
        .filter(|it| it.blobs.in_area(area).file_of(digest).unwrap().exists());
    having.map(|it| it.region.as_str()).collect()
}

#[tokio::test]
async fn input_crosses_once_for_many_readers() {
    let folder = tempfile::tempdir().unwrap();
    let stores = stores(folder.path());
    let (digest, us) = (put(&stores, "a").await, stores.of("us"));
    let read = async |_| {
        let found = stores
            .locate(us, "a", &digest, &|_| false)
            .await
            .unwrap()
            .unwrap();
        let file = stores
            .bring(&found, Piece { digest, bytes: 7 }, us)
            .await
            .file_of(&digest)
            .unwrap();
        assert!(file.starts_with(folder.path().join("us")));
        file.metadata().unwrap().ino()
    };
    // Each copy would be a new file.
    let files = join_all((0..20).map(&read)).await;
    stores.of("eu").set_up(false);
    assert_eq!(files, [read(0).await; 20]);
}

#[tokio::test]
async fn second_copy_goes_to_an_allowed_store_that_is_up() {
    for (area, down, expected) in [
        ("a", "asia", &["eu", "us"][..]),
        ("a", "us", &["eu", "asia"]),
        ("a.asia.eu", "us", &["eu", "asia"]),
        ("a.eu", "us", &["eu"]),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let stores = stores(folder.path());
        let digest = put(&stores, area).await;
        stores.of(down).set_up(false);
        stores.duplicate(area, &digest).await.unwrap();
        assert_eq!(regions_with(&stores, area, &digest), expected, "{area}");
    }
}

#[tokio::test]
async fn store_that_is_down_is_not_taken_for_an_empty_one() {
    let folder = tempfile::tempdir().unwrap();
    let stores = stores(folder.path());
    let digest = put(&stores, "a.eu.us").await;
    stores.of("us").set_up(false);
    assert!(matches!(
        stores.duplicate("a.eu.us", &digest).await,
        Err(SingleCopy::NoTarget(_))
    ));
    stores.of("eu").set_up(false);
    assert!(matches!(
        stores.duplicate("a.eu.us", &digest).await,
        Err(SingleCopy::Unreadable(_))
    ));
    let found = stores
        .locate(stores.of("asia"), "", &digest, &|_| true)
        .await;
    assert!(matches!(found, Err(Error::Down { .. })));
}

#[tokio::test]
async fn new_upload_keeps_the_old_copy_in_another_store() {
    let folder = tempfile::tempdir().unwrap();
    let stores = stores(folder.path());
    let digest = put(&stores, "").await;
    stores.duplicate("", &digest).await.unwrap();
    let since = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
    for (aged, left) in [("us", &["eu", "us"][..]), ("eu", &[])] {
        let file = std::fs::File::open(stores.of(aged).blobs.file_of(&digest).unwrap()).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        crate::common::Idle(digest, since).collect(&stores).await;
        assert_eq!(regions_with(&stores, "", &digest), left);
    }
}

#[tokio::test]
async fn each_area_gets_its_copy_within_its_regions() {
    let folder = tempfile::tempdir().unwrap();
    let stores = stores(folder.path());
    let digest = put(&stores, "a").await;
    put(&stores, "b.asia.eu").await;
    put(&stores, "c.eu").await;
    assert!(stores.redundant().await.is_empty());
    for shortage in stores.shortages(&digest).await.unwrap().unwrap() {
        stores.make_up(&shortage).await.unwrap();
    }
    assert_eq!(regions_with(&stores, "a", &digest), ["eu", "us"]);
    assert_eq!(regions_with(&stores, "b.asia.eu", &digest), ["eu", "asia"]);
    assert_eq!(regions_with(&stores, "c.eu", &digest), ["eu"]);
    assert_eq!(Vec::from_iter(stores.redundant().await), [digest]);

    let unknown = Digest::of(b"unknown");
    assert_eq!(stores.shortages(&unknown).await.unwrap(), None);
    stores.of("us").set_up(false);
    assert!(stores.shortages(&unknown).await.is_err());
    let shortages = stores.shortages(&digest).await.unwrap().unwrap();
    assert_eq!(
        Vec::from_iter(shortages.into_iter().map(|it| it.area)),
        ["a"]
    );
}

#[tokio::test]
async fn failing_folder_is_fatal_only_for_the_only_store() {
    let folder = tempfile::tempdir().unwrap();
    let eu = folder.path().join("eu");
    std::fs::write(&eu, "").unwrap();
    let only = StoreConfig::new(format!("file://{}", eu.display()));
    let opened = Stores::open(&only, &[].into(), "");
    assert!(matches!(opened, Err(Error::Io { .. })));

    let stores = stores(folder.path());
    assert!(stores.of("eu").blobs.check().await.is_err());
    std::fs::remove_file(&eu).unwrap();
    stores.of("eu").blobs.check().await.unwrap();
    assert_eq!(eu.metadata().unwrap().mode() & 0o777, 0o700);
}
