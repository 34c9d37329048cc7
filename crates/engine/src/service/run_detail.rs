//! A run as the API returns it: its stored state, and the current progress of its live attempts.

use meson_core::automation::notifications::Delivery;
use meson_core::ids::{Attempt, Instance, RunId, TaskId};
use meson_core::run::{Family, Record, RecordKey, Records, Scan, gate, step_record, view};
use meson_core::units::Timestamp;
use meson_protocol::api::{LiveAttempt, RunDetail, UndeliveredNotification};

use crate::actors::ActorNode;
use crate::actors::progress::Progress;
use crate::foundation::error::EngineError;
use crate::machine::{Reader, Stuck};
use crate::runs::summary::STUCK;

/// Live attempts that are returned with a run. Further ones are in the lists of iterations.
const MAX_LIVE: usize = 100;
/// Undelivered notifications that are returned with a run.
const MAX_UNDELIVERED: usize = 100;

pub(super) fn run_detail(
    node: &ActorNode,
    reader: &Reader,
    run: &RunId,
) -> Result<RunDetail, EngineError> {
    let stuck = reader.stuck(run)?;
    let undelivered = undelivered(reader, run)?;
    let detail = |run, live| RunDetail {
        run,
        live,
        undelivered: undelivered.clone(),
        taken_over: Vec::new(),
        shard: reader.shard().get(),
        coordinator: node.consensus().node_id().get(),
        remaining_s: None,
    };
    let records = reader.records(run);
    let plan = reader.plan_of(run, node.definitions());
    let plan = match (plan, &stuck) {
        (Ok(plan), _) => plan,
        (Err(_), Some(stuck)) => return Ok(detail(unreadable(run, &records, stuck), Vec::new())),
        (Err(error), None) => return Err(error),
    };
    let mut view = view::run(&plan, &records).ok_or_else(|| EngineError::RunNotFound {
        run: run.to_string(),
    })?;
    if let Some(stuck) = stuck {
        view.state = STUCK.to_owned();
        view.error = Some(stuck.reason);
    }
    let live = records
        .scan(&Scan::all(Family::Live), None, MAX_LIVE)
        .into_iter()
        .filter_map(|(key, _)| {
            let instance = key.instance()?;
            let step = plan.step(instance.node)?.name.clone();
            let mut live = live_attempt(node, run, step, instance, &records)?;
            if let Some(Ok(gate)) = gate(&plan, &records, instance)
                && live.message.is_empty()
            {
                live.message = gate.to_string();
            }
            Some(live)
        })
        .collect();
    Ok(RunDetail {
        taken_over: meson_core::run::takeover::report(&plan, &records),
        ..detail(view, live)
    })
}

/// Returns notifications that a target has refused at least once.
fn undelivered(reader: &Reader, run: &RunId) -> Result<Vec<UndeliveredNotification>, EngineError> {
    let found = reader.entries::<Delivery>(&format!("{run}/"), None, MAX_UNDELIVERED)?;
    let found = found.into_iter().filter_map(|stored| {
        let delivery = stored.value;
        Some(UndeliveredNotification {
            kind: delivery.notification.kind,
            target: delivery.target,
            since: delivery.since.to_rfc3339(),
            error: delivery.error?,
            given_up: delivery.given_up,
        })
    });
    Ok(found.collect())
}

/// Returns the known part of a stuck run. Its definition or header cannot be read.
fn unreadable(run: &RunId, records: &dyn Records, stuck: &Stuck) -> view::RunView {
    let header = match records.get(&RecordKey::Header).as_deref() {
        Some(Record::Header(header)) => Some(header.clone()),
        _ => None,
    };
    let (created_at, scheduled_at) = header.as_ref().map_or_else(Default::default, |header| {
        (header.created_at, header.scheduled_at)
    });
    let time = header
        .as_ref()
        .map(|it| it.time().to_string())
        .unwrap_or_default();
    let (workflow, params, owner, version, tags) = header.map_or_else(Default::default, |header| {
        (
            header.workflow,
            meson_core::expression::typed::all_plain(header.params.to_map()),
            header.owner,
            header.version,
            header.tags,
        )
    });
    view::RunView {
        id: run.to_string(),
        workflow,
        state: STUCK.to_owned(),
        params,
        typed_params: Default::default(),
        flags: Default::default(),
        owner,
        created_at: created_at.to_rfc3339(),
        started_at: Some(created_at.to_rfc3339()),
        finished_at: None,
        error: Some(stuck.reason.clone()),
        failed_because_of: None,
        warnings: Vec::new(),
        cancelling: false,
        retries: 0,
        version,
        bundle: None,
        tags,
        time,
        scheduled_at: scheduled_at.map(Timestamp::to_rfc3339),
        paused: None,
        steps: Vec::new(),
    }
}

fn live_attempt(
    node: &ActorNode,
    run: &RunId,
    step: String,
    instance: &Instance,
    records: &dyn Records,
) -> Option<LiveAttempt> {
    let record = step_record(records, instance)?;
    let task = TaskId::of_attempt(run, &step, &instance.path, record.attempt);
    let Progress {
        percent,
        message,
        url,
        host,
        usage,
    } = node.progress().get(&task).unwrap_or_default();
    let Attempt(attempt) = record.attempt;
    let place = record.place.as_deref();
    Some(LiveAttempt {
        step,
        iteration: (!instance.path.0.is_empty()).then(|| instance.path.to_string()),
        attempt,
        state: record.state.name().to_owned(),
        started_at: record.started_at.map(Timestamp::to_rfc3339),
        retry_at: record.retry_at().map(Timestamp::to_rfc3339),
        host: place
            .map(|place| place.host.clone())
            .filter(|host| !host.is_empty())
            .or(host),
        mates: place
            .into_iter()
            .flat_map(|place| &place.mates)
            .map(|mate| mate.host.clone())
            .collect(),
        pool: place
            .map(|place| place.pool.clone())
            .filter(|pool| !pool.is_empty()),
        url: place.and_then(|place| place.url.clone()).or(url),
        percent,
        message,
        usage,
        remaining_s: None,
    })
}
