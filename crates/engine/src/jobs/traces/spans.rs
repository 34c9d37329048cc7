//! Turns the events of a run into spans.
//!
//! ```text
//!   run ──┬── step ──┬── attempt 1 ──── waiting for resources
//!         │          └── attempt 2 ──┬─ waiting for resources
//!         │                          └─ spans of the step's own process
//!         └── retry 1 ── step ── attempt 3
//! ```

use std::collections::BTreeMap;

use meson_core::definition::{Step, StepKind};
use meson_core::ids::{Attempt, Instance, TaskId};
use meson_core::run::{Failure, Plan, RunEvent, RunHeader, RunState, StepState};
use meson_core::units::Timestamp;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use serde_json::Value;

use crate::runs::ids::child_run_id;
use crate::runs::trace_ids::{Ids, is_traced};

/// Maximum length of a loop variable's value, in bytes. Longer ones are left out.
const MAX_VALUE: usize = 100;
/// Maximum number of changes of an attempt in its span.
const MAX_CHANGES: usize = 50;
/// The state of an attempt that was not launched, because the run was paused.
const WITHDRAWN: &str = "withdrawn";

/// Returns the loop variables of a step with their values.
pub(super) type Items<'i> = &'i dyn Fn(&Instance) -> BTreeMap<String, Value>;

/// Everything about a run that its next spans need.
pub(super) struct RunTrace<'c> {
    ids: Ids<'c>,
    /// Without the large fields.
    run: RunHeader,
    /// The end of the run's id, which the ids of its children share.
    ending: String,
    /// Earlier events complete no spans, because an earlier leader has reported them.
    since: Timestamp,
    /// Number of retries of the run.
    retry: u32,
    started: Timestamp,
    ended: Option<Timestamp>,
    /// Steps that have not ended.
    steps: BTreeMap<Instance, OpenStep>,
}

struct OpenStep {
    entered: Timestamp,
    attempt: Option<OpenAttempt>,
}

struct OpenAttempt {
    number: Attempt,
    started: Timestamp,
    /// Whether a broker has received its request for resources.
    is_queued: bool,
    launched: Option<Timestamp>,
    /// Attributes with its pool and agent.
    place: Vec<KeyValue>,
    changes: Vec<Event>,
}

/// How a run, a step or an attempt ended.
struct End<'e> {
    at: Timestamp,
    state: &'static str,
    error: Option<&'e str>,
    exit_code: Option<i32>,
}

impl<'c> RunTrace<'c> {
    pub(super) fn new(cluster: &'c str, header: RunHeader, ending: &str, since: Timestamp) -> Self {
        Self {
            ending: ending.to_owned(),
            ids: Ids(cluster),
            since,
            retry: 0,
            started: header.created_at,
            ended: None,
            steps: BTreeMap::new(),
            run: RunHeader {
                params: BTreeMap::new().into(),
                learned: BTreeMap::new(),
                ..header
            },
        }
    }

    pub(super) fn header(&self) -> &RunHeader {
        &self.run
    }

    /// Returns when the run ended. `None`: it is active.
    pub(super) fn ended(&self) -> Option<Timestamp> {
        self.ended
    }

    /// Adds the next event. Returns the spans that end with it.
    pub(super) fn add(&mut self, plan: &Plan, event: &RunEvent, items: Items<'_>) -> Vec<Span> {
        match event {
            RunEvent::Retried { at, .. } => {
                self.retry += 1;
                self.started = *at;
                self.ended = None;
                self.steps.clear();
                Vec::new()
            }
            RunEvent::RunEnded { state, error, at } => {
                self.ended = Some(*at);
                let end = End {
                    at: *at,
                    state: state.name(),
                    error: error.as_deref().filter(|_| *state == RunState::Failed),
                    exit_code: None,
                };
                self.run_span(&end).into_iter().collect()
            }
            _ => {
                let instance = event.instance().filter(|it| is_traced(&it.path));
                match instance.and_then(|it| Some((it, plan.step(it.node)?))) {
                    Some(at) => self.add_to_step(at, event, items),
                    None => Vec::new(),
                }
            }
        }
    }

