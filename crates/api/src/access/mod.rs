//! Access control.
//!
//! Each route has a [`Permission`]. [`authorize`] identifies the [`Caller`] from the token, and refuses the
//! request before its body is read. Handlers also get the caller, for rules that depend on the owner of a
//! run.
//!
//! * [`privacy`]: the data of private owners.
//! * [`attempts`]: tokens of attempts. [`place`]: where their data belongs.
//! * [`cookie`]: the token of a user of the web interface.
//! * [`browser`]: refuses requests of foreign web pages.
//! * [`session`]: checks the tokens of long requests again.
//! * [`audit`]: log of all changes.
//!
//! Imports: `error`, `forward`, `limits` and `options`.

mod attempts;
pub(crate) mod audit;
pub(crate) mod browser;
pub(crate) mod cookie;
mod place;
pub(crate) mod privacy;
pub(crate) mod session;

use std::cell::Cell;
use std::future::{Ready, ready};
use std::path::PathBuf;
use std::str::FromStr;

use actix_web::body::{BoxBody, MessageBody};
use actix_web::dev::{Payload, ServiceRequest, ServiceResponse};
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::http::{StatusCode, header};
use actix_web::middleware::Next;
use actix_web::web::Data;
use actix_web::{FromRequest, HttpMessage, HttpRequest};
use meson_core::definition::{Definition, StepKind};
use meson_core::ids::TaskId;
use meson_core::owner::Owner;
use meson_engine::machine::TokenRecord;
use meson_engine::{AttemptAccess, Engine, Jobs, Submitter, TokenError};
use meson_http::peer;
use meson_protocol::api::{COORDINATORS_HEADER, FORWARDED_HEADER};
use meson_protocol::api::{Identity, Role};
use meson_protocol::token::{ClusterSecret, NamedToken};
use tokio::sync::Semaphore;

use self::attempts::Attempts;
use self::audit::{AuditLog, Created};
pub(crate) use self::place::Place;
pub(crate) use self::privacy::{Reads, Sight};
use crate::error::{ApiError, Refusal};
use crate::forward::{self, Forwarder};
use crate::limits::Bodies;
use crate::options::{AccessOptions, ApiOptions};

/// Header with the task id, for requests of attempts to routes without a task in their path.
pub(crate) const TASK_HEADER: &str = "X-Meson-Task";
/// Maximum number of simultaneous requests to other coordinators about unknown tokens. It protects the shard
/// with the tokens from requests with random tokens.
const MAX_LOOKUPS: usize = 8;

/// A worker has the token of its first attempt, which has ended. Only its broker knows whether the worker still exists.
pub(crate) const WORKER_ROUTE: &str = "/v1/tasks/{task}/worker";

/// The logs of ended attempts.
pub(crate) const LOGS_ROUTE: &str = "/v1/tasks/{task}/logs";

/// Uploads of logs and workers outlive their attempt, and need the addresses too.
pub(crate) const URLS_ROUTE: &str = "/v1/tasks/{task}/coordinators";

/// The same holds for the certificate authorities.
pub(crate) const AUTHORITY_ROUTE: &str = "/v1/tasks/{task}/authority";

/// The permission that a route needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    /// No token.
    Public,
    /// A token with at least this role.
    Role(Role),
    /// The token of the attempt in the path.
    Task,
    /// A token with at least this role, or the token of an active attempt. The handler limits what an attempt
    /// can read.
    TaskOr(Role),
}

/// The sender of a request.
#[derive(Debug, Clone)]
pub(crate) enum Caller {
    /// Unknown, because this coordinator needs no tokens.
    Anyone,
    Token(Box<TokenRecord>),
    /// An attempt, with the data that it can read. `None` while the shard of its run cannot be reached.
    Task(Option<AttemptAccess>),
}

/// State for access control, shared by all requests.
pub(crate) struct Access {
    lookups: Semaphore,
    attempts: Attempts,
    forwarder: Forwarder,
    pub(crate) audit: Option<AuditLog>,
    pub(crate) bodies: Bodies,
}

