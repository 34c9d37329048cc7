//! Writes, shows and deletes the [`records`] of versions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use meson_artifacts::Stores;
use meson_core::alias::{Named, artifact_of};
use meson_core::definition::{Builtin, StepKind};
use meson_core::expression::typed;
use meson_core::ids::{RunId, TaskId};
use meson_core::owner::Owner;
use meson_core::text::without_middle;
use meson_core::version::ClusterVersion;
use meson_protocol::api::{
    ArtifactView, RecordedApproval, RecordedData, VersionFacts, VersionRecord,
};
use serde_json::Value;

use super::{Coverage, Engine};
use crate::catalog::aliases::{AliasEntry, ReadAliases, Version};
use crate::catalog::artifacts::{FindArtifact, ListArtifacts};
use crate::catalog::records::{self, Order, PutRecord, RecordEntry, Subject};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::supervision::AtLimit;
use crate::machine::{ArtifactEntry, Change, digests_in};
use crate::routing::Leader;
use crate::routing::version::cluster_has;
use crate::runs::family::{Family, Member};

/// How often the leader completes and deletes records. It also leaves a new record alone for this long.
const TIDY_EVERY: Duration = Duration::from_secs(3_600);
/// Pause after an error, and between two looks at the cluster version.
const TRY_AGAIN: Duration = Duration::from_secs(5);
/// A request for a version without a stored record waits this long for its scores.
const STORE_WITHIN: Duration = Duration::from_secs(5);
/// A longer value of a parameter is shortened.
const VALUE_BYTES: usize = 2 << 10;
/// Maximum number of scores, of versions of data, and of approvals in a record.
const MAX_ITEMS: usize = 1_000;
/// Versions of one run that are read from each shard.
const VERSIONS_OF_RUN: usize = 100;
/// Number of digits with which users see a digest.
const SHORT: usize = 12;

/// Returns the order for the record of a version that an alias has named. `entry` is that of the registry.
pub(super) fn order_of(
    owner: &Owner,
    name: &str,
    version: &Version,
    entry: Option<&ArtifactEntry>,
) -> Order {
    let subject = Subject::new(owner, name, &version.named());
    let entry = entry.filter(|it| it.blob.digest == version.blob.digest);
    let (run, task, made_at) = match (version.by.parse::<TaskId>(), entry) {
        (Ok(step), _) => (step.run, version.by.clone(), version.at),
        (Err(_), Some(entry)) => (entry.run.clone(), entry.task.to_string(), entry.created_at),
        (Err(_), None) => (version.run.clone(), String::new(), version.at),
    };
    Order {
        subject,
        run,
        task,
        made_at,
    }
}

impl Engine {
    pub(super) fn with_records(self) -> Self {
        // The jobs must not keep the actors alive.
        let own = Self {
            supervisors: std::sync::Arc::default(),
            ..self.clone()
        };
        self.jobs.start(
            "record versions",
            AtLimit::Rest,
            own.clone(),
            Self::take_orders,
        );
        self.jobs.start(
            "tidy the records of versions",
            AtLimit::Rest,
            own,
            Self::tidy_while_leading,
        );
        self
    }

    /// Returns what has made a version.
    ///
    /// # Errors
    /// A shard is unavailable.
    #[boxed]
    pub async fn version_facts(
        &self,
        artifact: &ArtifactView,
    ) -> Result<VersionFacts, EngineError> {
        let ArtifactView {
            owner,
            name,
            id,
            digest,
            ..
        } = artifact;
        let version = Named {
            id: id.clone(),
            digest: digest.clone(),
        };
        let aliases = self
            .aliases_of(&format!("{}/{name}@", owner.key()))
            .await?
            .into_iter();
        let aliases =
            aliases.filter(|it| it.history.first().is_some_and(|it| it.named() == version));
        let mut facts = VersionFacts {
            aliases: aliases.map(|it| it.alias).collect(),
            ..VersionFacts::default()
        };
        if !cluster_has(&self.node, ClusterVersion::DAYS).await? {
            return Ok(facts);
        }
        let subject = Subject::new(owner, name, &version);
        let mut entry = records::find(&self.node, &subject).await?;
        facts.is_kept = entry.is_some();
        if entry.is_none() {
            let made_at = artifact.created_at.parse().unwrap_or_default();
            let (run, task) = (artifact.run.clone(), artifact.task.clone());
            let order = Order {
                subject,
                run,
                task,
                made_at,
            };
            entry = self.describe_now(order).await?;
        }
        facts.record = entry.map(|it| it.record);
        Ok(facts)
    }

