//! Calculates the delay before the next attempt.

use crate::ids::TaskId;
use crate::run::failure::FailureClass;
use crate::units::Duration;

/// Returns the delay before the next attempt of `task`. `failures` is the number of failures of
/// this kind, from 1.
///
/// The delay doubles with each failure, up to a limit. It varies by a quarter in both directions,
/// so that steps that failed together do not start again together. The variation comes from a hash
/// of the task id, not from a random number, because replicas must calculate the same time.
pub fn back_off(task: &TaskId, class: FailureClass, failures: u16) -> Duration {
    let (first, limit) = match class {
        // Give the services that the step uses some time to recover.
        FailureClass::Step | FailureClass::Timeout => (1_000u64, 300_000u64),
        // Another agent or more memory will probably help at once.
        FailureClass::Infrastructure | FailureClass::OutOfMemory => (200, 30_000),
    };
    let doubled = first
        .saturating_mul(1 << u32::from(failures.saturating_sub(1)).min(20))
        .min(limit);
    varied(task, Duration(doubled))
}

/// Changes a delay by up to a quarter.
pub(super) fn varied(task: &TaskId, Duration(delay): Duration) -> Duration {
    let spread = delay / 2;
    Duration(delay - spread / 2 + hash(&task.to_string()) % (spread + 1))
}

/// FNV-1a with the final mixing of SplitMix64. Unlike the hashers of the standard library, it never
/// changes.
fn hash(text: &str) -> u64 {
    let mut hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_limit_and_vary() {
        let task = |n: u32| format!("run-1.step.{n}.1").parse::<TaskId>().unwrap();
        for (class, failures, middle) in [
            (FailureClass::Step, 1, 1_000),
            (FailureClass::Step, 4, 8_000),
            (FailureClass::Step, 100, 300_000),
            (FailureClass::Infrastructure, 1, 200),
            (FailureClass::Infrastructure, 10, 30_000),
        ] {
            let waits: Vec<u64> = (0..100)
                .map(|n| back_off(&task(n), class, failures).0)
                .collect();
            assert!(
                waits.iter().all(|wait| wait.abs_diff(middle) <= middle / 4),
                "{middle}: {waits:?}"
            );
            assert!(
                waits.iter().any(|wait| *wait < middle) && waits.iter().any(|wait| *wait > middle)
            );
        }
        assert_eq!(
            back_off(&task(1), FailureClass::Step, 1),
            back_off(&task(1), FailureClass::Step, 1)
        );
    }
}
