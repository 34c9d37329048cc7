//! Storing, fetching, listing and deleting blobs.

use std::fs;

use bytes::Bytes;
use futures::TryStreamExt;
use meson_artifacts::{BlobKind, BlobRef, BlobStore, Digest, Error, StoreConfig, fetch};

use crate::common::{Fixture, fixture, model_folder, noise, read, tree, upload, write};

#[tokio::test]
async fn stored_bytes_can_be_read_and_deleted() {
    let fixture = fixture();
    let blob = fixture
        .store
        .put_bytes(Bytes::from_static(b"abc"))
        .await
        .unwrap();
    assert_eq!(blob.digest, Digest::of(b"abc"));
    assert_eq!((blob.bytes, blob.kind), (3, BlobKind::File));
    assert_eq!(
        &read(&fixture.store, &blob.digest).await.unwrap()[..],
        b"abc"
    );
    assert_eq!(fixture.store.size(&blob.digest).await.unwrap(), Some(3));
    assert_eq!(
        fs::read(fixture.blob(&blob.digest)).unwrap(),
        b"abc",
        "blobs/sha256/ab/cdef…"
    );

    let (_, info) = fixture.store.list("").try_next().await.unwrap().unwrap();
    let deleted = crate::common::delete_unchanged(&fixture.store, &blob.digest, info.modified);
    assert!(deleted.await);
    let deleted = crate::common::delete_unchanged(&fixture.store, &blob.digest, info.modified);
    assert!(!deleted.await);
    assert_eq!(fixture.store.size(&blob.digest).await.unwrap(), None);
    let error = read(&fixture.store, &blob.digest).await.unwrap_err();
    assert!(matches!(error, Error::NotFound { .. }), "{error}");
}

/// The HTTP API passes the body of an upload as such a stream. It panics if it is polled after its end.
#[tokio::test]
async fn upload_of_a_short_stream_is_stored() {
    let fixture = fixture();
    let digest = Digest::of(b"abc");
    let pieces = futures::stream::unfold(0, |sent| async move {
        let piece = b"abc".get(sent..=sent)?;
        Some((Ok(Bytes::from_static(piece)), sent + 1))
    });
    let received = fixture.store.receive(&digest, 3, Box::pin(pieces));
    received.await.unwrap();
    assert_eq!(read(&fixture.store, &digest).await.unwrap(), b"abc");
}

#[tokio::test]
async fn a_new_upload_protects_a_blob_from_deletion() {
    let fixture = fixture();
    let put = async || {
        let blob = fixture.store.put_bytes(noise(1000, 1)).await.unwrap();
        let mut found = fixture.store.list(&blob.digest.to_hex());
        found.try_next().await.unwrap().unwrap()
    };
    let (digest, blob) = put().await;
    let old = blob.modified - std::time::Duration::from_secs(36_000);
    let file = fs::File::options()
        .write(true)
        .open(fixture.blob(&digest))
        .unwrap();
    file.set_modified(old).unwrap();
    put().await;
    assert!(!crate::common::delete_unchanged(&fixture.store, &digest, old).await);
    let now = put().await.1.modified;
    assert!(crate::common::delete_unchanged(&fixture.store, &digest, now).await);
    assert_eq!(fixture.store.size(&digest).await.unwrap(), None);
}

#[tokio::test]
async fn files_of_any_size_are_restored() {
    let fixture = fixture();
    let part = 5 << 20;
    for bytes in [0, 1, part - 1, part, part + 1, 2 * part, 3 * part + 17] {
        let content = noise(bytes, bytes as u64);
        let path = fixture.path("file");
        fs::write(&path, &content).unwrap();
        let blob = upload(&fixture.store, &path).await.unwrap();
        assert_eq!(blob.digest, Digest::of(&content));
        assert_eq!(blob.bytes, bytes as u64);
        let back = fixture.path("new/folder/back");
        fetch(&fixture.store, &blob, &back).await.unwrap();
        assert!(fs::read(&back).unwrap() == content, "{bytes} bytes");
    }
    assert_eq!(
        fs::read_dir(fixture.path("new/folder")).unwrap().count(),
        1,
        "no temporary files"
    );
}

