//! Shows the days of a workflow, and starts and stops backfills.

use meson_core::automation::backfills::{self, Options, Order, times_in, timetable_of};
use meson_core::automation::days::{Day, DayState, Repeat, calendar, entry_name};
use meson_core::automation::outbox::{Occasion, Starts};
use meson_core::automation::schedules::Skipped;
use meson_core::automation::workflows::{WorkflowChange, WorkflowEntry};
use meson_core::definition::Definition;
use meson_core::run_time::RunTime;
use meson_core::schedule::Timetable;
use meson_core::units::{Duration, Timestamp};
use meson_core::version::ClusterVersion;
use meson_protocol::api::{
    BackfillStarted, DayList, DayView, FindDays, MissingShard, RunSummary, StartBackfill,
};

use super::Engine;
use super::stale::Notes;
use crate::cluster::Cluster;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Reader, digest_of};
use crate::routing::version::{cluster_has, require};
use crate::routing::{ReadCall, on_replicas, shard_call};
use crate::runs::{days, ids};

/// Number of times that a request without a beginning gets.
const RECENT: usize = 30;
/// Number of warnings in the response to a backfill.
const WARNINGS: usize = 5;

/// The times of a request.
struct Period {
    definition: Definition,
    timetable: Timetable,
    limits: (Timestamp, Timestamp),
    times: Vec<Timestamp>,
}

struct Calendar {
    workflow: WorkflowEntry,
    days: Vec<Day>,
    notes: Notes,
    missing: Vec<MissingShard>,
}

impl Period {
    fn text(&self, time: Timestamp) -> String {
        RunTime::of(time, Some(&self.timetable)).to_string()
    }
}

impl Engine {
    /// Fails if the day of a run has a later run. A retry would overwrite its output, and leave it the outcome.
    pub(super) async fn require_outcome(&self, run: &RunSummary) -> Result<(), EngineError> {
        let Some(turn) = ids::turn_of(&run.id).filter(|_| run.version.is_some()) else {
            return Ok(());
        };
        if !cluster_has(&self.node, ClusterVersion::DAYS).await? {
            return Ok(());
        }
        let definition = self.definition(&run.id).await?;
        let day = days::one(&self.node, &definition, &run.owner, turn.0).await?;
        let Some(later) = day.runs.last().filter(|it| it.turn.1 > turn.1) else {
            return Ok(());
        };
        let (id, later) = (&run.id, &later.id);
        Err(EngineError::BadInput {
            action: "retry the run",
            reason: format!("run {later} has replaced {id} as the outcome of its day"),
            remedy: format!(
                "retry {later}, or repeat the day with the earlier code: `mesonctl run --from {id}`"
            ),
        })
    }

    /// Returns the past times of a schedule with their outcomes. With `finds_stale`, agents read the present versions of their data.
    ///
    /// # Errors
    /// The period is invalid or too long, the workflow has no schedule, or a shard is unavailable.
    #[boxed]
    pub async fn days(
        &self,
        workflow: &str,
        request: &FindDays,
        finds_stale: bool,
    ) -> Result<DayList, EngineError> {
        require(&self.node, ClusterVersion::DAYS).await?;
        let period = self
            .period(
                workflow,
                request.from.as_deref(),
                request.to.as_deref(),
                true,
            )
            .await?;
        let Calendar {
            workflow,
            days,
            mut notes,
            missing,
        } = self.calendar(&period, finds_stale).await?;
        let is_before_all = |it: &Day| {
            request.from.is_none()
                && it.state == DayState::Missing
                && it.time < workflow.deployed_at
        };
        let view = |day: Day| {
            let outcome = day.runs.last();
            DayView {
                time: period.text(day.time),
                state: day.state,
                run: outcome.filter(|it| !it.has_expired).map(|it| it.id.clone()),
                repeats: outcome.map_or(0, |it| it.turn.1),
                note: notes
                    .remove(&day.time)
                    .or(day.skipped.map(|it| it.text().to_owned())),
            }
        };
        let days = days
            .into_iter()
            .skip_while(is_before_all)
            .map(view)
            .collect();
        Ok(DayList { days, missing })
    }

