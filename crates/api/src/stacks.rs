//! Heartbeats and stacks of running tasks.

use actix_web::HttpResponse;
use actix_web::web::{Data, Json, Path};
use meson_protocol::heartbeat::{Heartbeat, MAX_STACKS_BYTES, RequestStacks};

use crate::access::Caller;
use crate::error::{Refusal, Response};
use crate::logs::task_id;
use crate::options::ApiOptions;
use crate::runs::check_owner;

pub(crate) async fn heartbeat(
    state: Data<ApiOptions>,
    task: Path<String>,
    Json(beat): Json<Heartbeat>,
) -> Response {
    if beat
        .stacks
        .as_ref()
        .is_some_and(|it| it.len() > MAX_STACKS_BYTES)
    {
        let problem = format!("the stacks have more than {MAX_STACKS_BYTES} bytes");
        return Err(Refusal::bad_request(problem, "shorten them"));
    }
    Ok(HttpResponse::Ok().json(state.engine.heartbeat(task_id(&task)?, beat).await?))
}

pub(crate) async fn request(
    state: Data<ApiOptions>,
    caller: Caller,
    run: Path<String>,
    Json(request): Json<RequestStacks>,
) -> Response {
    let run = check_owner(&state, &caller, &run).await?;
    Ok(HttpResponse::Ok().json(state.engine.stacks(&run, request).await?))
}
