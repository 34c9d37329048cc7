//! Merges the log of an ended attempt, and marks a log whose end may be missing.
//!
//! Executors send new output every 300 ms, and each part is an object in the store. They merge most
//! parts themselves, but not the last ones.

use std::sync::Arc;
use std::time::Duration;

use meson_artifacts::{LogKey, Store, Stores};
use meson_protocol::logs::END;
use tokio::sync::Mutex;

use crate::actors::cleanup::{EndedAttempts, ShortLogs};

/// Executors can send the last lines after the end of an attempt. Lines that come even later stay in parts.
const LATE_OUTPUT: Duration = Duration::from_secs(15);

pub(super) async fn merge((stores, ended): (Stores, Arc<Mutex<EndedAttempts>>)) {
    let mut ended = ended.lock().await;
    while let Some((task, at)) = ended.recv().await {
        tokio::time::sleep_until(at + LATE_OUTPUT).await;
        let (task, iteration) = (&task, &task.path.to_string());
        let merge = |store: Store| async move {
            let logs = store.logs();
            let has_logs = logs
                .compact_attempt(task.run.as_str(), &task.step, iteration, task.attempt.0)
                .await?;
            Ok(has_logs.then_some(()))
        };
        if let Err(error) = stores.search(stores.nearest(), merge).await {
            tracing::warn!(%task, %error, "cannot merge a log, leaving it in pieces");
        }
    }
}

/// Writes each mark when the store is available. A mark is lost if this coordinator stops before.
pub(super) async fn mark((stores, short): (Stores, Arc<Mutex<ShortLogs>>)) {
    let mut short = short.lock().await;
    while let Some((task, end, _unmarked)) = short.recv().await {
        let key = LogKey {
            run: task.run.to_string(),
            step: task.step.clone(),
            iteration: task.path.to_string(),
            attempt: task.attempt.0,
            rank: task.rank,
            stream: END.to_owned(),
        };
        let mark = bytes::Bytes::from(serde_json::to_vec(&end).unwrap_or_default());
        // Readers find it in any store.
        while stores
            .any_up()
            .logs()
            .append(&key, 0, mark.clone())
            .await
            .is_err_and(|it| it.is_retryable())
        {
            tokio::time::sleep(LATE_OUTPUT).await;
        }
    }
}
