//! The route table: method, path, permission, the data of owners that it [`Reads`], summary and handler of every route.
//!
//! To add a route, write a handler and add one line to [`table`]. The line also states the types of the route,
//! like `.query::<ListQuery>().returns::<Page<RunSummary>>()`. Tests read the table: they check for each route
//! that it refuses callers without the permission, that it returns no data of private owners to others, and
//! that `docs/reference/http-api.md` is up to date.

use actix_web::http::header::{ALLOW, HeaderValue};
use actix_web::http::{Method, StatusCode};
use actix_web::middleware::from_fn;
use actix_web::web::{self, ServiceConfig, to};
use actix_web::{HttpRequest, HttpResponse, ResponseError, Route};
use meson_core::definition::Definition;
use meson_core::run::preview::Verdicts;
use meson_core::run::view::{FailureGroups, IterationPage, Matrix, RunCost, StepProgress};
use meson_protocol::api::*;
use meson_protocol::heartbeat::{Heartbeat, Instruction, RequestStacks, RunStacks};
use meson_protocol::task::{
    GangHosts, GangMember, InputPieces, SaveTraining, TaskSecrets, TrainingState, UploadPlace,
};
use utoipa::openapi::path::ParameterIn;
use utoipa::{IntoParams, ToSchema};

use crate::access::{
    AUTHORITY_ROUTE, LOGS_ROUTE, Permission, Reads, URLS_ROUTE, WORKER_ROUTE, authorize,
};
use crate::destination::Destination;
use crate::error::{Refusal, Response};
use crate::openapi::{BYTES, Body, JSON, Shape};
use crate::{
    aliases, artifacts, bundles, cluster, gates, inputs, interface, log_search, log_uploads, logs,
    openapi, owners, pause, pools, reports, run_names, runs, secrets, sign_in, sign_on, slots,
    stacks, store, stream, sweeps, tasks, tokens, training, uploads, whose, workflows,
};

const PUBLIC: Permission = Permission::Public;
const VIEWER: Permission = Permission::Role(Role::Viewer);
const AUTHOR: Permission = Permission::Role(Role::Author);
const OPERATOR: Permission = Permission::Role(Role::Operator);
const ADMIN: Permission = Permission::Role(Role::Admin);
const TASK: Permission = Permission::Task;
const TASK_OR_VIEWER: Permission = Permission::TaskOr(Role::Viewer);

const NO_OWNER: Reads = Reads::Nothing;
const OF_RUN: Reads = Reads::Run;
const OF_TASK: Reads = Reads::Task;
const OF_WORKFLOW: Reads = Reads::Workflow;
const FILTERED: Reads = Reads::Filtered;

