//! Nodes and shards of the cluster, and health, metrics and backup of this coordinator.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::web::{Data, Json, Path, Query};
use meson_consensus::{Member, NodeId};
use meson_protocol::api::{
    ClusterShape, DrainNode, HealthView, JoinNode, ReshapeOptions, TransferShard, UpgradedCluster,
    is_host_and_port,
};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::error::{Refusal, Response};
use crate::options::ApiOptions;
use crate::runs::empty;

pub(crate) async fn show(state: Data<ApiOptions>) -> HttpResponse {
    let mut view = state.engine.cluster();
    view.shells.clone_from(&state.shells);
    HttpResponse::Ok().json(view)
}

pub(crate) async fn losses(state: Data<ApiOptions>) -> HttpResponse {
    HttpResponse::Ok().json(state.engine.losses().await)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReplicasQuery {
    /// Whether to hash the records of each replica on this coordinator, at full speed. `POST /v1/cluster/verify` compares replicas.
    #[serde(default)]
    digest: bool,
}

pub(crate) async fn replicas(state: Data<ApiOptions>, query: Query<ReplicasQuery>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.replicas(query.digest).await?))
}

pub(crate) async fn settings(state: Data<ApiOptions>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.settings().await?))
}

pub(crate) async fn verify(state: Data<ApiOptions>) -> HttpResponse {
    HttpResponse::Ok().json(state.engine.verify().await)
}

pub(crate) async fn shape(state: Data<ApiOptions>) -> Response {
    Ok(HttpResponse::Ok().json(state.engine.shape().await?))
}

pub(crate) async fn reshape(
    state: Data<ApiOptions>,
    query: Query<ReshapeOptions>,
    body: Json<ClusterShape>,
) -> Response {
    let plan = state.engine.reshape(body.into_inner(), *query);
    Ok(HttpResponse::Ok().json(plan.await?))
}

pub(crate) async fn cancel_reshape(state: Data<ApiOptions>) -> Response {
    state.engine.cancel_reshape().await?;
    empty()
}

pub(crate) async fn upgrade(state: Data<ApiOptions>) -> Response {
    let version = state.engine.upgrade().await?.0;
    Ok(HttpResponse::Ok().json(UpgradedCluster { version }))
}

pub(crate) async fn transfer(
    state: Data<ApiOptions>,
    shard: Path<u16>,
    body: Json<TransferShard>,
) -> Response {
    let to = NodeId::new(body.to);
    state.engine.transfer(shard.into_inner(), to).await?;
    empty()
}

pub(crate) async fn drain(
    state: Data<ApiOptions>,
    node: Path<u64>,
    body: Json<DrainNode>,
) -> Response {
    let node = NodeId::new(node.into_inner());
    state.engine.drain(node, body.on).await?;
    empty()
}

pub(crate) async fn join(
    state: Data<ApiOptions>,
    node: Path<u64>,
    body: Json<JoinNode>,
) -> Response {
    let JoinNode {
        addr,
        http,
        region,
        zone,
    } = body.into_inner();
    if !is_host_and_port(&addr) {
        return Err(Refusal::bad_request(
            format!("invalid address {addr:?}"),
            "write host:port, as in `addr` of the node's [[cluster.member]]",
        ));
    }
    let member = Member {
        addr,
        http,
        region,
        zone,
        ..Member::default()
    };
    let node = NodeId::new(node.into_inner());
    state.engine.join(node, member).await?;
    empty()
}

pub(crate) async fn remove(state: Data<ApiOptions>, node: Path<u64>) -> Response {
    state.engine.remove(NodeId::new(node.into_inner())).await?;
    empty()
}

/// Returns status 200 while this coordinator is ready, else 503. Both with a list of problems.
pub(crate) async fn health(state: Data<ApiOptions>) -> HttpResponse {
    let health = state.engine.health();
    if !health.ready {
        return not_ready().with_problems(health.problems, health.jobs);
    }
    HttpResponse::Ok().json(HealthView {
        ready: true,
        problems: health.problems,
        jobs: health.jobs,
        error: None,
    })
}

fn not_ready() -> Refusal {
    Refusal::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "not_ready",
        "this coordinator cannot answer all requests",
        "use another coordinator; GET /health lists the problems",
    )
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReadyQuery {
    /// Also return 200 while the coordinator can serve only the regional runs of its region.
    #[serde(default)]
    local: bool,
}

/// Returns the same status as [`health`], without the problems: they name other nodes, and this route needs
/// no token.
pub(crate) async fn ready(state: Data<ApiOptions>, query: Query<ReadyQuery>) -> Response {
    if !(state.engine.health().ready || (query.local && state.engine.serves_its_region())) {
        return Err(not_ready());
    }
    Ok(HttpResponse::Ok().finish())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct BackupQuery {
    /// `workflows`, `runs-only` or `shared`. `runs` has the first two together.
    part: String,
    /// Copy the most complete replica that can be reached, even if the shard has no leader.
    #[serde(default)]
    unconfirmed: bool,
}

/// Streams the state of a shard. If that fails, the connection is closed before the end of the body.
pub(crate) async fn backup(
    state: Data<ApiOptions>,
    shard: Path<u16>,
    query: Query<BackupQuery>,
) -> Response {
    let copy = state
        .engine
        .backup(shard.into_inner(), &query.part, query.unconfirmed)
        .await?;
    Ok(HttpResponse::Ok()
        .content_type("application/octet-stream")
        .streaming(copy))
}

pub(crate) async fn metrics(state: Data<ApiOptions>) -> HttpResponse {
    HttpResponse::Ok()
        .content_type("application/openmetrics-text; version=1.0.0; charset=utf-8")
        .body(state.engine.metrics_text())
}