    /// Starts runs for times of the schedule in the past.
    ///
    /// # Errors
    /// See [`days`](Self::days).
    #[boxed]
    pub async fn start_backfill(
        &self,
        workflow: &str,
        by: &str,
        request: &StartBackfill,
    ) -> Result<BackfillStarted, EngineError> {
        let StartBackfill {
            repeat,
            force,
            trigger,
            ..
        } = request;
        let period = self
            .period(workflow, Some(&request.from), Some(&request.to), false)
            .await?;
        if period.times.is_empty() {
            return Err(EngineError::BadInput {
                action: "start the backfill",
                reason: "the period has no time of the schedule".to_owned(),
                remedy: format!("see the times with `mesonctl schedule next {workflow}`"),
            });
        }
        let mut reply = BackfillStarted {
            times: period.times.iter().map(|it| it.to_rfc3339()).collect(),
            ..BackfillStarted::default()
        };
        let wish = format!(
            "{} {} {repeat:?} {force} {trigger}",
            request.from, request.to
        );
        let id = digest_of(wish.as_bytes())["sha256:".len()..][..6].to_owned();
        if self.has_backfill(workflow, &id).await? {
            reply.warnings.push(format!(
                "backfill {id} has the same days and options, and has not ended; to begin again, stop it first"
            ));
            return Ok(reply);
        }
        let days =
            if repeat.is_empty() && !force && !cluster_has(&self.node, ClusterVersion::DAYS).await?
            {
                reply.warnings.push(
                "the count includes the days that have a run, because an upgrade is not finished"
                    .to_owned(),
            );
                period
                    .times
                    .iter()
                    .map(|it| Day::new(*it, Vec::new()))
                    .collect()
            } else {
                require(&self.node, ClusterVersion::DAYS).await?;
                let finds_stale = repeat.contains(&Repeat::Stale) && !repeat.contains(&Repeat::All);
                let found = self.calendar(&period, finds_stale).await?;
                let unchecked = found
                    .days
                    .iter()
                    .filter(|it| it.state == DayState::Succeeded);
                let unchecked = unchecked.filter_map(|it| {
                    Some(format!(
                        "{}: {}",
                        period.text(it.time),
                        found.notes.get(&it.time)?
                    ))
                });
                reply.warnings.extend(unchecked.take(WARNINGS));
                if found.workflow.paused.is_some() {
                    reply.warnings.push(format!(
                        "no run starts before `mesonctl schedule resume {workflow}`"
                    ));
                }
                found.days
            };
        let mut turns = Vec::new();
        for day in days {
            if day.is_wanted(repeat) {
                reply.starts.push(period.text(day.time));
                turns.push(day.next_turn());
            } else {
                *reply.skips.entry(day.state).or_default() += 1;
            }
        }
        if turns.is_empty() || request.dry_run {
            return Ok(reply);
        }
        reply.id = Some(id.clone());
        let options = Options {
            force: *force,
            trigger: *trigger,
        };
        let change = WorkflowChange::Backfill {
            from: period.limits.0,
            to: period.limits.1,
            max_parallel: request.max_parallel,
            order: Some(Order { id, options, turns }),
        };
        self.change_workflow(workflow, by, change).await?;
        Ok(reply)
    }

    /// Stops the backfill with this id, or else all of a workflow. Runs that were started continue.
    ///
    /// # Errors
    /// The workflow or the backfill does not exist, or the shard is unavailable.
    #[boxed]
    pub async fn stop_backfills(
        &self,
        workflow: &str,
        by: &str,
        id: Option<&str>,
    ) -> Result<(), EngineError> {
        let change = match id {
            None => WorkflowChange::StopBackfills,
            Some(id) if self.has_backfill(workflow, id).await? => {
                WorkflowChange::StopBackfill(id.to_owned())
            }
            Some(id) => {
                return Err(EngineError::BadInput {
                    action: "stop the backfill",
                    reason: format!("workflow {workflow} has no backfill {id:?}, or it has ended"),
                    remedy: format!("`mesonctl workflow show {workflow}` lists the ids"),
                });
            }
        };
        self.change_workflow(workflow, by, change).await
    }