pub(crate) struct Endpoint {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) permission: Permission,
    pub(crate) reads: Reads,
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
        get("/v1/runs", VIEWER, FILTERED, "List runs, newest first", to(runs::list)).query::<runs::ListQuery>().returns::<Page<RunSummary>>(),
        post("/v1/runs", AUTHOR, FILTERED, "Submit a run", to(runs::submit)).takes::<SubmitRun>().creates::<RunAccepted>().also(&[404, 429, 507]),
        get("/v1/run-name", VIEWER, FILTERED, "Find the run that a short id, `last` or an alias names", to(run_names::find)).query::<FindRun>().returns::<FoundRun>().also(&[404, 409]),
        get("/v1/run-id", VIEWER, NO_OWNER, "Get an unused run id, so that a submission can be repeated safely", to(runs::draw_id)).query::<DrawRunId>().returns::<RunAccepted>(),
        get("/v1/runs/{run}", VIEWER, OF_RUN, "Show a run with its steps", to(runs::show)).returns::<RunDetail>(),
        delete("/v1/runs/{run}", AUTHOR, OF_RUN, "Delete a finished run with its history and logs", to(runs::delete)).returns::<Empty>(),
        get("/v1/runs/{run}/definition", VIEWER, OF_RUN, "Get the workflow definition of a run", to(runs::definition)).query::<runs::FormatQuery>().returns::<Definition>(),
        post("/v1/runs/{run}/cancel", AUTHOR, OF_RUN, "Cancel a run and kill its tasks", to(runs::cancel)).takes::<CancelRun>().returns::<Empty>(),
        post("/v1/runs/{run}/retry", AUTHOR, OF_RUN, "Retry a finished run, or resume a stuck one", to(runs::retry)).takes::<RetryRun>().returns::<RunRetried>().also(&[429, 507]),
        post("/v1/runs/{run}/again", AUTHOR, OF_RUN, "Repeat a run with its own code", to(runs::again)).takes::<StartRun>().creates::<RunAccepted>().also(&[429, 503]),
        post("/v1/runs/{run}/verdicts", AUTHOR, OF_RUN, "List what a retry or a new run would reuse, and start neither", to(runs::verdicts)).takes::<AskVerdicts>().returns::<Verdicts>(),
        post("/v1/runs/{run}/pause", AUTHOR, OF_RUN, "Pause a run: running steps continue, and no others start", to(pause::pause)).takes::<PauseRun>().returns::<Empty>(),
        post("/v1/runs/{run}/resume", AUTHOR, OF_RUN, "End the pause of a run", to(pause::resume)).returns::<Empty>(),
        post("/v1/runs/{run}/stacks", AUTHOR, OF_RUN, "Request the stacks of the running Python steps", to(stacks::request)).takes::<RequestStacks>().returns::<RunStacks>(),
        post("/v1/runs/{run}/steps/{step}/skip", AUTHOR, OF_RUN, "Skip a step that is not running", to(pause::skip)).takes::<SkipStep>().returns::<Empty>(),
        get("/v1/runs/{run}/changes", VIEWER, OF_RUN, "Show what changed since the workflow last succeeded", to(runs::changes)).returns::<RunChanges>(),
        get("/v1/stream", VIEWER, FILTERED, "Follow runs and workflows as server-sent events", to(stream::open)).query::<stream::StreamQuery>().returns_media("text/event-stream"),
        get("/v1/runs/{run}/events", VIEWER, OF_RUN, "List the events of a run; `wait` waits for new ones", to(runs::events)).query::<runs::EventsQuery>().lists::<EventView>(),
        get("/v1/runs/{run}/logs", VIEWER, OF_RUN, "List the logs of a run", to(logs::list)).query::<logs::ScopeQuery>().lists::<LogView>(),
        get("/v1/runs/{run}/logs/changes", VIEWER, OF_RUN, "List the logs that have changed; `wait` waits for one, or for the end of the run", to(logs::changes)).query::<logs::ScopeQuery>().query::<logs::ChangesQuery>().returns::<LogChanges>(),
        get("/v1/runs/{run}/curves", VIEWER, OF_RUN, "Get the metrics of steps over time, as points for charts", to(training::curves)).query::<training::CurvesQuery>().returns::<RunCurves>(),
        get("/v1/runs/{run}/cost", VIEWER, OF_RUN, "Show what a run has reserved and left unused, with its price", to(training::cost)).returns::<RunCost>(),
        get("/v1/runs/{run}/scores", VIEWER, OF_RUN, "Get the settings of a run, and the last, lowest and highest value of its metrics", to(training::scores)).query::<training::ScoresQuery>().returns::<RunScores>(),
        get("/v1/runs/{run}/explain", VIEWER, OF_RUN, "Explain why unfinished steps are not running", to(runs::explain_run)).returns::<RunExplanation>(),
        get("/v1/runs/{run}/steps/{step}/iterations", VIEWER, OF_RUN, "List the iterations of a step in a loop, or find some with `where`", to(sweeps::iterations)).query::<sweeps::IterationsQuery>().returns::<IterationPage>(),
        get("/v1/runs/{run}/steps/{step}/states", VIEWER, OF_RUN, "Get the states of all iterations of a step, one byte each", to(runs::states)).query::<runs::StatesQuery>().returns_media(BYTES),
        get("/v1/runs/{run}/steps/{step}/failures", VIEWER, OF_RUN, "List the failures of a step, grouped by cause", to(sweeps::failures)).query::<runs::StatesQuery>().returns::<FailureGroups>(),
        get("/v1/runs/{run}/steps/{step}/progress", VIEWER, OF_RUN, "Summarize the iterations of a step: speed, time left, failures, durations", to(sweeps::progress)).query::<runs::StatesQuery>().returns::<StepProgress>(),
        get("/v1/runs/{run}/steps/{step}/matrix", VIEWER, OF_RUN, "Arrange the iterations of a step by the values of loop variables", to(sweeps::matrix)).query::<sweeps::MatrixQuery>().returns::<Matrix>(),
        get("/v1/runs/{run}/steps/{step}/explain", VIEWER, OF_RUN, "Explain why a step is not running", to(runs::explain)).query::<runs::ExplainQuery>().returns::<Explanation>(),
        get("/v1/workflows", VIEWER, FILTERED, "List registered workflows by name, with their newest runs", to(workflows::list)).query::<runs::PageQuery>().returns::<Page<WorkflowView>>(),
        get("/v1/workflows/{workflow}", VIEWER, OF_WORKFLOW, "Show a registered workflow", to(workflows::show)).query::<workflows::ShowQuery>().returns::<WorkflowView>(),
        put("/v1/workflows/{workflow}", AUTHOR, FILTERED, "Register a version of a workflow, and make it the current one", to(workflows::deploy)).takes::<DeployWorkflow>().returns::<WorkflowDeployed>().also(&[507]),
        delete("/v1/workflows/{workflow}", AUTHOR, OF_WORKFLOW, "Delete a workflow with its versions and its schedule; its runs are kept", to(workflows::delete)).returns::<Empty>(),
        get("/v1/workflows/{workflow}/versions", VIEWER, OF_WORKFLOW, "List the versions of a workflow, newest first", to(workflows::versions)).lists::<VersionView>(),
        get("/v1/workflows/{workflow}/versions/{version}", VIEWER, OF_WORKFLOW, "Show a version with its definition", to(workflows::version)).query::<runs::FormatQuery>().returns::<VersionDetail>(),
        post("/v1/workflows/{workflow}/runs", AUTHOR, OF_WORKFLOW, "Start a run of a registered workflow", to(workflows::start)).takes::<StartRun>().creates::<RunAccepted>().also(&[429, 507]),
        post("/v1/workflows/{workflow}/pause", AUTHOR, OF_WORKFLOW, "Stop a workflow from starting runs by itself", to(workflows::pause)).takes::<PauseWorkflow>().returns::<Empty>(),
        post("/v1/workflows/{workflow}/resume", AUTHOR, OF_WORKFLOW, "End the pause of a workflow", to(workflows::resume)).returns::<Empty>(),
        get("/v1/workflows/{workflow}/schedule", VIEWER, OF_WORKFLOW, "List the next times of the schedule", to(workflows::schedule)).query::<workflows::TimesQuery>().returns::<ScheduleTimes>(),
        get("/v1/workflows/{workflow}/days", VIEWER, OF_WORKFLOW, "List the past times of the schedule with their outcomes", to(workflows::days)).query::<FindDays>().returns::<DayList>(),
        post("/v1/workflows/{workflow}/days/check", AUTHOR, OF_WORKFLOW, "Do the same, and let agents find the days whose external data has changed", to(workflows::check_days)).query::<FindDays>().returns::<DayList>(),
        post("/v1/workflows/{workflow}/backfills", AUTHOR, OF_WORKFLOW, "Start runs for times of the schedule in the past", to(workflows::start_backfill)).takes::<StartBackfill>().returns::<BackfillStarted>(),
        delete("/v1/workflows/{workflow}/backfills", AUTHOR, OF_WORKFLOW, "Stop one backfill of a workflow, or all", to(workflows::stop_backfills)).query::<workflows::StopQuery>().returns::<Empty>(),
        get("/v1/workflows/{workflow}/profile", VIEWER, FILTERED, "Show requested and used resources of a workflow's steps", to(runs::profile)).query::<whose::OwnerQuery>().returns::<WorkflowProfile>(),
        post("/v1/signals/{name}", AUTHOR, NO_OWNER, "Send a signal to waiting steps and triggers", to(gates::signal)).takes::<SendSignal>().returns::<SignalSent>(),
        get("/v1/approvals", VIEWER, FILTERED, "List the steps that wait for a decision", to(gates::approvals)).query::<gates::ApprovalsQuery>().returns::<Page<ApprovalView>>(),
        post("/v1/runs/{run}/steps/{step}/decision", AUTHOR, OF_RUN, "Approve or reject a step that waits for a decision", to(gates::decide)).takes::<DecideApproval>().returns::<Empty>(),
        get(LOGS_ROUTE, VIEWER, OF_TASK, "List the logs of a task", to(logs::list_of_task)).lists::<LogView>(),
        post(LOGS_ROUTE, TASK, NO_OWNER, "Store the whole logs of short attempts", to(log_uploads::put_whole)).takes_media(BYTES).returns_nothing(204),
        get("/v1/tasks/{task}/logs/{stream}", VIEWER, OF_TASK, "Read a log from `offset` on", to(logs::read)).query::<logs::OffsetQuery>().returns_media(BYTES),
        post("/v1/tasks/{task}/logs/{stream}", TASK, NO_OWNER, "Append to a log", to(log_uploads::append)).query::<log_uploads::AppendQuery>().takes_media(BYTES).returns_nothing(204),
        get("/v1/tasks/{task}/logs/{stream}/search", VIEWER, OF_TASK, "Find a text, a regular expression or errors in a log", to(log_search::search)).query::<log_search::SearchQuery>().returns::<LogMatches>(),
        get("/v1/tasks/{task}/report/{file}", VIEWER, OF_TASK, "Read the report of a task, `report.md`, or one of its images", to(reports::get)).returns_media(BYTES),
        put("/v1/tasks/{task}/report/{file}", TASK, NO_OWNER, "Store a file of a report", to(reports::put)).takes_media(BYTES).returns_nothing(204),
        get("/v1/tasks/{task}/inputs/{digest}", TASK, FILTERED, "Read an input of an attempt", to(inputs::read)).query::<inputs::InputQuery>().returns_media(BYTES).status(206).also(&[307, 409, 410, 416]),
        get("/v1/tasks/{task}/inputs/{digest}/pieces", TASK, FILTERED, "List the pieces of an input", to(inputs::pieces)).query::<inputs::GrantQuery>().returns::<InputPieces>().also(&[409, 410]),
        post("/v1/tasks/{task}/inputs/{digest}/check", TASK, FILTERED, "Search an input for damaged pieces", to(inputs::check)).query::<inputs::GrantQuery>().returns_nothing(204).also(&[409, 410]),
        post("/v1/tasks/{task}/outputs/{digest}", TASK, FILTERED, "Get a signed URL for an output", to(uploads::output_target)).query::<uploads::TargetQuery>().returns::<UploadPlace>(),
        streamed(put("/v1/tasks/{task}/outputs/{digest}", TASK, FILTERED, "Store an output of an attempt", to(uploads::output))).query::<uploads::OutputQuery>().takes_media(BYTES).returns_nothing(204).also(&[422]),
        streamed(put("/v1/tasks/{task}/outputs/{digest}/pieces", TASK, FILTERED, "Store the list of pieces of an output", to(uploads::output_list))).takes_media(BYTES).returns_nothing(204).also(&[409, 422]),
        post("/v1/tasks/{task}/training", TASK, FILTERED, "Commit a checkpoint or the score of a trial", to(training::save)).takes::<SaveTraining>().returns::<TrainingState>(),
        post("/v1/tasks/{task}/calls", TASK, NO_OWNER, "Call a step from a dynamic workflow, and read the results of its calls", to(tasks::call_steps)).takes_media(BYTES).returns_media(BYTES).also(&[409, 422]),
        post("/v1/tasks/{task}/results", TASK, NO_OWNER, "Read a page of the results of a loop that a step gets", to(tasks::results)).takes_media(BYTES).returns_media(BYTES).also(&[422]),
        put("/v1/tasks/{task}/curves", TASK, NO_OWNER, "Store the summary of an attempt's metrics", to(training::put_summary)).takes_media(BYTES).returns_nothing(204),
        post("/v1/tasks/{task}/heartbeat", TASK, NO_OWNER, "Report the silence or the stacks of a running task", to(stacks::heartbeat)).takes::<Heartbeat>().returns::<Instruction>(),
        post("/v1/tasks/{task}/messages", TASK, NO_OWNER, "Report progress or used resources of a running task", to(tasks::message)).takes_media(BYTES).returns_nothing(204),
        get(URLS_ROUTE, TASK, NO_OWNER, "List the URLs of the present coordinators", to(tasks::coordinators)).lists::<String>(),
        get(AUTHORITY_ROUTE, TASK, NO_OWNER, "Get the present certificate authorities of the coordinators, as PEM", to(tasks::authority)).returns_media(BYTES),
        post(WORKER_ROUTE, TASK, NO_OWNER, "Report the success of a worker's attempt, and get its next one", to(tasks::work)).takes_media(BYTES).returns_media(BYTES),
        post("/v1/tasks/{task}/gang", TASK, NO_OWNER, "Report the address of a task of a gang, and get those of the others", to(tasks::join_gang)).takes::<GangMember>().returns::<GangHosts>(),
        get("/v1/tasks/{task}/secrets", TASK, NO_OWNER, "Read the secrets that the step of an attempt uses", to(secrets::of_task)).returns::<TaskSecrets>(),
        get("/v1/secrets", VIEWER, FILTERED, "List secrets, without their values", to(secrets::list)).lists::<SecretView>(),
        put("/v1/secrets/{name}", AUTHOR, NO_OWNER, "Set the value of a secret", to(secrets::set)).takes::<SetSecret>().returns::<Empty>(),
        delete("/v1/secrets/{name}", AUTHOR, FILTERED, "Remove a secret", to(secrets::remove)).returns::<Empty>(),
        get("/v1/owners", VIEWER, FILTERED, "List the owners with other settings than the default ones", to(owners::list)).lists::<OwnerSettingsView>(),
        put("/v1/owners/{owner}", AUTHOR, NO_OWNER, "Change the settings of an owner; `private` needs an operator", to(owners::set)).takes::<SetOwner>().returns::<Empty>(),
        get("/v1/limits", VIEWER, FILTERED, "List limits by name, with the steps and runs that hold them", to(slots::list)).query::<runs::PageQuery>().returns::<Page<LimitView>>(),
        put("/v1/limits/{limit}", OPERATOR, NO_OWNER, "Create a limit, or change its number of slots", to(slots::set)).takes::<SetLimit>().returns::<Empty>(),
        delete("/v1/limits/{limit}", OPERATOR, NO_OWNER, "Delete a limit; steps that need it wait", to(slots::remove)).returns::<Empty>(),
        get("/v1/bundles/{digest}", TASK_OR_VIEWER, FILTERED, "Read the packed files of a workflow; for a large project, an attempt gets only the index", to(bundles::get)).query::<bundles::BundleQuery>().returns_media(BYTES),
        put("/v1/bundles/{digest}", AUTHOR, FILTERED, "Store the packed files of a workflow", to(bundles::put)).query::<Destination>().takes_media(BYTES).returns_nothing(204).also(&[409, 507]),
        post("/v1/bundles/{digest}", AUTHOR, FILTERED, "Ask which chunks of a large project need an upload", to(bundles::missing)).query::<Destination>().takes_media(BYTES).returns::<MissingChunks>(),
        get("/v1/artifacts", VIEWER, FILTERED, "List artifacts", to(artifacts::list)).query::<artifacts::ListQuery>().returns::<Page<ArtifactView>>(),
        get("/v1/artifacts/{name}/{id}", VIEWER, FILTERED, "Show an artifact; the id can be an alias like `@champion`", to(artifacts::show)).query::<whose::OwnerQuery>().returns::<ArtifactView>(),
        put("/v1/artifacts/{name}/{id}", AUTHOR, FILTERED, "Register a stored file as an artifact", to(artifacts::register)).takes::<RegisterArtifact>().returns::<ArtifactView>(),
        delete("/v1/artifacts/{name}/{id}", OPERATOR, FILTERED, "Delete an artifact; runs and aliases keep its content", to(artifacts::delete)).query::<whose::OwnerQuery>().returns::<Empty>(),
        get("/v1/artifacts/{name}/{id}/record", VIEWER, FILTERED, "Show the time, parameters, scores, data, code and approvals that have made a version", to(artifacts::record)).query::<whose::OwnerQuery>().returns::<VersionFacts>(),
        get("/v1/artifacts/{name}/{id}/content", VIEWER, FILTERED, "Download an artifact; with the header `Range`, a part of it with status 206", to(artifacts::content)).query::<artifacts::ContentQuery>().returns_media(BYTES).also(&[409, 410]),
        get("/v1/aliases", VIEWER, FILTERED, "List the aliases of artifacts, with their histories", to(aliases::list)).lists::<AliasView>(),
        put("/v1/aliases/{alias}", AUTHOR, NO_OWNER, "Let an alias like `model@champion` name a version of its artifact", to(aliases::set)).query::<aliases::DigestQuery>().takes::<SetAlias>().returns::<AliasSet>(),
        delete("/v1/aliases/{alias}", AUTHOR, NO_OWNER, "Delete an alias with its history", to(aliases::delete)).query::<whose::OwnerQuery>().returns::<Empty>(),
        get("/v1/files/{digest}", VIEWER, FILTERED, "Download a file that an output of a step refers to", to(artifacts::file)).returns_media(BYTES).also(&[409, 410]),
        post("/v1/files/{digest}", AUTHOR, FILTERED, "Ask whether a piece of a file needs an upload", to(uploads::argument_target)).query::<uploads::ArgumentQuery>().query::<Destination>().returns::<UploadPlace>(),
        streamed(put("/v1/files/{digest}", AUTHOR, FILTERED, "Store a file, or the tar archive of a folder, for a parameter", to(uploads::argument))).query::<uploads::ArgumentQuery>().query::<Destination>().takes_media(BYTES).returns_nothing(204).also(&[422]),
        streamed(put("/v1/files/{digest}/pieces", AUTHOR, FILTERED, "Store the list of pieces of a file", to(uploads::argument_list))).query::<uploads::ArgumentQuery>().query::<Destination>().takes_media(BYTES).returns_nothing(204).also(&[409, 422]),
        get("/v1/store", OPERATOR, NO_OWNER, "Show what uses the stores", to(store::usage)).returns::<StoreUsage>(),
        post("/v1/store/free", OPERATOR, NO_OWNER, "Delete unused data in the stores now", to(store::free)).takes::<FreeStore>().returns::<StoreFreed>(),
        get("/v1/pools", VIEWER, NO_OWNER, "List pools with their state", to(pools::list)).lists::<PoolView>(),
        post("/v1/pools/{pool}/release", OPERATOR, NO_OWNER, "Resume launches that the circuit breaker has paused", to(pools::release)).returns::<PoolView>(),
        post("/v1/pools/{pool}/reset", OPERATOR, NO_OWNER, "Kill all tasks of a pool, and register it again with its resource manager", to(pools::reset)).returns::<PoolView>(),
        get("/v1/cluster", VIEWER, NO_OWNER, "Show coordinators and shards", to(cluster::show)).returns::<ClusterView>(),
        get("/v1/cluster/replicas", VIEWER, NO_OWNER, "Show the replicas of this coordinator; `digest=true` hashes their records, and compares nothing", to(cluster::replicas)).query::<cluster::ReplicasQuery>().returns::<ReplicasView>(),
        get("/v1/cluster/losses", VIEWER, NO_OWNER, "Predict what stops without each node, zone, region, store and pool", to(cluster::losses)).lists::<Loss>(),
        get("/v1/cluster/settings", ADMIN, NO_OWNER, "Show the shared settings of each node, and the stores of the cluster", to(cluster::settings)).returns::<SettingsView>(),
        post("/v1/cluster/verify", ADMIN, NO_OWNER, "Check the files of all coordinators, and compare the replicas of all shards", to(cluster::verify)).returns::<Verification>(),
        get("/v1/cluster/shape", VIEWER, NO_OWNER, "Show the nodes, the groups of shards, and the progress of their change", to(cluster::shape)).returns::<ShapeView>(),
        put("/v1/cluster/shape", ADMIN, NO_OWNER, "Begin a change of the nodes and the groups of shards", to(cluster::reshape)).query::<ReshapeOptions>().takes::<ClusterShape>().returns::<ShapePlan>(),
        delete("/v1/cluster/shape/change", ADMIN, NO_OWNER, "Cancel that change", to(cluster::cancel_reshape)).returns::<Empty>(),
        post("/v1/cluster/upgrade", ADMIN, NO_OWNER, "Finish an upgrade", to(cluster::upgrade)).returns::<UpgradedCluster>(),
        post("/v1/cluster/shards/{shard}/transfer", ADMIN, NO_OWNER, "Move the leadership of a shard", to(cluster::transfer)).takes::<TransferShard>().returns::<Empty>(),
        get("/v1/cluster/shards/{shard}/backup", ADMIN, NO_OWNER, "Read the state of a shard for a backup", to(cluster::backup)).query::<cluster::BackupQuery>().returns_media(BYTES),
        put("/v1/cluster/nodes/{node}", ADMIN, NO_OWNER, "Add a coordinator", to(cluster::join)).takes::<JoinNode>().returns::<Empty>(),
        delete("/v1/cluster/nodes/{node}", ADMIN, NO_OWNER, "Remove a coordinator permanently", to(cluster::remove)).returns::<Empty>(),
        post("/v1/cluster/nodes/{node}/drain", ADMIN, NO_OWNER, "Start or end the drain of a coordinator", to(cluster::drain)).takes::<DrainNode>().returns::<Empty>(),
        get("/v1/tokens", ADMIN, NO_OWNER, "List access tokens", to(tokens::list)).lists::<TokenView>(),
        put("/v1/tokens/{name}", ADMIN, NO_OWNER, "Create an access token", to(tokens::create)).takes::<CreateToken>().returns::<Empty>(),
        delete("/v1/tokens/{name}", ADMIN, NO_OWNER, "Revoke an access token", to(tokens::revoke)).returns::<Empty>(),
        get("/v1/session", VIEWER, NO_OWNER, "Show the caller with its permissions", to(sign_in::show)).returns::<SessionView>(),
        post("/v1/session", PUBLIC, NO_OWNER, "Sign in: set a cookie with a token, for the web interface", to(sign_in::sign_in)).takes::<SignIn>().returns::<SessionView>(),
        delete("/v1/session", PUBLIC, NO_OWNER, "Sign out: delete the cookie", to(sign_in::sign_out)).returns::<Empty>(),
        get("/v1/sign-on", PUBLIC, NO_OWNER, "List the providers with which people can sign on", to(sign_on::providers)).lists::<ProviderView>(),
        post("/v1/sign-on/start", PUBLIC, NO_OWNER, "Start the sign-on of a person", to(sign_on::start)).takes::<StartSignOn>().returns::<SignOnStarted>(),
        post("/v1/sign-on/finish", PUBLIC, NO_OWNER, "Finish the sign-on of a person, and get a token", to(sign_on::finish)).takes::<FinishSignOn>().returns::<SignedOn>(),
        post("/v1/sign-on/session", PUBLIC, NO_OWNER, "Finish the sign-on of a person, and set a cookie for the web interface", to(sign_on::session)).takes::<FinishSignOn>().returns::<Empty>(),
        post("/v1/sign-on/job", PUBLIC, NO_OWNER, "Exchange the ID token of a job for a token", to(sign_on::job)).takes::<SignOnJob>().returns::<SignedOn>(),
        get("/v1/sign-on/tokens", ADMIN, NO_OWNER, "List the tokens from sign-ons by name", to(sign_on::tokens)).query::<runs::PageQuery>().returns::<Page<TokenView>>(),
        get("/v1/openapi.json", VIEWER, NO_OWNER, "Get this API as an OpenAPI document", to(openapi::serve)).returns_media(JSON),
        get("/livez", PUBLIC, NO_OWNER, "Status 200 while the process runs", to(HttpResponse::Ok)).returns_nothing(200),
        get("/readyz", PUBLIC, NO_OWNER, "Status 200 while the coordinator can answer all requests, else 503", to(cluster::ready)).query::<cluster::ReadyQuery>().returns_nothing(200).also(&[503]),
        get("/health", VIEWER, NO_OWNER, "The same, with a list of problems", to(cluster::health)).returns::<HealthView>(),
        get("/metrics", VIEWER, NO_OWNER, "Metrics in the OpenMetrics format", to(cluster::metrics)).returns_media("application/openmetrics-text"),
    ]
}

