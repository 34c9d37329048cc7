//! Explains why steps are not running, with information from the run and from its broker.

mod blocked;
mod limits;
mod step;

use futures::future::join_all;
use meson_broker::messages::{Explain, Waiting};
use meson_core::definition::Step;
use meson_core::ids::{IterPath, RunId, TaskId};
use meson_core::run::record::StepRecord;
use meson_core::run::view::PauseView;
use meson_core::run::{Plan, RunState, RunStatus, StepState};
use meson_protocol::api::{Explanation, Reason, RunExplanation, WaitingView};

use self::step::{
    PoolStatus, QueuedAttempt, StepStatus, UnfinishedSteps, pause_of, step_status, unfinished_steps,
};
use super::Engine;
use super::iterations::parse_iteration;
use crate::actors::{ActorLeader, ActorNode};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::options::DRILL;
use crate::routing::{ShardCall, shard_call};
use crate::runs::summary::STUCK;

/// Steps of a run that are explained together.
const MAX_STEPS: usize = 50;

impl Engine {
    /// Explains why a step or one of its iterations is not running. Without an iteration, selects
    /// one that waits for resources, else one that is live, else a failed one, else the first.
    ///
    /// # Errors
    /// The run, the step or the iteration does not exist, or the run's shard is unavailable.
    #[boxed]
    pub async fn explain(
        &self,
        run: &RunId,
        step: &str,
        iteration: Option<&str>,
    ) -> Result<Explanation, EngineError> {
        let call = ShowStep {
            run: run.clone(),
            step: step.to_owned(),
            iteration: parse_iteration(ShowStep::ACTION, iteration)?,
        };
        let mut status = self.node.ask(&ShardKey::run(run), call).await?;
        let pause = status.paused.take();
        let mut explanation = self.with_broker(status).await;
        if let Some(pause) = pause {
            let text = format!("; {}", explain_pause(run, &pause));
            explanation.summary.push_str(&text);
        }
        Ok(explanation)
    }

    /// Explains the steps of a run that have not ended.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    #[boxed]
    pub async fn explain_run(&self, run: &RunId) -> Result<RunExplanation, EngineError> {
        let call = ShowUnfinished {
            run: run.clone(),
            limit: MAX_STEPS,
        };
        let found = self.node.ask(&ShardKey::run(run), call).await?;
        if let Some(slot) = found.slot {
            let waits = self.explain_claims(&[slot]).await;
            let text = |(summary, holders): (String, Vec<Reason>)| {
                let holders = holders.into_iter().map(|it| it.text);
                let parts: Vec<String> = std::iter::once(summary).chain(holders).collect();
                parts.join("; ")
            };
            return Ok(RunExplanation {
                run: run.to_string(),
                state: RunState::QUEUED.to_owned(),
                summary: Some(waits.map_or_else(|| "about to start".to_owned(), text)),
                ..RunExplanation::default()
            });
        }
        let steps = found.steps.into_iter().map(|step| self.with_broker(step));
        let changes = match found.state {
            RunState::Failed => self.changes(run).await.map_or_else(
                |error| {
                    tracing::warn!(%run, %error, "cannot compare a failed run with earlier ones");
                    None
                },
                |changes| Some(Box::new(changes)),
            ),
            _ => None,
        };
        let (state, summary) = match (found.stuck, found.paused) {
            (Some(reason), _) => {
                let text = format!(
                    "the run's actor keeps crashing: {reason}; resume the run with `mesonctl retry {run}`, or end \
                     it with `mesonctl cancel {run}`"
                );
                (STUCK, Some(text))
            }
            (None, Some(pause)) => (RunStatus::PAUSED, Some(explain_pause(run, &pause))),
            (None, None) => (found.state.name(), None),
        };
        Ok(RunExplanation {
            changes,
            run: run.to_string(),
            state: state.to_owned(),
            summary,
            steps: join_all(steps).await,
            more: found.more,
        })
    }

    /// Returns an explanation if the pool is not configured.
    fn unknown_pool(&self, pool: &str) -> Option<String> {
        let factory = self.node.options().brokers.as_ref()?;
        let names = factory.pools();
        if names.iter().any(|name| name == pool) {
            return None;
        }
        Some(format!(
            "pool {pool:?} does not exist; the configured pools are {}. The step waits until the pool is \
             configured or the run is cancelled",
            names.join(", ")
        ))
    }

    /// Leaves out hidden owners and their tasks.
    async fn hide_others(&self, view: &mut WaitingView) {
        view.owner
            .others
            .retain(|other| self.shows(&other.name.as_str().into()));
        if let Some(next) = &mut view.next {
            // A holder names the owner of its step, which can differ from that of its run.
            let runs: Vec<String> = next.holders.iter().map(|it| it.run.clone()).collect();
            let hidden = self.hidden_runs(runs.into_iter()).await;
            next.holders.retain(|it| !hidden.contains(&it.run));
        }
    }