    fn add_to_step(
        &mut self,
        at: (&Instance, &Step),
        event: &RunEvent,
        items: Items<'_>,
    ) -> Vec<Span> {
        let instance = at.0;
        let withdrawn = |now: &Timestamp| End::new(*now, WITHDRAWN, None);
        match event {
            RunEvent::StepReady { at: now, .. } => {
                self.enter(instance, *now);
                Vec::new()
            }
            RunEvent::StepHeld { at: now, .. } => {
                let attempt = self.enter(instance, *now).attempt.take();
                self.attempt_spans(at, attempt, &withdrawn(now))
            }
            RunEvent::AttemptStarted {
                attempt, at: now, ..
            } => {
                let next = OpenAttempt::new(*attempt, *now);
                let attempt = self.enter(instance, *now).attempt.replace(next);
                self.attempt_spans(at, attempt, &withdrawn(now))
            }
            RunEvent::AttemptSuspended { at: now, .. } => {
                let attempt = self.enter(instance, *now).attempt.take();
                let end = End::new(*now, StepState::Waiting.name(), None);
                self.attempt_spans(at, attempt, &end)
            }
            RunEvent::AttemptFailed {
                failure, at: now, ..
            } => {
                let attempt = self.enter(instance, *now).attempt.take();
                let end = End::new(*now, StepState::Failed.name(), Some(failure));
                self.attempt_spans(at, attempt, &end)
            }
            RunEvent::StepEnded {
                state,
                failure,
                at: now,
                ..
            } => {
                let open = self.steps.remove(instance);
                let entered = open.as_ref().map_or(*now, |open| open.entered);
                let attempt = open.and_then(|open| open.attempt);
                let end = End::new(*now, state.name(), failure.as_ref());
                let mut spans = self.attempt_spans(at, attempt, &end);
                spans.extend(self.step_span(at, entered, &end, items));
                spans
            }
            _ => {
                let open = self.steps.get_mut(instance);
                if let Some(attempt) = open.and_then(|open| open.attempt.as_mut()) {
                    attempt.change(event);
                }
                Vec::new()
            }
        }
    }

    fn enter(&mut self, instance: &Instance, at: Timestamp) -> &mut OpenStep {
        let open = self.steps.entry(instance.clone());
        open.or_insert(OpenStep {
            entered: at,
            attempt: None,
        })
    }

    fn run_span(&self, end: &End<'_>) -> Option<Span> {
        if end.at < self.since {
            return None;
        }
        let (ids, run) = (self.ids, &self.run.id);
        let span = end.complete(self.span(self.started, end.at, None));
        if self.retry > 0 {
            return Some(Span {
                name: format!("retry {}", self.retry),
                span_id: ids.run(run, self.retry),
                parent_span_id: ids.run(run, 0),
                ..span
            });
        }
        let parent = self.run.parent.as_ref();
        let parent: Option<TaskId> = parent.and_then(|task| task.parse().ok());
        let link = parent.map(|task| link(ids.trace(&task.run), ids.attempt(&task)));
        Some(Span {
            name: self.run.workflow.clone(),
            span_id: ids.run(run, 0),
            links: link.into_iter().collect(),
            ..span
        })
    }

    fn step_span(
        &self,
        at: (&Instance, &Step),
        entered: Timestamp,
        end: &End<'_>,
        items: Items<'_>,
    ) -> Option<Span> {
        if end.at < self.since {
            return None;
        }
        let (ids, run, (instance, step)) = (self.ids, &self.run.id, at);
        let mut span = end.complete(self.span(entered, end.at, Some(at)));
        span.attributes.push(text("kind", step.label()));
        if !instance.path.0.is_empty() {
            span.attributes.extend(variables(items(instance)));
        }
        Some(Span {
            name: step.name.clone(),
            span_id: ids.step(run, self.retry, instance),
            parent_span_id: ids.run(run, self.retry),
            ..span
        })
    }

