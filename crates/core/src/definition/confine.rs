//! Derives the [`Residency`] of a run from its workflow and its owner.

use super::{Definition, Node, StepKind};
use crate::owner::Owner;
use crate::residency::{ConfinedOwners, Residency};
use crate::trigger::Trigger;

impl Definition {
    /// Narrows the residency to that of the run's owner, and passes it on to the called workflows.
    ///
    /// # Errors
    /// A part of the workflow would take confined data out of its regions. The text has a remedy.
    pub fn confine(&mut self, owner: &Owner, owners: &ConfinedOwners) -> Result<(), String> {
        let of_owner = owners.get(owner).cloned().unwrap_or_default();
        let residency = self.residency.and(&of_owner).ok_or_else(|| {
            format!("owner {owner:?} is confined to {of_owner}, and the workflow to {}; change `residency`", self.residency)
        })?;
        let has_signal = self
            .automation
            .triggers
            .iter()
            .any(|it| matches!(it, Trigger::Signal(_)));
        if has_signal && !self.params.is_empty() && !residency.is_anywhere() {
            return Err("all regions store the values of signals, so they cannot be confined parameters; remove `on_signal` or the parameters".to_owned());
        }
        self.confine_to(&residency, owners)
    }

    /// A run stores the inputs and outputs of all its steps. So no step can be confined to fewer regions than its run.
    fn confine_to(&mut self, residency: &Residency, owners: &ConfinedOwners) -> Result<(), String> {
        self.residency.clone_from(residency);
        for step in self.nodes.iter_mut().filter_map(Node::step_mut) {
            let name = &step.name;
            let check = |what: &str, needed: Option<&Residency>| match needed {
                Some(needed) if !residency.is_within(needed) => Err(format!(
                    "step {name}: {what} is confined to {needed}, and the run is not; set `residency = {:?}` in the workflow that you run",
                    Vec::from_iter(needed.iter())
                )),
                _ => Ok(()),
            };
            check("its owner", owners.get(&step.owner))?;
            match &mut step.kind {
                StepKind::Workflow { definition, .. } => {
                    check("its workflow", Some(&definition.residency))?;
                    check("the owner of its workflow", owners.get(&definition.owner))?;
                    definition.confine_to(residency, owners)?;
                }
                StepKind::Signal { .. } if !step.outputs.is_empty() && !residency.is_anywhere() => {
                    return Err(format!(
                        "step {name}: all regions store the values of signals, so they cannot be confined outputs; remove `outputs`"
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
