//! The route table: method, path, permission, summary and handler of every route.
//!
//! To add a route, write a handler and add one line to [`table`]. The line also states the types of the route,
//! like `.query::<ListQuery>().returns::<Page<RunSummary>>()`. Tests read the table: they check for each route
//! that it refuses callers without the permission, and that `docs/reference/http-api.md` is up to date.

use actix_web::http::header::{ALLOW, HeaderValue};
use actix_web::http::{Method, StatusCode};
use actix_web::middleware::from_fn;
use actix_web::web::{self, ServiceConfig, to};
use actix_web::{HttpRequest, HttpResponse, ResponseError, Route};
use meson_core::definition::Definition;
use meson_core::run::view::{FailureGroups, IterationPage, Matrix, StepProgress};
use meson_protocol::api::*;
use meson_protocol::task::{GangHosts, GangMember, TaskSecrets, UploadPlace};
use utoipa::openapi::path::ParameterIn;
use utoipa::{IntoParams, ToSchema};

use crate::access::{Permission, authorize};
use crate::error::Refusal;
use crate::openapi::{BYTES, Body, JSON, Shape};
use crate::{
    artifacts, bundles, cluster, gates, interface, log_search, logs, openapi, pause, pools,
    reports, runs, secrets, sign_in, sign_on, slots, stream, sweeps, tasks, tokens, transfers,
    whose, workflows,
};

const PUBLIC: Permission = Permission::Public;
const VIEWER: Permission = Permission::Role(Role::Viewer);
const AUTHOR: Permission = Permission::Role(Role::Author);
const OPERATOR: Permission = Permission::Role(Role::Operator);
const ADMIN: Permission = Permission::Role(Role::Admin);
const TASK: Permission = Permission::Task;
const TASK_OR_VIEWER: Permission = Permission::TaskOr(Role::Viewer);

pub(crate) struct Endpoint {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) permission: Permission,
    /// One line for the reference.
    pub(crate) summary: &'static str,
    /// Whether the handler reads the body as a stream, without a limit for its size.
    streams: bool,
    /// For the OpenAPI document.
    pub(crate) shape: Shape,
    handler: Route,
}

