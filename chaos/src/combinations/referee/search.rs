//! Lets the trials of a search train, and compares the order of their epochs with the right one.

use anyhow::{Result, ensure};

use super::Referee;
use crate::combinations::cluster::{Cluster, Order, Puppet};
use crate::combinations::game::{Habit, Key, Search};

impl<C: Cluster> Referee<'_, C> {
    pub(super) async fn search(&mut self, key: &Key, mut search: Search) -> Result<()> {
        let (right, mut course, mut wait) = (search.course(), Vec::new(), self.wait());
        self.arrived.extend(self.puppets_of(key));
        loop {
            self.arrived.extend(self.cluster.started());
            if let Some(found) = self
                .arrived
                .iter()
                .position(|it| self.key_of(it).as_ref() == Some(key))
            {
                let puppet = self.arrived.remove(found);
                self.train(puppet, &mut search, &mut course).await?;
                wait = self.wait();
            } else if !right.starts_with(&course) || !self.busy_steps().await?.contains(key) {
                ensure!(
                    course == right,
                    "wrong search: with {:?}, the trials and epochs are {course:?} instead of {right:?}",
                    search.habit
                );
                return Ok(());
            }
            ensure!(
                wait.again().await,
                "missing process: the search {key:?} stops after {course:?}"
            );
        }
    }

    /// Runs one attempt of a trial, and adds its new epochs to `course`.
    async fn train(
        &mut self,
        puppet: Puppet,
        search: &mut Search,
        course: &mut Vec<(u32, u32)>,
    ) -> Result<()> {
        let trial = puppet.task.path.0.last().copied().unwrap_or_default();
        let first = (puppet.saved + u32::from(search.habit != Habit::Repeats)).max(1);
        // Like most scripts, it returns 0 if its loop has nothing left to do.
        let (puppets, mut loss) = ([puppet], 0);
        for epoch in first..=search.epochs {
            loss = search.loss(trial, epoch);
            let (log, save) = (Order::Log(epoch, loss), Order::Save(epoch));
            let mut urgent = None;
            let orders = match search.habit {
                Habit::OnNotice(at) if at == course.len() && self.model.has_one_preemptible() => {
                    search.habit = Habit::OnNotice(usize::MAX);
                    urgent = Some(self.preempt(&puppets, true, Order::Save(epoch - 1)).await?);
                    vec![log, save]
                }
                Habit::Twice => vec![log, save, save],
                Habit::BeforeLog => vec![save, log],
                _ => vec![log, save],
            };
            for order in orders {
                if !self.order(&puppets, order).await? {
                    return match urgent {
                        Some(urgent) => self.await_urgent(urgent).await,
                        None => Ok(()),
                    };
                }
                if matches!(order, Order::Log(..)) && !course.contains(&(trial, epoch)) {
                    course.push((trial, epoch));
                }
            }
        }
        self.order(&puppets, Order::Succeed(loss)).await.map(drop)
    }
}
