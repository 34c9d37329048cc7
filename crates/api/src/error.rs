//! Errors: [`Refusal`] for a request, and [`ApiError`] for the server.

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;

use actix_web::http::{StatusCode, header};
use actix_web::{HttpResponse, ResponseError};
use meson_engine::error::{EngineError, ErrorKind, Overload};
use meson_protocol::api::{ErrorBody, ErrorDetail, HealthView, JobView};

/// The server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error(
        "cannot serve the HTTP API at {listen}: {reason}; check that no other process uses this address"
    )]
    Listen {
        listen: SocketAddr,
        reason: std::io::Error,
    },
    #[error("cannot open the audit log {}: {reason}", path.display())]
    Audit {
        path: PathBuf,
        reason: std::io::Error,
    },
    #[error("cannot set up sign-on: {0}")]
    SignOn(String),
}

impl ApiError {
    pub(crate) fn at(listener: &TcpListener, reason: std::io::Error) -> Self {
        let unknown = SocketAddr::from(([0, 0, 0, 0], 0));
        let listen = listener.local_addr().unwrap_or(unknown);
        Self::Listen { listen, reason }
    }
}

/// The result of a handler.
pub(crate) type Response = Result<HttpResponse, Refusal>;

/// An error response. All have the JSON form of [`ErrorBody`].
#[derive(Debug, thiserror::Error)]
#[error("{}", .detail.message)]
pub(crate) struct Refusal {
    status: StatusCode,
    detail: Box<ErrorDetail>,
    /// Seconds for the header `Retry-After`.
    retry_after: Option<u64>,
}

impl Refusal {
    pub(crate) fn new(
        status: StatusCode,
        code: &str,
        message: impl Into<String>,
        remedy: &str,
    ) -> Self {
        let detail = ErrorDetail {
            code: code.to_owned(),
            message: message.into(),
            remedy: remedy.to_owned(),
            problems: Vec::new(),
        };
        Self {
            status,
            detail: Box::new(detail),
            retry_after: None,
        }
    }

    pub(crate) fn code(&self) -> &str {
        &self.detail.code
    }

    pub(crate) fn with_remedy(mut self, remedy: &str) -> Self {
        remedy.clone_into(&mut self.detail.remedy);
        self
    }

    pub(crate) fn bad_request(message: impl Into<String>, remedy: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message, remedy)
    }

    pub(crate) fn internal(action: &str, reason: &str) -> Self {
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal",
            format!("cannot {action}: {reason}"),
            "report this as a bug",
        )
    }

    /// Returns the response of a coordinator that is not ready.
    pub(crate) fn with_problems(self, problems: Vec<String>, jobs: Vec<JobView>) -> HttpResponse {
        HttpResponse::build(self.status).json(HealthView {
            ready: false,
            problems,
            jobs,
            error: Some(*self.detail),
        })
    }

    pub(crate) fn store(action: &str, error: &dyn std::fmt::Display) -> Self {
        tracing::error!(%error, action, "object store request failed");
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "store_unavailable",
            format!("cannot {action}: {error}"),
            "try again; if the error persists, check the object store",
        )
    }
}

impl ResponseError for Refusal {
    fn status_code(&self) -> StatusCode {
        self.status
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status);
        if self.status == StatusCode::UNAUTHORIZED {
            response.insert_header((header::WWW_AUTHENTICATE, "Bearer"));
        }
        if let Some(seconds) = self.retry_after {
            response.insert_header((header::RETRY_AFTER, seconds.to_string()));
        }
        response.json(ErrorBody {
            error: (*self.detail).clone(),
        })
    }
}

impl From<EngineError> for Refusal {
    fn from(error: EngineError) -> Self {
        let overload = error.overload();
        let status = match error.kind() {
            ErrorKind::NotFound => StatusCode::NOT_FOUND,
            ErrorKind::BadInput => StatusCode::BAD_REQUEST,
            ErrorKind::Conflict => StatusCode::CONFLICT,
            ErrorKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            ErrorKind::Unavailable => match overload {
                Some(Overload::Load) => StatusCode::TOO_MANY_REQUESTS,
                Some(Overload::Disk) => StatusCode::INSUFFICIENT_STORAGE,
                None => StatusCode::SERVICE_UNAVAILABLE,
            },
            ErrorKind::Timeout => StatusCode::GATEWAY_TIMEOUT,
            ErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        };
        if status.is_server_error() && overload.is_none() {
            tracing::warn!(%error, "request failed");
        }
        Self {
            status,
            detail: Box::new(error.detail()),
            retry_after: overload.map(Overload::retry_after),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overload_of_any_coordinator_has_retry_after() {
        for (cause, status, seconds) in [(Overload::Load, 429, "5"), (Overload::Disk, 507, "30")] {
            let here = EngineError::Overloaded {
                action: "create the run",
                cause,
                reason: String::new(),
            };
            let there = EngineError::Remote {
                kind: here.kind(),
                detail: here.detail(),
            };
            for error in [here, there] {
                assert_eq!(error.kind(), ErrorKind::Unavailable);
                let response = Refusal::from(error).error_response();
                assert_eq!(response.status().as_u16(), status);
                assert_eq!(
                    response.headers().get(header::RETRY_AFTER).unwrap(),
                    seconds
                );
            }
        }
    }
}
