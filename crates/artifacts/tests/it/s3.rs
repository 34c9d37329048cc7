//! Tests with a real S3 server. Each test starts its own.

use std::fs;
use std::time::Duration;

use futures::TryStreamExt;
use meson_artifacts::{BlobStore, Digest, Error, StoreConfig, fetch};
use meson_tests::s3::S3;
use tempfile::TempDir;

use crate::common::{model_folder, noise, read, tree, upload};

fn store(server: &S3) -> BlobStore {
    let mut config = StoreConfig::new("s3://meson/test");
    for (name, value) in server.options() {
        config = config.option(name, &value);
    }
    BlobStore::open(&config).unwrap()
}

#[tokio::test]
async fn blobs_in_s3_are_restored() {
    let Some(server) = S3::start() else { return };
    let store = store(&server);
    store.check().await.unwrap();
    let folder = TempDir::new().unwrap();
    let part = 5 << 20;
    // Uploads with one request and with several parts. The largest needs several requests to download.
    for bytes in [0, 1, part, part + 1, 3 * part + 17, 33 << 20] {
        let content = noise(bytes, bytes as u64 + 1);
        let path = folder.path().join("file");
        fs::write(&path, &content).unwrap();
        let blob = upload(&store, &path).await.unwrap();
        assert_eq!(blob.digest, Digest::of(&content));
        assert_eq!(store.size(&blob.digest).await.unwrap(), Some(bytes as u64));
        let back = folder.path().join("back");
        fetch(&store, &blob, &back).await.unwrap();
        assert!(fs::read(&back).unwrap() == content, "{bytes} bytes");
    }
    signed_requests_need_no_credentials(&store).await;
    crate::pieces::check(&store.in_area("pieces")).await;
    let small = store.put_bytes(noise(100, 1)).await.unwrap();
    assert_eq!(read(&store, &small.digest).await.unwrap(), noise(100, 1));

    model_folder(&folder.path().join("model"));
    let blob = upload(&store, &folder.path().join("model")).await.unwrap();
    fetch(&store, &blob, &folder.path().join("copy"))
        .await
        .unwrap();
    assert_eq!(
        tree(&folder.path().join("copy")),
        tree(&folder.path().join("model"))
    );

    let listed: Vec<_> = store
        .list(&small.digest.to_hex()[..5])
        .try_collect()
        .await
        .unwrap();
    assert_eq!(listed.len(), 1);
    let before = listed[0].1.modified - Duration::from_secs(3600);
    assert!(!crate::common::delete_unchanged(&store, &blob.digest, before).await);
    let now = listed[0].1.modified + Duration::from_secs(3600);
    assert!(crate::common::delete_unchanged(&store, &blob.digest, now).await);
    let error = fetch(&store, &blob, &folder.path().join("gone"))
        .await
        .unwrap_err();
    assert!(matches!(error, Error::NotFound { .. }), "{error}");
}

async fn signed_requests_need_no_credentials(store: &BlobStore) {
    let content = noise(300_000, 77);
    let digest = Digest::of(&content);
    let http = meson_http::client_builder().no_proxy().build().unwrap();
    let put = store.signed_put(&digest, 300_000).await.unwrap().unwrap();
    let request = put
        .headers
        .iter()
        .fold(http.put(&put.url), |request, (name, value)| {
            request.header(name, value)
        });
    let answer = request.body(content.clone()).send().await.unwrap();
    assert!(answer.status().is_success(), "{answer:?}");
    let get = store.signed_get(&digest).await.unwrap();
    let answer = http.get(&get.url).header("range", "bytes=5-9").send().await;
    let answer = answer.unwrap();
    assert_eq!(answer.status(), 206);
    assert_eq!(answer.bytes().await.unwrap(), content[5..10]);
}

/// Includes TLS, because a client without a TLS provider would panic. Paused time shortens the waits between retries.
#[tokio::test(start_paused = true)]
async fn an_unreachable_server_is_named_in_the_error() {
    // It does not listen, so it refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    for scheme in ["http", "https"] {
        let endpoint = format!("{scheme}://{}", socket.local_addr().unwrap());
        let config = StoreConfig::new("s3://bucket/x")
            .option("endpoint", &endpoint)
            .option("region", "us-east-1")
            .option("access_key_id", "x")
            .option("secret_access_key", "y")
            .option("allow_http", "true");
        let store = BlobStore::open(&config).unwrap();
        let error = store.size(&Digest::of(b"")).await.unwrap_err();
        let text = error.to_string();
        assert!(
            error.is_retryable() && text.contains("s3://bucket/x"),
            "{text}"
        );
    }
}
