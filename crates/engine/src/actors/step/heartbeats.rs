//! The heartbeats of the tasks of an attempt. Decides whether a gang hangs, and keeps requested stacks.
//!
//! Nothing here is replicated: tasks and clients repeat their requests to the next leader.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_protocol::heartbeat::{Heartbeat, Instruction};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    ranks: BTreeMap<u32, Rank>,
    /// The last activity of any task.
    active_at: Option<Instant>,
    /// The number of tasks that had not ended at the last heartbeat.
    live: usize,
    is_hung: bool,
}

#[derive(Debug, Default)]
struct Rank {
    reported_at: Option<Instant>,
    has_logged: bool,
    owes_stacks: bool,
    stacks: Option<(Instant, String)>,
}

impl Heartbeats {
    /// Records a heartbeat. `live` has the ranks that have not ended.
    pub(super) fn add(
        &mut self,
        rank: u32,
        beat: Heartbeat,
        live: &[u32],
        now: Instant,
    ) -> Instruction {
        if !live.contains(&rank) {
            return Instruction::Continue;
        }
        // The end of a task is activity too. It may have been the only one that printed.
        let has_ended = std::mem::replace(&mut self.live, live.len()) > live.len();
        let silent = Duration::from_millis(if has_ended { 0 } else { beat.silent_ms });
        self.active_at = self.active_at.max(now.checked_sub(silent));
        let own = self.ranks.entry(rank).or_default();
        own.reported_at = Some(now);
        own.has_logged = beat.has_logged;
        if let Some(stacks) = beat.stacks {
            own.stacks = Some((now, stacks));
            own.owes_stacks = false;
        }
        let owes_stacks = own.owes_stacks;
        let limit = beat.max_silence_ms.map(Duration::from_millis);
        let deadline = limit.and_then(|it| self.active_at?.checked_add(it));
        // A task without a later heartbeat may have been active.
        let is_silent = deadline.is_some() && self.all(live, |it| it.reported_at >= deadline);
        self.is_hung |= is_silent || beat.has_logged;
        match self.is_hung {
            true if self.all(live, |it| it.has_logged) => Instruction::Stop,
            true => Instruction::LogStacks,
            false if owes_stacks => Instruction::SendStacks,
            false => Instruction::Continue,
        }
    }

    fn all(&self, ranks: &[u32], test: impl Fn(&Rank) -> bool) -> bool {
        ranks.iter().all(|it| self.ranks.get(it).is_some_and(&test))
    }

    /// Returns recent stacks of a task, or requests them in the response to its next heartbeat.
    pub(super) fn stacks(&mut self, rank: u32, max_age: Duration, now: Instant) -> Option<String> {
        let own = self.ranks.entry(rank).or_default();
        own.stacks
            .take_if(|(at, _)| now.duration_since(*at) > max_age);
        own.owes_stacks = own.stacks.is_none();
        own.stacks.as_ref().map(|(_, text)| text.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Instruction::{Continue, LogStacks, Stop};

    /// The second, the rank, its silent seconds, whether it has logged, the live ranks, and the response.
    type Row = (u64, u32, u64, bool, &'static [u32], Instruction);

    fn check(rows: &[Row]) {
        let (mut all, start) = (Heartbeats::default(), Instant::now());
        for &(second, rank, silent, has_logged, live, expected) in rows {
            let beat = Heartbeat {
                silent_ms: silent * 1000,
                max_silence_ms: Some(60_000),
                has_logged,
                stacks: None,
            };
            let now = start + Duration::from_secs(second);
            assert_eq!(all.add(rank, beat, live, now), expected, "at {second}");
        }
    }

    #[test]
    fn gang_stops_when_all_are_silent_and_have_logged() {
        check(&[
            (100, 1, 100, false, &[0, 1], Continue),
            (101, 0, 1, false, &[0, 1], Continue),
            (170, 1, 170, false, &[0, 1], Continue),
            (171, 0, 71, false, &[0, 1], LogStacks),
            (172, 0, 0, true, &[0, 1], LogStacks),
            (173, 1, 173, false, &[0, 1], LogStacks),
            (174, 1, 0, true, &[0, 1], Stop),
        ]);
    }

    #[test]
    fn end_of_a_task_starts_the_time_again() {
        check(&[
            (100, 0, 1, false, &[0, 1], Continue),
            (200, 1, 200, false, &[1], Continue),
            (260, 1, 260, false, &[1], LogStacks),
        ]);
    }
}
