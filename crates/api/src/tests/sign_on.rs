//! Tokens from sign-ons. `tests/system/sign_on.rs` has the tests with a provider.

use actix_web::http::Method;
use futures::StreamExt;
use meson_core::units::{Duration, Timestamp};
use meson_engine::machine::TokenRecord;
use meson_protocol::api::Role;
use meson_protocol::token::NamedToken;

use super::server::{NOW, Server};

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Stores a token that is valid for one hour from `at`.
async fn sign_on(server: &Server, person: &str, at: Timestamp) -> NamedToken {
    let token = NamedToken::signed_on(person, [1; 32], [2; 32]);
    let record = TokenRecord {
        name: token.name().to_owned(),
        role: Role::Viewer,
        owners: Vec::new(),
        digest: Some(token.digest()),
        created_at: at,
        expires_at: Some(at.after(HOUR)),
        identity: None,
        reads: Vec::new(),
    };
    server.engine.store_sign_on(record).await.unwrap();
    token
}

async fn count(server: &Server) -> usize {
    let (mut count, mut after) = (0, None);
    loop {
        let page = server.engine.sign_ons(after, Some(1_000)).await.unwrap();
        count += page.items.len();
        after = page.next;
        if after.is_none() {
            return count;
        }
    }
}

#[actix_web::test]
async fn thousands_of_sign_ons_block_no_admin_and_expire() {
    let server = Server::start(true).await;
    let past = NOW.before(DAY).before(DAY);
    let jobs = futures::stream::iter(0..4_200)
        .map(async |it| sign_on(&server, &format!("job-{it}"), past).await);
    jobs.buffer_unordered(64).count().await;
    assert_eq!(count(&server).await, 4_200);
    let admin = server.token("admin", Role::Admin, None).await;
    assert_eq!(
        server
            .status(&Method::GET, "/v1/tokens", Some(&admin))
            .await,
        200
    );

    for number in 0..70 {
        sign_on(&server, &format!("later-{number}"), NOW).await;
    }
    assert_eq!(count(&server).await, 70);
    server.stop().await;
}

#[actix_web::test]
async fn repeated_sign_on_renews_its_token() {
    let server = Server::start(true).await;
    let status = async |token: &NamedToken| {
        server
            .status(&Method::GET, "/v1/runs", Some(&token.text()))
            .await
    };
    let token = sign_on(&server, "job", NOW.before(DAY)).await;
    assert_eq!(status(&token).await, 401);
    sign_on(&server, "job", NOW).await;
    // The first expiry does not delete the renewed token.
    sign_on(&server, "other", NOW.after(HOUR).after(HOUR)).await;
    assert_eq!((status(&token).await, count(&server).await), (200, 2));
    server.stop().await;
}
