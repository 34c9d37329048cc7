//! The OpenAPI document, built from the route table.
//!
//! [`Shape`] is the part of a route that only the document needs. [`Builder`] collects all routes. [`clients`]
//! adapts the result to generators of clients.
//!
//! Imports: `access`.

mod clients;

use std::collections::BTreeSet;

use actix_web::HttpResponse;
use actix_web::http::Method;
use actix_web::web::Data;
use bytes::Bytes;
use meson_protocol::api::{ErrorBody, Role};
use utoipa::ToSchema;
use utoipa::openapi::path::{
    HttpMethod, OperationBuilder, Parameter, ParameterBuilder, ParameterIn, PathItem, PathsBuilder,
};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{
    ArrayBuilder, KnownFormat, ObjectBuilder, Schema, SchemaFormat, Type,
};
use utoipa::openapi::security::{
    Http, HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme,
};
use utoipa::openapi::{
    ComponentsBuilder, Content, InfoBuilder, License, OpenApiBuilder, Ref, RefOr, Required,
    ResponseBuilder, ResponsesBuilder,
};

use crate::access::Permission;

pub(crate) const JSON: &str = "application/json";
/// The content type of files, and of everything else that is only bytes.
pub(crate) const BYTES: &str = "application/octet-stream";

const DESCRIPTION: &str = "Every coordinator answers every request. All errors have the same body, \
    `ErrorBody`. The name of a permission in `security` is the least role that a token needs.";

/// Statuses other than those of successful responses. Errors have the body [`ErrorBody`].
const STATUSES: [(u16, &str); 17] = [
    (307, "The content is at the URL in the header `Location`."),
    (400, "The request is invalid."),
    (401, "The token is missing, unknown, expired or revoked."),
    (403, "The token does not have the permission."),
    (404, "The object does not exist."),
    (408, "The request body arrived too slowly."),
    (409, "The state of the object does not allow the request."),
    (410, "The store does not have the content anymore."),
    (413, "The request body is too large."),
    (415, "The request body is not JSON."),
    (416, "The content is smaller than the requested range."),
    (422, "The content does not have the digest in the path."),
    (429, "The load is too high. Try again after `Retry-After`."),
    (500, "Meson has a defect. Report it."),
    (503, "Try again, or use another coordinator."),
    (504, "The time limit is exceeded. Use another coordinator."),
    (507, "Disks are nearly full. Try again after `Retry-After`."),
];

/// Schemas of named types.
pub(crate) type Schemas = Vec<(String, RefOr<Schema>)>;

/// The types of a route.
pub(crate) struct Shape {
    pub(crate) query: Vec<fn() -> Vec<Parameter>>,
    pub(crate) takes: Body,
    /// `None`: the route table does not state it yet.
    pub(crate) returns: Option<Body>,
    /// The status of a successful response.
    pub(crate) status: u16,
    /// Statuses that this route can return and similar ones cannot.
    pub(crate) also: &'static [u16],
}

#[derive(Clone, Copy)]
pub(crate) enum Body {
    Nothing,
    /// A content type other than JSON.
    Media(&'static str),
    /// The function returns the schema, and adds all named types in it.
    Json(fn(&mut Schemas) -> RefOr<Schema>),
}

impl Default for Shape {
    fn default() -> Self {
        Self {
            query: Vec::new(),
            takes: Body::Nothing,
            returns: None,
            status: 200,
            also: &[],
        }
    }
}

impl Body {
    /// Returns a JSON body of this type.
    pub(crate) fn json<T: ToSchema>() -> Self {
        Self::Json(reference::<T>)
    }

    /// Returns a JSON array with items of this type.
    pub(crate) fn list<T: ToSchema>() -> Self {
        Self::Json(|schemas| ArrayBuilder::new().items(reference::<T>(schemas)).into())
    }

    fn content(self, schemas: &mut Schemas) -> Option<(&'static str, Content)> {
        match self {
            Self::Nothing => None,
            Self::Media(kind) => Some((kind, Content::new(Some(media_schema(kind))))),
            Self::Json(schema) => Some((JSON, Content::new(Some(schema(schemas))))),
        }
    }
}

fn media_schema(kind: &str) -> ObjectBuilder {
    let text = ObjectBuilder::new().schema_type(Type::String);
    match kind {
        JSON => ObjectBuilder::new(),
        BYTES => text.format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary))),
        _ => text,
    }
}

