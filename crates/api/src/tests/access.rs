//! Access control, checked for each route in the table.

use actix_web::http::Method;
use meson_core::definition::{
    Automation, Definition, FORMAT, Node, NodeKind, Replication, Step, StepKind,
};
use meson_core::ids::NodeId;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::{CancelRun, Role, SubmitRun};
use serde_json::Value;

use super::server::{NOW, Server, secret};
use crate::access::{AUTHORITY_ROUTE, Permission, URLS_ROUTE, WORKER_ROUTE};
use crate::routes::table;

/// Returns a path for this pattern. Its objects do not exist.
pub(super) fn example(pattern: &str) -> String {
    [
        ("{run}", "w-1"),
        ("{task}", "w-1.a.1"),
        ("{stream}", "stdout"),
        ("{node}", "77"),
        ("{shard}", "0"),
        ("{version}", "1"),
    ]
    .iter()
    .fold(pattern.to_owned(), |path, (name, value)| {
        path.replace(name, value)
    })
    .replace(['{', '}'], "")
}

#[actix_web::test]
async fn routes_refuse_missing_expired_and_weak_tokens() {
    let server = Server::start(true).await;
    let expired = server.token("old", Role::Admin, Some(0)).await;
    let mut tokens = Vec::new();
    for role in Role::ALL {
        tokens.push((role, server.token(role.name(), role, None).await));
    }
    let unknown = tokens[3].1.replace("admin", "other");
    let forged = tokens[3].1.replace("0404", "0405");
    let task = secret().token(&"w-1.a.1".parse().unwrap());
    let other_task = secret().token(&"w-1.a.2".parse().unwrap());
    for endpoint in table() {
        let (method, path) = (&endpoint.method, &example(endpoint.path));
        let status = async |token: Option<&str>| server.status(method, path, token).await;
        let at = format!("{method} {path}");
        if endpoint.permission == Permission::Public {
            // Sign-in needs a body.
            let expected = if method == Method::POST { 415 } else { 200 };
            assert_eq!(status(None).await, expected, "{at}");
            continue;
        }
        for refused in [
            None,
            Some(&expired),
            Some(&unknown),
            Some(&forged),
            Some(&other_task),
        ] {
            assert_eq!(
                status(refused.map(String::as_str)).await,
                401,
                "{at}: {refused:?}"
            );
        }
        let least = match endpoint.permission {
            Permission::Role(role) | Permission::TaskOr(role) => Some(role),
            Permission::Task | Permission::Public => None,
        };
        for (role, token) in &tokens {
            let status = status(Some(token)).await;
            if least.is_some_and(|least| *role >= least) {
                assert!(!matches!(status, 401 | 403), "{at} as {role}: {status}");
            } else {
                assert_eq!(status, 403, "{at} as {role}");
            }
        }
        // The token is genuine, but the attempt is not active.
        let bearer = format!("Bearer {task}");
        let headers = [("authorization", &*bearer), ("x-meson-task", "w-1.a.1")];
        let status = server.send(method, path, &headers).await.status();
        let outlives_attempt = matches!(endpoint.path, AUTHORITY_ROUTE | URLS_ROUTE | WORKER_ROUTE);
        assert_eq!(
            status == 403,
            !outlives_attempt,
            "{at} as an attempt: {status}"
        );
    }
    server.stop().await;
}

#[actix_web::test]
async fn viewers_can_only_read() {
    for endpoint in table() {
        let reads = matches!(
            endpoint.permission,
            Permission::Public | Permission::Role(Role::Viewer) | Permission::TaskOr(Role::Viewer)
        );
        // These routes only change the cookie, or create the token of the caller.
        let is_session =
            endpoint.path == "/v1/session" || endpoint.path.starts_with("/v1/sign-on/");
        assert!(
            !reads || is_session || endpoint.method == Method::GET,
            "{}",
            endpoint.path
        );
    }
}

#[actix_web::test]
async fn routes_of_one_path_follow_each_other() {
    let mut paths: Vec<_> = table().iter().map(|endpoint| endpoint.path).collect();
    paths.dedup();
    let count = paths.len();
    paths.sort_unstable();
    paths.dedup();
    assert_eq!(paths.len(), count, "routes of one path are separated");
}

#[actix_web::test]
async fn offline_token_is_valid_until_revoked_or_expired() {
    let server = Server::start(true).await;
    let hour = Duration(3_600_000);
    let status = async |token: &str| server.status(&Method::GET, "/v1/tokens", Some(token)).await;
    let offline = secret().offline_token(NOW.after(hour), 1);
    assert_eq!(status(&offline.text()).await, 200);
    let old = secret().offline_token(Timestamp(NOW.0 - 1_000), 1);
    assert_eq!(status(&old.text()).await, 401);
    server.engine.revoke_token(offline.name()).await.unwrap();
    assert_eq!(status(&offline.text()).await, 401);
    let other = secret().offline_token(NOW.after(hour), 2);
    assert_eq!(status(&other.text()).await, 200);
    let tokens = server.engine.tokens().await.unwrap();
    assert_eq!((tokens.len(), &*tokens[0].state), (1, "revoked"));
    server.stop().await;
}

