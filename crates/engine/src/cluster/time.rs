//! Chooses the time with which a coordinator starts.
//!
//! After a boot, the clock of a machine can be wrong by hours. A leader with this time would start scheduled runs too
//! early, and end running steps with a timeout. So a coordinator first compares its clock with those of the others.

use std::time::Duration;

use futures::stream::{FuturesUnordered, Stream, StreamExt};
use meson_consensus::{Members, NodeId};
use meson_core::units::Timestamp;

use super::wire::fetch_state;
use crate::foundation::clock::SteadyClock;
use crate::foundation::coordinators::Coordinators;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Two clocks agree if they differ by less. The delay of an answer is part of the difference.
const TOLERANCE_MS: u64 = 5_000;

/// Returns the clock for a coordinator that starts. If the machine's clock is wrong, it begins with the time of the other
/// members, as if the machine's clock had jumped.
pub async fn cluster_clock(
    machine: impl Fn() -> Timestamp + Send + Sync + 'static,
    own: NodeId,
    members: &Members,
    peers: &dyn Coordinators,
) -> SteadyClock {
    let ask = |node| {
        let machine = &machine;
        async move {
            let state = fetch_state(peers, node, ANSWER_TIMEOUT).await.ok()?;
            state.clock.0.checked_signed_diff(machine().0)
        }
    };
    let others = members.keys().copied().filter(|node| *node != own);
    let by_ms = correction(others.map(ask).collect::<FuturesUnordered<_>>()).await;
    if by_ms != 0 {
        tracing::warn!(
            ahead_ms = -by_ms,
            "the machine's clock differs from the other coordinators; starting with their time"
        );
    }
    let now = Timestamp(machine().0.saturating_add_signed(by_ms));
    SteadyClock::starting_at(now, machine)
}

/// Returns the milliseconds to add to the machine's clock. Each answer tells how far another clock is ahead of it.
///
/// The machine's clock is wrong if no other clock agrees with it, and at least two answers exist, which all agree.
async fn correction(mut answers: impl Stream<Item = Option<i64>> + Unpin) -> i64 {
    let agree = |a: i64, b: i64| a.abs_diff(b) < TOLERANCE_MS;
    let mut others = Vec::new();
    while let Some(answer) = answers.next().await {
        if answer.is_some_and(|ahead| agree(ahead, 0)) {
            return 0;
        }
        others.extend(answer);
    }
    others.sort_unstable();
    match others[..] {
        // The latest time has the shortest delay.
        [earliest, .., latest] if agree(earliest, latest) => latest,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, stream};

    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn only_two_equal_clocks_correct_the_machine() {
        for (answers, expected) in [
            (vec![Some(HOUR), Some(HOUR - 40)], HOUR),
            (vec![Some(-HOUR), None, Some(-HOUR)], -HOUR),
            (vec![Some(HOUR), None], 0),
            (vec![Some(HOUR), Some(2 * HOUR)], 0),
            (vec![Some(HOUR), Some(HOUR), Some(-40)], 0),
            (vec![], 0),
        ] {
            let by_ms = correction(stream::iter(answers.clone())).now_or_never();
            assert_eq!(by_ms, Some(expected), "{answers:?}");
        }
    }

    #[test]
    fn correct_clock_does_not_wait_for_a_node_that_is_down() {
        let answers = stream::iter([Some(3)]).chain(stream::pending());
        assert_eq!(correction(answers).now_or_never(), Some(0));
    }
}