fn reference<T: ToSchema>(schemas: &mut Schemas) -> RefOr<Schema> {
    schemas.push((T::name().into(), T::schema()));
    T::schemas(schemas);
    Ref::from_schema_name(T::name()).into()
}

/// The finished document.
pub(crate) struct Document(Bytes);

impl Document {
    #[cfg(test)]
    pub(crate) fn json(&self) -> &[u8] {
        &self.0
    }
}

pub(crate) async fn serve(document: Data<Document>) -> HttpResponse {
    let json = document.0.clone();
    HttpResponse::Ok().content_type(JSON).body(json)
}

#[derive(Default)]
pub(crate) struct Builder {
    paths: PathsBuilder,
    pub(crate) schemas: Schemas,
}

impl Builder {
    /// Adds a route.
    pub(crate) fn add(
        &mut self,
        method: &Method,
        path: &str,
        permission: Permission,
        summary: &str,
        shape: &Shape,
    ) {
        let mut operation = OperationBuilder::new()
            .operation_id(Some(operation_id(method, path)))
            .tag(tag(path))
            .summary(Some(summary))
            .securities(Some(security(permission)));
        let query = shape.query.iter().flat_map(|part| part());
        for parameter in names(path).map(path_parameter).chain(query) {
            operation = operation.parameter(parameter);
        }
        if let Some((kind, content)) = shape.takes.content(&mut self.schemas) {
            let body = RequestBodyBuilder::new().required(Some(Required::True));
            operation = operation.request_body(Some(body.content(kind, content).build()));
        }
        let mut response = ResponseBuilder::new().description("The request has succeeded.");
        let returns = shape.returns.unwrap_or(Body::Nothing);
        if let Some((kind, content)) = returns.content(&mut self.schemas) {
            response = response.content(kind, content);
        }
        let mut responses = ResponsesBuilder::new().response(shape.status.to_string(), response);
        for status in statuses(method, path, permission, shape) {
            let reference = Ref::from_response_name(response_name(status));
            responses = responses.response(status.to_string(), reference);
        }
        let item = PathItem::new(http_method(method), operation.responses(responses));
        self.paths = std::mem::take(&mut self.paths).path(path, item);
    }

    pub(crate) fn finish(mut self) -> Document {
        let error = reference::<ErrorBody>(&mut self.schemas);
        let mut components = ComponentsBuilder::new().schemas_from_iter(self.schemas);
        for (status, description) in STATUSES {
            let mut response = ResponseBuilder::new().description(description);
            if status >= 400 {
                response = response.content(JSON, Content::new(Some(error.clone())));
            }
            components = components.response(response_name(status), response);
        }
        let components = components
            .security_scheme(TOKEN, bearer("A token from `mesonctl token create`."))
            .security_scheme(
                ATTEMPT,
                bearer(
                    "The token of a running attempt, which only its executor has. If the path has no task, \
                     the header `X-Meson-Task` names it.",
                ),
            );
        let info = InfoBuilder::new()
            .title("Meson")
            .version(env!("CARGO_PKG_VERSION"))
            .description(Some(DESCRIPTION))
            .license(Some(License::new(env!("CARGO_PKG_LICENSE"))));
        let document = OpenApiBuilder::new()
            .info(info)
            .paths(self.paths)
            .components(Some(components.build()))
            .build();
        // The document contains only strings, numbers and maps with string keys, so this cannot fail.
        let mut document = serde_json::to_value(document).unwrap_or_default();
        clients::adapt(&mut document);
        Document(document.to_string().into())
    }
}

/// The security scheme of users.
const TOKEN: &str = "token";
/// The security scheme of attempts.
const ATTEMPT: &str = "attempt";

fn bearer(description: &str) -> SecurityScheme {
    let scheme: Http = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some(description))
        .build();
    SecurityScheme::Http(scheme)
}

