//! Serves requests and streams of other coordinators.

use bytes::Bytes;
use meson_consensus::{FrameStream, NodeId, ShardId};
use serde::{Deserialize, Serialize};

use super::Engine;
use super::backup::ReadApplied;
use super::changes::{FindEarlier, ReadFacts};
use super::cluster::{RaiseVersion, TransferLeadership};
use super::cost::ReadCost;
use super::explain::{ExplainWaiting, ShowStep, ShowUnfinished};
use super::gates::{Decide, ListApprovals};
use super::iterations::{ListFailures, ReadStates};
use super::lists::ListRuns;
use super::membership::{AddVoter, KnowsNode, RegisterNode, RemoveMember};
use super::pools::{AskForWork, ResetPool, ShowPool};
use super::runs::{ListIterations, ReadDefinition, ReadEvents, ShowRun};
use super::sign_on::{ListSignOns, PutSignOn};
use super::slots::ListLimits;
use super::stream::{ReadChanges, ReadLastEvent};
use super::sweeps::{FindIterations, ReadMatrix, ReadProgress};
use super::tokens::{FindToken, ListTokens, PutToken, RemoveToken};
use super::workflows::{ListRecentRuns, ListVersions, ListWorkflows, ShowVersion, ShowWorkflow};
use crate::automation::notifications::PreviousEnd;
use crate::automation::workflows::{ChangeWorkflow, Deploy, RemoveWorkflow};
use crate::cluster::wire::{self, LeaderAnswer, PeerAnswer, PeerCall};
use crate::foundation::error::EngineError;
use crate::pools::broker_connection;
use crate::pools::messages::Opening;
use crate::retention::{Delete, DeleteRun, IsIdle, MarkIdle, ReadDigests, ReadParent};
use crate::runs::aliases::{MoveAlias, ReadAliases};
use crate::runs::artifacts::{FindArtifact, FindArtifacts, ListArtifacts, PutArtifact};
use crate::runs::attempts::{
    HasEnded, IsWanted, JoinGang, MarkReport, ReadAccess, ReadUsedSecrets, TellStep,
};
use crate::runs::bundles::{HasBundle, PutBundlePiece, ReadBundle};
use crate::runs::call::NamedReply;
use crate::runs::control::{AwaitEnd, ChangeRun, ReadSummary, ResumeRun};
use crate::runs::limits::{ChangeLimit, ReadLimit};
use crate::runs::news::ReadNews;
use crate::runs::owners::{ChangeOwner, ReadOwners};
use crate::runs::profiles::ReadProfiles;
use crate::runs::results::{FindResult, PutResult};
use crate::runs::retry::RetryIterations;
use crate::runs::secrets::{ListSecrets, PutSecret, ReadSealed, RemoveSecret};
use crate::runs::signals::{ReadNewestSignal, ReadSignals, SendSignal};
use crate::runs::submit::CreateRun;
use crate::runs::training::Save;
use crate::runs::{Leader, ShardCall};

/// Generates an enum of all calls to shard leaders. The name of a variant is the name of the call
/// in messages.
macro_rules! shard_calls {
    ($($name:ident: $call:ty,)+) => {
        #[derive(Deserialize)]
        enum AnyCall {
            $($name(Box<$call>),)+
        }

        impl AnyCall {
            async fn serve(self, leader: Leader) -> Bytes {
                match self {
                    $(Self::$name(call) => Box::pin(serve(*call, leader)).await,)+
                }
            }

            /// The name of each variant, and the name that its call declares.
            #[cfg(test)]
            const NAMES: &[(&str, &str)] = &[
                $((stringify!($name), <$call as ShardCall>::NAMES.0),)+
            ];
        }
    };
}

