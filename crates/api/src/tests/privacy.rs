//! Private owners. `tests/system/private_owners.rs` tries each route with real data.

use actix_web::http::Method;
use meson_protocol::api::Role;
use serde_json::{Value, json};

use super::server::Server;
use crate::access::{Permission, Reads};
use crate::routes::table;

/// The routes of viewers that return no data of owners.
const WITHOUT_OWNERS: [&str; 10] = [
    "/v1/run-id",
    "/v1/pools",
    "/v1/cluster",
    "/v1/cluster/losses",
    "/v1/cluster/replicas",
    "/v1/cluster/shape",
    "/v1/session",
    "/v1/openapi.json",
    "/health",
    "/metrics",
];

#[test]
fn each_route_states_the_object_in_its_path() {
    for route in table() {
        let (path, at) = (route.path, format!("{} {}", route.method, route.path));
        for (name, reads) in [
            ("{run}", Reads::Run),
            ("{task}", Reads::Task),
            ("{workflow}", Reads::Workflow),
        ] {
            let is_checked = route.reads == reads || route.reads == Reads::Filtered;
            assert!(
                !path.contains(name) || is_checked || route.permission == Permission::Task,
                "{at}"
            );
            assert!(route.reads != reads || path.contains(name), "{at}");
        }
        if route.permission == Permission::Role(Role::Viewer) {
            assert_eq!(
                route.reads == Reads::Nothing,
                WITHOUT_OWNERS.contains(&path),
                "{at}"
            );
        }
    }
}

async fn set(server: &Server, token: &str, owner: &str, body: Value) -> u16 {
    let request = server.put(&format!("/v1/owners/{owner}"));
    let response = request.bearer_auth(token).json(&body).send().await.unwrap();
    response.status().as_u16()
}

#[actix_web::test]
async fn only_an_operator_changes_whether_an_owner_is_private() {
    let server = Server::start(true).await;
    let author = server.token("author", Role::Author, None).await;
    let operator = server.token("operator", Role::Operator, None).await;
    for (token, owner, body, status) in [
        (
            &author,
            "ml",
            json!({"closed": true, "shares_with": ["etl"]}),
            200,
        ),
        (&author, "etl", json!({"closed": true}), 403),
        (&author, "ml", json!({"private": true}), 403),
        (&operator, "ml", json!({"private": true}), 200),
        (&operator, "etl", json!({"private": true}), 200),
        (&author, "ml", json!({"private": false}), 403),
        (&operator, "ml", json!({"privat": false}), 400),
    ] {
        assert_eq!(
            set(&server, token, owner, body.clone()).await,
            status,
            "{owner} {body}"
        );
    }
    let bearer = format!("Bearer {author}");
    let listed = server
        .send(&Method::GET, "/v1/owners", &[("authorization", &bearer)])
        .await;
    let expected = json!([{"name": "ml", "private": true, "closed": true, "shares_with": ["etl"]}]);
    assert_eq!(listed.json::<Value>().await.unwrap(), expected);
    server.stop().await;
}

#[actix_web::test]
async fn owner_cannot_be_private_without_tokens() {
    let server = Server::start(false).await;
    assert_eq!(set(&server, "", "ml", json!({"private": true})).await, 400);
    assert_eq!(set(&server, "", "ml", json!({"closed": true})).await, 200);
    server.stop().await;
}