/// Returns all routes. Routes with the same path must follow each other.
#[rustfmt::skip]
pub(crate) fn table() -> Vec<Endpoint> {
    vec![
        get("/v1/runs", VIEWER, "List runs, newest first", to(runs::list)).query::<runs::ListQuery>().returns::<Page<RunSummary>>(),
        post("/v1/runs", AUTHOR, "Submit a run", to(runs::submit)).takes::<SubmitRun>().creates::<RunAccepted>(),
        get("/v1/run-id", VIEWER, "Get an unused run id, so that a submission can be repeated safely", to(runs::draw_id)).query::<DrawRunId>().returns::<RunAccepted>(),
        get("/v1/runs/{run}", VIEWER, "Show a run with its steps", to(runs::show)).returns::<RunDetail>(),
        delete("/v1/runs/{run}", AUTHOR, "Delete a finished run with its history and logs", to(runs::delete)).returns::<Empty>(),
        get("/v1/runs/{run}/definition", VIEWER, "Get the workflow definition of a run", to(runs::definition)).returns::<Definition>(),
        post("/v1/runs/{run}/cancel", AUTHOR, "Cancel a run and kill its tasks", to(runs::cancel)).takes::<CancelRun>().returns::<Empty>(),
        post("/v1/runs/{run}/retry", AUTHOR, "Retry a finished run, or resume a stuck one", to(runs::retry)).takes::<RetryRun>().returns::<RunRetried>(),
        post("/v1/runs/{run}/pause", AUTHOR, "Pause a run: running steps continue, and no others start", to(pause::pause)).takes::<PauseRun>().returns::<Empty>(),
        post("/v1/runs/{run}/resume", AUTHOR, "End the pause of a run", to(pause::resume)).returns::<Empty>(),
        post("/v1/runs/{run}/steps/{step}/skip", AUTHOR, "Skip a step that is not running", to(pause::skip)).takes::<SkipStep>().returns::<Empty>(),
        get("/v1/runs/{run}/changes", VIEWER, "Show what changed since the workflow last succeeded", to(runs::changes)).returns::<RunChanges>(),
        get("/v1/stream", VIEWER, "Follow runs and workflows as server-sent events", to(stream::open)).query::<stream::StreamQuery>().returns_media("text/event-stream"),
        get("/v1/runs/{run}/events", VIEWER, "List the events of a run; `wait` waits for new ones", to(runs::events)).query::<runs::EventsQuery>().lists::<EventView>(),
        get("/v1/runs/{run}/logs", VIEWER, "List the logs of a run", to(logs::list)).lists::<LogView>(),
        get("/v1/runs/{run}/explain", VIEWER, "Explain why unfinished steps are not running", to(runs::explain_run)).returns::<RunExplanation>(),
        get("/v1/runs/{run}/steps/{step}/iterations", VIEWER, "List the iterations of a step in a loop, or find some with `where`", to(sweeps::iterations)).query::<sweeps::IterationsQuery>().returns::<IterationPage>(),
        get("/v1/runs/{run}/steps/{step}/states", VIEWER, "Get the states of all iterations of a step, one byte each", to(runs::states)).query::<runs::StatesQuery>().returns_media(BYTES),
        get("/v1/runs/{run}/steps/{step}/failures", VIEWER, "List the failures of a step, grouped by cause", to(sweeps::failures)).query::<runs::StatesQuery>().returns::<FailureGroups>(),
        get("/v1/runs/{run}/steps/{step}/progress", VIEWER, "Summarize the iterations of a step: speed, time left, failures, durations", to(sweeps::progress)).query::<runs::StatesQuery>().returns::<StepProgress>(),
        get("/v1/runs/{run}/steps/{step}/matrix", VIEWER, "Arrange the iterations of a step by the values of loop variables", to(sweeps::matrix)).query::<sweeps::MatrixQuery>().returns::<Matrix>(),
        get("/v1/runs/{run}/steps/{step}/explain", VIEWER, "Explain why a step is not running", to(runs::explain)).query::<runs::ExplainQuery>().returns::<Explanation>(),
        get("/v1/workflows", VIEWER, "List registered workflows by name, with their newest runs", to(workflows::list)).query::<runs::PageQuery>().returns::<Page<WorkflowView>>(),
        get("/v1/workflows/{workflow}", VIEWER, "Show a registered workflow", to(workflows::show)).returns::<WorkflowView>(),
        put("/v1/workflows/{workflow}", AUTHOR, "Register a version of a workflow, and make it the current one", to(workflows::deploy)).takes::<DeployWorkflow>().returns::<WorkflowDeployed>(),
        delete("/v1/workflows/{workflow}", AUTHOR, "Delete a workflow with its versions and its schedule; its runs are kept", to(workflows::delete)).returns::<Empty>(),
        get("/v1/workflows/{workflow}/versions", VIEWER, "List the versions of a workflow, newest first", to(workflows::versions)).lists::<VersionView>(),
        get("/v1/workflows/{workflow}/versions/{version}", VIEWER, "Show a version with its definition", to(workflows::version)).returns::<VersionDetail>(),
        post("/v1/workflows/{workflow}/runs", AUTHOR, "Start a run of a registered workflow", to(workflows::start)).takes::<StartRun>().creates::<RunAccepted>(),
        post("/v1/workflows/{workflow}/pause", AUTHOR, "Stop a workflow from starting runs by itself", to(workflows::pause)).takes::<PauseWorkflow>().returns::<Empty>(),
        post("/v1/workflows/{workflow}/resume", AUTHOR, "End the pause of a workflow", to(workflows::resume)).returns::<Empty>(),
        get("/v1/workflows/{workflow}/schedule", VIEWER, "List the next times of the schedule", to(workflows::schedule)).query::<workflows::TimesQuery>().returns::<ScheduleTimes>(),
        post("/v1/workflows/{workflow}/backfills", AUTHOR, "Start runs for times of the schedule in the past", to(workflows::start_backfill)).takes::<StartBackfill>().returns::<BackfillStarted>(),
        delete("/v1/workflows/{workflow}/backfills", AUTHOR, "Stop all backfills of a workflow", to(workflows::stop_backfills)).returns::<Empty>(),
        get("/v1/workflows/{workflow}/profile", VIEWER, "Show requested and used resources of a workflow's steps", to(runs::profile)).query::<whose::OwnerQuery>().returns::<WorkflowProfile>(),
        post("/v1/signals/{name}", AUTHOR, "Send a signal to waiting steps and triggers", to(gates::signal)).takes::<SendSignal>().returns::<SignalSent>(),
        get("/v1/approvals", VIEWER, "List the steps that wait for a decision", to(gates::approvals)).query::<gates::ApprovalsQuery>().returns::<Page<ApprovalView>>(),
        post("/v1/runs/{run}/steps/{step}/decision", AUTHOR, "Approve or reject a step that waits for a decision", to(gates::decide)).takes::<DecideApproval>().returns::<Empty>(),
        get("/v1/tasks/{task}/logs/{stream}", VIEWER, "Read a log from `offset` on", to(logs::read)).query::<logs::OffsetQuery>().returns_media(BYTES),
        post("/v1/tasks/{task}/logs/{stream}", TASK, "Append to a log", to(logs::append)).query::<logs::OffsetQuery>().takes_media(BYTES).returns_nothing(204),
        get("/v1/tasks/{task}/logs/{stream}/search", VIEWER, "Find a text, a regular expression or errors in a log", to(log_search::search)).query::<log_search::SearchQuery>().returns::<LogMatches>(),
        get("/v1/tasks/{task}/report/{file}", VIEWER, "Read the report of a task, `report.md`, or one of its images", to(reports::get)).returns_media(BYTES),
        put("/v1/tasks/{task}/report/{file}", TASK, "Store a file of a report", to(reports::put)).takes_media(BYTES).returns_nothing(204),
        get("/v1/tasks/{task}/inputs/{digest}", TASK, "Read an input of an attempt", to(transfers::input)).query::<transfers::InputQuery>().returns_media(BYTES).status(206).also(&[307, 410, 416]),
        post("/v1/tasks/{task}/outputs/{digest}", TASK, "Get a signed URL for an output", to(transfers::upload_target)).query::<transfers::OutputQuery>().returns::<UploadPlace>(),
        streamed(put("/v1/tasks/{task}/outputs/{digest}", TASK, "Store an output of an attempt", to(transfers::output))).query::<transfers::OutputQuery>().takes_media(BYTES).returns_nothing(204).also(&[422]),
        post("/v1/tasks/{task}/messages", TASK, "Report progress or used resources of a running task", to(tasks::message)).takes_media(BYTES).returns_nothing(204),
        post("/v1/tasks/{task}/gang", TASK, "Report the address of a task of a gang, and get those of the others", to(tasks::join_gang)).takes::<GangMember>().returns::<GangHosts>(),
        get("/v1/tasks/{task}/secrets", TASK, "Read the secrets that the step of an attempt uses", to(secrets::of_task)).returns::<TaskSecrets>(),
        get("/v1/secrets", VIEWER, "List secrets, without their values", to(secrets::list)).lists::<SecretView>(),
        put("/v1/secrets/{name}", AUTHOR, "Set the value of a secret", to(secrets::set)).takes::<SetSecret>().returns::<Empty>(),
        delete("/v1/secrets/{name}", AUTHOR, "Remove a secret", to(secrets::remove)).returns::<Empty>(),
        get("/v1/limits", VIEWER, "List limits by name, with the steps and runs that hold them", to(slots::list)).query::<runs::PageQuery>().returns::<Page<LimitView>>(),
        put("/v1/limits/{limit}", OPERATOR, "Create a limit, or change its number of slots", to(slots::set)).takes::<SetLimit>().returns::<Empty>(),
        delete("/v1/limits/{limit}", OPERATOR, "Delete a limit; steps that need it wait", to(slots::remove)).returns::<Empty>(),
        get("/v1/bundles/{digest}", TASK_OR_VIEWER, "Read the packed files of a workflow", to(bundles::get)).returns_media(BYTES),
        put("/v1/bundles/{digest}", AUTHOR, "Store the packed files of a workflow", to(bundles::put)).takes_media(BYTES).returns_nothing(204),
        get("/v1/artifacts", VIEWER, "List artifacts", to(artifacts::list)).query::<artifacts::ListQuery>().returns::<Page<ArtifactView>>(),
        get("/v1/artifacts/{name}/{id}", VIEWER, "Show an artifact", to(artifacts::show)).query::<whose::OwnerQuery>().returns::<ArtifactView>(),
        get("/v1/artifacts/{name}/{id}/content", VIEWER, "Download an artifact", to(artifacts::content)).query::<whose::OwnerQuery>().returns_media(BYTES),
        get("/v1/files/{digest}", VIEWER, "Download a file that an output of a step refers to", to(artifacts::file)).returns_media(BYTES),
        get("/v1/pools", VIEWER, "List pools with their state", to(pools::list)).lists::<PoolView>(),
        post("/v1/pools/{pool}/release", OPERATOR, "Resume launches that the circuit breaker has paused", to(pools::release)).returns::<PoolView>(),
        post("/v1/pools/{pool}/reset", OPERATOR, "Kill all tasks of a pool, and register it again with its resource manager", to(pools::reset)).returns::<PoolView>(),
        get("/v1/cluster", VIEWER, "Show coordinators and shards", to(cluster::show)).returns::<ClusterView>(),
        get("/v1/cluster/replicas", VIEWER, "Compare the replicas of all shards; `digest=true` hashes all records", to(cluster::replicas)).query::<cluster::ReplicasQuery>().returns::<ReplicasView>(),
        post("/v1/cluster/upgrade", ADMIN, "Finish an upgrade", to(cluster::upgrade)).returns::<UpgradedCluster>(),
        post("/v1/cluster/shards/{shard}/transfer", ADMIN, "Move the leadership of a shard", to(cluster::transfer)).takes::<TransferShard>().returns::<Empty>(),
        get("/v1/cluster/shards/{shard}/backup", ADMIN, "Read the state of a shard for a backup", to(cluster::backup)).query::<cluster::BackupQuery>().returns_media(BYTES),
        put("/v1/cluster/nodes/{node}", ADMIN, "Add a coordinator", to(cluster::join)).takes::<JoinNode>().returns::<Empty>(),
        delete("/v1/cluster/nodes/{node}", ADMIN, "Remove a coordinator permanently", to(cluster::remove)).returns::<Empty>(),
        post("/v1/cluster/nodes/{node}/drain", ADMIN, "Start or end the drain of a coordinator", to(cluster::drain)).takes::<DrainNode>().returns::<Empty>(),
        get("/v1/tokens", ADMIN, "List access tokens", to(tokens::list)).lists::<TokenView>(),
        put("/v1/tokens/{name}", ADMIN, "Create an access token", to(tokens::create)).takes::<CreateToken>().returns::<Empty>(),
        delete("/v1/tokens/{name}", ADMIN, "Revoke an access token", to(tokens::revoke)).returns::<Empty>(),
        get("/v1/session", VIEWER, "Show the caller with its permissions", to(sign_in::show)).returns::<SessionView>(),
        post("/v1/session", PUBLIC, "Sign in: set a cookie with a token, for the web interface", to(sign_in::sign_in)).takes::<SignIn>().returns::<SessionView>(),
        delete("/v1/session", PUBLIC, "Sign out: delete the cookie", to(sign_in::sign_out)).returns::<Empty>(),
        get("/v1/sign-on", PUBLIC, "List the providers with which people can sign on", to(sign_on::providers)).lists::<ProviderView>(),
        post("/v1/sign-on/start", PUBLIC, "Start the sign-on of a person", to(sign_on::start)).takes::<StartSignOn>().returns::<SignOnStarted>(),
        post("/v1/sign-on/finish", PUBLIC, "Finish the sign-on of a person, and get a token", to(sign_on::finish)).takes::<FinishSignOn>().returns::<SignedOn>(),
        post("/v1/sign-on/session", PUBLIC, "Finish the sign-on of a person, and set a cookie for the web interface", to(sign_on::session)).takes::<FinishSignOn>().returns::<Empty>(),
        post("/v1/sign-on/job", PUBLIC, "Exchange the ID token of a job for a token", to(sign_on::job)).takes::<SignOnJob>().returns::<SignedOn>(),
        get("/v1/sign-on/tokens", ADMIN, "List the tokens from sign-ons by name", to(sign_on::tokens)).query::<runs::PageQuery>().returns::<Page<TokenView>>(),
        get("/v1/openapi.json", VIEWER, "Get this API as an OpenAPI document", to(openapi::serve)).returns_media(JSON),
        get("/livez", PUBLIC, "Status 200 while the process runs", to(HttpResponse::Ok)).returns_nothing(200),
        get("/readyz", PUBLIC, "Status 200 while the coordinator can answer all requests, else 503", to(cluster::ready)).returns_nothing(200).also(&[503]),
        get("/health", VIEWER, "The same, with a list of problems", to(cluster::health)).returns::<HealthView>(),
        get("/metrics", VIEWER, "Metrics in the OpenMetrics format", to(cluster::metrics)).returns_media("application/openmetrics-text"),
    ]
}

