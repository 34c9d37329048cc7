//! Applies events to the records of a run. An event that does not fit the records changes nothing,
//! and no event causes a panic. The same events give the same records on every replica.

use std::borrow::Cow;

use super::event::RunEvent;
use super::failure::FailureClass;
use super::journal::{Change, Entry};
use super::key::RecordKey;
use super::record::{
    EdgeCount, FlowEnd, GroupProgress, GroupRecord, GroupState, KillReason, PartialRetry, Record,
    Resets, RunHeader, RunState, RunStatus, StepPhase, StepRecord, StepState, StepSummary,
};
use super::records::RecordsMut;
use super::state::{self, RecordValidity};
use super::training::{SavedFolder, Training};
use crate::ids::{Attempt, Instance, NodeId};
use crate::sizing::{MeasuredEnd, Usage};
use crate::units::{Bytes, Timestamp};

/// Returns the first records of a run.
pub fn create(header: RunHeader) -> Vec<(RecordKey, Record)> {
    let status = RunStatus {
        breakpoints: header.breakpoints.clone(),
        ..RunStatus::default()
    };
    vec![
        (RecordKey::Header, Record::Header(Box::new(header))),
        (RecordKey::Status, Record::Status(Box::new(status))),
    ]
}

/// Applies one event. It needs no definition, so replicas can follow without one.
pub fn apply(records: &mut dyn RecordsMut, event: &RunEvent) {
    match event {
        RunEvent::RunStarted { at } => with_status(records, |status| status.started_at = Some(*at)),
        RunEvent::Entered { instance, group } => enter(records, instance, group),
        RunEvent::ItemsListed { instance, lists } => {
            records.put(
                RecordKey::Items(instance.clone(), 0),
                Record::ItemsIndex(lists.clone()),
            );
        }
        RunEvent::ItemsStored {
            instance,
            chunk,
            values,
        } => {
            records.put(
                RecordKey::Items(instance.clone(), *chunk),
                Record::Items(values.clone()),
            );
        }
        RunEvent::LoopMoved { instance, progress } => {
            with_group(records, instance, |group| {
                group.kind = GroupProgress::ForEach(*progress)
            });
        }
        RunEvent::BranchEnded {
            instance,
            succeeded,
            failed,
        } => count_branches(records, instance, *succeeded, *failed),
        RunEvent::GraphMoved {
            instance,
            succeeded,
            failed,
            next,
        } => {
            count_branches(records, instance, *succeeded, *failed);
            count_edges(records, instance, next);
        }
        RunEvent::RoundStarted {
            instance,
            round,
            base,
            recount,
        } => {
            enter(
                records,
                instance,
                &GroupProgress::Repeat {
                    round: *round,
                    base: *base,
                },
            );
            recount
                .iter()
                .for_each(|node| records.remove(&RecordKey::Summary(*node)));
        }
        RunEvent::GroupEnded { instance, error } => with_group(records, instance, |group| {
            group.state = error
                .clone()
                .map_or(GroupState::Succeeded, GroupState::Failed);
        }),
        RunEvent::StepReady { instance, at } => begin(records, instance, None, *at),
        RunEvent::ResultSearched { instance, reuse } => with_step(records, instance, |step| {
            step.reuse = Some(Box::new(reuse.clone()));
        }),
        RunEvent::AttemptStarted {
            instance,
            attempt,
            at,
        } => begin(records, instance, Some(*attempt), *at),
        RunEvent::AttemptSized {
            instance, asked, ..
        } => with_step(records, instance, |step| {
            step.asked = Some(Box::new(*asked));
        }),
        RunEvent::AttemptMeasured {
            instance,
            asked_mem,
            usage,
            end,
            ..
        } => measured(records, instance, *asked_mem, usage, *end),
        RunEvent::FilesLeft {
            instance, folder, ..
        } => with_step(records, instance, |step| {
            step.left = Some(folder.kept_files());
        }),
        RunEvent::FilesGiven { instance, folder } => with_step(records, instance, |step| {
            step.given = folder.as_ref().map(SavedFolder::kept_files);
        }),
        RunEvent::ReportWritten { instance, .. } => {
            with_step(records, instance, |step| step.has_report = true)
        }
        RunEvent::CheckpointSaved {
            instance,
            number,
            rank,
            tasks,
            folder,
            at,
            ..
        } => with_step(records, instance, |step| {
            if step
                .training
                .get_or_insert_default()
                .add(*number, *rank, *tasks, folder, *at)
            {
                step.failures[FailureClass::Infrastructure as usize] = 0;
            }
        }),
        RunEvent::TrialScored { instance, score } => {
            with_training(records, instance, |it| it.score = Some(*score));
        }
        RunEvent::TrialAdvanced { instance, course } => {
            with_training(records, instance, |it| it.course = Some(course.clone()));
        }
        RunEvent::RungReached { instance } => {
            with_training(records, instance, |it| it.rungs.extend(it.score))
        }
        RunEvent::TrialPaused { instance } => {
            with_training(records, instance, |it| it.is_paused = true)
        }
        RunEvent::TrainingTakenOver {
            instance,
            training,
            folders,
        } => with_training(records, instance, |it| {
            *it = Training::clone(training);
            it.folders = folders.iter().map(|folder| folder.artifact()).collect();
        }),
        RunEvent::TrainingReset { instance } => {
            with_step(records, instance, |step| step.training = None)
        }
        RunEvent::AttemptRequested { .. }
        | RunEvent::AttemptReturned { .. }
        | RunEvent::AttemptPoolChanged { .. }
        | RunEvent::AttemptLaunching { .. }
        | RunEvent::AttemptRunning { .. }
        | RunEvent::AttemptUnreachable { .. }
        | RunEvent::AttemptFailed { .. }
        | RunEvent::AttemptSuspended { .. }
        | RunEvent::TimerMoved { .. }
        | RunEvent::KillRequested { .. }
        | RunEvent::StepEnded { .. } => step(records, event),
        RunEvent::Dynamic { instance, change } => dynamic(records, instance, change),
        RunEvent::Observed { instance, reads } => match (RecordKey::Reads(instance.clone()), reads)
        {
            (key, Some(reads)) => records.put(key, Record::Reads(reads.clone())),
            (key, None) => records.remove(&key),
        },
        RunEvent::ResultsOutdated { steps } => match steps.is_empty() {
            true => records.remove(&RecordKey::Outdated),
            false => records.put(RecordKey::Outdated, Record::Outdated(steps.clone())),
        },
        RunEvent::LateUpdate { .. } => {}
        RunEvent::TodoSet { instance, todo } => {
            let key = RecordKey::Todo(instance.clone());
            if records.get(&key).is_none() {
                with_status(records, |status| {
                    status.todo = status.todo.saturating_add(1)
                });
            }
            records.put(key, Record::Todo(todo.clone()));
        }
        RunEvent::TodoDone { instance } => {
            let key = RecordKey::Todo(instance.clone());
            if records.get(&key).is_some() {
                with_status(records, |status| {
                    status.todo = status.todo.saturating_sub(1)
                });
                records.remove(&key);
            }
        }
        RunEvent::Paused { pause, breakpoint } => with_status(records, |status| {
            status.paused = Some(pause.clone());
            status.breakpoints.retain(|node| Some(*node) != *breakpoint);
        }),
        RunEvent::Resumed { .. } => with_status(records, |status| status.paused = None),
        RunEvent::StepHeld { instance, at } => {
            let asked = state::step_record(records, instance).and_then(|step| step.asked.clone());
            begin(records, instance, None, *at);
            with_step(records, instance, |step| {
                step.phase = StepPhase::BackOff;
                step.timer = Some(*at);
                // The next attempt gets at least this much memory.
                step.asked = asked;
            });
        }
        RunEvent::SkipRequested { instance, by, at } => {
            // A step that has not started, or that has failed, is not active.
            if records.get(&RecordKey::Live(instance.clone())).is_none() {
                begin(records, instance, None, *at);
            }
            with_step(records, instance, |step| step.skipped_by = Some(by.clone()));
        }
        RunEvent::CancelRequested { reason, .. } => with_status(records, |status| {
            status.cancelling = Some(reason.clone());
            status.paused = None;
        }),
        RunEvent::CancelForced { .. } => with_status(records, |status| status.is_forced = true),
        RunEvent::FlowEnded { error } => with_status(records, |status| {
            status.flow = Some(error.clone().map_or(FlowEnd::Succeeded, FlowEnd::Failed));
        }),
        RunEvent::Retried {
            fresh,
            reopened,
            only,
            ..
        } => retry(records, fresh, reopened, only.as_deref()),
        RunEvent::RunEnded { state, error, at } => with_status(records, |status| {
            status.state = *state;
            status.error.clone_from(error);
            status.finished_at = Some(*at);
            status.paused = None;
        }),
    }
}

