//! Finds the holders of a limit that have ended.

use tracing::{info, warn};

use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::runs::attempts::HasEnded;
use crate::runs::limits::Holder;
use crate::runs::{Node, control};

pub(super) async fn gone(node: &Node, limit: &str, holders: Vec<String>) -> Vec<String> {
    let mut gone = Vec::new();
    for holder in holders {
        match is_gone(node, &holder).await {
            Ok(is_gone) => gone.extend(is_gone.then_some(holder)),
            // The others can be checked nevertheless.
            Err(error) => warn!(limit, holder, %error, "cannot check a holder"),
        }
    }
    if !gone.is_empty() {
        info!(limit, holders = ?gone, "slots of ended holders released");
    }
    gone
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
