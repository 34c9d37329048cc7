//! Checks tokens of attempts. A token is valid until its attempt has ended, which the leader of the run's
//! shard knows.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use meson_core::ids::TaskId;
use meson_core::units::Timestamp;
use meson_engine::{AttemptAccess, Engine};
use meson_protocol::token::DataPlace;
use tokio::time::{Instant, timeout};

use super::{forbidden, unauthorized};
use crate::error::Refusal;

/// How long the result of a check is cached. Executors send parts of logs several times per second.
const CACHE_TIME: Duration = Duration::from_secs(10);
/// Time limit for asking the shard.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of cached attempts.
const MAX_CACHED: usize = 20_000;

/// The results of checks, by the task and the time in its token.
type Known = HashMap<(TaskId, Option<Timestamp>, Purpose), (Instant, Option<AttemptAccess>)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    Any,
    Log,
    /// A worker outlasts the attempt of its token.
    Worker,
}

/// Refuses a token that was not made for this task.
pub(super) fn verify(engine: &Engine, task: &TaskId, token: &str) -> Result<DataPlace, Refusal> {
    let place = engine.verify_task_token(task, token);
    place.ok_or_else(|| unauthorized(format!("this token does not belong to {task}")))
}

/// Cache of active attempts.
#[derive(Default)]
pub(crate) struct Attempts {
    known: Mutex<Known>,
}

impl Attempts {
    /// Checks an attempt with a verified token. Returns what the attempt may read, or `None` if the shard of its run
    /// cannot be reached. Such requests are accepted, so that logs are not lost: the token itself is genuine.
    pub(crate) async fn check(
        &self,
        engine: &Engine,
        task: TaskId,
        entered_at: Option<Timestamp>,
        purpose: Purpose,
    ) -> Result<Option<AttemptAccess>, Refusal> {
        let task = task.first();
        let now = Instant::now();
        // An attempt with all its rights may also append to its log.
        for checked in [Purpose::Any, purpose] {
            if let Some((at, access)) = self.lock().get(&(task.clone(), entered_at, checked))
                && now.duration_since(*at) < CACHE_TIME
            {
                return Ok(access.clone());
            }
        }
        let lookup = async {
            match purpose == Purpose::Log {
                true => engine.attempt_for_log(&task).await,
                false => engine.attempt(&task).await,
            }
        };
        let access = match timeout(LOOKUP_TIMEOUT, lookup).await {
            Ok(Ok(Some(AttemptAccess {
                entered: Some(times),
                ..
            }))) if entered_at.is_some_and(|it| !times.contains(&it)) => {
                return Err(forbidden(format!(
                    "attempt {task} has ended; after a delete or a restore, another one has its name"
                )));
            }
            Ok(Ok(Some(access))) => Some(access),
            Ok(Ok(None)) if purpose == Purpose::Worker => None,
            Ok(Ok(None)) => return Err(forbidden(format!("attempt {task} has ended"))),
            Ok(Err(error)) => {
                tracing::debug!(%task, %error, "cannot look up an attempt");
                None
            }
            Err(_) => None,
        };
        let mut known = self.lock();
        if known.len() >= MAX_CACHED {
            known.retain(|_, (at, _)| now.duration_since(*at) < CACHE_TIME);
        }
        if known.len() < MAX_CACHED {
            known.insert((task, entered_at, purpose), (now, access.clone()));
        }
        Ok(access)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
