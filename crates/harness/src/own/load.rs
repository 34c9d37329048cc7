//! Keeps one run of each of the user's workflows active during the faults of a scenario, and compares each with the rehearsals.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::causes::Circumstances;
use super::examination::Examined;
use super::session::{Ending, READABLE_WITHIN, Session};
use super::{doubts, judge};
use crate::history::What;
use crate::history::verdicts::{RunEnd, WorkflowVerdict};
use crate::waiting::repeat;

const PAUSE: Duration = Duration::from_secs(1);
/// After the last fault, a run has this time in addition to its limit.
const RECOVERY: Duration = Duration::from_secs(180);
const FAULTS: &str = "the faults of the scenario";

/// The running load.
pub(crate) struct OwnRuns {
    stop: watch::Sender<bool>,
    task: JoinSet<Result<Vec<WorkflowVerdict>>>,
}

impl OwnRuns {
    pub(crate) fn start(session: Session, examined: Vec<Examined>) -> Self {
        let (stop, mut task) = (watch::Sender::new(false), JoinSet::new());
        let (stopped, runtime) = (stop.subscribe(), tokio::runtime::Handle::current());
        // The futures cannot be sent to another thread.
        task.spawn_blocking(move || {
            let all = try_join_all(
                examined
                    .into_iter()
                    .map(|it| keep_active(&session, it, &stopped)),
            );
            let mut dropped = stopped.clone();
            runtime.block_on(async {
                tokio::select! {
                    verdicts = all => verdicts,
                    _ = dropped.wait_for(|_| false) => Ok(Vec::new()),
                }
            })
        });
        Self { stop, task }
    }

    /// Waits for the active runs.
    pub(crate) async fn stop(mut self) -> Result<Vec<WorkflowVerdict>> {
        self.stop.send_replace(true);
        self.task
            .join_next()
            .await
            .transpose()?
            .unwrap_or_else(|| Ok(Vec::new()))
    }
}

async fn keep_active(
    session: &Session,
    examined: Examined,
    stopped: &watch::Receiver<bool>,
) -> Result<WorkflowVerdict> {
    let Examined {
        subject,
        reference,
        mut verdict,
    } = examined;
    let mut ends = Vec::new();
    while !*stopped.borrow() {
        // The cluster may refuse it during a fault.
        if let Ok(run) = session.submit(&subject).await {
            // A run may wait for as long as a fault lasts.
            let limit = async {
                let _ = stopped.clone().wait_for(|it| *it).await;
                sleep(session.own.limit + RECOVERY).await;
                Ok(())
            };
            let ending = Box::pin(session.follow(&run, limit)).await?;
            ends.push(ending.kind());
            match &ending {
                Ending::Succeeded(results) => {
                    let deadline = Instant::now() + READABLE_WITHIN;
                    let compared =
                        repeat(deadline, async || reference.compare(session, results).await);
                    let comparisons = Box::pin(compared).await?;
                    reference.plot(&mut verdict, FAULTS, results, &comparisons);
                    if let Some(mistake) = judge::difference(&run, &comparisons, |_| {
                        (FAULTS.to_owned(), Circumstances::default())
                    }) {
                        verdict.blame(mistake);
                    }
                    for (place, comparison) in &comparisons {
                        let doubts =
                            doubts::of_results(&place.step, &[comparison], false, &session.own);
                        doubts.into_iter().for_each(|it| verdict.doubt(it));
                    }
                    if !verdict.has_failed_check()
                        && let Some(problem) = session.check(&run).await?
                    {
                        verdict.blame(judge::failed_check(&run, FAULTS, &problem));
                    }
                }
                // A run that was cancelled now may have waited for Meson. The first promise reports it.
                Ending::Hung { .. } => {}
                Ending::Failed { .. } => {
                    if let Some(mistake) =
                        reference.failure(session, &mut verdict, (&run, &ending), FAULTS)
                    {
                        verdict.blame(mistake);
                    }
                }
            }
        }
        sleep(PAUSE).await;
    }
    let count = |end| ends.iter().filter(|it| **it == end).count();
    let text = format!(
        "runs of {} during the faults: {} compared with the rehearsals, {} failed, {} hung",
        subject.name,
        count(RunEnd::Succeeded),
        count(RunEnd::Failed),
        count(RunEnd::Hung)
    );
    session.recorder.note(What::Measured { text });
    Ok(verdict)
}
