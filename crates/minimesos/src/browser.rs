//! Rejects requests from web pages of other origins, if the server listens on a loopback address. It can also reject other users.
//!
//! A loopback address has no other protection: a page in a local browser could start tasks. Mesos
//! does not check this.

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::{StatusCode, header};
use actix_web::middleware::Next;
use actix_web::{Error, HttpResponse};
use meson_protocol::origin::{ForeignRequest, check};

use crate::Callers;

/// Passes a request on unless it may come from another origin. `local` is whether the server
/// listens on a loopback address.
pub(crate) async fn guard(
    local: bool,
    callers: Callers,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    if !callers.admit(request.request()) {
        let response = HttpResponse::Forbidden().body("this server belongs to another user");
        return Ok(request.into_response(response));
    }
    let header = |name| request.headers().get(name)?.to_str().ok();
    let changes = !request.method().is_safe();
    let checked = check(header(header::HOST), header(header::ORIGIN), changes, &[]);
    match checked {
        Err(foreign) if local => {
            let status = match foreign {
                ForeignRequest::Host(_) => StatusCode::MISDIRECTED_REQUEST,
                ForeignRequest::Origin(_) => StatusCode::FORBIDDEN,
            };
            let response = HttpResponse::build(status).body(foreign.to_string());
            Ok(request.into_response(response))
        }
        _ => next.call(request).await,
    }
}