    async fn has_backfill(&self, workflow: &str, id: &str) -> Result<bool, EngineError> {
        let active = self.workflow(workflow).await?.backfills;
        Ok(active.iter().any(|it| it.id == id))
    }

    /// With `ends_now`, a period may reach into the future, and then ends now. Otherwise only the present day may.
    async fn period(
        &self,
        workflow: &str,
        from: Option<&str>,
        to: Option<&str>,
        ends_now: bool,
    ) -> Result<Period, EngineError> {
        let definition = self.version(workflow, None).await?.definition;
        let (timetable, now) = (
            timetable_of(workflow, &definition.automation)?,
            self.node.now(),
        );
        let span = |text: &str| {
            timetable.span(text).map_err(|error| EngineError::BadInput {
                action: "select the days",
                reason: error.to_string(),
                remedy: String::new(),
            })
        };
        let to = match to.map(span).transpose()? {
            Some((first, last)) if first > now && !ends_now => last,
            Some((_, last)) => last.min(now),
            None => now,
        };
        let from = match from.map(span).transpose()? {
            Some((first, _)) => first,
            None => {
                let earlier = std::iter::successors(Some(to.after(Duration(1))), |it| {
                    timetable.previous(*it)
                });
                earlier.take(RECENT + 1).last().unwrap_or(to).min(to)
            }
        };
        Ok(Period {
            times: match ends_now && from > now {
                true => Vec::new(),
                false => times_in(&timetable, (from, to), now)?,
            },
            limits: (from, to),
            definition,
            timetable,
        })
    }

    async fn calendar(&self, period: &Period, finds_stale: bool) -> Result<Calendar, EngineError> {
        let (name, (from, to)) = (&period.definition.name, period.limits);
        let call = ReadSchedule {
            workflow: name.clone(),
            from,
            to,
        };
        // The schedule is read first. So a run that starts in between is queued or running, and not missing.
        let (workflow, skipped) = self.node.call(&ShardKey::workflow(name), call).await?;
        let (runs, missing) = days::find(&self.node, &period.definition, period.limits).await?;
        let mut days = calendar(&workflow, &period.times, runs, &skipped);
        let notes = match finds_stale {
            true => {
                self.mark_stale(&period.definition, &workflow.owner, &mut days)
                    .await?
            }
            false => Notes::new(),
        };
        Ok(Calendar {
            workflow,
            days,
            notes,
            missing,
        })
    }
}

shard_call! {
    /// Returns a workflow, and the times in a period that its schedule has skipped.
    struct ReadSchedule {
        workflow: String,
        from: Timestamp,
        to: Timestamp,
    } -> (WorkflowEntry, Vec<Skipped>);
}

on_replicas!(ReadSchedule, action: "read the schedule", bulk: true);

impl ReadCall for ReadSchedule {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Self::Reply, EngineError> {
        let Self { workflow, from, to } = self;
        let Some(mut entry) = reader.entry::<WorkflowEntry>(&workflow)?.map(|it| it.value) else {
            return Err(EngineError::WorkflowNotFound { workflow });
        };
        let (prefix, after) = (
            format!("{workflow}/"),
            entry_name(&workflow, from.before(Duration(1))),
        );
        // A run in the outbox is about to start.
        for starts in reader.entries::<Starts>(&prefix, None, backfills::MAX_BACKFILLS)? {
            entry
                .progress
                .queue
                .extend(starts.value.runs.iter().filter_map(|it| match it.occasion {
                    Occasion::Schedule { time, .. } => Some(time),
                    _ => None,
                }));
        }
        let skipped = reader.entries::<Skipped>(&prefix, Some(&after), usize::MAX)?;
        let skipped = skipped
            .into_iter()
            .map(|it| it.value)
            .filter(|it| it.first <= to);
        Ok((entry, skipped.collect()))
    }
}
