//! The web interface, and the headers that protect it from hostile content.

use actix_web::http::Method;
use reqwest::Response;

use super::access::example;
use super::server::Server;
use crate::routes::table;

const BROWSER: (&str, &str) = ("accept", "text/html,application/xhtml+xml,*/*;q=0.8");

fn header<'r>(response: &'r Response, name: &str) -> &'r str {
    let value = response.headers().get(name);
    value.map_or("", |value| value.to_str().unwrap())
}

#[actix_web::test]
async fn each_page_gets_the_index_and_other_paths_an_error() {
    let server = Server::start(true).await;
    let get =
        async |path: &str, headers: &[(&str, &str)]| server.send(&Method::GET, path, headers).await;
    for path in ["/", "/index.html", "/runs/w-1", "/workflows/a.b?tab=runs"] {
        let response = get(path, &[BROWSER]).await;
        assert_eq!(response.status(), 200, "{path}");
        assert_eq!(
            header(&response, "content-type"),
            "text/html; charset=utf-8"
        );
        assert_eq!(header(&response, "cache-control"), "no-cache");
        let policy = header(&response, "content-security-policy");
        assert!(policy.contains("script-src 'self';"), "{policy}");
        assert!(policy.contains("frame-ancestors 'none'"), "{policy}");
        assert!(!policy.contains("unsafe"), "{policy}");
        let tag = header(&response, "etag").to_owned();
        assert_eq!(response.text().await.unwrap(), "<!doctype html>");
        let again = get(path, &[BROWSER, ("if-none-match", &tag)]).await;
        assert_eq!(again.status(), 304);
    }
    for path in ["/assets/old.js", "/v1/unknown", "/v1/"] {
        assert_eq!(get(path, &[BROWSER]).await.status(), 404, "{path}");
    }
    // This program has a wrong path for the API.
    let program = get("/runs", &[("accept", "*/*")]).await;
    assert_eq!(program.status(), 404);
    assert!(program.text().await.unwrap().contains("no_such_route"));
    let post = server.send(&Method::POST, "/runs", &[BROWSER]).await;
    assert_eq!(post.status(), 404);
    server.stop().await;
}

#[actix_web::test]
async fn assets_are_compressed_and_kept_forever() {
    let server = Server::start(false).await;
    for (accepted, encoding, content) in [
        ("gzip, deflate, br, zstd", "br", "compressed"),
        ("gzip", "", "let a = 1"),
    ] {
        let accept = [("accept-encoding", accepted)];
        let response = server.send(&Method::GET, "/assets/a-1.js", &accept).await;
        assert_eq!(header(&response, "content-encoding"), encoding);
        assert_eq!(header(&response, "vary"), "Accept-Encoding");
        assert!(header(&response, "cache-control").contains("immutable"));
        assert!(header(&response, "content-type").starts_with("text/javascript"));
        assert_eq!(response.text().await.unwrap(), content);
    }
    server.stop().await;
}

#[actix_web::test]
async fn no_response_of_the_api_can_run_as_a_page() {
    for tokens in [false, true] {
        let server = Server::start(tokens).await;
        for endpoint in table() {
            let path = example(endpoint.path);
            // Without tokens, this is an error of the foreign page.
            let headers = [BROWSER, ("host", "evil.example")];
            for headers in [&headers[..1], &headers] {
                let response = server.send(&endpoint.method, &path, headers).await;
                let policy = header(&response, "content-security-policy");
                assert!(policy.contains("default-src 'none'"), "{path}: {policy}");
                assert!(policy.ends_with("sandbox"), "{path}: {policy}");
                assert_eq!(header(&response, "x-content-type-options"), "nosniff");
                assert_eq!(
                    header(&response, "cross-origin-resource-policy"),
                    "same-origin"
                );
                assert!(
                    !header(&response, "content-type").contains("html"),
                    "{path}"
                );
            }
        }
        server.stop().await;
    }
}

#[actix_web::test]
async fn hostile_files_and_logs_are_downloaded() {
    let server = Server::start(false).await;
    let page = "<script>alert(1)</script>";
    let bundle = meson_engine::machine::digest_of(page.as_bytes());
    let path = format!("/v1/bundles/{bundle}");
    let put = server.put(&path);
    assert_eq!(put.body(page).send().await.unwrap().status(), 204);
    for path in [&path, "/v1/tasks/w-1.a.1/logs/stdout"] {
        let response = server.send(&Method::GET, path, &[BROWSER]).await;
        assert_eq!(response.status(), 200, "{path}");
        assert_eq!(
            header(&response, "content-type"),
            "application/octet-stream"
        );
        assert_eq!(header(&response, "content-disposition"), "attachment");
    }
    server.stop().await;
}

#[actix_web::test]
async fn json_is_compressed_for_clients_that_accept_it() {
    let server = Server::start(false).await;
    let path = "/v1/openapi.json";
    let plain = server.send(&Method::GET, path, &[]).await;
    assert_eq!(header(&plain, "content-encoding"), "");
    let plain = plain.bytes().await.unwrap();
    let accept = [("accept-encoding", "gzip, br")];
    let response = server.send(&Method::GET, path, &accept).await;
    assert_eq!(header(&response, "content-encoding"), "gzip");
    let compressed = response.bytes().await.unwrap();
    assert!(compressed.len() < plain.len() / 4);
    let mut text = Vec::new();
    let mut decoder = flate2::read::GzDecoder::new(&*compressed);
    std::io::Read::read_to_end(&mut decoder, &mut text).unwrap();
    assert!(text == plain);
    // Too small to be worth it.
    let small = server.send(&Method::GET, "/v1/session", &accept).await;
    assert_eq!(header(&small, "content-encoding"), "");
    server.stop().await;
}
