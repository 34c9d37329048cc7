//! Permissions for secrets. Access of attempts is tested for all routes, and in the engine.

use meson_protocol::api::Role;
use serde_json::{Value, json};

use super::server::Server;

const VALUE: &str = "hunter2-is-secret";

#[actix_web::test]
async fn authors_change_secrets_of_their_owners_only() {
    let server = Server::start(true).await;
    let author = server.token("ci", Role::Author, None).await;
    let operator = server.token("ops", Role::Operator, None).await;
    let set = async |token: &str, name: &str, owner: Option<&str>| {
        let path = format!("/v1/secrets/{name}");
        let request = server.put(&path).bearer_auth(token);
        let body = json!({ "value": VALUE, "owner": owner });
        request.json(&body).send().await.unwrap().status().as_u16()
    };
    let remove = async |token: &str, name: &str| {
        let url = format!("{}/v1/secrets/{name}", server.url);
        let request = server.client.delete(url).bearer_auth(token);
        request.send().await.unwrap().status().as_u16()
    };
    // The tokens have the owner `ml`.
    assert_eq!(set(&author, "db", None).await, 200);
    assert_eq!(set(&author, "db", Some("etl")).await, 403);
    assert_eq!(set(&author, "db", Some("")).await, 403);
    assert_eq!(set(&operator, "api", Some("etl")).await, 200);
    assert_eq!(set(&operator, "all", Some("")).await, 200);
    for foreign in ["api", "all"] {
        assert_eq!(set(&author, foreign, None).await, 403, "{foreign}");
        assert_eq!(remove(&author, foreign).await, 403, "{foreign}");
    }

    let viewer = server.token("reader", Role::Viewer, None).await;
    let url = format!("{}/v1/secrets", server.url);
    let list = server.client.get(url).bearer_auth(&viewer).send().await;
    let list = list.unwrap().text().await.unwrap();
    assert!(!list.contains(VALUE), "{list}");
    let list: Vec<Value> = serde_json::from_str(&list).unwrap();
    let owners: Vec<_> = list.iter().map(|it| (&it["name"], &it["owner"])).collect();
    assert_eq!(
        json!(owners),
        json!([["all", ""], ["api", "etl"], ["db", "ml"]])
    );
    assert_eq!(remove(&author, "db").await, 200);
    assert_eq!(remove(&author, "db").await, 404);
    assert_eq!(remove(&operator, "api").await, 200);

    let log = std::fs::read_to_string(server.folder.path().join("audit.log")).unwrap();
    assert!(log.contains("PUT /v1/secrets/{name}") && !log.contains(VALUE));
    server.stop().await;
}
