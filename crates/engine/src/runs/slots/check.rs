//! The leader of a limit removes holders that are gone. A coordinator that fails does not release the
//! slots of its actors.

use meson_consensus::Shard;
use meson_core::slots::Limit;
use tracing::{info, warn};

use super::calls::{ChangeLimit, LimitChange};
use super::claim::Holder;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Reader, Stored};
use crate::runs::attempts::HasEnded;
use crate::runs::{Node, control};

/// Limits read at a time.
const PAGE: usize = 256;

/// Starts the checks. They run until the engine shuts down.
pub(crate) fn start(node: &Node) {
    for shard in node.consensus().shards() {
        let shard = shard.clone();
        node.supervise("check the holders of limits", move |node| {
            run(node, shard.clone())
        });
    }
}

async fn run(node: Node, shard: Shard) {
    // A new leader checks at once, because a coordinator may have failed.
    let lead = |_| async {
        if let Err(error) = check(&node, &shard).await {
            warn!(shard = %shard.id(), %error, "cannot check the holders of limits, trying again later");
        }
        tokio::time::sleep(node.timing().check_holders).await;
    };
    node.while_leading(&shard, lead).await;
}

async fn check(node: &Node, shard: &Shard) -> Result<(), EngineError> {
    let mut after: Option<String> = None;
    loop {
        let reader = Reader::local(shard).await?;
        let page = reader.entries::<Limit>("", after.as_deref(), PAGE)?;
        drop(reader);
        for limit in &page {
            remove_gone(node, limit).await?;
        }
        if page.len() < PAGE {
            return Ok(());
        }
        after = page.last().map(|limit| limit.name.clone());
    }
}

async fn remove_gone(node: &Node, limit: &Stored<Limit>) -> Result<(), EngineError> {
    let Stored { name, value, .. } = limit;
    let mut gone = Vec::new();
    for request in value.holders.iter().chain(&value.queue) {
        let holder = &request.holder;
        match is_gone(node, holder).await {
            Ok(true) => gone.push(holder.clone()),
            Ok(false) => {}
            // The others can be checked nevertheless.
            Err(error) => warn!(limit = name, holder, %error, "cannot check a holder"),
        }
    }
    if gone.is_empty() {
        return Ok(());
    }
    info!(limit = name, holders = ?gone, "slots of ended holders released");
    let call = ChangeLimit {
        limit: name.clone(),
        change: LimitChange::Leave(gone),
    };
    node.call(&ShardKey::limit(name), call).await.map(drop)
}

async fn is_gone(node: &Node, holder: &str) -> Result<bool, EngineError> {
    match Holder::read(holder) {
        Some(Holder::Attempt(task)) => {
            let key = ShardKey::run(&task.run);
            node.call(&key, HasEnded { task }).await
        }
        Some(Holder::Run(run, retries)) => {
            let run = control::find(node, &run).await?;
            Ok(run.is_none_or(|run| run.finished_at.is_some() || run.retries != retries))
        }
        None => Ok(true),
    }
}
