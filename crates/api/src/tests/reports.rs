//! Reports of steps over HTTP.

use actix_web::http::Method;
use meson_artifacts::LogKey;
use meson_core::units::Timestamp;
use meson_protocol::token::DataPlace;

use super::logs::live_attempt;
use super::server::{Server, secret};

#[actix_web::test]
async fn report_is_served_without_rights_for_scripts() {
    let server = Server::start(false).await;
    let key = LogKey {
        run: "w-1".to_owned(),
        step: "a".to_owned(),
        iteration: String::new(),
        attempt: 1,
        rank: 0,
        stream: "stdout".to_owned(),
    };
    let image = "<svg onload='alert(1)'/>".into();
    server
        .logs
        .put_report_file(&key, "a.svg", image, 9)
        .await
        .unwrap();
    let get = async |file: &str| {
        let path = format!("/v1/tasks/w-1.a.1/report/{file}");
        server.send(&Method::GET, &path, &[]).await
    };
    let found = get("a.svg").await;
    assert_eq!(found.headers()["content-type"], "image/svg+xml");
    let policy = "default-src 'none'; frame-ancestors 'none'; sandbox";
    assert_eq!(found.headers()["content-security-policy"], policy);
    assert_eq!(found.headers()["x-content-type-options"], "nosniff");
    assert_eq!(get("report.md").await.status(), 404);
    assert_eq!(get("a.html").await.status(), 400);
    server.stop().await;
}

#[actix_web::test]
async fn run_names_steps_with_a_report() {
    let server = Server::start(false).await;
    let task = live_attempt(&server).await;
    let has_report = async || server.engine.run(&task.run).await.unwrap().run.steps[0].has_report;
    let upload = async |file: &str, token: String| {
        let request = server.put(&format!("/v1/tasks/{task}/report/{file}"));
        let sent = request.bearer_auth(token).body("# Loss").send();
        sent.await.unwrap().status()
    };
    for (file, expected) in [("loss.png", false), ("report.md", true)] {
        assert_eq!(upload(file, secret().token(&task)).await, 204);
        assert_eq!(has_report().await, expected, "{file}");
    }
    // Of the same attempt in a deleted run, and in this one.
    let own = *server
        .engine
        .attempt(&task)
        .await
        .unwrap()
        .unwrap()
        .entered
        .unwrap()
        .end();
    for (entered_at, status) in [(Timestamp(own.0 - 1), 403), (own, 204)] {
        let token = secret().token_at(&task, &DataPlace::default(), Some(entered_at));
        assert_eq!(upload("report.md", token).await, status);
    }
    server.stop().await;
}
