//! The logs of many attempts in one request, and the changes of logs.

use std::time::Duration;

use actix_web::http::Method;
use meson_core::definition::{Command, NodeKind, StepKind};
use meson_core::expression::Template;
use meson_core::ids::TaskId;
use meson_protocol::api::LogChanges;
use meson_protocol::logs::{WholeLog, WholeLogs};

use super::access::workflow;
use super::server::{Server, secret};

pub(super) async fn live_attempt(server: &Server) -> TaskId {
    let mut request = workflow("", "");
    if let NodeKind::Step(step) = &mut request.definition.nodes[0].kind {
        step.kind = StepKind::Command(Command::Shell(Template("true".to_owned())));
    }
    let run = server.engine.submit(request).await.unwrap().id;
    let task: TaskId = format!("{run}.a.1").parse().unwrap();
    // The run is accepted a moment before its first attempt exists.
    while server.engine.attempt(&task).await.unwrap().is_none() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    task
}

#[actix_web::test]
async fn each_attempt_in_a_request_needs_its_own_token() {
    let server = Server::start(false).await;
    let sender = live_attempt(&server).await;
    let other: TaskId = format!("{}.b.7.1", sender.run).parse().unwrap();
    let foreign: TaskId = "w-1.b.7.1".parse().unwrap();
    for (task, token_of, status) in [
        (&other, &sender, 401),
        (&foreign, &foreign, 400),
        (&other, &other, 204),
    ] {
        let body = WholeLogs(vec![WholeLog {
            task: task.clone(),
            token: secret().token(token_of).into(),
            streams: [("stdout".to_owned(), "text".into())].into(),
            summary: None,
        }]);
        let request = server.post(&format!("/v1/tasks/{sender}/logs"));
        let request = request
            .bearer_auth(secret().token(&sender))
            .body(body.encode().unwrap());
        assert_eq!(request.send().await.unwrap().status(), status);
        let stored = server.logs.list(task.run.as_str().into()).await.unwrap();
        assert_eq!(stored.len(), usize::from(status == 204));
    }
    server.stop().await;
}

#[actix_web::test]
async fn follower_gets_only_the_logs_that_have_grown() {
    let server = Server::start(false).await;
    let task = live_attempt(&server).await;
    let changes = async |query: String| {
        let path = format!("/v1/runs/{}/logs/changes?{query}", task.run);
        let body = server
            .send(&Method::GET, &path, &[])
            .await
            .bytes()
            .await
            .unwrap();
        serde_json::from_slice::<LogChanges>(&body).unwrap()
    };
    let append = async || {
        let request = server.post(&format!("/v1/tasks/{task}/logs/stdout"));
        request
            .bearer_auth(secret().token(&task))
            .body("text")
            .send()
            .await
            .unwrap()
    };
    let first = changes(String::new()).await.next.unwrap();
    let (grown, _) = tokio::join!(changes(format!("after={first}&wait=30")), append());
    assert_eq!(Vec::from_iter(grown.logs.iter().map(|it| it.bytes)), [4]);
    assert_eq!(
        changes(format!("after={}", grown.next.unwrap())).await.logs,
        []
    );
    assert_eq!(changes(format!("after={first}&step=other")).await.logs, []);
    assert_eq!(changes("after=1-1".to_owned()).await.logs, grown.logs);
    server.stop().await;
}
