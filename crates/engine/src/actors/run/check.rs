//! Runs a [`check`] on an agent. A step actor carries it out, and reports to no run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meson_actors::Supervisor;
use meson_core::definition::SBATCH;
use meson_core::expression::{Expression, Piece, ResolvedText};
use meson_core::ids::{Instance, NodeId};
use meson_core::residency::Residency;
use meson_core::run::judge::{Sight, Site};
use meson_core::run::limits::INFRASTRUCTURE_RETRIES;
use meson_core::run::{FailureClass, Input, LaunchSpec, Outcome};
use meson_core::units::{self, Timestamp};
use meson_protocol::check;
use meson_protocol::task::TaskPayload;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::actors::ActorLeader;
use crate::actors::messages::{
    AttemptDetails, DescribeAttempt, Lineage, ParentRun, Reply, ReportError,
};
use crate::actors::step::{self, KillStep, StepSeed};
use crate::foundation::lock;

/// A short limit lets Slurm start the job between longer ones.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Starts the checks of one run.
pub(super) struct Checker {
    pub(super) leader: ActorLeader,
    pub(super) run: meson_core::ids::RunId,
    pub(super) residency: Residency,
    /// The supervisor of the run's attempts.
    pub(super) steps: Supervisor,
    pub(super) started: std::cell::Cell<u32>,
}

impl Checker {
    /// Returns a sight for each path, or why there are none. A lost task is replaced, like the attempt of a step.
    pub(super) async fn check(
        &self,
        site: &Site,
        paths: &[String],
        within: Duration,
    ) -> Result<Vec<Sight>, String> {
        let node = &self.leader.node;
        if let Some(problem) = (node.missing_pool(&site.regions)).filter(|_| site.pool.is_empty()) {
            return Err(problem);
        }
        let route = node.route(&self.run, &site.pool, &site.regions);
        let (pool, end) = (route.pool(), Instant::now() + within);
        let mut retries = 0..INFRASTRUCTURE_RETRIES;
        loop {
            let problem = match self.run_task(site, paths, end).await? {
                Some(it) if is_lost(&it) && retries.next().is_some() => continue,
                Some(Outcome::Succeeded { outputs }) => match check::sights(&outputs) {
                    Some(sights) if sights.len() == paths.len() => return Ok(sights),
                    _ => format!("the executor of pool {pool} has an earlier release"),
                },
                Some(Outcome::Failed(it)) => {
                    format!("the check in pool {pool} failed: {}", it.message)
                }
                Some(Outcome::Killed) => format!("the check in pool {pool} was stopped"),
                None => format!("pool {pool} has not run the check within {within:?}"),
            };
            return Err(problem);
        }
    }

    /// Returns `None` if the task has not ended in time.
    async fn run_task(
        &self,
        site: &Site,
        paths: &[String],
        end: Instant,
    ) -> Result<Option<Outcome>, String> {
        let (node, now) = (&self.leader.node, self.leader.node.now());
        let number = self.started.replace(self.started.get().wrapping_add(1));
        let task = check::task(&self.run, now, number);
        let mut spec = TaskPayload::of(task.clone(), check::program()).spec;
        check::ask(&mut spec, paths);
        place(&mut spec, site);
        let (ended, outcome) = oneshot::channel();
        let ended = Mutex::new(Some(ended));
        let seed = StepSeed {
            entered_at: None,
            node: node.clone(),
            _load: Arc::new(node.load().count(&site.owner)),
            parent: Arc::new(Asker { spec, now, ended }),
            instance: Instance::new(NodeId(0), task.path.clone()),
            task,
            term: self.leader.term,
            limits: BTreeMap::new(),
            tasks: 1,
            claim: None,
            route: node.route(&self.run, &site.pool, &site.regions),
            residency: self.residency.clone(),
            since: None,
        };
        let child = self.steps.start_child(step::child(seed, None));
        let child = child.map_err(|_| "the run has no room for another task".to_owned())?;
        match timeout_at(end, outcome).await {
            Ok(outcome) => Ok(Some(outcome.unwrap_or(Outcome::Killed))),
            Err(_) => {
                // If the actor is gone, the broker kills the task.
                let _ = child.try_send(KillStep);
                Ok(None)
            }
        }
    }
}

fn is_lost(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Succeeded { .. } => false,
        Outcome::Failed(it) => it.class == FailureClass::Infrastructure && it.retryable,
        Outcome::Killed => true,
    }
}

fn place(spec: &mut LaunchSpec, site: &Site) {
    spec.owner = site.owner.clone();
    spec.pool.clone_from(&site.pool);
    spec.region = site.regions.first().cloned().unwrap_or_default();
    spec.require = site.require.clone().map(Expression);
    spec.timeout = Some(units::Duration::from_secs(TIMEOUT.as_secs()));
    if let Some(options) = &site.sbatch {
        let options = ResolvedText(vec![Piece::Text(options.clone())]);
        spec.env.insert(SBATCH.to_owned(), options);
    }
}

/// Takes the place of a run for the actor of a check. Nothing needs a commit, because a check may run twice.
struct Asker {
    spec: LaunchSpec,
    now: Timestamp,
    ended: Mutex<Option<oneshot::Sender<Outcome>>>,
}

impl ParentRun for Asker {
    fn report(&self, input: Input) -> Reply<Result<(), ReportError>> {
        let mut ended = lock(&self.ended);
        if let Input::Ended { outcome, .. } = input
            && let Some(ended) = ended.take()
        {
            // The run may have stopped waiting.
            let _ = ended.send(outcome);
        }
        Box::pin(async { Ok(Ok(())) })
    }

    fn describe(&self, _: DescribeAttempt) -> Reply<Option<AttemptDetails>> {
        let ended = lock(&self.ended);
        let details = AttemptDetails {
            place: None,
            spec: Ok(Box::new(self.spec.clone())),
            entered_at: self.now,
            time: meson_core::run_time::RunTime::of(self.now, None),
            bundle: None,
            is_forced: false,
            lineage: Lineage {
                depth: None,
                retries: 0,
                continues_since: None,
                is_running: false,
            },
            force: false,
            from: None,
            shares_code: false,
            code: BTreeMap::new(),
            date_of_children: None,
            follows_pause: false,
            backlog: None,
            kill: ended.as_ref().is_none_or(oneshot::Sender::is_closed),
        };
        Box::pin(async { Ok(Some(details)) })
    }
}
