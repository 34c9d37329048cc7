//! The HTTP routes: the scheduler API, the operator API, and the link to agents. Errors have the
//! status and wording of Mesos.

use std::io;
use std::net::TcpListener;
use std::pin::Pin;
use std::task::{Context, Poll};

use actix_web::dev::Server;
use actix_web::http::StatusCode;
use actix_web::middleware::from_fn;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use bytes::Bytes;
use futures::Stream;
use meson_mesos::scheduler::{Call, Envelope};
use meson_mesos::types::FrameworkId;
use rustls::ServerConfig;
use tokio::sync::mpsc;

use super::checks::{ErrorResponse, accepted, content_type, header_text, text};
use super::decode;
use super::driver::{SharedDriver, StreamFormat};
use super::input::{Input, Reply, StreamId};
use super::operator::{self, OperatorCall};
use crate::Callers;
use crate::browser::guard;
use crate::link::{AgentCall, CALL_PATH, Hello, STREAM_HEADER, STREAM_PATH};

/// The largest accepted call: 32 MiB. Larger ones get a 413 response.
const MAX_CALL_BYTES: usize = 32 << 20;
/// The header with the id of a scheduler's stream.
const MESOS_STREAM_ID: &str = "Mesos-Stream-Id";

pub(super) fn serve(
    listener: TcpListener,
    shared: SharedDriver,
    tls: Option<ServerConfig>,
    callers: Callers,
) -> io::Result<Server> {
    let local = listener.local_addr()?.ip().is_loopback();
    let server = HttpServer::new(move || {
        let callers = callers.clone();
        App::new()
            .wrap(from_fn(move |request, next| {
                guard(local, callers.clone(), request, next)
            }))
            .app_data(web::Data::new(shared.clone()))
            .app_data(web::PayloadConfig::new(MAX_CALL_BYTES))
            .service(post_only("/api/v1/scheduler").route(web::post().to(scheduler)))
            .service(post_only("/api/v1/scheduler/").route(web::post().to(scheduler)))
            .service(post_only("/master/api/v1/scheduler").route(web::post().to(scheduler)))
            .route("/health", web::get().to(HttpResponse::Ok))
            .route("/state", web::get().to(state))
            .route("/api/v1", web::post().to(operator_call))
            .service(post_only("/master/teardown").route(web::post().to(teardown)))
            .service(post_only(STREAM_PATH).route(web::post().to(agent_stream)))
            .service(post_only(CALL_PATH).route(web::post().to(agent_call)))
            .default_service(web::to(|| async {
                text(StatusCode::NOT_FOUND, "404 Not Found.")
            }))
    });
    let server = server
        .workers(1)
        // A scheduler that closes its side of the stream is disconnected.
        .h1_allow_half_closed(false)
        .tcp_nodelay(true)
        .shutdown_timeout(0)
        .disable_signals();
    let server = match tls {
        None => server.listen(listener)?,
        Some(tls) => server.listen_rustls_0_23(listener, tls)?,
    };
    Ok(server.run())
}

fn post_only(path: &str) -> actix_web::Resource {
    web::resource(path.to_owned()).default_service(web::to(|request: HttpRequest| async move {
        let method = request.method();
        let message = format!(
            "405 Method Not Allowed. Expecting one of {{ 'POST' }}, but received '{method}'."
        );
        text(StatusCode::METHOD_NOT_ALLOWED, message)
    }))
}

fn bad_request(message: impl Into<String>) -> HttpResponse {
    text(StatusCode::BAD_REQUEST, message)
}

async fn scheduler(
    request: HttpRequest,
    body: Bytes,
    shared: web::Data<SharedDriver>,
) -> HttpResponse {
    scheduler_call(&request, &body, &shared).unwrap_or_else(HttpResponse::from)
}

/// The order of checks is that of Mesos.
fn scheduler_call(
    request: &HttpRequest,
    body: &[u8],
    shared: &SharedDriver,
) -> Result<HttpResponse, ErrorResponse> {
    let principal = shared.checks().principal(request)?;
    shared.checks().require_leadership(request)?;
    let encoding = content_type(request)?;
    let envelope = decode::envelope(encoding, body, principal.as_deref()).map_err(bad_request)?;
    let stream = header_text(request, MESOS_STREAM_ID).map(StreamId::from);
    let Envelope { framework_id, body } = envelope;
    let Call::Subscribe(subscribe) = body else {
        let reply = shared.lock().handle(Input::Call {
            framework_id: framework_id.unwrap_or_default(),
            stream,
            call: Box::new(body),
        });
        return Ok(answer(reply));
    };
    let encoding = accepted(request)?;
    if stream.is_some() {
        return Err(
            bad_request("Subscribe calls should not include the 'Mesos-Stream-Id' header").into(),
        );
    }
    let input = |stream| Input::Subscribe {
        stream,
        framework_id,
        subscribe: Box::new(subscribe),
    };
    let format = StreamFormat::Scheduler(encoding);
    Ok(stream_response(shared, MESOS_STREAM_ID, format, input))
}

