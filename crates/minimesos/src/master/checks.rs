//! Checks that precede the decoding of a request: leadership, credentials and encodings. Errors
//! have the status and wording of Mesos.

use actix_web::http::{StatusCode, header};
use actix_web::{HttpRequest, HttpResponse};
use meson_mesos::encoding::Encoding;
use tokio::sync::watch;

use super::auth::Credentials;

/// An error response. Boxed, because it is large and rare.
#[derive(Debug)]
pub(super) struct ErrorResponse(Box<HttpResponse>);

impl From<HttpResponse> for ErrorResponse {
    fn from(answer: HttpResponse) -> Self {
        Self(Box::new(answer))
    }
}

impl From<ErrorResponse> for HttpResponse {
    fn from(error: ErrorResponse) -> Self {
        *error.0
    }
}

/// The data for the checks.
#[derive(Clone, Debug)]
pub(super) struct RequestChecks {
    pub(super) leadership: watch::Receiver<Leadership>,
    /// If set, frameworks must authenticate.
    pub(super) credentials: Option<Credentials>,
}

impl RequestChecks {
    /// Accepts a request if this master leads. Otherwise redirects it to the leader.
    pub(super) fn require_leadership(&self, request: &HttpRequest) -> Result<(), ErrorResponse> {
        match &*self.leadership.borrow() {
            Leadership::Leading => Ok(()),
            Leadership::Following(Some(leader)) => {
                let target = format!("//{leader}{}", request.uri());
                Err(HttpResponse::TemporaryRedirect()
                    .insert_header((header::LOCATION, target))
                    .finish()
                    .into())
            }
            Leadership::Following(None) | Leadership::Lost(_) => {
                Err(text(StatusCode::SERVICE_UNAVAILABLE, "No leader elected").into())
            }
        }
    }

    /// Returns the authenticated name of a framework. `None` if the master requires no credentials.
    pub(super) fn principal(&self, request: &HttpRequest) -> Result<Option<String>, ErrorResponse> {
        let Some(credentials) = &self.credentials else {
            return Ok(None);
        };
        let header = header_text(request, header::AUTHORIZATION.as_str());
        match header.and_then(|header| credentials.principal(header)) {
            Some(principal) => Ok(Some(principal)),
            None => Err(HttpResponse::Unauthorized()
                .insert_header((
                    header::WWW_AUTHENTICATE,
                    "Basic realm=\"mesos-master-scheduler\"",
                ))
                .content_type("text/plain; charset=utf-8")
                .body("401 Unauthorized.")
                .into()),
        }
    }
}

/// Returns the encoding of a call.
pub(super) fn content_type(request: &HttpRequest) -> Result<Encoding, ErrorResponse> {
    let Some(kind) = header_text(request, header::CONTENT_TYPE.as_str()) else {
        let message = "Expecting 'Content-Type' to be present";
        return Err(text(StatusCode::BAD_REQUEST, message).into());
    };
    // Mesos also rejects media types with a charset.
    Encoding::of_media_type(kind).ok_or_else(|| {
        let message = "Expecting 'Content-Type' of application/json or application/x-protobuf";
        text(StatusCode::UNSUPPORTED_MEDIA_TYPE, message).into()
    })
}

/// Returns the encoding for the event stream.
pub(super) fn accepted(request: &HttpRequest) -> Result<Encoding, ErrorResponse> {
    Encoding::of_accept(header_text(request, header::ACCEPT.as_str())).ok_or_else(|| {
        let message = "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'";
        text(StatusCode::NOT_ACCEPTABLE, message).into()
    })
}

pub(super) fn text(status: StatusCode, message: impl Into<String>) -> HttpResponse {
    HttpResponse::build(status)
        .content_type("text/plain; charset=utf-8")
        .body(message.into())
}

pub(super) fn header_text<'a>(request: &'a HttpRequest, name: &str) -> Option<&'a str> {
    request
        .headers()
        .get(name)
        .and_then(|value| value.to_str().ok())
}

/// The leading master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leadership {
    Leading,
    /// Another master leads, at this `host:port`. `None` if it is unknown or does not exist.
    Following(Option<String>),
    /// This master has lost its leadership for this reason, and must end.
    Lost(String),
}

#[cfg(test)]
mod tests {
    use super::*;
    use actix_web::test::TestRequest;

    fn checks(leadership: Leadership) -> RequestChecks {
        RequestChecks {
            leadership: watch::channel(leadership).1,
            credentials: None,
        }
    }

    #[test]
    fn followers_redirect_to_the_leader() {
        let request = TestRequest::post()
            .uri("/api/v1/scheduler?x=1")
            .to_http_request();
        let follower = checks(Leadership::Following(Some("m:5050".to_owned())));
        let answer = HttpResponse::from(follower.require_leadership(&request).unwrap_err());
        assert_eq!(answer.status(), 307);
        let target = answer.headers().get(header::LOCATION).unwrap();
        assert_eq!(target, "//m:5050/api/v1/scheduler?x=1");
        let without_leader = checks(Leadership::Following(None));
        let answer = HttpResponse::from(without_leader.require_leadership(&request).unwrap_err());
        assert_eq!(answer.status(), 503);
        assert!(
            checks(Leadership::Leading)
                .require_leadership(&request)
                .is_ok()
        );
    }
}
