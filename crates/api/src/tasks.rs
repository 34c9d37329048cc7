//! What executors report about running tasks if no resource manager passes it on.

use std::net::IpAddr;

use actix_web::web::{Data, Json, Path, Payload};
use actix_web::{HttpRequest, HttpResponse};
use meson_artifacts::Digest;
use meson_protocol::api::AUTHORITY_HEADER;
use meson_protocol::calls::MAX_EXCHANGE_BYTES;
use meson_protocol::task::{ExecutorMessage, GangHosts, GangMember, MAX_MESSAGE_BYTES};
use meson_protocol::token::ClusterSecret;
use meson_protocol::wire::WireError;
use meson_protocol::worker::{MAX_WORKER_BYTES, WorkerRequest};

use crate::access::{Place, bearer};
use crate::bundles::read as read_body;
use crate::error::Refusal;
use crate::logs::task_id;
use crate::openapi::BYTES;
use crate::options::ApiOptions;

type Response = Result<HttpResponse, Refusal>;

pub(crate) async fn message(
    state: Data<ApiOptions>,
    task: Path<String>,
    body: Payload,
) -> Response {
    let task = task_id(&task)?;
    let body = read_body(body, MAX_MESSAGE_BYTES, "a message of an executor").await?;
    let message = ExecutorMessage::decode(&body);
    let message = message.map_err(|error| Refusal::bad_request(error.to_string(), ""))?;
    // The token is only valid for this task.
    if message.task() != Some(&task) {
        return Err(Refusal::bad_request(
            format!("the message is not about {task}"),
            "send it with the token of its own task",
        ));
    }
    state.engine.task_message(message).await?;
    Ok(HttpResponse::NoContent().finish())
}

pub(crate) async fn coordinators(
    state: Data<ApiOptions>,
    place: Place,
    task: Path<String>,
) -> Response {
    let urls = state
        .engine
        .urls_for(task_id(&task)?, &place.residency)
        .await;
    let mut response = HttpResponse::Ok();
    if let Some(authority) = state.engine.authority() {
        response.insert_header((AUTHORITY_HEADER, Digest::of(authority.as_bytes()).to_hex()));
    }
    Ok(response.json(urls))
}

/// An empty body: the authorities of the system count.
pub(crate) async fn authority(state: Data<ApiOptions>) -> HttpResponse {
    let authority = state.engine.authority().unwrap_or_default();
    HttpResponse::Ok().content_type(BYTES).body(authority)
}

pub(crate) async fn work(state: Data<ApiOptions>, task: Path<String>, body: Payload) -> Response {
    let worker = task_id(&task)?;
    let invalid = |error: WireError| Refusal::bad_request(error.to_string(), "");
    let body = read_body(body, MAX_WORKER_BYTES, "a request of a worker").await?;
    let request = WorkerRequest::decode(&body).map_err(invalid)?;
    let answer = state.engine.work(worker, request).await?;
    let answer = answer.encode().map_err(invalid)?;
    Ok(HttpResponse::Ok().content_type(BYTES).body(answer))
}

pub(crate) async fn call_steps(
    state: Data<ApiOptions>,
    request: HttpRequest,
    task: Path<String>,
    body: Payload,
) -> Response {
    let task = task_id(&task)?;
    let body = read_body(body, MAX_EXCHANGE_BYTES, "a call of a step").await?;
    let exchange = serde_json::from_slice(&body)
        .map_err(|error| Refusal::bad_request(error.to_string(), ""))?;
    let entered_at = bearer(&request).and_then(ClusterSecret::entered_at);
    let answer = state.engine.call_steps(task, entered_at, exchange).await?;
    Ok(HttpResponse::Ok().content_type(BYTES).json(answer))
}

pub(crate) async fn results(
    state: Data<ApiOptions>,
    task: Path<String>,
    body: Payload,
) -> Response {
    let task = task_id(&task)?;
    let body = read_body(body, MAX_MESSAGE_BYTES, "a request for results").await?;
    let request = serde_json::from_slice(&body)
        .map_err(|error| Refusal::bad_request(error.to_string(), ""))?;
    let answer = state.engine.results_of_loop(&task, request).await?;
    Ok(HttpResponse::Ok().content_type(BYTES).json(answer))
}

pub(crate) async fn join_gang(
    state: Data<ApiOptions>,
    task: Path<String>,
    member: Json<GangMember>,
) -> Response {
    let task = task_id(&task)?;
    let GangMember { host } = member.into_inner();
    // It becomes a part of environment variables.
    if host.parse::<IpAddr>().is_err() {
        return Err(Refusal::bad_request(
            format!("{host:?} is not an IP address"),
            "send the address of the Pod",
        ));
    }
    let hosts = state.engine.join_gang(task, host).await?;
    Ok(HttpResponse::Ok().json(GangHosts { hosts }))
}
