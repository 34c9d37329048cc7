//! Finds the holders of a limit that have ended.

use futures::future::join_all;
use tracing::{info, warn};

use crate::actors::ActorNode;
use crate::actors::calls::attempts::HasEnded;
use crate::catalog::limits::Holder;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::runs::summary;

pub(super) async fn gone(node: &ActorNode, limit: &str, holders: Vec<String>) -> Vec<String> {
    let mut gone = Vec::new();
    // At the same time, because each holder in a lost region takes the whole time limit.
    let answers = join_all(holders.iter().map(|holder| is_gone(node, holder))).await;
    for (holder, answer) in holders.into_iter().zip(answers) {
        match answer {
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

async fn is_gone(node: &ActorNode, holder: &str) -> Result<bool, EngineError> {
    match Holder::read(holder) {
        Some(Holder::Attempt(task)) => {
            let key = ShardKey::run(&task.run);
            node.ask(&key, HasEnded { task }).await
        }
        Some(Holder::Run(run, retries)) => {
            let run = summary::find(node, &run).await?;
            Ok(run.is_none_or(|run| run.finished_at.is_some() || run.retries != retries))
        }
        None => Ok(true),
    }
}
