//! Whether this coordinator can use a pool, and since when not.
//!
//! A pool is reachable if this coordinator can send messages to its broker, and the broker has a
//! session with the resource manager. A waiting step also needs agents there.
//!
//! Coordinators may disagree about a pool. The leader of a run decides from its own view and commits the decision, so
//! they need no agreement.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reachability {
    Reachable,
    Unreachable { since: Instant, cause: Cause },
}

/// Why a pool is unreachable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    NoBroker,
    /// The broker has no session with the resource manager.
    NoSession,
    /// Attempts wait, and the broker knows no agent.
    Empty,
}

/// The session of a broker with its resource manager.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Session {
    #[default]
    Closed,
    Open,
    NoAgents,
}

impl From<bool> for Session {
    fn from(is_open: bool) -> Self {
        if is_open { Self::Open } else { Self::Closed }
    }
}

impl Session {
    pub(super) fn problem(self) -> Option<Cause> {
        match self {
            Self::Closed => Some(Cause::NoSession),
            Self::Open => None,
            Self::NoAgents => Some(Cause::Empty),
        }
    }
}

impl Cause {
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::NoBroker => "no coordinator with its broker can be reached",
            Self::Empty => "it has no agents",
            Self::NoSession => "its broker has no session with the resource manager",
        }
    }
}

impl Default for Reachability {
    /// A new pool is unreachable from now on, until its broker is found.
    fn default() -> Self {
        Self::Unreachable {
            since: Instant::now(),
            cause: Cause::NoBroker,
        }
    }
}

impl Reachability {
    /// Returns the next value. If only the cause changes, the outage continues.
    pub(super) fn next(self, cause: Option<Cause>) -> Self {
        match (cause, self) {
            (None, _) => Self::Reachable,
            // For launched attempts, a lack of agents was no outage.
            (Some(cause), Self::Unreachable { since, cause: last })
                if last != Cause::Empty || last == cause =>
            {
                Self::Unreachable { since, cause }
            }
            (Some(cause), _) => Self::Unreachable {
                since: Instant::now(),
                cause,
            },
        }
    }

    /// Returns `None` if the pool is reachable.
    pub(super) fn outage(self) -> Option<Outage> {
        match self {
            Self::Reachable => None,
            Self::Unreachable { since, cause } => Some(Outage {
                duration: since.elapsed(),
                cause,
            }),
        }
    }
}

/// The current outage of a pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outage {
    /// From its beginning until now.
    pub(super) duration: Duration,
    pub(super) cause: Cause,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn outage_continues_when_its_cause_changes() {
        let second = Duration::from_secs(1);
        let mut reachability = Reachability::default();
        tokio::time::advance(second).await;
        reachability = reachability.next(Some(Cause::NoSession));
        let expected = Outage {
            duration: second,
            cause: Cause::NoSession,
        };
        assert_eq!(reachability.outage(), Some(expected));
        reachability = reachability.next(None);
        assert_eq!(reachability.outage(), None);
        tokio::time::advance(second).await;
        reachability = reachability.next(Some(Cause::NoBroker));
        let outage = reachability.outage().unwrap();
        assert_eq!(outage.duration, Duration::ZERO);
    }
}