#[tokio::test]
async fn a_directory_is_restored() {
    let fixture = fixture();
    let root = fixture.path("model");
    model_folder(&root);
    let blob = upload(&fixture.store, &root).await.unwrap();
    assert_eq!(blob.kind, BlobKind::Directory);
    fetch(&fixture.store, &blob, &fixture.path("back"))
        .await
        .unwrap();
    assert_eq!(tree(&fixture.path("back")), tree(&root));

    let error = fetch(&fixture.store, &blob, &fixture.path("back"))
        .await
        .unwrap_err();
    assert!(
        matches!(error, Error::Io { .. }),
        "a filled folder is not replaced: {error}"
    );
}

#[tokio::test]
async fn equal_directories_have_equal_digests() {
    let fixture = fixture();
    model_folder(&fixture.path("a"));
    tokio::time::sleep(std::time::Duration::from_millis(5)).await; // so that the times of the files differ
    model_folder(&fixture.path("b"));
    let a = upload(&fixture.store, &fixture.path("a")).await.unwrap();
    let b = upload(&fixture.store, &fixture.path("b")).await.unwrap();
    assert_eq!(a, b);
    write(
        &fixture.path("b/bin/run.sh"),
        "#!/bin/sh\necho hello\n",
        0o644,
    );
    let b = upload(&fixture.store, &fixture.path("b")).await.unwrap();
    assert_ne!(a, b, "permissions are part of the content");
}

#[tokio::test]
async fn a_damaged_blob_is_reported_and_repaired_by_an_upload() {
    let fixture = fixture();
    let content = noise(100_000, 7);
    let blob = fixture.store.put_bytes(content.clone()).await.unwrap();
    let mut damaged = content.to_vec();
    damaged[50_000] ^= 1;
    fs::write(fixture.blob(&blob.digest), &damaged).unwrap();

    let target = fixture.path("out");
    fs::write(&target, "the old content").unwrap();
    let error = fetch(&fixture.store, &blob, &target).await.unwrap_err();
    let text = error.to_string();
    assert!(matches!(error, Error::Mismatch { .. }), "{text}");
    let found = Digest::of(&damaged);
    assert!(
        text.contains(&format!("expected {}, got {found} at file://", blob.digest)),
        "{text}"
    );
    assert!(
        text.contains("run the step that produced it again"),
        "{text}"
    );
    assert_eq!(fs::read(&target).unwrap(), b"the old content", "untouched");
    assert_eq!(fixture.leftovers(), 0);

    fixture.store.put_bytes(content.clone()).await.unwrap();
    assert_eq!(read(&fixture.store, &blob.digest).await.unwrap(), content);
}

