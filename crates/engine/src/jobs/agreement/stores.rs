//! Looks at each store again and again, and carries out the [verdict](crate::cluster::identity).

use std::collections::BTreeMap;
use std::time::Duration;

use meson_artifacts::{Gate, Store, StoreId};
use meson_consensus::NodeId;
use meson_protocol::api::KnownStore;
use tokio::time::sleep;

use super::LOOK_EVERY;
use super::silence::{Silence, sights_of_others};
use crate::cluster::bootstrap::new_incarnation;
use crate::cluster::identity::{Findings, Step, Verdict};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::machine::{Change, Entry, Reader};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// The interval for a bucket that works. Each request may cost money.
const LOOK_AT_BUCKET: Duration = Duration::from_secs(10);
/// The interval while requests wait for the verdict.
const LOOK_WHILE_UNDECIDED: Duration = Duration::from_millis(100);
const ID_DIGITS: usize = 16;

/// The name of an entry is the section of its store.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
struct StoreEntry(KnownStore);

impl Entry for StoreEntry {
    const TABLE: &'static str = "store/";
}

/// Returns a new id for a store that takes the place of `known`.
#[must_use]
pub fn new_store_id(known: Option<&KnownStore>) -> StoreId {
    StoreId {
        id: new_incarnation()[..ID_DIGITS].to_owned(),
        replaces: known.map(|it| it.id.clone()),
    }
}

/// Returns the stores in the replica of this node, by section.
pub(crate) async fn known(node: &Node) -> Result<BTreeMap<String, KnownStore>, EngineError> {
    let Some(shard) = node.shard_at(&ShardKey::cluster()) else {
        return Ok(BTreeMap::new());
    };
    let all = Reader::local(&shard)
        .await?
        .entries::<StoreEntry>("", None, usize::MAX)?;
    Ok(all.into_iter().map(|it| (it.name, it.value.0)).collect())
}

pub(super) fn start(jobs: &Jobs, node: &Node) {
    for store in node
        .stores()
        .iter()
        .filter(|_| node.options().marked_stores.is_some())
    {
        store.set_gate(Gate::Undecided);
        let name = format!("identify the {}", store.name());
        jobs.start(
            &name,
            AtLimit::FailNode,
            (node.clone(), store.clone()),
            watch,
        );
    }
}

async fn watch((node, store): (Node, Store)) {
    let is_bucket = !store.blobs.url().starts_with("file://");
    let interval = is_bucket.then_some(LOOK_AT_BUCKET);
    let mut silence = Silence::new(&node, store.section(), interval, |it| store.set_sight(it));
    loop {
        let known = known(&node).await;
        let looked = match &known {
            Ok(known) => Box::pin(look(&node, &store, known, &mut silence)).await,
            // The health of the node shows a replica that cannot be read.
            Err(_) => Ok(false),
        };
        let gate = store.gate().borrow().clone();
        let pause = match looked {
            Ok(true) if is_bucket => LOOK_AT_BUCKET,
            Ok(_) if gate == Gate::Undecided => LOOK_WHILE_UNDECIDED,
            Ok(_) => LOOK_EVERY,
            Err(problem) => {
                if gate == Gate::Undecided {
                    store.set_gate(Gate::Closed(problem));
                }
                LOOK_EVERY
            }
        };
        sleep(pause).await;
    }
}

/// Returns whether nothing is left to do, or the problem of the store.
async fn look(
    node: &Node,
    store: &Store,
    all: &BTreeMap<String, KnownStore>,
    silence: &mut Silence<'_>,
) -> Result<bool, String> {
    let (section, url, own) = (
        store.section(),
        store.blobs.place(),
        node.consensus().node_id(),
    );
    let known = KnownStore::find(all, &section, url);
    let mut marked = node.options().marked_stores.iter().flatten();
    let mut findings = Findings {
        url,
        known,
        id: silence.ask(Box::pin(store.blobs.id())).await?,
        had_marker: marked.any(|it| *it.0 == section && it.1 == store.blobs.url()),
        has_state: node.peer_table().version().is_some(),
        ..Findings::default()
    };
    if findings
        .id
        .as_ref()
        .zip(known)
        .is_none_or(|(found, known)| found.id != known.id)
    {
        // The others come first, so a shared store has all files that they have reported.
        findings.others = sights_of_others(node, &section).await;
        findings.has_marker = silence.ask(Box::pin(store.blobs.is_marked())).await?;
        findings.id = silence.ask(Box::pin(store.blobs.id())).await?;
    }
    let Verdict { sight, gate, next } = findings.judge();
    store.set_sight(sight);
    store.set_gate(gate);
    match next {
        None => {}
        Some(Step::CreateId) => {
            silence
                .ask(Box::pin(store.blobs.create_id(&new_store_id(known))))
                .await?
        }
        Some(Step::Record(id)) => {
            let present = all.get(&section);
            let recorded_at = present
                .filter(|it| it.id == id)
                .and_then(|it| it.urls.get(&own.to_string()));
            if recorded_at.is_some_and(|it| it == url) {
                return Ok(true);
            }
            let call = RecordStore {
                replaces: present.map(|it| it.id.clone()),
                url: url.to_owned(),
                node: own,
                section,
                id,
            };
            if let Err(error) = node.call(&ShardKey::cluster(), call).await {
                tracing::debug!(%error, "cannot record the store yet");
            }
        }
    }
    Ok(false)
}

shard_call! {
    /// Notes that a node finds a store at a URL. It does nothing if the section has got a third store meanwhile.
    struct RecordStore {
        section: String,
        id: String,
        /// The id in the replica of the node.
        replaces: Option<String>,
        node: NodeId,
        url: String,
    };
}

impl ShardCall for RecordStore {
    const ACTION: &'static str = "record the identity of a store";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let stored = leader.read().await?.entry::<StoreEntry>(&self.section)?;
        let (revision, before) = stored
            .map(|it| (it.revision, it.value.0))
            .unwrap_or_default();
        let is_other = before.id != self.id;
        if is_other && before.id != self.replaces.unwrap_or_default() {
            return Ok(());
        }
        let (mut next, members) = (before.clone(), leader.shard.members());
        next.urls
            .retain(|node, _| members.keys().any(|it| it.to_string() == *node));
        next.record(self.id, self.node.get(), &self.url);
        if next == before {
            return Ok(());
        }
        let change = Change::put(&self.section, revision, &StoreEntry(next))?;
        if leader.write(vec![change]).await? && is_other {
            tracing::info!(
                section = self.section,
                url = self.url,
                "the cluster has agreed on a store"
            );
        }
        Ok(())
    }
}