fn dynamic(records: &mut dyn RecordsMut, instance: &Instance, change: &Change) {
    let mut journal = state::journal(records);
    match change.clone() {
        Change::Raised { attempt, cause } => {
            return records.put(
                RecordKey::Cause(instance.clone()),
                Record::Cause { attempt, cause },
            );
        }
        Change::Suspension(suspension) => journal.suspension = Some(suspension),
        Change::Warned(text) => journal.warnings.push(text),
        Change::CalleeAdded { callee, digest } => {
            records.put(RecordKey::Callee(journal.callees), Record::Callee(callee));
            (journal.callees, journal.digest) = (journal.callees.saturating_add(1), digest);
        }
        Change::Appended(entry) => {
            let has_failures = state::step_record(records, instance)
                .is_some_and(|it| it.failures != [0; FailureClass::COUNT]);
            // A function that makes progress can lose any number of processes.
            if has_failures && matches!(entry, Entry::Started(_) | Entry::Turn(_)) {
                with_step(records, instance, |it| it.failures.fill(0));
            }
            let key = RecordKey::Entry(journal.entries);
            journal.count(&entry);
            records.put(key, Record::Entry(Box::new(entry)));
        }
    }
    records.put(RecordKey::Journal, Record::Journal(Box::new(journal)));
}