fn get(
    path: &'static str,
    permission: Permission,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    endpoint(Method::GET, path, permission, summary, handler)
}

fn post(
    path: &'static str,
    permission: Permission,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    endpoint(Method::POST, path, permission, summary, handler)
}

fn put(
    path: &'static str,
    permission: Permission,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    endpoint(Method::PUT, path, permission, summary, handler)
}

fn delete(
    path: &'static str,
    permission: Permission,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    endpoint(Method::DELETE, path, permission, summary, handler)
}

/// Marks a route whose handler reads the body as a stream.
fn streamed(endpoint: Endpoint) -> Endpoint {
    Endpoint {
        streams: true,
        ..endpoint
    }
}

fn endpoint(
    method: Method,
    path: &'static str,
    permission: Permission,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    Endpoint {
        handler: handler.method(method.clone()),
        method,
        path,
        permission,
        summary,
        streams: false,
        shape: Shape::default(),
    }
}

/// These methods state the types of a route, for the OpenAPI document.
impl Endpoint {
    /// States the parameters after `?`.
    fn query<T: IntoParams>(mut self) -> Self {
        self.shape.query = || T::into_params(|| Some(ParameterIn::Query));
        self
    }

    /// States the JSON body of the request.
    fn takes<T: ToSchema>(mut self) -> Self {
        self.shape.takes = Body::json::<T>();
        self
    }