fn answer(reply: Option<Reply>) -> HttpResponse {
    match reply {
        Some(Reply::Accepted) => HttpResponse::Accepted().finish(),
        Some(Reply::Ok) => HttpResponse::Ok().finish(),
        Some(Reply::BadRequest(message)) => bad_request(message),
        Some(Reply::Forbidden(message)) => text(StatusCode::FORBIDDEN, message),
        Some(Reply::Conflict(message)) => text(StatusCode::CONFLICT, message),
        None => text(
            StatusCode::INTERNAL_SERVER_ERROR,
            "the master did not respond to the call",
        ),
    }
}

async fn agent_stream(
    request: HttpRequest,
    body: Bytes,
    shared: web::Data<SharedDriver>,
) -> HttpResponse {
    if let Err(error) = shared.checks().require_leadership(&request) {
        return error.into();
    }
    let hello: Hello = match serde_json::from_slice(&body) {
        Ok(hello) => hello,
        Err(error) => {
            return bad_request(format!(
                "cannot decode the first message of the agent: {error}"
            ));
        }
    };
    let hello = Box::new(hello);
    let input = |stream| Input::AgentHello { stream, hello };
    stream_response(&shared, STREAM_HEADER, StreamFormat::Agent, input)
}

async fn agent_call(
    request: HttpRequest,
    body: Bytes,
    shared: web::Data<SharedDriver>,
) -> HttpResponse {
    if let Err(error) = shared.checks().require_leadership(&request) {
        return error.into();
    }
    let AgentCall {
        agent_id,
        stream_id,
        call,
    } = match serde_json::from_slice(&body) {
        Ok(call) => call,
        Err(error) => return bad_request(format!("cannot decode the call of the agent: {error}")),
    };
    let input = Input::AgentCall {
        agent_id,
        stream: StreamId(stream_id),
        call: Box::new(call),
    };
    let reply = shared.lock().handle(input);
    answer(reply)
}

async fn teardown(
    request: HttpRequest,
    body: String,
    shared: web::Data<SharedDriver>,
) -> HttpResponse {
    if let Err(error) = shared.checks().require_leadership(&request) {
        return error.into();
    }
    let Some(framework_id) = body.trim().strip_prefix("frameworkId=") else {
        return bad_request("Missing 'frameworkId' query parameter");
    };
    let call = OperatorCall::Teardown(FrameworkId::new(framework_id));
    answer(shared.lock().handle(Input::Operator(Box::new(call))))
}

async fn operator_call(
    request: HttpRequest,
    body: Bytes,
    shared: web::Data<SharedDriver>,
) -> HttpResponse {
    if let Err(error) = shared.checks().require_leadership(&request) {
        return error.into();
    }
    match operator::decode(&body) {
        Ok(call) => answer(shared.lock().handle(Input::Operator(Box::new(call)))),
        Err(why) => bad_request(why),
    }
}

async fn state(request: HttpRequest, shared: web::Data<SharedDriver>) -> HttpResponse {
    if let Err(error) = shared.checks().require_leadership(&request) {
        return error.into();
    }
    HttpResponse::Ok().json(shared.lock().master.summary())
}

/// Opens a stream, and passes the input that uses it to the master.
fn stream_response(
    shared: &SharedDriver,
    header: &'static str,
    format: StreamFormat,
    input: impl FnOnce(StreamId) -> Input,
) -> HttpResponse {
    let mut driver = shared.lock();
    let (stream, receiver) = driver.open_stream(format);
    driver.handle(input(stream.clone()));
    drop(driver);
    HttpResponse::Ok()
        .content_type(format.media_type())
        .insert_header((header, stream.0.clone()))
        .streaming(Records {
            receiver,
            stream,
            format,
            shared: shared.clone(),
        })
}

/// The body of an event stream. Dropped when either side closes the stream.
struct Records {
    receiver: mpsc::Receiver<Bytes>,
    stream: StreamId,
    format: StreamFormat,
    shared: SharedDriver,
}

impl Stream for Records {
    type Item = Result<Bytes, !>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.receiver
            .poll_recv(context)
            .map(|record| record.map(Ok))
    }
}

impl Drop for Records {
    fn drop(&mut self) {
        let mut driver = self.shared.lock();
        if driver.close_stream(&self.stream) {
            let stream = self.stream.clone();
            driver.handle(match self.format {
                StreamFormat::Scheduler(_) => Input::SchedulerGone { stream },
                StreamFormat::Agent => Input::AgentGone { stream },
            });
        }
    }
}
