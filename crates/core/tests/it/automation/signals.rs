use meson_core::automation::signals::entry_name;
use meson_core::automation::{Input, Reply};
use meson_core::units::Duration;

use super::shard::Shard;

fn has(shard: &Shard, number: u64) -> bool {
    shard
        .stored
        .entries
        .contains_key(&format!("signal/{}", entry_name("go", number)))
}

#[test]
fn owner_cannot_take_the_id_or_the_place_of_another() {
    let mut shard = Shard::new();
    let foreign = shard.signal("ads", "0");
    let own = shard.signal("ml", "0");
    assert_ne!(own, foreign);
    assert_eq!(shard.signal("ml", "0"), own);
    for id in 1..1_000 {
        shard.signal("ads", &id.to_string());
    }
    assert!(has(&shard, foreign));
    shard.signal("ads", "1000");
    assert!(has(&shard, own) && !has(&shard, foreign));
}

#[test]
fn signal_is_not_repeated_across_the_upgrade() {
    let mut shard = Shard::new();
    let number = shard.old_signal("a");
    assert_eq!(shard.signal("ml", "a"), number);
    assert_eq!(shard.news.len(), 1);
}

#[test]
fn signals_leave_nothing_behind_after_a_week() {
    let mut shard = Shard::new();
    let first = shard.old_signal("old");
    for id in 0..20 {
        shard.signal(["ml", "ads"][id % 2], &id.to_string());
    }
    shard.wait(Duration::from_secs(3 * 86_400));
    let last = shard.signal("ml", "new");
    shard.restart(false);
    shard.wait(Duration::from_secs(5 * 86_400));
    assert!(!has(&shard, first) && has(&shard, last));
    shard.wait(Duration::from_secs(3 * 86_400));
    assert_eq!(
        Vec::from_iter(shard.stored.entries.keys()),
        ["signal-newest/"]
    );
}

#[test]
fn signal_after_a_position_has_a_higher_number_with_any_clock() {
    let mut shard = Shard::new();
    for id in ["a", "b"] {
        let Reply::Signal(position) = shard.decide(Input::NewestSignal) else {
            panic!("no position");
        };
        shard.now = shard.now.before(Duration::from_secs(60));
        assert!(shard.signal("ml", id) > position);
    }
}
