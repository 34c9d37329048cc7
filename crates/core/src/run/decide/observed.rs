//! Stores what attempts have read, in the form that [`reads_of`](crate::run::reads_of) describes.

use super::Transition;
use crate::ids::{Instance, IterPath};
use crate::run::event::RunEvent;
use crate::run::reads::Reads;
use crate::run::record::StepState;
use crate::run::state::{stored_reads, summary};

impl Transition<'_> {
    /// Must be called before the step ends. `None`: the attempt was not observed.
    pub(super) fn observe(&mut self, instance: &Instance, reads: Option<&Reads>) {
        let step = Instance::new(instance.node, IterPath::default());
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