    /// Returns the version of the artifact in `alias` that a run has promoted last. One for exactly this alias comes first.
    pub(super) async fn promoted_by(
        &self,
        owner: &Owner,
        alias: &str,
        run: &RunId,
    ) -> Result<Option<Named>, EngineError> {
        if !cluster_has(&self.node, ClusterVersion::DAYS).await? {
            return Ok(None);
        }
        let (name, family) = (
            artifact_of(alias),
            Family::read(&self.node, run, None).await?,
        );
        let own = family.members.iter().filter(|it| it.header.owner == *owner);
        let promotions = own
            .flat_map(|it| &it.facts.promotions)
            .filter(|it| artifact_of(&it.alias) == name);
        if let Some(found) = promotions.max_by_key(|it| (it.alias == alias, it.at)) {
            return Ok(found.version.clone());
        }
        if !family.members.is_empty()
            && let Some(stored) = self.stored_by_promotion(owner, name, run).await?
        {
            return Ok(Some(stored));
        }
        // The run was deleted or retried. A version that a user has made of a run that still exists does not count.
        let is_gone = family.members.is_empty();
        let pick = |it: crate::machine::Stored<RecordEntry>| {
            let RecordEntry {
                subject,
                stored_at,
                record,
                ..
            } = it.value;
            (is_gone && record.run == *run).then(|| (stored_at, subject.version()))
        };
        let found = records::all(&self.node, &records::prefix(owner, name), pick).await?;
        let recorded = found.into_iter().max_by_key(|it| it.0).map(|it| it.1);
        let moves = crate::catalog::aliases::history(&self.node, owner, alias).await?;
        let moved = moves
            .iter()
            .find(|it| it.by.parse().is_ok_and(|task: TaskId| task.run == *run));
        Ok(moved.map(Version::named).or(recorded))
    }

    /// Returns the newest version that a step `promote` of a run has stored. The step may have failed afterwards.
    async fn stored_by_promotion(
        &self,
        owner: &Owner,
        name: &str,
        run: &RunId,
    ) -> Result<Option<Named>, EngineError> {
        // The ids of these versions begin with that of the run.
        let call = ListArtifacts {
            name: Some(name.to_owned()),
            after: Some((name.to_owned(), format!("{run}-"))),
            limit: VERSIONS_OF_RUN,
        };
        let (found, _) = self.call_shared_shards(&call, Coverage::Whole).await?;
        let definition = self.definition(run).await?;
        let is_stored = |it: &ArtifactEntry| {
            let kind = definition.step_named(&it.step).map(|(_, step)| &step.kind);
            it.run == *run
                && it.owner.as_ref() == Some(owner)
                && matches!(kind, Some(StepKind::Builtin(Builtin::Promote(_))))
        };
        let stored = found.into_iter().flatten().filter(is_stored);
        Ok(stored.max_by_key(|it| it.created_at).map(|it| Named {
            id: it.id,
            digest: it.blob.digest,
        }))
    }

    /// Stores the record of a version, unless it has one or its run is gone.
    #[boxed]
    pub(super) async fn record(&self, order: Order) -> Result<(), EngineError> {
        if cluster_has(&self.node, ClusterVersion::DAYS).await?
            && records::find(&self.node, &order.subject).await?.is_none()
            && let Some(entry) = self
                .describe(order, self.node.options().stores.as_ref())
                .await?
        {
            self.node
                .call(&ShardKey::cluster(), PutRecord(Box::new(entry)))
                .await?;
        }
        Ok(())
    }

    /// Reads a record that is only shown. It does not wait for a store, and then lacks the scores.
    async fn describe_now(&self, order: Order) -> Result<Option<RecordEntry>, EngineError> {
        let whole = self.describe(order.clone(), self.node.options().stores.as_ref());
        if let Ok(Ok(entry)) = tokio::time::timeout(STORE_WITHIN, whole).await {
            return Ok(entry);
        }
        let mut entry = self.describe(order, None).await?;
        if let Some(entry) = &mut entry {
            let text = "the scores: their store does not answer";
            entry.record.missing.push(text.to_owned());
        }
        Ok(entry)
    }

