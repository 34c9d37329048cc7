//! Follows the events of runs while they happen, as `mesonctl` and the web interface do.

use std::{collections::BTreeMap, time::Duration};

use meson_protocol::api::EventView;
use tokio::sync::watch;
use tokio::{task::JoinSet, time::sleep};

use crate::cluster::{Directory, Http};

/// The pause after each response. It is much shorter than an election.
const PAUSE: Duration = Duration::from_millis(50);

/// Clients that keep each event as they first received it.
#[derive(Default)]
pub(crate) struct Followers {
    seen: BTreeMap<String, watch::Receiver<Vec<EventView>>>,
    tasks: JoinSet<()>,
}

impl Followers {
    /// Follows a run through all nodes in turn, until `self` is dropped.
    pub(crate) fn follow(&mut self, http: &Http, directory: &Directory, run: &str) {
        let (events, seen) = watch::channel(Vec::<EventView>::new());
        self.seen.insert(run.to_owned(), seen);
        let (http, nodes, run) = (http.clone(), directory.nodes.clone(), run.to_owned());
        self.tasks.spawn(async move {
            for url in nodes.values().cycle() {
                let after = events.borrow().last().map_or(0, |event| event.seq);
                let url = format!("{url}/v1/runs/{run}/events?limit=1000&wait=1&after={after}");
                let answer = http.get(&url).await;
                if let Some(new) = answer.and_then(|it| it.json::<Vec<EventView>>()) {
                    events.send_modify(|events| events.extend(new));
                }
                sleep(PAUSE).await;
            }
        });
    }

    /// Returns the events of each run.
    pub(crate) fn seen(self) -> BTreeMap<String, Vec<EventView>> {
        let all = self.seen.into_iter();
        all.map(|(run, seen)| (run, seen.borrow().clone()))
            .collect()
    }
}
