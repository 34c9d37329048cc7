//! A command that runs in a container image: `@step(image=…)` in Python.
//!
//! The step stays a [`Command`], so it can be a function, a dynamic function or a step of batches. Only its launch is a container.

use super::{Command, Step, StepKind};
use crate::expression::Template;

/// The variable of a step that names the image.
pub const IN_IMAGE: &str = "MESON_IN_IMAGE";

impl Step {
    /// Returns the image and the command line in it. `None`: the step names no image, or has no such line.
    pub(crate) fn in_image(&self) -> Option<(&Template, Vec<Template>)> {
        let image = self.env.get(IN_IMAGE)?;
        let StepKind::Command(command) = &self.kind else {
            return None;
        };
        Some((image, Command::argv(command)?))
    }
}