    /// States that the request body is not JSON.
    fn takes_media(mut self, kind: &'static str) -> Self {
        self.shape.takes = Body::Media(kind);
        self
    }

    /// States the JSON body of the response.
    fn returns<T: ToSchema>(mut self) -> Self {
        self.shape.returns = Some(Body::json::<T>());
        self
    }

    /// States that the response is a JSON array with such items.
    fn lists<T: ToSchema>(mut self) -> Self {
        self.shape.returns = Some(Body::list::<T>());
        self
    }

    /// States the JSON body of a response with status 201.
    fn creates<T: ToSchema>(self) -> Self {
        self.returns::<T>().status(201)
    }

    /// States that the response is not JSON.
    fn returns_media(mut self, kind: &'static str) -> Self {
        self.shape.returns = Some(Body::Media(kind));
        self
    }

    /// States that the response has no body.
    fn returns_nothing(mut self, status: u16) -> Self {
        self.shape.returns = Some(Body::Nothing);
        self.status(status)
    }

    /// States the status of a successful response. The default is 200.
    fn status(mut self, status: u16) -> Self {
        self.shape.status = status;
        self
    }

    /// States statuses that similar routes do not return.
    fn also(mut self, statuses: &'static [u16]) -> Self {
        self.shape.also = statuses;
        self
    }
}

