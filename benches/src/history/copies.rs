//! Creates a long history in a short time: repeats the commands of one real run with other ids.
//!
//! The copies pass through the real log, state machine and database. Only the actors are left out.

use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::ensure;
use futures::future::try_join_all;
use meson_consensus::{CannotApply, ConsensusNode, ShardId, StateMachine, Transaction};
use meson_core::run::{RunHeader, codec};
use meson_engine::machine::{Command, Response};
use meson_engine::{Layout, ShardKey, ShardMachine};
use serde::{Deserialize, Serialize};

/// A command as it is in the log.
#[derive(Clone, Serialize, Deserialize)]
struct Proposal {
    release: String,
    command: Command,
}

/// The engine's state machine. It also keeps the commands of one run.
#[derive(Default)]
pub(super) struct Recorder(Mutex<Option<Vec<Vec<u8>>>>);

impl Recorder {
    /// Returns the commands of the run that `run` starts and waits for.
    pub(super) async fn record(
        &self,
        run: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Original> {
        *self.commands() = Some(Vec::new());
        run.await?;
        let mut proposals = Vec::new();
        for command in self.commands().take().unwrap_or_default() {
            let proposal: Proposal = codec::decode("a command", &command)?;
            if let Command::CreateRun { .. } | Command::RunEvents { .. } = proposal.command {
                proposals.push(proposal);
            }
        }
        Ok(Original(proposals))
    }

    fn commands(&self) -> MutexGuard<'_, Option<Vec<Vec<u8>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StateMachine for Recorder {
    fn apply(
        &self,
        shard: ShardId,
        command: &[u8],
        tx: &mut Transaction<'_>,
    ) -> Result<Vec<u8>, CannotApply> {
        if let Some(commands) = &mut *self.commands() {
            commands.push(command.to_vec());
        }
        ShardMachine.apply(shard, command, tx)
    }

    fn announces(&self, key: &[u8]) -> bool {
        ShardMachine.announces(key)
    }

    fn short_lived(&self) -> &'static [&'static [u8]] {
        ShardMachine.short_lived()
    }
}

/// The commands of a finished run.
pub(super) struct Original(Vec<Proposal>);

impl Original {
    /// Commits a copy of the run. `change` must give it another id.
    pub(super) async fn copy(
        &self,
        node: &ConsensusNode,
        change: impl FnOnce(&mut RunHeader),
    ) -> anyhow::Result<()> {
        let mut proposals = self.0.clone();
        let mut commands = proposals.iter_mut().map(|proposal| &mut proposal.command);
        let Some(Command::CreateRun { header, .. }) = commands.next() else {
            anyhow::bail!("cannot copy the run: its first command was not recorded");
        };
        change(header);
        for command in commands {
            if let Command::RunEvents { run, .. } = command {
                run.clone_from(&header.id);
            }
        }
        let layout = Layout::single(node.shards().len().try_into()?);
        let shard = layout.shard_of(&ShardKey::run(&header.id));
        let shard = &node.shards()[usize::from(shard.get())];
        let term = shard.leadership().borrow().term;
        let commit = |proposal| async move {
            let command = codec::encode("a command", &proposal)?;
            let committed = shard.propose(term, command.into()).await?;
            let response: Response = codec::decode("a response", &committed.response)?;
            ensure!(
                response == Response::Done,
                "cannot copy the run: {response:?}"
            );
            Ok(())
        };
        // The commands keep their order only if tokio does not interrupt this task between them.
        let commits = try_join_all(proposals.into_iter().map(commit));
        tokio::task::unconstrained(commits).await.map(drop)
    }
}