#[actix_web::test]
async fn foreign_web_pages_are_refused_without_tokens() {
    let server = Server::start(false).await;
    for endpoint in table() {
        let (method, path) = (&endpoint.method, &example(endpoint.path));
        let status = async |headers: &[(&str, &str)]| {
            let response = server.send(method, path, headers).await;
            response.status().as_u16()
        };
        assert_eq!(
            status(&[("host", "evil.example")]).await,
            421,
            "{method} {path}"
        );
        let foreign = status(&[("origin", "http://evil.example")]).await;
        let local = status(&[
            ("host", "localhost:7070"),
            ("origin", "http://localhost:7070"),
        ])
        .await;
        assert_eq!(
            foreign == 403,
            *method != Method::GET,
            "{method} {path}: {foreign}"
        );
        assert!(!matches!(local, 403 | 421), "{method} {path}: {local}");
    }
    server.stop().await;
}

/// Returns a workflow with one step, and their owners.
pub(super) fn workflow(owner: &str, step: &str) -> SubmitRun {
    let step = Step {
        owner: step.into(),
        ..Step::new("a", StepKind::Noop)
    };
    let definition = Definition {
        format: FORMAT,
        name: "w".to_owned(),
        doc: String::new(),
        params: Vec::new(),
        owner: owner.into(),
        region: String::new(),
        replication: Replication::Regional,
        residency: Default::default(),
        retention: None,
        automation: Automation::default(),
        nodes: vec![Node {
            parent: None,
            kind: NodeKind::Step(Box::new(step)),
        }],
        root: NodeId(0),
    };
    SubmitRun::new(definition)
}

#[actix_web::test]
async fn authors_only_change_runs_of_their_owners() {
    let server = Server::start(true).await;
    let author = server.token("ci", Role::Author, None).await;
    let operator = server.token("ops", Role::Operator, None).await;
    let post = async |token: &str, path: &str, body: Value| {
        let url = format!("{}{path}", server.url);
        let request = server.client.post(url).bearer_auth(token).json(&body);
        let response = request.send().await.unwrap();
        let status = response.status().as_u16();
        (status, response.json::<Value>().await.unwrap())
    };
    let submit = async |token: &str, owner: &str, step: &str| {
        let body = serde_json::to_value(workflow(owner, step)).unwrap();
        post(token, "/v1/runs", body).await
    };
    let (status, accepted) = submit(&author, "", "").await;
    assert_eq!(status, 201, "{accepted}");
    let own: meson_core::ids::RunId = accepted["id"].as_str().unwrap().parse().unwrap();
    assert_eq!(server.engine.summary(&own).await.unwrap().owner, "ml");
    assert_eq!(submit(&author, "ml", "ml").await.0, 201);
    assert_eq!(submit(&author, "etl", "").await.0, 403);
    assert_eq!(submit(&author, "", "etl").await.0, 403);

    let (status, other) = submit(&operator, "etl", "").await;
    assert_eq!(status, 201, "{other}");
    let cancel = format!("/v1/runs/{}/cancel", other["id"].as_str().unwrap());
    let body = serde_json::to_value(CancelRun::default()).unwrap();
    assert_eq!(post(&author, &cancel, body.clone()).await.0, 403);
    // The run may have ended already.
    assert_ne!(post(&operator, &cancel, body).await.0, 403);

    let log = std::fs::read_to_string(server.folder.path().join("audit.log")).unwrap();
    let lines: Vec<Value> = log
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let line = |number: usize| {
        let text = |key: &str| lines[number][key].as_str().unwrap().to_owned();
        (
            text("token"),
            text("action"),
            text("object"),
            lines[number]["result"].clone(),
        )
    };
    let submitted = "POST /v1/runs".to_owned();
    assert_eq!(lines.len(), 7, "{log}");
    assert_eq!(
        line(0),
        ("ci".into(), submitted.clone(), own.to_string(), 201.into())
    );
    assert_eq!(line(2), ("ci".into(), submitted, String::new(), 403.into()));
    assert_eq!(line(5).1, "POST /v1/runs/{run}/cancel");
    assert_eq!(line(5).2, other["id"].as_str().unwrap());
    assert!(!log.contains("meson_"), "the log contains no tokens");
    server.stop().await;
}