fn with_status(records: &mut dyn RecordsMut, change: impl FnOnce(&mut RunStatus)) {
    if let Some(mut status) = state::status(records).map(Cow::into_owned) {
        change(&mut status);
        records.put(RecordKey::Status, Record::Status(Box::new(status)));
    }
}

fn with_group(
    records: &mut dyn RecordsMut,
    instance: &Instance,
    change: impl FnOnce(&mut GroupRecord),
) {
    if let Some(mut group) = state::group(records, instance).map(Cow::into_owned) {
        change(&mut group);
        records.put(RecordKey::Instance(instance.clone()), Record::Group(group));
    }
}

fn count_branches(records: &mut dyn RecordsMut, instance: &Instance, succeeded: u32, failed: u32) {
    with_group(records, instance, |group| {
        group.kind = GroupProgress::Parallel { succeeded, failed };
    });
}

fn count_edges(
    records: &mut dyn RecordsMut,
    graph: &Instance,
    next: &[(NodeId, u32, Option<NodeId>)],
) {
    let generation = generation(records);
    for &(node, ended, failure) in next {
        let count = EdgeCount {
            generation,
            ended,
            failure,
        };
        records.put(RecordKey::Edges(graph.at(node)), Record::Edges(count));
    }
}

fn with_step(
    records: &mut dyn RecordsMut,
    instance: &Instance,
    change: impl FnOnce(&mut StepRecord),
) {
    if let Some(mut step) = state::step_record(records, instance).map(Cow::into_owned) {
        change(&mut step);
        records.put(RecordKey::Instance(instance.clone()), Record::Step(step));
    }
}

fn with_training(
    records: &mut dyn RecordsMut,
    instance: &Instance,
    change: impl FnOnce(&mut Training),
) {
    with_step(records, instance, |step| {
        change(step.training.get_or_insert_default())
    });
}

/// Stores the usage of an attempt, and adds it to the samples of its step.
fn measured(
    records: &mut dyn RecordsMut,
    instance: &Instance,
    asked_mem: Bytes,
    usage: &Usage,
    end: MeasuredEnd,
) {
    if usage.is_measured() {
        with_step(records, instance, |step| {
            step.usage = Some(Box::new(*usage));
        });
    }
    let mut samples = state::samples(records, instance.node).into_owned();
    samples.add(end, asked_mem, usage);
    records.put(
        RecordKey::Samples(instance.node),
        Record::Samples(Box::new(samples)),
    );
}

fn with_summary(records: &mut dyn RecordsMut, node: NodeId, change: impl FnOnce(&mut StepSummary)) {
    let mut summary = state::summary(records, node);
    change(&mut summary);
    records.put(RecordKey::Summary(node), Record::Summary(Box::new(summary)));
}

fn generation(records: &dyn RecordsMut) -> u32 {
    state::status(records).map_or(0, |status| status.generation)
}

/// Returns whether a record of this generation is still valid.
fn counts(records: &dyn RecordsMut, node: NodeId, written: u32, generation: u32) -> bool {
    state::validity(state::reset(records, generation, node), written, generation)
        != RecordValidity::Void
}

fn enter(records: &mut dyn RecordsMut, instance: &Instance, group: &GroupProgress) {
    let generation = generation(records);
    if let GroupProgress::ForEach(progress) = group {
        let before = state::group(records, instance)
            .filter(|record| counts(records, instance.node, record.generation, generation))
            .and_then(|record| record.kind.as_loop()?.total);
        let (before, total) = (
            u64::from(before.unwrap_or(0)),
            u64::from(progress.total.unwrap_or(0)),
        );
        if before != total {
            with_summary(records, instance.node, |summary| {
                summary.expected = summary
                    .expected
                    .saturating_sub(before)
                    .saturating_add(total);
            });
        }
    }
    let record = GroupRecord {
        generation,
        state: GroupState::Active,
        kind: group.clone(),
    };
    records.put(RecordKey::Instance(instance.clone()), Record::Group(record));
}