    /// Adds what the broker knows about a queued attempt.
    async fn with_broker(&self, status: StepStatus) -> Explanation {
        let mut explanation = Explanation {
            step: status.step,
            iteration: status.iteration,
            state: status.state.name().to_owned(),
            summary: status.summary,
            iterations: status.iterations,
            ..Explanation::default()
        };
        if let Some((summary, holders)) = self.explain_claims(&status.claims).await {
            explanation.summary = format!("{}{summary}", prefix(&explanation));
            explanation.reasons = holders;
            return explanation;
        }
        let Some(QueuedAttempt {
            pool,
            task,
            lost,
            asked,
        }) = status.queued
        else {
            return explanation;
        };
        if self.node.options().is_drill {
            explanation.reasons = vec![Reason::new("drill", DRILL)];
            DRILL.clone_into(&mut explanation.summary);
            return explanation;
        }
        if let Some(unknown) = self.unknown_pool(&pool) {
            explanation.reasons = vec![Reason::new("no_pool", &unknown)];
            explanation.summary = unknown;
            return explanation;
        }
        let key = self.node.pool_key(&pool);
        let call = ExplainWaiting {
            pool: pool.clone(),
            task,
        };
        match self.node.ask(&key, call).await {
            // The summary already explains the outage of the pool.
            Ok(Some(waiting)) if lost => explanation.reasons = waiting.reasons,
            _ if lost => {}
            Ok(Some(waiting))
                if waiting
                    .reasons
                    .first()
                    .is_some_and(|it| it.code == "queued") =>
            {
                explanation.summary = format!(
                    "{}queued, because {}",
                    prefix(&explanation),
                    waiting.reasons[0].text
                );
                explanation.reasons = waiting.reasons;
            }
            _ if status.state == StepState::Launching => return explanation,
            Ok(Some(mut waiting)) => {
                self.hide_others(&mut waiting.view).await;
                describe_waiting(&pool, *waiting, &mut explanation);
            }
            Ok(None) if self.node.brokers().current(&pool).is_none() => {
                explanation.summary = format!("pool {pool} has no broker at the moment");
                explanation.reasons = vec![Reason::new("no_broker", &explanation.summary)];
            }
            Ok(None) if status.state == StepState::Requested => {
                explanation.summary = "the broker has just found resources for it".to_owned();
            }
            Ok(None) => {}
            Err(error) => {
                explanation.summary = format!(
                    "{}; the broker of pool {pool} is unavailable: {error}",
                    explanation.summary
                );
                explanation.reasons = vec![Reason::new("pool_unreachable", error.to_string())];
            }
        }
        if let Some(asked) = asked {
            explanation.summary.push_str(&format!("; {asked}"));
        }
        explanation
    }
}

fn explain_pause(run: &RunId, pause: &PauseView) -> String {
    format!("the run is {pause}; continue with `mesonctl resume {run}`")
}

/// Returns the explained iteration, for the begin of a summary.
fn prefix(explanation: &Explanation) -> String {
    match &explanation.iteration {
        Some(iteration) if !iteration.is_empty() => format!("iteration {iteration}: "),
        _ => String::new(),
    }
}

/// Describes a request in the queue of a broker.
fn describe_waiting(pool: &str, waiting: Waiting, explanation: &mut Explanation) {
    let prefix = prefix(explanation);
    let position = match waiting.position {
        0 => "next in the queue".to_owned(),
        1 => "1 request is ahead of it in the queue".to_owned(),
        n => format!("{n} requests are ahead of it in the queue"),
    };
    let reason = match waiting.reasons.first() {
        Some(reason) => format!(": {}", reason.text),
        None if waiting.position == 0 => ", waiting for an offer".to_owned(),
        None => String::new(),
    };
    explanation.summary = match unsuitable_agents(&waiting) {
        Some(text) => format!("{prefix}{text}"),
        None => format!("{prefix}{position}{reason}"),
    };
    if let Some(next) = &waiting.view.next {
        explanation
            .summary
            .push_str(&format!("; it {} on {}", next.text, next.host));
        if let Some(about) = &next.about {
            explanation
                .summary
                .push_str(&format!(", until about {about}"));
        }
    }
    explanation.reasons = waiting.reasons;
    explanation.would_fit = waiting.would_fit;
    let mut view = waiting.view;
    view.pool = pool.to_owned();
    explanation.waiting = Some(view);
}

/// Explains why no agent can run a request, even if all of it were free. `None`: an agent can, or the
/// most important reason is another one.
fn unsuitable_agents(waiting: &Waiting) -> Option<String> {
    // The reason `gang` only counts the tasks that have room now.
    let mut reasons = waiting.reasons.iter().filter(|it| it.code != "gang");
    let first = reasons.next()?;
    if !waiting.fits_no_agent || first.agents == 0 {
        return None;
    }
    let is_too_small = |reason: &Reason| reason.code.ends_with("_total");
    let problem = if is_too_small(first) && reasons.all(is_too_small) {
        "no agent is large enough"
    } else {
        "no agent is suitable"
    };
    Some(format!("{problem}: {}", first.text))
}