    /// Reads a record from its run. `None`: the run is gone, or a later one has its id.
    async fn describe(
        &self,
        order: Order,
        stores: Option<&Stores>,
    ) -> Result<Option<RecordEntry>, EngineError> {
        let Order {
            subject,
            run,
            task,
            made_at,
        } = order;
        let family = Family::read(&self.node, &run, Some(made_at)).await?;
        let is_maker =
            |it: &&Member| it.header.owner == subject.owner && it.header.created_at <= made_at;
        let Some(Member {
            header,
            is_confined,
            ..
        }) = family.members.first().filter(is_maker)
        else {
            return Ok(None);
        };
        let mut headers = family.members.iter().map(|it| &it.header);
        let tags = headers
            .clone()
            .map(|it| &it.tags)
            .find(|it| it.contains_key("git_commit"));
        let mut record = VersionRecord {
            run,
            workflow: header.workflow.clone(),
            workflow_version: headers.find_map(|it| it.version),
            time: header.time().to_string(),
            params: BTreeMap::new(),
            scores: Vec::new(),
            data: Vec::new(),
            bundle: header.bundle.clone(),
            git_commit: tags.and_then(|it| it.get("git_commit").cloned()),
            git_dirty: tags
                .and_then(|it| it.get("git_dirty"))
                .is_some_and(|it| it == "true"),
            approvals: Vec::new(),
            missing: Vec::from_iter(
                family
                    .cut
                    .iter()
                    .map(|it| format!("further iterations of step {it}: there are too many")),
            ),
        };
        for (position, member) in family.members.iter().enumerate() {
            add_facts(&mut record, member, made_at, *is_confined);
            if !is_confined && !member.is_iteration {
                self.add_scores(
                    &mut record,
                    member,
                    (position == 0).then_some(&task),
                    stores,
                )
                .await?;
            }
        }
        if *is_confined {
            record.missing.push(
                "parameters, scores and data: they must stay in the regions of the run".to_owned(),
            );
        }
        record.data = Vec::from_iter(BTreeSet::from_iter(record.data));
        if [
            record.scores.len(),
            record.data.len(),
            record.approvals.len(),
        ]
        .iter()
        .any(|it| *it > MAX_ITEMS)
        {
            record.missing.push(format!(
                "the end of each list with more than {MAX_ITEMS} items"
            ));
        }
        record.scores.truncate(MAX_ITEMS);
        record.data.truncate(MAX_ITEMS);
        record.approvals.truncate(MAX_ITEMS);
        Ok(Some(RecordEntry {
            subject,
            time: header.time().at,
            stored_at: self.node.now(),
            record,
        }))
    }

    /// Adds the parameters and the scores of a run. `task` is set for the run that has made the version.
    async fn add_scores(
        &self,
        record: &mut VersionRecord,
        member: &Member,
        task: Option<&String>,
        stores: Option<&Stores>,
    ) -> Result<(), EngineError> {
        let Member { header, redone, .. } = member;
        let of = task.and_then(|it| it.parse().ok());
        let found = self.scores(stores, &header.id, of).await?;
        let prefix = task.map_or_else(|| format!("{}.", header.workflow), |_| String::new());
        for (name, value) in found.settings {
            let value = described(&value);
            if record.params.get(&name) != Some(&value) {
                record
                    .params
                    .entry(format!("{prefix}{name}"))
                    .or_insert(value);
            }
        }
        for mut score in found
            .scores
            .into_iter()
            .filter(|it| !redone.contains(&it.step))
        {
            score.step.insert_str(0, &prefix);
            record.scores.push(score);
        }
        record.missing.extend(found.missing);
        Ok(())
    }

    async fn take_orders(self) {
        let requests = std::sync::Arc::clone(&self.node.recorder().requests);
        let (mut requests, mut open) = (requests.lock().await, FuturesUnordered::new());
        loop {
            tokio::select! {
                biased;
                Some(()) = open.next() => {}
                Some((order, reply)) = requests.recv() => {
                    let recorded = self.record(order);
                    // The step may have been cancelled.
                    open.push(async move { drop(reply.send(recorded.await)) });
                }
            }
        }
    }

    async fn tidy_while_leading(self) {
        let Some(shard) = self.node.shard_at(&ShardKey::cluster()) else {
            return;
        };
        let engine = &self;
        let work = |leader: Leader| async move {
            loop {
                let is_done = Box::pin(engine.tidy(&leader))
                    .await
                    .unwrap_or_else(|error| {
                        tracing::debug!(%error, "cannot tidy the records of versions yet");
                        false
                    });
                tokio::time::sleep(if is_done { TIDY_EVERY } else { TRY_AGAIN }).await;
            }
        };
        self.node.while_leading(&shard, work).await;
    }

