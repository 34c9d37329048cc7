//! Sign-on with OpenID Connect: exchanges the statement of a provider for a token.

use actix_web::http::StatusCode;
use actix_web::http::header::SET_COOKIE;
use actix_web::web::{Data, Json, Query};
use actix_web::{HttpRequest, HttpResponse};
use meson_engine::machine::TokenRecord;
use meson_protocol::api::{Empty, FinishSignOn, ProviderView, SignOnJob, SignedOn, StartSignOn};
use meson_sign_on::{Admission, Providers, SignOnError};

use crate::access::browser::check_page;
use crate::access::{Access, cookie};
use crate::error::{Refusal, Response};
use crate::options::ApiOptions;
use crate::runs::PageQuery;

pub(crate) async fn providers(providers: Data<Providers>) -> HttpResponse {
    let names = providers.for_people().map(str::to_owned);
    HttpResponse::Ok().json(names.map(|name| ProviderView { name }).collect::<Vec<_>>())
}

pub(crate) async fn start(
    state: Data<ApiOptions>,
    providers: Data<Providers>,
    request: HttpRequest,
    body: Json<StartSignOn>,
) -> Response {
    let connection = request.connection_info().clone();
    let origin = format!("{}://{}", connection.scheme(), connection.host());
    let started = providers.start(&body.provider, &origin, state.engine.now());
    Ok(HttpResponse::Ok().json(started.await?))
}

pub(crate) async fn finish(
    state: Data<ApiOptions>,
    access: Data<Access>,
    providers: Data<Providers>,
    request: HttpRequest,
    body: Json<FinishSignOn>,
) -> Response {
    let admission = providers.finish(&body, state.engine.now()).await?;
    Ok(HttpResponse::Ok().json(admit(&state, &access, &request, admission).await?))
}

/// Finishes a sign-on with a cookie, so that no script gets the token.
pub(crate) async fn session(
    state: Data<ApiOptions>,
    access: Data<Access>,
    providers: Data<Providers>,
    request: HttpRequest,
    body: Json<FinishSignOn>,
) -> Response {
    check_page(&request)?;
    let admission = providers.finish(&body, state.engine.now()).await?;
    let lifetime = admission.lifetime.to_std();
    let signed_on = admit(&state, &access, &request, admission).await?;
    let cookie = cookie::keep(&request, signed_on.token.expose(), Some(lifetime));
    Ok(HttpResponse::Ok()
        .insert_header((SET_COOKIE, cookie))
        .json(Empty {}))
}

pub(crate) async fn job(
    state: Data<ApiOptions>,
    access: Data<Access>,
    providers: Data<Providers>,
    request: HttpRequest,
    body: Json<SignOnJob>,
) -> Response {
    let admission = providers
        .exchange(body.id_token.expose(), state.engine.now())
        .await?;
    Ok(HttpResponse::Ok().json(admit(&state, &access, &request, admission).await?))
}

pub(crate) async fn tokens(state: Data<ApiOptions>, query: Query<PageQuery>) -> Response {
    let PageQuery { after, limit } = query.into_inner();
    Ok(HttpResponse::Ok().json(state.engine.sign_ons(after, limit).await?))
}

/// Stores the token, and writes the result to the audit log.
async fn admit(
    state: &ApiOptions,
    access: &Access,
    request: &HttpRequest,
    admission: Admission,
) -> Result<SignedOn, Refusal> {
    let name = admission
        .permissions
        .as_ref()
        .map(|_| admission.token.name());
    let pending = access.audit.as_ref();
    let pending =
        pending.map(|log| log.begin(state.engine.now(), request, name, Some(&admission.identity)));
    let stored = store(state, admission).await;
    if let Some(pending) = pending {
        let status = stored
            .as_ref()
            .map_or_else(actix_web::ResponseError::status_code, |_| StatusCode::OK);
        pending.finish(status.as_u16(), None).await;
    }
    stored
}

async fn store(state: &ApiOptions, admission: Admission) -> Result<SignedOn, Refusal> {
    let Admission {
        identity,
        permissions,
        token,
        omitted,
        lifetime,
    } = admission;
    let Some(permissions) = permissions else {
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            "forbidden",
            format!(
                "cannot sign on: no rule of provider {:?} matches the claims of {:?}",
                identity.provider, identity.person
            ),
            &match omitted {
                Some(claim) => format!(
                    "the provider has left out the claim {claim:?}, which may be too long; ask an operator to limit it there"
                ),
                None => format!(
                    "ask an operator for a group, or for a [[sign_on.{}.rule]] in the configuration",
                    identity.provider
                ),
            },
        ));
    };
    let now = state.engine.now();
    let record = TokenRecord {
        name: token.name().to_owned(),
        role: permissions.role,
        owners: permissions.owners,
        digest: Some(token.digest()),
        created_at: now,
        expires_at: Some(now.after(lifetime)),
        identity: Some(identity),
        reads: permissions.reads,
    };
    Ok(SignedOn {
        details: state.engine.store_sign_on(record).await?,
        token: token.text().into(),
    })
}

impl From<SignOnError> for Refusal {
    fn from(error: SignOnError) -> Self {
        let (status, code) = match error {
            SignOnError::UnknownProvider(_) => (StatusCode::BAD_REQUEST, "unknown_provider"),
            SignOnError::Unavailable { .. } => {
                (StatusCode::SERVICE_UNAVAILABLE, "provider_unavailable")
            }
            SignOnError::Flow(_) | SignOnError::Refused { .. } | SignOnError::IdToken(_) => {
                (StatusCode::UNAUTHORIZED, "sign_on_refused")
            }
        };
        // Not a higher level, because callers without a token could fill the log.
        tracing::debug!(%error, "sign-on refused");
        Self::new(status, code, error.to_string(), error.remedy())
    }
}