    /// Returns the span of an attempt, and the one of its wait for resources.
    fn attempt_spans(
        &self,
        at: (&Instance, &Step),
        attempt: Option<OpenAttempt>,
        end: &End<'_>,
    ) -> Vec<Span> {
        let Some(attempt) = attempt.filter(|_| end.at >= self.since) else {
            return Vec::new();
        };
        let (ids, (instance, step)) = (self.ids, at);
        let task = TaskId {
            run: self.run.id.clone(),
            step: step.name.clone(),
            path: instance.path.clone(),
            attempt: attempt.number,
            rank: 0,
        };
        let launched = attempt.launched.unwrap_or(end.at);
        let waited = attempt.is_queued.then(|| Span {
            name: "waiting for resources".to_owned(),
            span_id: ids.queue(&task),
            parent_span_id: ids.attempt(&task),
            ..self.span(attempt.started, launched, Some(at))
        });
        let mut own = end.complete(self.span(attempt.started, end.at, Some(at)));
        let exit_code = end.exit_code.map(|it| number("exit_code", it.into()));
        let number = number("attempt", attempt.number.0.into());
        own.attributes.push(number);
        own.attributes.extend(attempt.place);
        own.attributes.extend(exit_code);
        let own = Span {
            name: format!("attempt {}", attempt.number.0),
            span_id: ids.attempt(&task),
            parent_span_id: ids.step(&self.run.id, self.retry, instance),
            events: attempt.changes,
            links: child_link(ids, &self.ending, &self.run, step, &task)
                .into_iter()
                .collect(),
            ..own
        };
        waited.into_iter().chain([own]).collect()
    }

    /// Returns a span without its own id and its name.
    fn span(&self, started: Timestamp, ended: Timestamp, step: Option<(&Instance, &Step)>) -> Span {
        let run = &self.run;
        let mut attributes = vec![
            text("run", run.id.as_str()),
            text("workflow", &run.workflow),
        ];
        attributes.extend(run.version.map(|version| number("version", version.into())));
        let mut owner = &run.owner;
        if let Some((instance, step)) = step {
            attributes.push(text("step", &step.name));
            if !instance.path.0.is_empty() {
                attributes.push(text("iteration", instance.path.to_string()));
            }
            owner = step.owner_or(owner);
        }
        if !owner.is_default() {
            attributes.push(text("owner", owner.as_str()));
        }
        Span {
            trace_id: self.ids.trace(&run.id),
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: nanoseconds(started),
            // The clock of a new leader may be behind.
            end_time_unix_nano: nanoseconds(ended.max(started)),
            attributes,
            ..Span::default()
        }
    }
}

impl<'e> End<'e> {
    fn new(at: Timestamp, state: &'static str, failure: Option<&'e Failure>) -> Self {
        Self {
            at,
            state,
            error: failure.map(|it| it.message.as_str()),
            exit_code: failure.and_then(Failure::exit_code),
        }
    }

    fn complete(&self, mut span: Span) -> Span {
        span.attributes.push(text("state", self.state));
        span.status = self.error.map(|message| Status {
            message: message.to_owned(),
            code: StatusCode::Error.into(),
        });
        span
    }
}