impl Access {
    pub(crate) fn new(options: &AccessOptions, jobs: &Jobs) -> Result<Self, ApiError> {
        let open = |path: &PathBuf| {
            AuditLog::open(path, jobs).map_err(|reason| ApiError::Audit {
                path: path.clone(),
                reason,
            })
        };
        Ok(Self {
            lookups: Semaphore::new(MAX_LOOKUPS),
            attempts: Attempts::default(),
            forwarder: Forwarder::default(),
            audit: options.audit.as_ref().map(open).transpose()?,
            bodies: Bodies::default(),
        })
    }

    async fn look_up(
        &self,
        engine: &Engine,
        token: &NamedToken,
    ) -> Result<TokenRecord, TokenError> {
        if let Some(known) = engine.check_token_here(token).await? {
            return Ok(known);
        }
        // The semaphore is never closed.
        let _lookup = self.lookups.acquire().await;
        engine.check_token(token).await
    }

    /// Identifies the sender by its token.
    async fn identify(
        &self,
        permission: Permission,
        options: &ApiOptions,
        request: &HttpRequest,
    ) -> Result<Caller, Refusal> {
        let is_open = !options.access.tokens && permission != Permission::Task;
        if permission == Permission::Public
            || is_open && (!options.access.only_own_user || is_own_user(request))
        {
            return Ok(Caller::Anyone);
        }
        let Some(credential) = credential(request) else {
            return Err(if is_open {
                other_user()
            } else {
                unauthorized("no token was sent")
            });
        };
        if bearer(request).is_none() {
            browser::check_page(request)?;
        }
        let Some(token) = NamedToken::parse(credential) else {
            let task = task(request)?;
            let place = attempts::verify(&options.engine, &task, credential)?;
            request
                .extensions_mut()
                .insert(Place::of_attempt(options, place)?);
            let purpose = match request.match_pattern().as_deref() {
                Some(URLS_ROUTE | AUTHORITY_ROUTE) => return Ok(Caller::Task(None)),
                Some(WORKER_ROUTE) => attempts::Purpose::Worker,
                Some(LOGS_ROUTE) => attempts::Purpose::Log,
                _ if request.match_info().get("stream").is_some() => attempts::Purpose::Log,
                _ => attempts::Purpose::Any,
            };
            let entered_at = ClusterSecret::entered_at(credential);
            let access = self
                .attempts
                .check(&options.engine, task, entered_at, purpose)
                .await?;
            return Ok(Caller::Task(access));
        };
        let known = self.verify(&options.engine, &token).await?;
        Ok(Caller::Token(Box::new(known)))
    }

    /// Returns the record of a token. Refuses a token that is unknown, expired or revoked.
    pub(crate) async fn verify(
        &self,
        engine: &Engine,
        token: &NamedToken,
    ) -> Result<TokenRecord, Refusal> {
        let known = self.look_up(engine, token).await;
        known.map_err(|error| match error {
            TokenError::Unavailable(error) => error.into(),
            error => unauthorized(error.to_string()),
        })
    }
}

