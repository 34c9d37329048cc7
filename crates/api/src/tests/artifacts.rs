//! Uploads and downloads of files over HTTP.

use actix_web::http::Method;
use meson_artifacts::{BlobStore, Digest, StoreConfig};
use meson_protocol::api::Role;

use super::server::Server;

#[actix_web::test]
async fn viewer_downloads_a_file_by_its_digest() {
    let server = Server::start(true).await;
    let token = server.token("ada", Role::Viewer, None).await;
    let url = format!("file://{}", server.folder.path().display());
    let blobs = BlobStore::open(&StoreConfig::new(url));
    let stored = blobs.unwrap().put_bytes("0.91".into()).await.unwrap();
    let get = async |digest: &str| {
        let authorization = format!("Bearer {token}");
        let headers = [("authorization", &*authorization)];
        let path = format!("/v1/files/{digest}");
        server.send(&Method::GET, &path, &headers).await
    };
    let found = get(&stored.digest.to_string()).await;
    assert_eq!(found.headers()["content-length"], "4");
    assert_eq!(found.text().await.unwrap(), "0.91");
    let missing = format!("sha256:{}", "0".repeat(64));
    assert_eq!(get(&missing).await.status(), 404);
    assert_eq!(get("model").await.status(), 400);
    server.stop().await;
}

#[actix_web::test]
async fn author_uploads_a_file_that_matches_its_digest() {
    let server = Server::start(true).await;
    let token = server.token("ada", Role::Author, None).await;
    let url = format!("{}/v1/files/{}", server.url, Digest::of(b"a,b"));
    let put = async |content: &'static str| {
        let request = server.client.put(format!("{url}?bytes=3")).body(content);
        request.bearer_auth(&token).send().await.unwrap().status()
    };
    let get = async || server.client.get(&url).bearer_auth(&token).send().await;
    assert_eq!(put("a,c").await, 422);
    assert_eq!(put("a,b,c").await, 422);
    assert_eq!(get().await.unwrap().status(), 404);
    assert_eq!(put("a,b").await, 204);
    assert_eq!(get().await.unwrap().text().await.unwrap(), "a,b");
    server.stop().await;
}