fn security(permission: Permission) -> Vec<SecurityRequirement> {
    let role = |role: Role| SecurityRequirement::new(TOKEN, [role.name()]);
    let attempt = || SecurityRequirement::new(ATTEMPT, [""; 0]);
    match permission {
        Permission::Public => Vec::new(),
        Permission::Role(least) => vec![role(least)],
        Permission::Task => vec![attempt()],
        Permission::TaskOr(least) => vec![role(least), attempt()],
    }
}

fn response_name(status: u16) -> String {
    format!("Status{status}")
}

/// Returns the statuses of a route, except those of successful responses.
fn statuses(method: &Method, path: &str, permission: Permission, shape: &Shape) -> BTreeSet<u16> {
    let mut all: BTreeSet<u16> = shape.also.iter().copied().collect();
    if !shape.query.is_empty() {
        all.insert(400);
    }
    if permission == Permission::Public && method.is_safe() {
        return all;
    }
    all.extend([401, 403, 500, 503, 504]);
    if path.contains('{') {
        all.extend([400, 404]);
    }
    if !method.is_safe() {
        all.insert(409);
    }
    match shape.takes {
        Body::Nothing => {}
        Body::Media(_) => all.extend([400, 408, 413]),
        Body::Json(_) => all.extend([400, 408, 413, 415]),
    }
    all
}

/// Returns the names of the parameters in a path.
fn names(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter_map(name)
}

fn name(segment: &str) -> Option<&str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}

fn path_parameter(name: &str) -> Parameter {
    let text = || ObjectBuilder::new().schema_type(Type::String);
    let (schema, description) = match name {
        "shard" | "node" | "version" => {
            let number = ObjectBuilder::new().schema_type(Type::Integer);
            (number.minimum(Some(0)), "")
        }
        "digest" => (text(), "`sha256:` and 64 hexadecimal digits."),
        "stream" => (text().enum_values(Some(["stdout", "stderr"])), ""),
        "task" => (text(), "`{run}.{step}[.{iteration}].{attempt}[-{rank}]`."),
        _ => (text(), ""),
    };
    let description = Some(description).filter(|text| !text.is_empty());
    ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Path)
        .required(Required::True)
        .description(description)
        .schema(Some(schema))
        .build()
}

/// Returns the part of the API, for the table of contents.
fn tag(path: &str) -> &str {
    match path.strip_prefix("/v1/") {
        Some("run-id") => "runs",
        Some("openapi.json") | None => "coordinator",
        Some(rest) => rest.split('/').next().unwrap_or(rest),
    }
}

/// Returns a name like `get_run_events`, from which clients derive the names of their functions.
fn operation_id(method: &Method, path: &str) -> String {
    let mut words = vec![method.as_str().to_lowercase()];
    let path = path.strip_prefix("/v1").unwrap_or(path);
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    for (at, segment) in segments.iter().enumerate() {
        if name(segment).is_some() {
            continue;
        }
        let is_one = segments
            .get(at + 1)
            .is_some_and(|next| name(next).is_some());
        let word = segment
            .strip_suffix('s')
            .filter(|_| is_one)
            .unwrap_or(segment);
        words.push(word.replace(['-', '.'], "_"));
    }
    words.join("_")
}

fn http_method(method: &Method) -> HttpMethod {
    match *method {
        Method::POST => HttpMethod::Post,
        Method::PUT => HttpMethod::Put,
        Method::DELETE => HttpMethod::Delete,
        Method::PATCH => HttpMethod::Patch,
        _ => HttpMethod::Get,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_named_after_method_and_path() {
        for (method, path, expected) in [
            (Method::GET, "/v1/runs", "get_runs"),
            (Method::GET, "/v1/runs/{run}", "get_run"),
            (
                Method::GET,
                "/v1/runs/{run}/steps/{step}/explain",
                "get_run_step_explain",
            ),
            (Method::POST, "/v1/pools/{pool}/reset", "post_pool_reset"),
            (Method::GET, "/v1/artifacts/{name}/{id}", "get_artifact"),
            (Method::GET, "/v1/openapi.json", "get_openapi_json"),
            (Method::GET, "/livez", "get_livez"),
        ] {
            assert_eq!(operation_id(&method, path), expected);
        }
    }
}