shard_calls! {
    ChangeLimit: ChangeLimit,
    HasEnded: HasEnded,
    Limit: ReadLimit,
    Limits: ListLimits,
    AddVoter: AddVoter,
    Applied: ReadApplied,
    Artifact: FindArtifact,
    Artifacts: ListArtifacts,
    ArtifactsWithId: FindArtifacts,
    AskForWork: AskForWork,
    Attempt: ReadAccess,
    AwaitEnd: AwaitEnd,
    Bundle: ReadBundle,
    CreateRun: CreateRun,
    ChangeWorkflow: ChangeWorkflow,
    Definition: ReadDefinition,
    Delete: Delete,
    DeleteRun: DeleteRun,
    Deploy: Deploy,
    Digests: ReadDigests,
    Events: ReadEvents,
    Failures: ListFailures,
    HasBundle: HasBundle,
    IsIdle: IsIdle,
    IsWanted: IsWanted,
    Iterations: ListIterations,
    JoinGang: JoinGang,
    KnowsNode: KnowsNode,
    MarkIdle: MarkIdle,
    MarkReport: MarkReport,
    ChangeOwner: ChangeOwner,
    Owners: ReadOwners,
    Parent: ReadParent,
    PreviousEnd: PreviousEnd,
    Pool: ShowPool,
    Profiles: ReadProfiles,
    FindResult: FindResult,
    PutResult: PutResult,
    PutArtifact: PutArtifact,
    PutBundlePiece: PutBundlePiece,
    PutSecret: PutSecret,
    PutSignOn: PutSignOn,
    PutToken: PutToken,
    ReadSealed: ReadSealed,
    RaiseVersion: RaiseVersion,
    RecentRuns: ListRecentRuns,
    RegisterNode: RegisterNode,
    RemoveMember: RemoveMember,
    RemoveSecret: RemoveSecret,
    RemoveToken: RemoveToken,
    RemoveWorkflow: RemoveWorkflow,
    ResetPool: ResetPool,
    Resume: ResumeRun,
    RetryIterations: RetryIterations,
    Run: ShowRun,
    Runs: ListRuns,
    Secrets: ListSecrets,
    SignOns: ListSignOns,
    States: ReadStates,
    Step: ShowStep,
    Summary: ReadSummary,
    Tell: ChangeRun,
    TellStep: TellStep,
    Token: FindToken,
    Tokens: ListTokens,
    Transfer: TransferLeadership,
    Unfinished: ShowUnfinished,
    UsedSecrets: ReadUsedSecrets,
    Version: ShowVersion,
    Versions: ListVersions,
    Changes: ReadChanges,
    EarlierRuns: FindEarlier,
    Facts: ReadFacts,
    LastEvent: ReadLastEvent,
    Waiting: ExplainWaiting,
    Workflow: ShowWorkflow,
    Workflows: ListWorkflows,
    // All iterations of a step.
    FindIterations: FindIterations,
    Matrix: ReadMatrix,
    Progress: ReadProgress,
    // Signals and approvals.
    Approvals: ListApprovals,
    Decide: Decide,
    NewestSignal: ReadNewestSignal,
    News: ReadNews,
    SendSignal: SendSignal,
    Signals: ReadSignals,
    // Training.
    Aliases: ReadAliases,
    Cost: ReadCost,
    MoveAlias: MoveAlias,
    Save: Save,
}

async fn serve<C: ShardCall>(call: C, leader: Leader) -> Bytes {
    match call.serve(leader).await {
        Ok(reply) => encode(&LeaderAnswer::Shard(NamedReply::<C>(reply))),
        Err(error) => failed(error),
    }
}

fn encode(answer: &impl Serialize) -> Bytes {
    wire::encode("a reply to a coordinator", answer).unwrap_or_else(failed)
}

fn failed(error: EngineError) -> Bytes {
    let answer = PeerAnswer::from(error);
    // An error is short and can be encoded. The other coordinator reports an empty reply as broken.
    wire::encode("an error", &answer).unwrap_or_default()
}

impl Engine {
    /// Serves a request of another coordinator and returns the encoded reply.
    pub async fn answer(&self, from: NodeId, body: Bytes) -> Bytes {
        match wire::decode::<PeerCall<AnyCall>>("a request of a coordinator", &body) {
            Ok(PeerCall::Shard { shard, call }) => self.lead(ShardId::new(shard), call).await,
            Ok(PeerCall::State) => encode(&PeerAnswer::State(self.node.own_state())),
            Ok(PeerCall::Register { node, incarnation }) => {
                match self.register_as(node, incarnation).await {
                    Ok(()) => encode(&PeerAnswer::Done),
                    Err(error) => failed(error),
                }
            }
            Ok(PeerCall::Drain { on }) => {
                self.node.drain(on);
                encode(&PeerAnswer::Done)
            }
            Err(error) => {
                tracing::warn!(%from, %error, "invalid request of another coordinator");
                failed(error)
            }
        }
    }

    /// Serves a stream of another coordinator until one side closes it.
    pub async fn converse(&self, from: NodeId, opening: Bytes, stream: FrameStream) {
        match wire::decode::<Opening>("the first message of a stream", &opening) {
            Ok(Opening::Broker { pool }) => {
                let (cluster, brokers) = (self.node.cluster(), self.node.brokers());
                broker_connection::serve(cluster, brokers, from, pool, stream).await;
            }
            Err(error) => {
                tracing::warn!(%from, %error, "invalid stream of another coordinator");
            }
        }
    }

    /// Serves a call if this coordinator leads the shard.
    async fn lead(&self, shard: ShardId, call: AnyCall) -> Bytes {
        let Some(shard) = self.node.consensus().shard(shard) else {
            return failed(EngineError::Internal {
                action: "serve another coordinator",
                reason: format!("shard {shard} does not exist; it may belong to another cluster"),
            });
        };
        let now = *shard.leadership().borrow();
        if !now.local {
            return encode(&PeerAnswer::NotLeader { leader: now.leader });
        }
        let leader = Leader {
            node: self.node.clone(),
            shard,
            term: now.term,
        };
        call.serve(leader).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_is_listed_under_its_own_name() {
        for (variant, name) in AnyCall::NAMES {
            assert_eq!(variant, name);
        }
    }
}
