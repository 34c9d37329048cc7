//! Stores what attempts have read, in the form that [`reads_of`] describes.

use super::Transition;
use crate::ids::{Attempt, Instance, IterPath};
use crate::run::event::RunEvent;
use crate::run::input::Outcome;
use crate::run::reads::Reads;
use crate::run::record::StepState;
use crate::run::state::{reads_of, stored_reads, summary};

impl Transition<'_> {
    pub(super) fn observe_checkpoint(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        reads: &Reads,
    ) {
        let record = self.step_record(instance);
        if record.is_some_and(|it| it.is_in_attempt(attempt)) {
            let all = reads.clone().after(self.reads_of_checkpoint(instance));
            self.observe(instance, Some(&all));
        }
    }

    /// What a failed attempt has read after its last checkpoint is lost with its work.
    pub(super) fn observe_end(
        &mut self,
        instance: &Instance,
        outcome: &Outcome,
        reads: Option<&Reads>,
    ) {
        match (self.reads_of_checkpoint(instance), outcome) {
            (None, _) => self.observe(instance, reads),
            (saved, Outcome::Succeeded { .. }) => {
                let all = reads.cloned().unwrap_or_else(Reads::unknown).after(saved);
                self.observe(instance, Some(&all));
            }
            _ => {}
        }
    }

    fn reads_of_checkpoint(&self, instance: &Instance) -> Option<Reads> {
        let has_checkpoint = !self.training(instance).folders.is_empty();
        has_checkpoint.then(|| reads_of(&self.records, instance))?
    }

    /// Must be called before the step ends. `None`: the attempt was not observed.
    pub(super) fn observe(&mut self, instance: &Instance, reads: Option<&Reads>) {
        let stored = reads.map(|it| it.in_format(self.plan.definition().format));
        let (reads, step) = (
            stored.as_deref(),
            Instance::new(instance.node, IterPath::default()),
        );
        let usual = match (stored_reads(&self.records, &step), reads) {
            (None, None) => return,
            (Some(usual), _) => usual,
            (None, Some(reads)) => {
                let counts = summary(&self.records, step.node);
                let results =
                    counts.count(StepState::Succeeded) + counts.count(StepState::Memoized);
                // These iterations have no record, and would get the usual one.
                let usual = if results > 0 {
                    Reads::unknown()
                } else {
                    reads.clone()
                };
                self.store_reads(&step, Some(usual.clone()));
                usual
            }
        };
        let mut own = reads.cloned().unwrap_or_else(Reads::unknown);
        if *instance == step {
            if own != usual {
                self.store_reads(instance, Some(own));
            }
        } else if own != usual {
            if own.packages == usual.packages {
                own.packages.clear();
            }
            self.store_reads(instance, Some(own));
        } else if stored_reads(&self.records, instance).is_some() {
            self.store_reads(instance, None);
        }
    }

    fn store_reads(&mut self, instance: &Instance, reads: Option<Reads>) {
        self.emit(RunEvent::Observed {
            instance: instance.clone(),
            reads: reads.map(Box::new),
        });
    }
}