    /// Gives each version of an alias its record, and deletes the records without a version. Returns false if it is too early.
    async fn tidy(&self, leader: &Leader) -> Result<bool, EngineError> {
        if crate::machine::stored_version(&leader.shard).await? < Some(ClusterVersion::DAYS) {
            return Ok(false);
        }
        let settled = self
            .node
            .now()
            .before(meson_core::units::Duration::from_secs(TIDY_EVERY.as_secs()));
        let pick = |it: crate::machine::Stored<RecordEntry>| {
            Some((
                it.value.subject,
                (it.value.stored_at < settled)
                    .then(|| Change::delete::<RecordEntry>(&it.name, it.revision)),
            ))
        };
        let mut unnamed = records::all(&self.node, "", pick).await?;
        let (mut named, mut result) = (Vec::new(), Ok(true));
        for AliasEntry {
            alias,
            owner,
            history,
        } in self.aliases_of("").await?
        {
            // The first move to a version is the one that knows its run.
            for version in history.iter().rev() {
                let subject = Subject::new(&owner, artifact_of(&alias), &version.named());
                if !named.contains(&subject) && unnamed.iter().all(|it| it.0 != subject) {
                    let entry = self.registered_version(&subject).await?;
                    let order = order_of(&owner, &subject.name, version, entry.as_ref());
                    // A lost region must not hold up the others.
                    result = self.record(order).await.and(result);
                }
                named.push(subject);
            }
        }
        unnamed.retain(|it| !named.contains(&it.0));
        for (subject, deletion) in unnamed {
            if let Some(deletion) = deletion
                && self.registered_version(&subject).await?.is_none()
            {
                leader.write(vec![deletion]).await?;
            }
        }
        result
    }

    /// Returns the entry of a version in the registry. `None`: it is deleted, or its id has other content.
    pub(super) async fn registered_version(
        &self,
        subject: &Subject,
    ) -> Result<Option<ArtifactEntry>, EngineError> {
        let Subject {
            owner, name, id, ..
        } = subject.clone();
        let (key, owner) = (ShardKey::artifact(&name, &id), Some(owner));
        let found = self
            .node
            .call(&key, FindArtifact { name, id, owner })
            .await?;
        Ok(found.filter(|it| it.blob.digest == subject.version().digest))
    }

    /// Returns the aliases whose entries have this beginning.
    pub(super) async fn aliases_of(&self, prefix: &str) -> Result<Vec<AliasEntry>, EngineError> {
        let prefix = prefix.to_owned();
        self.node
            .call(&ShardKey::cluster(), ReadAliases { prefix })
            .await
    }
}

/// Adds the data and the approvals that a run had when it made the version.
fn add_facts(
    record: &mut VersionRecord,
    member: &Member,
    made_at: meson_core::units::Timestamp,
    is_confined: bool,
) {
    let Member {
        facts,
        redone,
        header,
        ..
    } = member;
    let is_known = |at| at <= made_at || redone.is_empty();
    let data = facts
        .data
        .iter()
        .filter(|it| is_known(it.at) && !is_confined);
    record.data.extend(data.map(|it| RecordedData {
        url: it.url.clone(),
        version: short(&it.version).to_owned(),
    }));
    record.approvals.extend(
        facts
            .decisions
            .iter()
            .filter(|it| is_known(it.at))
            .map(|it| RecordedApproval {
                step: it.step.clone(),
                choice: it.choice.clone(),
                by: it.by.clone(),
                note: if is_confined {
                    String::new()
                } else {
                    it.note.clone()
                },
                at: it.at.to_rfc3339(),
            }),
    );
    if !redone.is_empty() {
        let steps = Vec::from_iter(redone.iter().map(String::as_str)).join(", ");
        record.missing.push(format!(
            "the results of {steps}: a retry of run {} has replaced them",
            header.id
        ));
    }
}

fn short(digest: &str) -> &str {
    digest
        .get("sha256:".len()..)
        .and_then(|it| it.get(..SHORT))
        .unwrap_or(digest)
}

/// Returns a value without whole digests, which would keep their files forever.
fn described(value: &Value) -> Value {
    let mut text = typed::plain(value).to_string();
    for digest in Vec::from_iter(digests_in(text.as_bytes()).map(|it| it.to_string())) {
        text = text.replace(&digest, short(&digest));
    }
    match text.len() {
        ..=VALUE_BYTES => serde_json::from_str(&text).unwrap_or_default(),
        _ => without_middle(&text, VALUE_BYTES).into(),
    }
}
