//! Tells an outage of a shared folder or a bucket from a node that alone gets no answer.

use std::pin::pin;
use std::time::Duration;

use meson_artifacts::Sight;
use tokio::time::{Instant, timeout};

use super::LOOK_EVERY;
use crate::cluster::{monitor, other_nodes};
use crate::routing::Node;

/// After this time, a request is given up. One for a folder may keep its thread for ever.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// A folder that needs longer counts as silent.
const FOLDER_WITHIN: Duration = Duration::from_secs(2);

/// Follows the answers of one place, and reports when there are none.
pub(super) struct Silence<'a> {
    node: &'a Node,
    /// The name under which the nodes report the place.
    section: String,
    report: Box<dyn Fn(Sight) + Send + Sync + 'a>,
    patience: Duration,
    /// The longest time between two looks of a node.
    interval: Duration,
    since: Option<Instant>,
}

impl<'a> Silence<'a> {
    /// `bucket_interval` is `None` for a folder.
    pub(super) fn new(
        node: &'a Node,
        section: String,
        bucket_interval: Option<Duration>,
        report: impl Fn(Sight) + Send + Sync + 'a,
    ) -> Self {
        Self {
            node,
            section,
            report: Box::new(report),
            patience: bucket_interval.map_or(FOLDER_WITHIN, |_| ANSWER_WITHIN),
            interval: bucket_interval.unwrap_or(LOOK_EVERY),
            since: None,
        }
    }

    /// Returns the answer to a request, or the problem of the place.
    pub(super) async fn ask<T, E: ToString>(
        &mut self,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, String> {
        let (mut request, began) = (pin!(request), Instant::now());
        loop {
            let answer = timeout(self.patience, &mut request).await;
            let problem = match answer.map(|it| it.map_err(|error| error.to_string())) {
                Ok(Ok(answer)) => {
                    self.since = None;
                    return Ok(answer);
                }
                Ok(Err(problem)) => Some(problem),
                Err(_) => (began.elapsed() >= ANSWER_WITHIN)
                    .then(|| format!("no answer within {} s", ANSWER_WITHIN.as_secs())),
            };
            self.note().await;
            if let Some(problem) = problem {
                return Err(problem);
            }
        }
    }

    /// This node lacks the place if another one still uses it, after the time in which that one would have noticed an outage.
    async fn note(&mut self) {
        let since = *self.since.get_or_insert_with(Instant::now);
        let mut sight = Sight::Silent;
        if since.elapsed() > self.interval + self.patience {
            let others = sights_of_others(self.node, &self.section).await;
            if others.iter().any(|it| matches!(it, Sight::Uses(_))) {
                sight = Sight::Lacks;
            }
        }
        (self.report)(sight);
    }
}

/// Asks the other members. Leaves out those whose configuration lacks the place.
pub(super) async fn sights_of_others(node: &Node, section: &str) -> Vec<Sight> {
    let others = other_nodes(node);
    let mut states = monitor::states_of(node, others.clone()).await;
    let sight = |other| {
        let Some(state) = states.remove(&other) else {
            return Some(Sight::Unknown);
        };
        state.sights?.remove(section)
    };
    others.into_iter().filter_map(sight).collect()
}