/// Describes all routes for the OpenAPI document.
pub(crate) fn describe() -> openapi::Builder {
    let mut builder = openapi::Builder::default();
    for route in table() {
        builder.add(
            &route.method,
            route.path,
            route.permission,
            route.summary,
            &route.shape,
        );
    }
    builder
}

pub(crate) fn configure(app: &mut ServiceConfig) {
    let mut table = table().into_iter().peekable();
    while let Some(first) = table.next() {
        let path = first.path;
        let mut allowed = first.method.to_string();
        let mut resource = web::resource(path).route(guarded(first));
        while let Some(next) = table.next_if(|next| next.path == path) {
            allowed = format!("{allowed}, {}", next.method);
            resource = resource.route(guarded(next));
        }
        app.service(resource.default_service(to(move |request: HttpRequest| {
            let response = wrong_method(&request, &allowed);
            async move { response }
        })));
    }
    app.default_service(to(other));
}

fn guarded(endpoint: Endpoint) -> Route {
    let (permission, streams) = (endpoint.permission, endpoint.streams);
    let guard = from_fn(move |request, next| authorize(permission, streams, request, next));
    endpoint.handler.wrap(guard)
}

fn wrong_method(request: &HttpRequest, allowed: &str) -> HttpResponse {
    let refusal = Refusal::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "method_not_allowed",
        format!("{} does not allow {}", request.path(), request.method()),
        &format!("use {allowed}"),
    );
    let mut response = refusal.error_response();
    if let Ok(allowed) = HeaderValue::from_str(allowed) {
        response.headers_mut().insert(ALLOW, allowed);
    }
    response
}

/// Answers requests to all other paths: with a file or page of the web interface, or an error.
async fn other(request: HttpRequest) -> Result<HttpResponse, Refusal> {
    interface::find(&request).ok_or_else(|| {
        Refusal::new(
            StatusCode::NOT_FOUND,
            "no_such_route",
            format!("unknown route {}", request.path()),
            "GET /v1/openapi.json describes all routes",
        )
    })
}
