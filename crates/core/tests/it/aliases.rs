//! When a promotion moves its alias, and where a step back leads.

use meson_core::alias::{Live, Named, Promotion, Use, previous};
use meson_core::run_time::RunTime;
use meson_core::units::Timestamp;
use proptest::prelude::*;

fn named(id: impl ToString) -> Named {
    Named {
        id: id.to_string(),
        digest: id.to_string(),
    }
}

#[test]
fn promotion_replaces_neither_an_unseen_nor_a_later_version() {
    let live = |time| Live {
        version: named("b"),
        time: Some(Timestamp(time)),
        is_own: false,
    };
    let (day, a, b) = (RunTime::of(Timestamp(5), None), named("a"), named("b"));
    let by_hand = RunTime {
        is_named: false,
        ..day
    };
    let own = Live {
        is_own: true,
        ..live(5)
    };
    for (time, reads, live, expected) in [
        (day, vec![], Some(live(4)), Promotion::Move),
        (day, vec![Some(&b)], Some(live(5)), Promotion::Move),
        (day, vec![None], None, Promotion::Move),
        (day, vec![Some(&a)], Some(own), Promotion::Move),
        (by_hand, vec![Some(&b)], Some(live(6)), Promotion::Move),
        (day, vec![Some(&b)], Some(live(6)), Promotion::KeepLater),
        (day, vec![Some(&a)], Some(live(6)), Promotion::KeepLater),
        (day, vec![Some(&a)], Some(live(4)), Promotion::Unseen),
        (day, vec![None], Some(live(4)), Promotion::Unseen),
        (day, vec![Some(&a)], None, Promotion::Unseen),
    ] {
        assert_eq!(
            Promotion::decide(time, &reads, live.as_ref()),
            expected,
            "{reads:?} {live:?}"
        );
    }
}

#[test]
fn retry_repeats_only_the_reads_after_a_promotion() {
    let used = |id, at| Use {
        alias: "m@a".into(),
        step: String::new(),
        version: Some(named(id)),
        at: Timestamp(at),
    };
    let (before, promotions, after) = (used("old", 1), [used("new", 2)], used("new", 3));
    let outdated =
        |live| [&before, &after].map(|it| it.is_outdated(Some(&named(live)), &promotions));
    assert_eq!(
        [outdated("new"), outdated("older")],
        [[false, false], [false, true]]
    );
    assert!(before.is_outdated(Some(&named("other")), &[]));
}

proptest! {
    /// 0 is a step back.
    #[test]
    fn steps_back_undo_the_moves_like_a_stack(actions in prop::collection::vec(0..4_u8, 0..40)) {
        let (mut stack, mut moves) = (Vec::new(), Vec::<(Named, bool)>::new());
        for (number, action) in actions.into_iter().enumerate() {
            if action > 0 {
                stack.push(named(number));
                moves.insert(0, (named(number), false));
                continue;
            }
            let found = previous(&moves).map(|it| moves[it].0.clone());
            prop_assert_eq!(found.as_ref(), stack.iter().rev().nth(1));
            if let Some(found) = found {
                stack.pop();
                moves.insert(0, (found, true));
            }
        }
    }
}
