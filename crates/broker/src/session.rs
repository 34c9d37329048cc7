//! Keeps a session with the resource manager open, and passes its events to the broker.

use std::time::Duration;

use actix::prelude::*;
use futures::StreamExt;
use meson_backoff::Backoff;
use tokio::sync::mpsc;
use tracing::Instrument;

use crate::host::BrokerContext;
use crate::manager::{
    Command, Event, Identity, ResourceManager, Session, SessionEnd, SessionError,
};

/// Most events in one message to the broker.
const EVENT_BURST: usize = 256;
/// Pause after a session has ended.
const PAUSE: Duration = Duration::from_millis(200);
/// Longest pause after failed attempts, and the pause after another broker has replaced this one.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// News about the session, for the broker's actor.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) enum SessionMessage {
    Started {
        id: String,
        /// See [`Session::exclusive`].
        exclusive: bool,
        commands: mpsc::Sender<Command>,
    },
    Events(Vec<Event>),
    /// The session has ended or could not be opened, for this reason.
    Ended(String),
}

/// Opens a session, and another one whenever it ends, until the broker stops.
pub(crate) async fn keep_session_open(
    context: BrokerContext,
    manager: std::sync::Arc<dyn ResourceManager>,
    broker: Recipient<SessionMessage>,
) {
    let pool = context.pool.clone();
    // Whether the stored id is invalid and has to be replaced.
    let mut replace = false;
    let mut backoff = Backoff::new(PAUSE * 2, LONG_PAUSE);
    let mut last_error = String::new();
    loop {
        let (pause, reason) = match run_session(&context, &*manager, &broker, &mut replace).await {
            Ok(end) => {
                last_error.clear();
                backoff.reset();
                let reason = end.to_string();
                let pause = match end {
                    SessionEnd::Replaced => {
                        tracing::warn!(%pool, "another broker has taken over the session");
                        LONG_PAUSE
                    }
                    SessionEnd::Removed(reason) => {
                        tracing::error!(%pool, reason, "framework removed; subscribing as a new one");
                        replace = true;
                        PAUSE
                    }
                    SessionEnd::Lost(reason) => {
                        tracing::warn!(%pool, reason, "session with the resource manager lost");
                        PAUSE
                    }
                };
                (pause, reason)
            }
            Err(reason) => {
                // The same reason may last for hours: it is a warning only once.
                if reason == last_error {
                    tracing::debug!(%pool, reason, "cannot open a session");
                } else {
                    tracing::warn!(%pool, reason, "cannot open a session; trying again");
                }
                last_error.clone_from(&reason);
                // The first attempts of a new leader may come a moment too early.
                (backoff.next_delay(), reason)
            }
        };
        if broker.send(SessionMessage::Ended(reason)).await.is_err() {
            return;
        }
        tokio::time::sleep(pause).await;
    }
}

/// Fails if this machine reaches another system than the earlier sessions did. It would not know their tasks, which would then run twice.
async fn check_identity(
    context: &BrokerContext,
    manager: &dyn ResourceManager,
    id: Option<&str>,
) -> Result<(), String> {
    let Some(found) = manager.identity(id).await.map_err(|it| it.to_string())? else {
        return Ok(());
    };
    let Identity { name, to_move, .. } = &found;
    let kept = context
        .host
        .keep_identity(&found.settings, name, found.has_pool);
    match kept.await.map_err(|error| error.to_string())? {
        kept if kept == *name => Ok(()),
        kept => Err(format!(
            "the pool belongs to the cluster {kept:?}, but its coordinator reaches {name:?}; drain that coordinator, and correct its machine; \
             to move the pool to {name:?}, {to_move}"
        )),
    }
}

/// Ends all tasks of the pool, and gives it to the system that this machine reaches. Returns the id of the ended sessions.
pub(crate) async fn reset(
    context: &BrokerContext,
    manager: &dyn ResourceManager,
) -> Result<String, String> {
    let stored = context.host.framework_id().await;
    let stored = stored.map_err(|error| error.to_string())?;
    let id = stored.ok_or("the pool was never in use")?;
    manager.remove(&id).await?;
    if let Some(found) = manager.identity(None).await.map_err(|it| it.to_string())? {
        let kept = context
            .host
            .keep_identity(&found.settings, &found.name, true);
        kept.await.map_err(|error| error.to_string())?;
    }
    Ok(id)
}

/// Opens one session and returns how it ended, or why it could not be opened.
async fn run_session(
    context: &BrokerContext,
    manager: &dyn ResourceManager,
    broker: &Recipient<SessionMessage>,
    replace: &mut bool,
) -> Result<SessionEnd, String> {
    // A linearizable read. The broker of a deposed leader fails here, so that two brokers do not replace each
    // other's sessions again and again.
    let stored = context.host.framework_id().await;
    let stored = stored.map_err(|error| error.to_string())?;
    let id = stored.filter(|_| !*replace);
    check_identity(context, manager, id.as_deref()).await?;
    // Names the pool in the log messages of the manager.
    let opening = tracing::info_span!("subscribing", pool = %context.pool);
    let Session {
        id,
        exclusive,
        mut events,
        commands,
    } = match manager.open_session(id).instrument(opening).await {
        Ok(session) => session,
        Err(SessionError::Removed(reason)) => return Ok(SessionEnd::Removed(reason)),
        Err(error) => return Err(error.to_string()),
    };
    // Before the first command: if the id were lost, the tasks would be too.
    let stored = context.host.set_framework_id(&id, *replace).await;
    stored.map_err(|error| error.to_string())?;
    *replace = false;
    tracing::info!(pool = %context.pool, framework = id, "subscribed");
    let started = SessionMessage::Started {
        id,
        exclusive,
        commands,
    };
    broker
        .send(started)
        .await
        .map_err(|error| error.to_string())?;
    let mut bursts = events.by_ref().ready_chunks(EVENT_BURST);
    while let Some(burst) = bursts.next().await {
        let mut received = Vec::with_capacity(burst.len());
        let mut end = None;
        for event in burst {
            match event {
                Ok(event) => received.push(event),
                Err(reason) => {
                    end = Some(reason);
                    break;
                }
            }
        }
        // Waits until the broker has handled the events, so that it is never flooded.
        if broker.send(SessionMessage::Events(received)).await.is_err() {
            return Ok(SessionEnd::Lost("the broker stopped".to_owned()));
        }
        if let Some(end) = end {
            return Ok(end);
        }
    }
    Ok(SessionEnd::Lost("the stream of events ended".to_owned()))
}

#[cfg(test)]
#[path = "session_tests.rs"]
pub(crate) mod tests;