/// Passes a request to its handler if the caller has the permission, and may see what the route reads. `streams`: the handler reads the body as
/// a stream and limits it itself.
pub(crate) async fn authorize(
    permission: Permission,
    reads: Reads,
    streams: bool,
    mut request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<impl MessageBody + use<>>, actix_web::Error> {
    let (Some(options), Some(access)) = (
        request.app_data::<Data<ApiOptions>>().cloned(),
        request.app_data::<Data<Access>>().cloned(),
    ) else {
        return Err(Refusal::internal("check the token", "the server has no state").into());
    };
    let caller = access
        .identify(permission, &options, request.request())
        .await?;
    if let Some(target) = forward::target(&options.engine, request.request())
        && caller.check(permission).is_ok()
    {
        let (request, payload) = request.into_parts();
        let passed = access
            .forwarder
            .pass(&options.engine, target, &request, payload);
        let response = Box::pin(passed).await?;
        return Ok(ServiceResponse::new(request, response));
    }
    let is_audited = !matches!(permission, Permission::Task | Permission::Public);
    let changes = !request.method().is_safe() && is_audited;
    // Executors repeat their requests, and so do clients that only read.
    let is_repeated = request.method().is_safe() || matches!(permission, Permission::Task);
    let may_end = is_repeated && forward::can_pass(request.request());
    let pending = access.audit.as_ref().filter(|_| changes);
    let pending = pending.map(|log| {
        log.begin(
            options.engine.now(),
            request.request(),
            caller.token_name(),
            caller.identity(),
        )
    });
    let outcome = async {
        caller.check(permission)?;
        let sight = Sight::check(&options.engine, &caller, reads, request.request()).await?;
        let _memory = match streams {
            true => None,
            false => Some(access.bodies.limit(&mut request)?),
        };
        request.extensions_mut().insert(caller);
        if let Some(sight) = &sight {
            request.extensions_mut().insert(sight.clone());
        }
        let mut response = next.call(request).await?;
        if permission != Permission::Public
            && let Ok(urls) = HeaderValue::try_from(options.engine.urls().join(","))
        {
            let name = HeaderName::from_static(COORDINATORS_HEADER);
            response.headers_mut().insert(name, urls);
        }
        if response.status().is_success() && sight.is_some_and(|sight| sight.was_ignored()) {
            return Err(
                Refusal::internal("check the owner", "the route ignores private owners").into(),
            );
        }
        Ok::<_, actix_web::Error>(response)
    };
    let outcome = tokio::select! {
        biased;
        outcome = outcome => outcome,
        refusal = forward::handed_over(&options.engine), if may_end => Err(refusal.into()),
    };
    if let Some(pending) = pending {
        let (status, created) = match &outcome {
            Ok(response) => {
                let extensions = response.response().extensions();
                let created = extensions.get::<Created>().map(|created| created.0.clone());
                (response.status(), created)
            }
            Err(error) => (error.as_response_error().status_code(), None),
        };
        pending.finish(status.as_u16(), created).await;
    }
    outcome
}

/// Whether the kernel has confirmed that a connection is from the coordinator's user.
#[derive(Default)]
pub(crate) struct OwnUser(Cell<bool>);

/// Returns whether the coordinator's user or root has sent a request.
fn is_own_user(request: &HttpRequest) -> bool {
    // Another coordinator has the same user, but passes on the requests of all users with a token.
    if request.headers().contains_key(FORWARDED_HEADER) && credential(request).is_some() {
        return false;
    }
    let server = request.app_config().local_addr();
    request.conn_data().is_some_and(|OwnUser(is_known)| {
        if !is_known.get() && server.ip().is_loopback() {
            is_known.set(peer::is_own_user(request.peer_addr(), server));
        }
        is_known.get()
    })
}

/// Returns the token of a request: from its header, or from the cookie of the web interface.
fn credential(request: &HttpRequest) -> Option<&str> {
    bearer(request).or_else(|| cookie::read(request))
}

pub(crate) fn bearer(request: &HttpRequest) -> Option<&str> {
    let value = request
        .headers()
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Returns the task id from the path, or from the header.
fn task(request: &HttpRequest) -> Result<TaskId, Refusal> {
    let named = request.match_info().get("task").or_else(|| {
        let header = request.headers().get(TASK_HEADER)?;
        header.to_str().ok()
    });
    let named = named.ok_or_else(|| unauthorized("the token is malformed"))?;
    TaskId::from_str(named).map_err(|error| Refusal::bad_request(error.to_string(), ""))
}

pub(crate) fn unauthorized(message: impl Into<String>) -> Refusal {
    Refusal::new(
        StatusCode::UNAUTHORIZED,
        "unauthorized",
        message,
        "set MESON_TOKEN, or send `Authorization: Bearer TOKEN`; get a token with `mesonctl login`, or \
         from an admin with `mesonctl token create`; with the cluster's secret, use `mesonctl context add --secret`",
    )
}

fn other_user() -> Refusal {
    Refusal::new(
        StatusCode::FORBIDDEN,
        "other_user",
        "cannot use this coordinator: without a token, it serves only the user that has started it",
        "set MESON_TOKEN, or start your own with `mesonctl local start`; `mesond dev --all-users`, or \
         `insecure = true` in [http], opens it to all users",
    )
}

pub(crate) fn forbidden(message: impl Into<String>) -> Refusal {
    Refusal::new(
        StatusCode::FORBIDDEN,
        "forbidden",
        message,
        "ask an admin for a token with this permission",
    )
}

impl FromRequest for Caller {
    type Error = Refusal;
    type Future = Ready<Result<Self, Refusal>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let caller = request.extensions().get::<Self>().cloned();
        let missing = || Refusal::internal("check the token", "the route has no permission");
        ready(caller.ok_or_else(missing))
    }
}

impl Caller {
    pub(crate) fn token_name(&self) -> Option<&str> {
        match self {
            Self::Token(token) => Some(&token.name),
            Self::Anyone | Self::Task(_) => None,
        }
    }

    /// Returns the owner that a user means, after checking the token. `None`: the first owner of the token.
    pub(crate) fn chosen_owner(&self, owner: Option<&Owner>) -> Result<Owner, Refusal> {
        Ok(match (owner, self) {
            (Some(owner), _) => self.check_owner(owner).map(|()| owner.clone())?,
            (None, Self::Token(token)) => token.owners.first().cloned().unwrap_or_default(),
            (None, Self::Anyone | Self::Task(_)) => Owner::default(),
        })
    }

    fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Token(token) => token.identity.as_ref(),
            Self::Anyone | Self::Task(_) => None,
        }
    }

    /// Refuses callers without the permission.
    fn check(&self, permission: Permission) -> Result<(), Refusal> {
        match (self, permission) {
            (Self::Anyone, _) | (Self::Task(_), Permission::Task | Permission::TaskOr(_)) => Ok(()),
            (Self::Task(_), _) => Err(forbidden(
                "the token of an attempt only gives access to the data of that attempt",
            )),
            (Self::Token(_), Permission::Task) => {
                Err(forbidden("this route needs the token of the attempt"))
            }
            (Self::Token(token), Permission::Role(least) | Permission::TaskOr(least))
                if token.role < least =>
            {
                Err(forbidden(format!(
                    "the token {:?} has the role {}, but this needs {least}",
                    token.name, token.role
                )))
            }
            (Self::Token(_), _) => Ok(()),
        }
    }

    /// Returns the caller of a request that starts runs of this definition. Runs without an owner get the first
    /// owner of the token.
    pub(crate) fn submitter(&self, definition: &Definition) -> Result<Submitter, Refusal> {
        let Self::Token(token) = self else {
            return Ok(Submitter::default());
        };
        if token.role == Role::Author {
            for owner in owners(definition) {
                self.check_owner(owner)?;
            }
        }
        let named = !definition.owner.is_default();
        Ok(Submitter {
            owner: token.owners.first().filter(|_| !named).cloned(),
            token: Some(token.name.clone()),
        })
    }

    /// Returns the caller of a request that starts a registered workflow. Its owner was checked before.
    pub(crate) fn as_submitter(&self) -> Submitter {
        Submitter {
            owner: None,
            token: self.token_name().map(str::to_owned),
        }
    }

    /// Returns whether the caller may change the runs of all owners.
    pub(crate) fn manages_all_owners(&self) -> bool {
        match self {
            Self::Anyone => true,
            Self::Token(token) => token.role >= Role::Operator,
            Self::Task(_) => false,
        }
    }

    /// Refuses changes of runs and secrets of an owner that the token does not include.
    pub(crate) fn check_owner(&self, owner: &Owner) -> Result<(), Refusal> {
        match self {
            _ if self.manages_all_owners() => Ok(()),
            Self::Token(token) if token.owners.iter().any(|own| own == owner) => Ok(()),
            Self::Token(token) => Err(forbidden(format!(
                "the token {:?} can only change runs and secrets of {}, not of {owner:?}",
                token.name,
                token.owners.join(", ")
            ))),
            _ => Err(forbidden("an attempt cannot change runs")),
        }
    }

    /// Refuses an attempt that reads the bundle of another workflow.
    pub(crate) fn check_bundle(&self, digest: &str) -> Result<(), Refusal> {
        match self {
            Self::Task(Some(access)) if access.bundle.as_deref() != Some(digest) => Err(forbidden(
                "an attempt can only read the files of its own workflow",
            )),
            _ => Ok(()),
        }
    }
}

/// Returns the owners in a definition, its steps and its nested workflows.
fn owners(definition: &Definition) -> Vec<&Owner> {
    let mut found = vec![&definition.owner];
    let mut open = vec![definition];
    while let Some(definition) = open.pop() {
        for (_, step) in definition.steps() {
            found.push(&step.owner);
            if let StepKind::Workflow { definition, .. } = &step.kind {
                open.push(definition);
            }
        }
    }
    found.retain(|owner| !owner.is_default());
    found
}
