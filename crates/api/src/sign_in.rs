//! Sign-in of users of the web interface: a cookie with their token.

use actix_web::http::header::SET_COOKIE;
use actix_web::web::{Data, Json};
use actix_web::{HttpRequest, HttpResponse};
use meson_engine::machine::TokenRecord;
use meson_protocol::api::{Empty, Role, SessionView, SignIn};
use meson_protocol::token::NamedToken;

use crate::access::browser::check_page;
use crate::access::{Access, Caller, cookie, unauthorized};
use crate::error::Response;
use crate::options::ApiOptions;

pub(crate) async fn show(caller: Caller) -> Response {
    Ok(HttpResponse::Ok().json(match &caller {
        Caller::Token(token) => view(token),
        Caller::Anyone | Caller::Task(_) => everyone(),
    }))
}

/// Sets a cookie with the token. Without this check, a foreign page could sign in the user with its own token.
pub(crate) async fn sign_in(
    state: Data<ApiOptions>,
    access: Data<Access>,
    request: HttpRequest,
    body: Json<SignIn>,
) -> Response {
    check_page(&request)?;
    if !state.access.tokens {
        return Ok(HttpResponse::Ok().json(everyone()));
    }
    let token = NamedToken::parse(body.token.expose().trim());
    let token = token.ok_or_else(|| unauthorized("the token is malformed"))?;
    let known = access.verify(&state.engine, &token).await?;
    let now = state.engine.now();
    let left = known.expires_at.map(|at| at.since(now).to_std());
    let cookie = cookie::keep(&request, &token.text(), left);
    let mut response = HttpResponse::Ok();
    response.insert_header((SET_COOKIE, cookie));
    Ok(response.json(view(&known)))
}

/// Deletes the cookie. The token stays valid.
pub(crate) async fn sign_out(request: HttpRequest) -> Response {
    check_page(&request)?;
    let mut response = HttpResponse::Ok();
    response.insert_header((SET_COOKIE, cookie::delete(&request)));
    Ok(response.json(Empty {}))
}

fn view(token: &TokenRecord) -> SessionView {
    SessionView {
        name: token.name.clone(),
        role: token.role,
        owners: token.owners.clone(),
        tokens: true,
        identity: token.identity.clone(),
    }
}

/// Returns the permissions of every caller if no tokens are needed.
fn everyone() -> SessionView {
    SessionView {
        name: String::new(),
        role: Role::Admin,
        owners: Vec::new(),
        tokens: false,
        identity: None,
    }
}
