//! Records the leaders, as every node sees them.

use std::{collections::BTreeMap, time::Duration};

use meson_protocol::api::ReplicasView;
use tokio::{task::JoinSet, time::sleep};

use crate::cluster::{Directory, Http};
use crate::history::{Recorder, What};

/// Limit for a response.
const LIMIT: Duration = Duration::from_millis(1_000);

/// Records until the result is dropped. `every` should be shorter than an election, so that no leader is missed.
pub(crate) fn watch(
    http: &Http,
    directory: &Directory,
    recorder: &Recorder,
    every: Duration,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (node, url) in &directory.nodes {
        let (http, recorder, node) = (http.clone(), recorder.clone(), *node);
        let url = format!("{url}/v1/cluster/replicas");
        tasks.spawn(async move {
            let mut seen: BTreeMap<u16, (Option<u64>, u64)> = BTreeMap::new();
            loop {
                if let Some(answer) = http.get_within(&url, LIMIT).await
                    && let Some(view) = answer.json::<ReplicasView>()
                {
                    note(node, view, &mut seen, &recorder);
                }
                sleep(every).await;
            }
        });
    }
    tasks
}

fn note(
    seen_by: u64,
    view: ReplicasView,
    seen: &mut BTreeMap<u16, (Option<u64>, u64)>,
    recorder: &Recorder,
) {
    for shard in view.shards {
        let now = (shard.leader, shard.term);
        if seen.insert(shard.shard, now) != Some(now) {
            recorder.note(What::Leader {
                seen_by,
                shard: shard.shard,
                leader: shard.leader,
                term: shard.term,
                commit: shard.commit_index,
            });
        }
    }
}
