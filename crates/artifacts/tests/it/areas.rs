//! Areas of the store.

use futures::TryStreamExt;
use meson_artifacts::BlobStore;

/// Stores a blob in several areas, and deletes it.
pub(crate) async fn check(store: &BlobStore) {
    let mut digest = None;
    for area in ["a", "b"] {
        let stored = store.in_area(area).put_bytes("weights".into()).await;
        digest = Some(stored.unwrap().digest);
    }
    let digest = digest.unwrap();
    let finds = async |own: &str, other: &str| {
        let found = store.in_area(own).locate(&digest, |it| it == other).await;
        let Some(found) = found.unwrap() else {
            return false;
        };
        let content: Vec<_> = found
            .store
            .stream(&digest, 0..found.bytes)
            .try_collect()
            .await
            .unwrap();
        assert_eq!(content.concat(), b"weights");
        true
    };
    assert!(finds("a", "").await && finds("c", "b").await && finds("", "a").await);
    assert!(!finds("c", "").await && !finds("", "c").await);
    store.put_bytes("weights".into()).await.unwrap();
    assert!(finds("c", "").await);

    let listed: Vec<_> = store.list(&digest.to_hex()).try_collect().await.unwrap();
    assert_eq!(listed.len(), 3);
    let newest = listed.iter().map(|it| it.1.modified).max().unwrap();
    let later = newest + std::time::Duration::from_secs(1);
    assert!(crate::common::delete_unchanged(store, &digest, later).await);
    assert!(!finds("a", "b").await);
}
