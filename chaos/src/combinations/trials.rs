//! The right course of a search: ASHA as in <https://arxiv.org/abs/1810.05934>, with one trial at a time. It knows no checkpoints.

use super::game::Search;

impl Search {
    /// Returns a point of a curve. Curves cross, and the last digit is the trial.
    pub(super) fn loss(self, trial: u32, epoch: u32) -> u32 {
        let noise = (self.salt + 7 * trial + 3 * epoch).pow(2) % 31;
        10 * (1_000 - 20 * epoch + noise) + trial
    }

    /// Returns the trial and the epoch of each evaluation, in order.
    pub(super) fn course(self) -> Vec<(u32, u32)> {
        let rungs = (0..).map(|it| self.reduction.pow(it));
        let rungs: Vec<u32> = rungs.take_while(|it| *it < self.epochs).collect();
        // The epochs of each trial that has started.
        let (mut done, mut course) = (Vec::<u32>::new(), Vec::new());
        let leaders = |done: &[u32], rung: u32, at_least: usize| {
            let mut there =
                Vec::from_iter((0..).zip(done).filter(|it| *it.1 >= rung).map(|it| it.0));
            there.sort_by_key(|trial| self.loss(*trial, rung));
            there.truncate((there.len() / self.reduction as usize).max(at_least));
            there
        };
        loop {
            let is_last = done.len() == self.trials as usize;
            let promoted = rungs.iter().rev().find_map(|rung| {
                let leaders = leaders(&done, *rung, is_last.into());
                leaders.into_iter().find(|it| done[*it as usize] == *rung)
            });
            let trial = match promoted {
                Some(trial) => trial,
                None if is_last => return course,
                None => {
                    done.push(0);
                    done.len() as u32 - 1
                }
            };
            for epoch in done[trial as usize] + 1..=self.epochs {
                done[trial as usize] = epoch;
                course.push((trial, epoch));
                if rungs.contains(&epoch) && !leaders(&done, epoch, 0).contains(&trial) {
                    break;
                }
            }
        }
    }

    pub(super) fn best_score(self) -> Option<u32> {
        let finished = self.course().into_iter().filter(|it| it.1 == self.epochs);
        finished.map(|(trial, epoch)| self.loss(trial, epoch)).min()
    }
}
