//! Starts and stops the HTTP server.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use actix_web::dev::ServerHandle;
use actix_web::middleware::from_fn;
use actix_web::{App, HttpServer, web};
use meson_sign_on::Providers;
use rustls::ServerConfig;
use socket2::SockRef;

use crate::access::{Access, OwnUser, browser};
use crate::error::ApiError;
use crate::limits::{MAX_JSON_BYTES, UNREAD_TIMEOUT, check_url};
use crate::options::ApiOptions;
use crate::requests::{self, Requests};
use crate::stream::Streams;
use crate::uploads::{Detours, Uploads};
use crate::{extractors, headers, routes};

pub struct Api {
    addr: SocketAddr,
    handle: ServerHandle,
    streams: web::Data<Streams>,
}

/// Time for active requests when the server stops, in seconds.
const SHUTDOWN_SECONDS: u64 = 2;
/// Time limit for the headers of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

impl Api {
    /// Binds the address. This is a separate step, because other components need the port before the server
    /// starts; port 0 selects a free one.
    pub fn bind(listen: SocketAddr) -> Result<TcpListener, ApiError> {
        let failed = |reason| ApiError::Listen { listen, reason };
        let listener = TcpListener::bind(listen).map_err(failed)?;
        // Accepted connections inherit this option.
        let socket = SockRef::from(&listener);
        socket
            .set_tcp_user_timeout(Some(UNREAD_TIMEOUT))
            .map_err(failed)?;
        Ok(listener)
    }

    /// Starts the server, with HTTPS if `tls` is given. Must be called within an actix system.
    ///
    /// Also serves HTTPS on a `second` listener. Only on a loopback address, a client can count as the coordinator's own user.
    pub fn start_with(
        listener: TcpListener,
        tls: Option<ServerConfig>,
        second: Option<(TcpListener, ServerConfig)>,
        options: ApiOptions,
    ) -> Result<Self, ApiError> {
        let failed = |reason| ApiError::at(&listener, reason);
        let addr = listener.local_addr().map_err(failed)?;
        let state = web::Data::new(options);
        let jobs = state.engine.jobs().clone();
        let access = web::Data::new(Access::new(&state.access, &jobs)?);
        let providers = Providers::new(&state.access.providers, state.engine.sign_on_key());
        let providers = web::Data::new(providers.map_err(ApiError::SignOn)?);
        let requests = web::Data::new(Requests::new(state.engine.metrics()));
        let uploads = web::Data::new(Uploads::default());
        let detours = web::Data::new(Detours::new(state.engine.metrics()));
        let streams = web::Data::new(Streams::new(state.streams));
        let open_streams = streams.clone();
        let document = web::Data::new(routes::describe().finish());
        let server = HttpServer::new(move || {
            App::new()
                .app_data(state.clone())
                .app_data(access.clone())
                .app_data(providers.clone())
                .app_data(requests.clone())
                .app_data(uploads.clone())
                .app_data(detours.clone())
                .app_data(open_streams.clone())
                .app_data(document.clone())
                .app_data(
                    web::JsonConfig::default()
                        .limit(MAX_JSON_BYTES)
                        .error_handler(extractors::json),
                )
                .app_data(web::PathConfig::default().error_handler(extractors::path))
                .app_data(web::QueryConfig::default().error_handler(extractors::query))
                .configure(routes::configure)
                .wrap(from_fn(headers::compress))
                .wrap(from_fn(browser::guard))
                .wrap(from_fn(check_url))
                .wrap(from_fn(requests::count))
                .wrap(from_fn(headers::protect))
        })
        .on_connect(|_, data| {
            data.insert(OwnUser::default());
        })
        .workers(2)
        .disable_signals()
        .shutdown_timeout(SHUTDOWN_SECONDS)
        .client_request_timeout(HEADER_TIMEOUT);
        let server = match tls {
            Some(tls) => server.listen_rustls_0_23(listener, tls),
            None => server.listen(listener),
        };
        let server = match second {
            Some((listener, tls)) => server.and_then(|it| it.listen_rustls_0_23(listener, tls)),
            None => server,
        };
        let failed = |reason| ApiError::Listen {
            listen: addr,
            reason,
        };
        let server = server.map_err(failed)?.run();
        let handle = server.handle();
        actix_web::rt::spawn(async move {
            let ended = actix_web::rt::spawn(server).await;
            if let Err(error) = ended.unwrap_or_else(|panic| Err(panic.into())) {
                jobs.fail(format!("its HTTP server stopped: {error}"));
            }
        });
        Ok(Self {
            addr,
            handle,
            streams,
        })
    }

    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Ends the event streams, and stops the server after the other active requests.
    pub async fn stop(self) {
        self.streams.close();
        self.handle.stop(true).await;
    }
}