/// Records that a step is entered, or starts a new attempt.
fn begin(
    records: &mut dyn RecordsMut,
    instance: &Instance,
    attempt: Option<Attempt>,
    at: Timestamp,
) {
    let generation = generation(records);
    let mut before = state::step_record(records, instance).map(Cow::into_owned);
    let mut training = before.as_mut().and_then(|before| before.training.take());
    if let Some(training) = &mut training {
        training.next.clear();
        training.is_paused = false;
    }
    let counted = before
        .as_ref()
        .filter(|before| counts(records, instance.node, before.generation, generation))
        .map(|before| before.state);
    let fresh = StepRecord {
        generation,
        state: StepState::Ready,
        attempt: before.as_ref().map_or(Attempt(0), |before| before.attempt),
        failures: [0; FailureClass::COUNT],
        kill: None,
        phase: StepPhase::LookUp,
        entered_at: at,
        started_at: None,
        ended_at: None,
        timer: None,
        place: None,
        failure: None,
        asked: None,
        usage: None,
        skipped_by: None,
        has_report: false,
        left: None,
        given: before.as_mut().and_then(|before| before.given.take()),
        reuse: None,
        training,
    };
    let mut record = match before {
        Some(before) if before.generation == generation => StepRecord {
            failures: before.failures,
            entered_at: before.entered_at,
            failure: before.failure,
            reuse: before.reuse,
            ..fresh
        },
        _ => fresh,
    };
    if let Some(attempt) = attempt {
        record.attempt = attempt;
        record.phase = StepPhase::Attempt;
    }
    count(
        records,
        instance.node,
        counted,
        StepState::Ready,
        attempt.is_some(),
    );
    let live = RecordKey::Live(instance.clone());
    if records.get(&live).is_none() {
        records.put(live, Record::Live);
        with_status(records, |status| {
            status.live = status.live.saturating_add(1)
        });
    }
    records.put(RecordKey::Instance(instance.clone()), Record::Step(record));
}

fn count(
    records: &mut dyn RecordsMut,
    node: NodeId,
    before: Option<StepState>,
    after: StepState,
    attempt: bool,
) {
    if before == Some(after) && !attempt {
        return;
    }
    with_summary(records, node, |summary| {
        if let Some(before) = before {
            let count = &mut summary.counts[before as usize];
            *count = count.saturating_sub(1);
        }
        let count = &mut summary.counts[after as usize];
        *count = count.saturating_add(1);
        summary.attempts = summary.attempts.saturating_add(u64::from(attempt));
    });
}

