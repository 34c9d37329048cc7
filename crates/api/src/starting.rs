//! Answers requests while the coordinator starts.
//!
//! Starting can take long: a node without data waits for other members, and a node with much data reads it.
//! Until then, load balancers and `mesonctl` get status 503 with the reason.

use std::net::TcpListener;

use actix_web::dev::ServerHandle;
use actix_web::http::StatusCode;
use actix_web::web::{self, Data};
use actix_web::{App, HttpResponse, HttpServer};
use rustls::ServerConfig;
use tokio::sync::watch;

use crate::error::{ApiError, Refusal, Response};

/// A server that answers every request with status 503 and the reason.
pub struct Starting {
    handle: ServerHandle,
    reason: watch::Sender<String>,
}

impl Starting {
    /// Starts the server, with HTTPS if `tls` is given. Uses a copy of `listener`, so that
    /// [`Api`](crate::Api) can take over without closing the address. Must be called within an actix system.
    pub fn serve(
        listener: &TcpListener,
        tls: Option<ServerConfig>,
        reason: &str,
    ) -> Result<Self, ApiError> {
        let failed = |reason| ApiError::at(listener, reason);
        let (sender, reason) = watch::channel(reason.to_owned());
        let reason = Data::new(reason);
        let server = HttpServer::new(move || {
            App::new()
                .app_data(reason.clone())
                .service(
                    web::resource("/livez")
                        .route(web::get().to(HttpResponse::Ok))
                        .default_service(web::to(not_yet)),
                )
                .service(web::resource("/health").to(health))
                .default_service(web::to(not_yet))
        })
        .workers(1)
        .disable_signals();
        let own = listener.try_clone().map_err(failed)?;
        let server = match tls {
            Some(tls) => server.listen_rustls_0_23(own, tls),
            None => server.listen(own),
        };
        let server = server.map_err(failed)?.run();
        let handle = server.handle();
        actix_web::rt::spawn(server);
        Ok(Self {
            handle,
            reason: sender,
        })
    }

    /// Changes the reason in responses.
    pub fn set_reason(&self, reason: impl Into<String>) {
        self.reason.send_replace(reason.into());
    }

    /// Stops the server. New connections wait until another server accepts them.
    pub async fn stop(self) {
        self.handle.stop(false).await;
    }
}

async fn health(reason: Data<watch::Receiver<String>>) -> HttpResponse {
    let refusal = starting(&reason);
    let problems = vec![refusal.to_string()];
    refusal.with_problems(problems, Vec::new())
}

async fn not_yet(reason: Data<watch::Receiver<String>>) -> Response {
    Err(starting(&reason))
}

fn starting(reason: &watch::Receiver<String>) -> Refusal {
    Refusal::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "starting",
        format!("this coordinator is starting: {}", *reason.borrow()),
        "use another coordinator, or try again in a moment",
    )
}
