//! Carries out the steps `alias` and `promote`. After a change of the leader, they are repeated without harm.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use meson_core::alias::artifact_of;
use meson_core::automation::news::Source;
use meson_core::definition::Builtin;
use meson_core::expression::ArtifactRef;
use meson_core::ids::{Attempt, Instance};
use meson_core::run::{Failure, FailureClass, Input, LaunchSpec, Outcome};
use meson_core::units::Timestamp;
use serde_json::{Value, json};

use super::RunActor;
use super::inbox::PendingInput;
use crate::actors::ActorNode;
use crate::actors::messages::DescribeAttempt;
use crate::catalog::aliases::{MoveAlias, Version, history};
use crate::catalog::artifacts::{ListArtifacts, PutArtifact};
use crate::catalog::copies;
use crate::catalog::records::{Order, Subject};
use crate::catalog::{outbox, promotion};
use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::layout::ShardKey;
use crate::machine::ArtifactEntry;
use crate::routing::{Node, ShardCall};

const TRY_AGAIN: Duration = Duration::from_secs(1);
/// Artifacts per call.
const PAGE: usize = 500;

type Outputs = BTreeMap<String, Value>;

impl RunActor {
    pub(super) fn use_alias(
        &mut self,
        builtin: Builtin,
        instance: &Instance,
        attempt: Attempt,
        ctx: &mut Context<Self>,
    ) {
        let Some(details) = self
            .run
            .describe(instance, attempt, true)
            .filter(|it| !it.kill)
        else {
            return;
        };
        let (node, header) = (self.seed.node.clone(), self.run.header());
        let source = Source {
            owner: header.owner.clone(),
            depth: header.depth(),
        };
        let (run, asked) = (ctx.address(), instance.clone());
        let leader = self.seed.leader();
        let work = async move {
            let spec = details.spec?;
            if matches!(builtin, Builtin::Promote(_)) {
                outbox::flush(&leader, &spec.task.run).await;
            }
            loop {
                if matches!(builtin, Builtin::Promote(_)) {
                    Box::pin(copies::before_commit(
                        &node,
                        copies::files_in(&spec.inputs),
                        None,
                    ))
                    .await;
                    // The copy can take minutes. A step that was cancelled meanwhile must not move the alias.
                    let now = run.send(DescribeAttempt {
                        with_values: false,
                        instance: asked.clone(),
                        attempt,
                    });
                    if !matches!(now.await, Ok(Some(it)) if !it.kill && it.entered_at == details.entered_at)
                    {
                        // Its attempt has ended, and a result could be taken for that of a retry.
                        std::future::pending::<()>().await;
                    }
                }
                let done = match &builtin {
                    Builtin::Promote(alias) => {
                        promote(&node, alias, &source, &spec, details.entered_at).await
                    }
                    Builtin::Alias(alias) => read(&node, alias, &source).await.map(|it| (it, None)),
                    Builtin::BestTrial => Ok((Outputs::new(), None)),
                };
                match done {
                    Ok(done) => return Ok(done),
                    Err(error) if error.kind() == ErrorKind::Unavailable => {
                        tokio::time::sleep(TRY_AGAIN).await
                    }
                    Err(error) => {
                        return Err(Failure::new(
                            FailureClass::Step,
                            format!("{error}; {}", error.remedy()),
                        )
                        .retryable(false));
                    }
                }
            }
        };
        let instance = instance.clone();
        ctx.spawn(work.into_actor(self).map(move |done, actor, ctx| {
            let outcome = done.map_or_else(Outcome::Failed, |(outputs, note)| {
                if let Some(note) = note {
                    let instance = instance.clone();
                    actor.inbox.push_internal(Input::Noted { instance, note });
                }
                Outcome::Succeeded { outputs }
            });
            let ended = Input::ended(instance, attempt, outcome);
            actor.receive(PendingInput::internal(ended), ctx);
        }));
    }
}

async fn read(node: &Node, alias: &str, source: &Source) -> Result<Outputs, EngineError> {
    let versions = history(node, &source.owner, alias).await?;
    let version = versions.first();
    Ok(Outputs::from([
        (
            "artifact".to_owned(),
            json!(version.map(|it| it.blob.to_value())),
        ),
        ("id".to_owned(), json!(version.map(|it| &it.id))),
    ]))
}

/// Stores a version with its record, and moves the alias. Also returns a note if the alias stays.
async fn promote(
    node: &ActorNode,
    alias: &str,
    source: &Source,
    spec: &LaunchSpec,
    entered_at: Timestamp,
) -> Result<(Outputs, Option<String>), EngineError> {
    let blob = spec
        .inputs
        .get(Builtin::INPUT)
        .and_then(ArtifactRef::from_value);
    let blob = blob
        .filter(|it| it.as_part().is_none())
        .ok_or_else(|| EngineError::BadInput {
            action: MoveAlias::ACTION,
            reason: "the value is not one stored file or folder".to_owned(),
            remedy: "let its step return the path of the model".to_owned(),
        })?;
    let (name, task) = (artifact_of(alias), &spec.task);
    let entry = match registered(node, name, source, &blob).await? {
        Some(entry) => entry,
        None => {
            // A run can promote several files, and other ones after a retry.
            let hash = blob
                .digest
                .get("sha256:".len()..)
                .and_then(|it| it.get(..8));
            let entry = ArtifactEntry {
                name: name.to_owned(),
                id: format!("{}-{}", task.run, hash.unwrap_or_default()),
                outputs: [(name.to_owned(), blob.to_value())].into(),
                blob: blob.clone(),
                run: task.run.clone(),
                step: task.step.clone(),
                task: task.clone(),
                created_at: node.now(),
                announced: false,
                owner: Some(source.owner.clone()),
                depth: source.depth,
            };
            let key = ShardKey::artifact(name, &entry.id);
            node.call(&key, PutArtifact(Box::new(entry.clone())))
                .await?;
            entry
        }
    };
    let outputs = Outputs::from([("id".to_owned(), json!(entry.id))]);
    let version = Version {
        id: entry.id,
        blob,
        run: entry.run,
        by: task.to_string(),
        at: node.now().max(entered_at),
        is_back: false,
    };
    let order = Order {
        subject: Subject::new(&source.owner, name, &version.named()),
        run: task.run.clone(),
        task: task.to_string(),
        made_at: Timestamp(u64::MAX),
    };
    let source = Source {
        // The move of an alias is news also in the run of a file.
        depth: source.depth.or(Some(0)),
        ..source.clone()
    };
    let note = Box::pin(promotion::promote(
        node,
        &task.run,
        (alias, &source),
        version,
        entered_at,
        || node.recorder().record(order.clone()),
    ));
    Ok((outputs, note.await?))
}

/// Returns a version of the artifact with this content.
async fn registered(
    node: &Node,
    name: &str,
    source: &Source,
    blob: &ArtifactRef,
) -> Result<Option<ArtifactEntry>, EngineError> {
    let is_same = |it: &ArtifactEntry| it.blob == *blob && it.owner.as_ref() == Some(&source.owner);
    for shard in node.shared_shards() {
        let mut after = None;
        loop {
            let name = Some(name.to_owned());
            let page = node
                .call_shard(
                    shard,
                    ListArtifacts {
                        name,
                        after,
                        limit: PAGE,
                    },
                )
                .await?;
            after = page
                .last()
                .filter(|_| page.len() >= PAGE)
                .map(|it| (it.name.clone(), it.id.clone()));
            if let Some(found) = page.into_iter().find(is_same) {
                return Ok(Some(found));
            }
            if after.is_none() {
                break;
            }
        }
    }
    Ok(None)
}