impl OpenAttempt {
    fn new(number: Attempt, started: Timestamp) -> Self {
        Self {
            number,
            started,
            is_queued: false,
            launched: None,
            place: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Adds a change of the attempt.
    fn change(&mut self, event: &RunEvent) {
        let (at, name) = match event {
            RunEvent::AttemptRequested { .. } => {
                self.is_queued = true;
                return;
            }
            RunEvent::AttemptLaunching {
                pool,
                agent,
                host,
                at,
                ..
            } => {
                self.launched = Some(*at);
                self.place = vec![
                    text("pool", pool),
                    text("agent", agent.clone()),
                    text("host", host),
                ];
                return;
            }
            RunEvent::AttemptPoolChanged { to, reason, at, .. } => {
                (at, format!("moved to pool {to}: {reason}"))
            }
            RunEvent::AttemptRunning { at, .. } => (at, "running".to_owned()),
            RunEvent::AttemptUnreachable { reason, at, .. } => {
                let reason = reason.as_deref().unwrap_or("its agent is unreachable");
                (at, reason.to_owned())
            }
            RunEvent::KillRequested { at, .. } => (at, "stopping".to_owned()),
            _ => return,
        };
        if self.changes.len() < MAX_CHANGES {
            self.changes.push(Event {
                time_unix_nano: nanoseconds(*at),
                name,
                ..Event::default()
            });
        }
    }
}

/// Returns an attribute like `item.region` for each loop variable with a short value.
fn variables(items: BTreeMap<String, Value>) -> impl Iterator<Item = KeyValue> {
    items.into_iter().filter_map(|(name, value)| {
        let value = match value {
            Value::String(value) => value,
            other => other.to_string(),
        };
        (value.len() <= MAX_VALUE).then(|| text(&format!("item.{name}"), value))
    })
}

/// Returns a link to the trace of a child run. `None`: the step runs no other workflow.
fn child_link(
    ids: Ids<'_>,
    ending: &str,
    run: &RunHeader,
    step: &Step,
    task: &TaskId,
) -> Option<Link> {
    let StepKind::Workflow { definition, .. } = &step.kind else {
        return None;
    };
    let child = child_run_id(&definition.name, task, ending, run.date_of_children()).ok()?;
    Some(link(ids.trace(&child), ids.run(&child, 0)))
}

fn link(trace_id: Vec<u8>, span_id: Vec<u8>) -> Link {
    Link {
        trace_id,
        span_id,
        ..Link::default()
    }
}

fn text(key: &str, value: impl Into<String>) -> KeyValue {
    attribute(key, Any::StringValue(value.into()))
}

fn number(key: &str, value: i64) -> KeyValue {
    attribute(key, Any::IntValue(value))
}

fn attribute(key: &str, value: Any) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

fn nanoseconds(at: Timestamp) -> u64 {
    at.0.saturating_mul(1_000_000)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use meson_core::ids::{IterPath, NodeId};
    use meson_core::run::{FailureCause, FailureClass};

    use super::*;
    use crate::flows::{task, workflow};

    const FAILED: &str = "exit status 3\nValueError: no ratings";

    fn step() -> Instance {
        Instance {
            node: NodeId(0),
            path: IterPath::default(),
        }
    }

    fn started(attempt: u32, at: u64) -> RunEvent {
        RunEvent::AttemptStarted {
            instance: step(),
            attempt: Attempt(attempt),
            at: Timestamp(at),
        }
    }

    fn step_ended(state: StepState, at: u64) -> RunEvent {
        RunEvent::StepEnded {
            instance: step(),
            state,
            failure: None,
            outputs: BTreeMap::new(),
            at: Timestamp(at),
        }
    }

    fn run_ended(state: RunState, at: u64) -> RunEvent {
        RunEvent::RunEnded {
            state,
            error: (state == RunState::Failed).then_some("step train failed".to_owned()),
            at: Timestamp(at),
        }
    }

    /// Returns the spans of a run with one step, which was created at 500 ms.
    fn spans(since: u64, events: &[RunEvent]) -> Vec<Span> {
        let definition = workflow("w", task("train"));
        let run = "w-1".parse().unwrap();
        let header = RunHeader::new(run, &definition, "", BTreeMap::new(), Timestamp(500));
        let plan = Plan::new(Arc::new(definition)).unwrap();
        let mut trace = RunTrace::new("test", header, "1", Timestamp(since));
        let items = |_: &Instance| BTreeMap::new();
        let spans = events
            .iter()
            .flat_map(|event| trace.add(&plan, event, &items));
        spans.collect()
    }

    /// Returns name, start and end in milliseconds, and the name of the parent.
    fn summary(spans: &[Span]) -> Vec<(&str, u64, u64, &str)> {
        let parent = |of: &Span| {
            let parent = spans.iter().find(|it| it.span_id == of.parent_span_id);
            parent.map_or("", |it| it.name.as_str())
        };
        let ms = |time: u64| time / 1_000_000;
        let times = |it: &Span| (ms(it.start_time_unix_nano), ms(it.end_time_unix_nano));
        let all = spans.iter().map(|it| (it, times(it)));
        all.map(|(it, (start, end))| (it.name.as_str(), start, end, parent(it)))
            .collect()
    }

    fn value(span: &Span, key: &str) -> Option<Any> {
        let found = span.attributes.iter().find(|it| it.key == key);
        found?.value.clone()?.value
    }

    #[test]
    fn failed_attempt_has_its_queue_place_and_error() {
        let (instance, attempt) = (step(), Attempt(1));
        // A new leader reports the queue too, although the attempt was launched before.
        let spans = spans(
            9_000,
            &[
                started(1, 1_000),
                RunEvent::AttemptRequested {
                    instance: instance.clone(),
                    attempt,
                    at: Timestamp(1_010),
                },
                RunEvent::AttemptLaunching {
                    instance: instance.clone(),
                    attempt,
                    pool: "gpu".to_owned(),
                    agent: "a-7".into(),
                    host: "host-7".to_owned(),
                    mates: Vec::new(),
                    at: Timestamp(5_000),
                },
                RunEvent::AttemptRunning {
                    instance: instance.clone(),
                    attempt,
                    url: Some("http://host-7/?token=secret".to_owned()),
                    timer: None,
                    at: Timestamp(6_000),
                },
                RunEvent::AttemptFailed {
                    instance,
                    attempt,
                    failure: Failure::new(FailureClass::Step, FAILED)
                        .because(FailureCause::Exit(3)),
                    given_up: false,
                    retry_at: Timestamp(9_500),
                    at: Timestamp(9_000),
                },
                started(2, 9_500),
                step_ended(StepState::Succeeded, 12_000),
                run_ended(RunState::Succeeded, 12_000),
            ],
        );
        assert_eq!(
            summary(&spans),
            [
                ("waiting for resources", 1_000, 5_000, "attempt 1"),
                ("attempt 1", 1_000, 9_000, "train"),
                ("attempt 2", 9_500, 12_000, "train"),
                ("train", 1_000, 12_000, "w"),
                ("w", 500, 12_000, ""),
            ]
        );
        let failed = &spans[1];
        assert_eq!(value(failed, "exit_code"), Some(Any::IntValue(3)));
        assert_eq!(value(failed, "attempt"), Some(Any::IntValue(1)));
        assert_eq!(
            value(failed, "pool"),
            Some(Any::StringValue("gpu".to_owned()))
        );
        assert_eq!(failed.status.as_ref().unwrap().message, FAILED);
        assert_eq!(failed.events[0].name, "running");
        assert!(!format!("{spans:?}").contains("secret"));
        assert!(spans[2..].iter().all(|span| span.status.is_none()));
    }

    #[test]
    fn retry_of_a_run_has_a_span_of_its_own() {
        let events = [
            started(1, 1_000),
            step_ended(StepState::Failed, 2_000),
            run_ended(RunState::Failed, 2_000),
            RunEvent::Retried {
                from: None,
                fresh: Vec::new(),
                reopened: Vec::new(),
                only: None,
                at: Timestamp(60_000),
            },
            started(2, 60_000),
            // The run was paused before the attempt was launched.
            started(3, 61_000),
            step_ended(StepState::Succeeded, 62_000),
            run_ended(RunState::Succeeded, 62_000),
        ];
        let all = spans(0, &events);
        let retry = [
            ("attempt 2", 60_000, 61_000, "train"),
            ("attempt 3", 61_000, 62_000, "train"),
            ("train", 60_000, 62_000, "retry 1"),
            ("retry 1", 60_000, 62_000, "w"),
        ];
        assert_eq!(summary(&all)[3..], retry);
        assert_eq!(all[2].status.as_ref().unwrap().message, "step train failed");
        let withdrawn = Any::StringValue(WITHDRAWN.to_owned());
        assert_eq!(value(&all[3], "state"), Some(withdrawn));
        // A new leader leaves out what the earlier one has reported.
        assert_eq!(spans(30_000, &events), all[3..]);
    }
}