fn get(
    path: &'static str,
    permission: Permission,
    reads: Reads,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    endpoint(Method::GET, path, permission, reads, summary, handler)
}

fn post(
    path: &'static str,
    permission: Permission,
    reads: Reads,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    endpoint(Method::POST, path, permission, reads, summary, handler)
}

fn put(
    path: &'static str,
    permission: Permission,
    reads: Reads,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    endpoint(Method::PUT, path, permission, reads, summary, handler)
}

fn delete(
    path: &'static str,
    permission: Permission,
    reads: Reads,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    endpoint(Method::DELETE, path, permission, reads, summary, handler)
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
    reads: Reads,
    summary: &'static str,
    handler: Route,
) -> Endpoint {
    Endpoint {
        handler: handler.method(method.clone()),
        method,
        path,
        permission,
        reads,
        summary,
        streams: false,
        shape: Shape::default(),
    }
}

/// These methods state the types of a route, for the OpenAPI document.
impl Endpoint {
    /// States the parameters after `?`.
    fn query<T: IntoParams>(mut self) -> Self {
        self.shape
            .query
            .push(|| T::into_params(|| Some(ParameterIn::Query)));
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
    let mut table = table();
    // The router tries one pattern after the other, and workers send a request for each attempt.
    table.sort_by_key(|it| it.path != WORKER_ROUTE);
    let mut table = table.into_iter().peekable();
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
    let (permission, reads, streams) = (endpoint.permission, endpoint.reads, endpoint.streams);
    let guard = from_fn(move |request, next| authorize(permission, reads, streams, request, next));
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
async fn other(request: HttpRequest) -> Response {
    interface::find(&request).ok_or_else(|| {
        Refusal::new(
            StatusCode::NOT_FOUND,
            "no_such_route",
            format!("unknown route {}", request.path()),
            "GET /v1/openapi.json describes all routes",
        )
    })
}
