//! Runs the lasting tasks of a coordinator, its jobs, as children of a supervisor.
//!
//! ```text
//!   supervisor of jobs ──► keeper of a job ──► its own supervisor ──► incarnation ──► tokio task
//! ```
//!
//! So restarts count for each job. At the limit, the keeper crashes. The next keeper rests, or fails the node.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join};
use meson_actors::{BoxError, ChildSpec, Intensity, Scope, Spawner, Supervisor, SupervisorOptions};
use meson_protocol::api::{JobState, JobView};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::metrics::Metrics;

const LIMIT: Intensity = Intensity {
    restarts: 5,
    window: Duration::from_secs(600),
};
/// Time before a restart.
const PAUSE: Duration = Duration::from_secs(1);
/// The same after [`LIMIT`].
const REST: Duration = Duration::from_secs(60);

/// What follows when a job crashes too often.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtLimit {
    /// For jobs that read the data of users, which would crash them on each coordinator in turn.
    Rest,
    /// For jobs without which the node is not safe.
    FailNode,
}

/// Starts jobs. They run until they return, or the engine shuts down. Cheap to clone.
#[derive(Clone)]
pub struct Jobs {
    /// `None` if the engine has no threads.
    supervisor: Option<Supervisor>,
    board: Arc<Board>,
}

/// What jobs report. It must not refer to their work, which keeps the database open.
struct Board {
    views: watch::Sender<Vec<JobView>>,
    failure: watch::Sender<Option<Arc<str>>>,
    crash: Notify,
    metrics: Metrics,
}

impl Board {
    fn fail(&self, reason: String) {
        tracing::error!(reason, "the node has failed");
        self.failure.send_modify(|first| {
            first.get_or_insert(reason.into());
        });
    }
}

impl Jobs {
    pub(crate) fn new(spawner: Option<&Arc<dyn Spawner>>, metrics: Metrics) -> Self {
        let restarts = usize::MAX;
        let options = SupervisorOptions::new("jobs").intensity(Intensity { restarts, ..LIMIT });
        Self {
            supervisor: spawner.map(|it| Supervisor::start_on(&**it, options)),
            board: Arc::new(Board {
                views: watch::Sender::default(),
                failure: watch::Sender::default(),
                crash: Notify::new(),
                metrics,
            }),
        }
    }

    /// Runs `work` on the current runtime. Each incarnation gets a clone of `input`.
    ///
    /// The name appears in `/health`. There, released clients take "shard", "stalled" and "object store" for a problem.
    pub fn start<I, F>(&self, name: &str, at_limit: AtLimit, input: I, work: fn(I) -> F)
    where
        I: Clone + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let mut index = 0;
        self.board.views.send_modify(|views| {
            index = views.len();
            views.push(JobView {
                name: name.to_owned(),
                state: JobState::Running,
                restarts: 0,
            });
        });
        let job = Arc::new(Job {
            name: name.to_owned(),
            index,
            at_limit,
            work: Box::new(move || Box::pin(work(input.clone()))),
            runtime: Handle::current(),
            board: Arc::clone(&self.board),
        });
        let keeper = ChildSpec::new(index.to_string(), move |it| Arc::clone(&job).keep(it));
        if let Some(Err(error)) = self.supervisor.as_ref().map(|it| it.start_child(keeper)) {
            self.fail(format!("cannot {name}: {error}"));
        }
    }

    /// Reports that a part of the node cannot be restarted. The process should exit. The first reason is kept.
    pub fn fail(&self, reason: String) {
        self.board.fail(reason);
    }

    pub(crate) fn failures(&self) -> watch::Receiver<Option<Arc<str>>> {
        self.board.failure.subscribe()
    }

    pub(crate) fn views(&self) -> Vec<JobView> {
        self.board.views.borrow().clone()
    }

    /// For tests: makes the task of each job panic, even if its work is finished.
    #[doc(hidden)]
    pub fn crash_all(&self) {
        self.board.crash.notify_waiters();
    }

    pub(crate) async fn shutdown(&self) {
        if let Some(supervisor) = &self.supervisor {
            supervisor.shutdown().await;
        }
    }
}

struct Job {
    name: String,
    /// Its place in [`Board::views`].
    index: usize,
    at_limit: AtLimit,
    work: Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>,
    runtime: Handle,
    board: Arc<Board>,
}

/// Jobs receive no messages, so their factories do all the work.
struct Idle;

impl actix::Actor for Idle {
    type Context = actix::Context<Self>;
}

impl Job {
    fn enter(&self, state: JobState) {
        self.board.views.send_modify(|views| {
            let view = &mut views[self.index];
            view.restarts += u32::from(state == JobState::Running && view.state != state);
            view.state = state;
        });
    }

    async fn keep(self: Arc<Self>, scope: Scope) -> Result<Idle, BoxError> {
        let name = self.name.clone();
        if scope.incarnation() > 1 {
            self.board.metrics.jobs_failed.inc();
            self.enter(JobState::Failed);
            if self.at_limit == AtLimit::FailNode {
                self.board
                    .fail(format!("the job {name:?} crashed too often"));
                return Ok(Idle);
            }
            sleep(REST).await;
            self.board.metrics.jobs_failed.dec();
        }
        let own = scope.supervisor(SupervisorOptions::new("job").intensity(LIMIT));
        own.start_child(ChildSpec::new(name, move |it| Arc::clone(&self).run(it)))?;
        Ok(Idle)
    }

    async fn run(self: Arc<Self>, scope: Scope) -> Result<Idle, BoxError> {
        if scope.incarnation() > 1 {
            sleep(PAUSE).await;
        }
        // The set aborts the task when the incarnation ends.
        let mut task = JoinSet::new();
        task.spawn_on(Arc::clone(&self).task(), &self.runtime);
        if let Some(Err(error)) = task.join_next().await
            && let Ok(panic) = error.try_into_panic()
        {
            let label = [("name", self.name.clone())];
            self.board.metrics.job_crashes.get_or_create(&label).inc();
            self.enter(JobState::Restarting);
            std::panic::resume_unwind(panic);
        }
        Ok(Idle)
    }

    async fn task(self: Arc<Self>) {
        let crash = async {
            self.board.crash.notified().await;
            meson_actors::crash("a test asked for it");
        };
        let work = async {
            self.enter(JobState::Running);
            (self.work)().await;
            self.enter(JobState::Finished);
        };
        let ((), ()) = join(crash, work).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix::test]
    async fn job_that_keeps_crashing_rests_alone_and_starts_again() {
        tokio::time::pause();
        let spawner: Arc<dyn Spawner> = Arc::new(meson_actors::LocalSpawner);
        let (jobs, held) = (Jobs::new(Some(&spawner), Metrics::new()), Arc::new(()));
        let cured = tokio::time::Instant::now() + REST;
        jobs.start("poisoned", AtLimit::Rest, cured, |cured| async move {
            assert!(tokio::time::Instant::now() > cured);
        });
        jobs.start(
            "sound",
            AtLimit::FailNode,
            held.clone(),
            |held| async move {
                std::future::pending::<()>().await;
                drop(held);
            },
        );
        for (poisoned, failed) in [((JobState::Failed, 5), 1), ((JobState::Finished, 6), 0)] {
            sleep(REST).await;
            let states = Vec::from_iter(jobs.views().iter().map(|it| (it.state, it.restarts)));
            assert_eq!(states, [poisoned, (JobState::Running, 0)]);
            assert_eq!(jobs.board.metrics.jobs_failed.get(), failed);
        }
        assert_eq!(*jobs.failures().borrow(), None);
        jobs.shutdown().await;
        sleep(PAUSE).await;
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
