//! Repeats a notification until its target accepts it.

use serde::{Deserialize, Serialize};

use super::Notification;
use crate::automation::state::Draft;
use crate::automation::{Entry, Error, Kind, Question};
use crate::units::{Duration, Timestamp};

/// After this time, an undelivered notification is given up.
const GIVE_UP_AFTER: Duration = Duration::from_secs(86_400);
/// How long the status of a run shows a notification that was given up.
const SHOW_GIVEN_UP: Duration = Duration::from_secs(7 * 86_400);
/// Longest pause between two attempts to deliver a notification.
const MAX_PAUSE: Duration = Duration::from_secs(3_600);

/// A notification that a target has not accepted yet. Its name is `RUN/EVENT/TARGET`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    pub target: String,
    pub notification: Notification,
    /// When the event was announced.
    pub since: Timestamp,
    /// Number of failed attempts.
    attempts: u32,
    /// When to try again. If it was given up: when to delete it.
    next_at: Timestamp,
    /// Why the last attempt failed.
    pub error: Option<String>,
    pub given_up: bool,
}

impl Entry for Delivery {
    const TABLE: &'static str = "delivery/";
}

impl Delivery {
    pub(super) fn new(target: &str, notification: Notification, now: Timestamp) -> Self {
        Self {
            target: target.to_owned(),
            notification,
            since: now,
            attempts: 0,
            next_at: now,
            error: None,
            given_up: false,
        }
    }

    /// Returns the pause after the last attempt. It doubles with each attempt.
    fn pause(&self, first: Duration) -> Duration {
        match self.attempts.checked_sub(1) {
            _ if self.given_up => SHOW_GIVEN_UP,
            Some(doubled) => {
                Duration(first.0.saturating_mul(2_u64.saturating_pow(doubled))).min(MAX_PAUSE)
            }
            None => Duration(0),
        }
    }

    /// Returns whether the notification is given up if the present attempt fails.
    pub fn is_last_attempt(&self) -> bool {
        self.next_at.since(self.since) >= GIVE_UP_AFTER
    }
}

pub(in crate::automation) fn deliver(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    let Some(delivery) = d.get::<Delivery>(name)? else {
        return Ok(());
    };
    // A wait that is longer than the pause comes from a leader whose clock was ahead.
    let latest = d.now.after(delivery.pause(d.state.timing.notify_retry));
    if delivery.next_at > d.now && (delivery.next_at <= latest || delivery.given_up) {
        d.wake_at(Kind::Delivery, name, delivery.next_at);
    } else if delivery.given_up {
        d.delete::<Delivery>(name)?;
    } else {
        d.ask(Question::Notify(Box::new(delivery)));
    }
    Ok(())
}

/// Deletes the notification, plans the next attempt, or gives up.
pub(in crate::automation) fn delivered(
    d: &mut Draft<'_>,
    name: &str,
    result: Result<(), String>,
) -> Result<(), Error> {
    let (Some(mut delivery), Err(error)) = (d.get::<Delivery>(name)?, result) else {
        return d.delete::<Delivery>(name);
    };
    delivery.attempts = delivery.attempts.saturating_add(1);
    delivery.error = Some(error);
    delivery.given_up = delivery.is_last_attempt();
    delivery.next_at = d.now.after(delivery.pause(d.state.timing.notify_retry));
    d.wake_at(Kind::Delivery, name, delivery.next_at);
    d.put(name, &delivery)
}