shard_call! {
    /// Reads the state of a step, with an explanation.
    pub(super) struct ShowStep as Step {
        run: RunId,
        step: String,
        iteration: Option<IterPath>,
    } -> StepStatus;
}

impl ShardCall<ActorLeader> for ShowStep {
    const ACTION: &'static str = "explain the step";

    async fn serve(self, leader: ActorLeader) -> Result<StepStatus, EngineError> {
        let (node, run) = (&leader.node, &self.run);
        let reader = leader.read().await?;
        let header = reader.existing_header(run)?;
        let plan = reader.plan(&header, node.definitions())?;
        let unknown = || EngineError::unknown_step(run, &self.step, plan.definition());
        let step = plan.step_named(&self.step).ok_or_else(unknown)?;
        let (records, pool_of) = (reader.records(run), pool_of(node, run, &plan));
        let status = step_status(&plan, &records, &header, step, self.iteration, &pool_of)?;
        let waits = status.state < StepState::Launching;
        Ok(StepStatus {
            paused: pause_of(&records).filter(|_| waits),
            ..status
        })
    }
}

shard_call! {
    /// Reads the steps of a run that have not ended, with explanations.
    pub(super) struct ShowUnfinished as Unfinished {
        run: RunId,
        limit: usize,
    } -> UnfinishedSteps;
}

impl ShardCall<ActorLeader> for ShowUnfinished {
    const ACTION: &'static str = "explain the run";

    async fn serve(self, leader: ActorLeader) -> Result<UnfinishedSteps, EngineError> {
        let (node, run) = (&leader.node, &self.run);
        let reader = leader.read().await?;
        if let Some(stuck) = reader.stuck(run)? {
            return Ok(UnfinishedSteps {
                state: RunState::Running,
                stuck: Some(stuck.reason),
                paused: None,
                steps: Vec::new(),
                more: 0,
                slot: None,
            });
        }
        let header = reader.existing_header(run)?;
        let plan = reader.plan(&header, node.definitions())?;
        let (records, pool_of) = (reader.records(run), pool_of(node, run, &plan));
        unfinished_steps(&plan, &records, &header, self.limit, &pool_of)
    }
}

/// Returns a function that finds the pool of an attempt.
fn pool_of(
    node: &ActorNode,
    run: &RunId,
    plan: &Plan,
) -> impl Fn(&Step, &IterPath, &StepRecord) -> PoolStatus {
    move |step: &Step, path: &IterPath, record: &StepRecord| {
        let task = TaskId::of_attempt(run, &step.name, path, record.attempt);
        let mut route = node.route(run, &step.pool, plan.regions_of(step));
        let place = record.place.as_deref();
        route.set_pool(place.map_or("", |place| place.pool.as_str()));
        let launched = place.is_some_and(|place| !place.agent.is_empty());
        let outages = node.brokers().outages(&route, launched);
        PoolStatus {
            outage: route.explain(&outages, node.timing().pool_failover, launched),
            name: route.pool().to_owned(),
            progress: node.progress().get(&task).unwrap_or_default().message,
        }
    }
}

shard_call! {
    /// Asks the broker of a pool why an attempt waits. The reply is `None` if the attempt is not in its
    /// queue.
    pub(super) struct ExplainWaiting as Waiting {
        pool: String,
        task: TaskId,
    } -> Option<Box<Waiting>>;
}

impl ShardCall<ActorLeader> for ExplainWaiting {
    const ACTION: &'static str = "ask the broker why an attempt waits";

    async fn serve(self, leader: ActorLeader) -> Result<Option<Box<Waiting>>, EngineError> {
        let Some(broker) = leader.node.brokers().current(&self.pool) else {
            return Ok(None);
        };
        let waiting = broker.explain.send(Explain { task: self.task }).await;
        Ok(waiting.ok().flatten().map(Box::new))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_that_fits_no_agent_is_not_next_in_the_queue() {
        let reason = |code: &str, agents| Reason {
            code: code.to_owned(),
            text: format!("{code} is the reason"),
            agents,
        };
        let summary = |fits_no_agent, reasons: &[Reason]| {
            let waiting = Waiting {
                fits_no_agent,
                reasons: reasons.to_vec(),
                ..Waiting::default()
            };
            let mut explanation = Explanation::default();
            describe_waiting("default", waiting, &mut explanation);
            explanation.summary
        };
        let (mem, place) = (reason("mem_total", 2), reason("where", 1));
        for (fits_no_agent, reasons, expected) in [
            (
                true,
                vec![mem.clone()],
                "no agent is large enough: mem_total is the reason",
            ),
            (
                true,
                vec![reason("gang", 0), mem.clone(), place],
                "no agent is suitable: mem_total is the reason",
            ),
            (
                true,
                vec![reason("quota", 0), mem.clone()],
                "next in the queue: quota is the reason",
            ),
            (
                false,
                vec![mem],
                "next in the queue: mem_total is the reason",
            ),
        ] {
            assert_eq!(summary(fits_no_agent, &reasons), expected);
        }
    }
}