fn step(records: &mut dyn RecordsMut, event: &RunEvent) {
    let Some(instance) = event.instance() else {
        return;
    };
    let Some(mut step) = state::step_record(records, instance).map(Cow::into_owned) else {
        return end_without_start(records, event);
    };
    let before = step.state;
    match event {
        RunEvent::AttemptRequested { .. } => step.state = StepState::Requested,
        RunEvent::AttemptReturned { .. } => {
            (step.state, step.started_at, step.timer) = (StepState::Requested, None, None);
            if let Some(before) = step.place.take() {
                step.place.get_or_insert_default().pool = before.pool;
            }
        }
        RunEvent::AttemptPoolChanged { to, .. } => {
            step.place.get_or_insert_default().pool.clone_from(to);
        }
        RunEvent::AttemptLaunching {
            pool,
            agent,
            host,
            mates,
            ..
        } => {
            step.state = StepState::Launching;
            let place = step.place.get_or_insert_default();
            place.pool.clone_from(pool);
            place.agent.clone_from(agent);
            place.host.clone_from(host);
            place.mates.clone_from(mates);
        }
        RunEvent::AttemptRunning { url, timer, at, .. } => {
            step.state = StepState::Running;
            step.started_at.get_or_insert(*at);
            step.timer = *timer;
            if url.is_some() {
                step.place.get_or_insert_default().url.clone_from(url);
            }
        }
        RunEvent::AttemptUnreachable { timer, .. } => {
            step.state = StepState::Unreachable;
            step.timer = *timer;
        }
        RunEvent::AttemptFailed {
            failure, retry_at, ..
        } => {
            step.state = StepState::Ready;
            step.phase = StepPhase::BackOff;
            step.timer = Some(*retry_at);
            let failures = &mut step.failures[failure.class as usize];
            *failures = failures.saturating_add((!failure.is_free()).into());
            step.failure = Some(Box::new(failure.clone()));
            step.place = None;
            step.kill = None;
            step.started_at = None;
        }
        RunEvent::AttemptSuspended { .. } => {
            (step.state, step.phase) = (StepState::Waiting, StepPhase::BackOff);
            (step.timer, step.failure, step.place, step.kill) = (None, None, None, None);
        }
        RunEvent::TimerMoved { timer, .. } => step.timer = Some(*timer),
        RunEvent::KillRequested { reason, .. } => {
            step.kill = Some(*reason);
            if *reason == KillReason::Withdrawn {
                // The attempt before may have run out of memory, but this one did not run at all.
                step.failure = None;
            }
        }
        RunEvent::StepEnded {
            state,
            failure,
            outputs,
            at,
            ..
        } => {
            step.state = *state;
            step.phase = StepPhase::Ended;
            step.timer = None;
            step.ended_at = Some(*at);
            step.kill = None;
            if *state != StepState::Skipped {
                step.skipped_by = None;
            }
            if let (StepState::Succeeded, Some(training)) = (state, &mut step.training) {
                training.folders.clear();
                training.next.clear();
            }
            if state.is_success() {
                (step.failure, step.given) = (None, None);
            } else if let Some(failure) = failure {
                step.failure = Some(Box::new(failure.clone()));
            }
            let key = RecordKey::Outputs(instance.clone());
            if outputs.is_empty() {
                records.remove(&key);
            } else {
                records.put(key, Record::Outputs(outputs.clone()));
            }
            let live = RecordKey::Live(instance.clone());
            if records.get(&live).is_some() {
                records.remove(&live);
                with_status(records, |status| {
                    status.live = status.live.saturating_sub(1)
                });
            }
        }
        _ => {}
    }
    let after = step.state;
    records.put(RecordKey::Instance(instance.clone()), Record::Step(step));
    count(records, instance.node, Some(before), after, false);
}

/// A step may end without a start event: if the ids of its artifacts cannot be evaluated.
fn end_without_start(records: &mut dyn RecordsMut, event: &RunEvent) {
    if let RunEvent::StepEnded { instance, at, .. } = event {
        begin(records, instance, None, *at);
        if state::step_record(records, instance).is_some() {
            step(records, event);
        }
    }
}

fn retry(
    records: &mut dyn RecordsMut,
    fresh: &[NodeId],
    reopened: &[NodeId],
    only: Option<&PartialRetry>,
) {
    // Only a run of cluster version 7 has a context, so a replica of 0.6 cannot differ.
    let has_day =
        state::header(records).is_some_and(|it| it.context.is_some() && it.scheduled_at.is_some());
    with_status(records, |status| {
        status.repeats_success |= has_day && status.state == RunState::Succeeded;
        status.generation = status.generation.saturating_add(1);
        status.state = RunState::Running;
        status.finished_at = None;
        status.cancelling = None;
        status.is_forced = false;
        status.flow = None;
        status.error = None;
    });
    let generation = generation(records);
    let mut resets = match records.get(&RecordKey::Resets).map(Cow::into_owned) {
        Some(Record::Resets(resets)) => resets,
        _ => Resets::default(),
    };
    for node in fresh {
        resets.0.entry(*node).or_default().fresh_below = generation;
        records.remove(&RecordKey::Summary(*node));
    }
    for node in reopened {
        resets.0.entry(*node).or_default().reopen_below = generation;
    }
    records.put(RecordKey::Resets, Record::Resets(resets));
    set_partial_retries(records, fresh, only);
}

/// Adds a retry of some iterations. Removes earlier ones that no longer matter, because they have
/// ended and no node started again, or because this retry starts the same nodes again.
fn set_partial_retries(
    records: &mut dyn RecordsMut,
    fresh: &[NodeId],
    only: Option<&PartialRetry>,
) {
    let before = match records.get(&RecordKey::PartialRetries).map(Cow::into_owned) {
        Some(Record::PartialRetries(retries)) => retries,
        _ if only.is_none() => return,
        _ => Vec::new(),
    };
    let mut retries: Vec<PartialRetry> = before
        .into_iter()
        .filter(|retry| retry.fresh.iter().any(|node| !fresh.contains(node)))
        .collect();
    retries.extend(only.cloned());
    if retries.is_empty() {
        records.remove(&RecordKey::PartialRetries);
    } else {
        records.put(RecordKey::PartialRetries, Record::PartialRetries(retries));
    }
}