#[tokio::test]
async fn a_truncated_blob_is_reported() {
    let fixture = fixture();
    let content = noise(1000, 3);
    let blob = fixture.store.put_bytes(content.clone()).await.unwrap();
    for left in [0, 1, 999] {
        fs::write(fixture.blob(&blob.digest), &content[..left]).unwrap();
        let error = fetch(&fixture.store, &blob, &fixture.path("out"))
            .await
            .unwrap_err();
        assert!(matches!(error, Error::Mismatch { .. }), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_same_content_can_be_stored_concurrently() {
    let fixture = fixture();
    let content = noise(6 << 20, 9);
    let source = fixture.path("source");
    fs::write(&source, &content).unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for n in 0..8 {
        let (store, source) = (fixture.store.clone(), source.clone());
        let out = fixture.path(&format!("out/{n}"));
        tasks.spawn(async move {
            let blob = upload(&store, &source).await.unwrap();
            fetch(&store, &blob, &out).await.unwrap();
            blob
        });
    }
    let blobs = tasks.join_all().await;
    assert!(blobs.iter().all(|blob| *blob == blobs[0]));
    for n in 0..8 {
        assert!(fs::read(fixture.path(&format!("out/{n}"))).unwrap() == content);
    }
    let listed: Vec<_> = fixture.store.list("").try_collect().await.unwrap();
    assert_eq!(listed.len(), 1);
    let folder = fixture.blob(&blobs[0].digest).parent().unwrap().to_owned();
    assert_eq!(
        fs::read_dir(folder).unwrap().count(),
        1,
        "no temporary files"
    );
}

#[tokio::test]
async fn blobs_are_listed_by_prefix() {
    let fixture = fixture();
    let mut digests = Vec::new();
    for n in 0..300u32 {
        let blob = fixture
            .store
            .put_bytes(n.to_le_bytes().to_vec().into())
            .await
            .unwrap();
        digests.push(blob.digest);
    }
    // Other files are ignored.
    fs::write(fixture.path("store/blobs/sha256/README"), "hello").unwrap();
    for prefix in ["", "a", "ab", "0", "f0", "abc"] {
        let listed: Vec<_> = fixture.store.list(prefix).try_collect().await.unwrap();
        let mut listed: Vec<_> = listed.iter().map(|(digest, _)| *digest).collect();
        listed.sort_unstable();
        let mut wanted = digests.clone();
        wanted.retain(|digest| digest.to_hex().starts_with(prefix));
        wanted.sort_unstable();
        assert_eq!(listed, wanted, "{prefix:?}");
    }
}

#[tokio::test]
async fn storing_a_missing_file_fails() {
    let fixture = fixture();
    let error = upload(&fixture.store, &fixture.path("nowhere"))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("nowhere"), "{error}");
    upload(&fixture.store, &fixture.path("nowhere"))
        .await
        .unwrap_err();
    let listed: Vec<_> = fixture.store.list("").try_collect().await.unwrap();
    assert_eq!(listed, []);
}

#[tokio::test]
async fn an_invalid_store_url_is_reported_with_the_remedy() {
    let fixture = fixture();
    fixture.store.check().await.unwrap();
    assert!(
        !fixture.path("store/probe").exists(),
        "the test object is deleted"
    );
    for (config, hint) in [
        (
            StoreConfig::new("ftp://x"),
            "must start with file://, s3://, gs:// or az://",
        ),
        (
            StoreConfig::new("/tmp/x"),
            "must start with file://, s3://, gs:// or az://",
        ),
        (StoreConfig::new("file://x/y"), "file:///folder"),
        (
            StoreConfig::new("file:///tmp").option("region", "x"),
            "no option \"region\"",
        ),
        (StoreConfig::new("s3://"), "bucket is missing"),
        (
            StoreConfig::new("gs://b").option("region", "x"),
            "Google Cloud Storage has no option",
        ),
        (
            StoreConfig::new("az://c").option("region", "x"),
            "Azure has no option",
        ),
        (
            StoreConfig::new("s3://b").option("colour", "red"),
            "no option \"colour\"",
        ),
    ] {
        let error = BlobStore::open(&config).map(|_| ()).unwrap_err();
        assert!(error.to_string().contains(hint), "{error}");
    }
}

#[test]
fn a_blob_reference_has_a_stable_json_form() {
    let digest = Digest::of(b"abc");
    let blob = BlobRef::from_parts(&digest.to_string(), 3, true).unwrap();
    let json = serde_json::json!({"digest": digest.to_string(), "bytes": 3, "kind": "directory"});
    assert_eq!(serde_json::to_value(blob).unwrap(), json);
    assert_eq!(serde_json::from_value::<BlobRef>(json).unwrap(), blob);
    assert!(BlobRef::from_parts("sha256:../../x", 1, false).is_err());
}

impl Fixture {
    /// Returns the number of incomplete downloads in the folder of the test.
    fn leftovers(&self) -> usize {
        let names = fs::read_dir(self.folder.path()).unwrap();
        names
            .filter(|entry| {
                entry
                    .as_ref()
                    .unwrap()
                    .file_name()
                    .to_string_lossy()
                    .ends_with(".part")
            })
            .count()
    }
}
