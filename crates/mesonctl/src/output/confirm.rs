//! Asks before an action that cannot be undone.

use std::io::IsTerminal;

use crate::failure::Failure;

/// Asks the user to confirm an action. Fails if the answer is no, or if there is no terminal.
pub(crate) fn confirm(action: &str, warning: &str) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::input(format!(
            "cannot {action} without confirmation: {warning}; repeat the command with --yes"
        )));
    }
    eprint!("{warning}. Continue? [y/N] ");
    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    read.map_err(|error| Failure::input(format!("cannot read the answer: {error}")))?;
    if matches!(answer.trim(), "y" | "Y" | "yes") {
        Ok(())
    } else {
        Err(Failure::input(format!("did not {action}: not confirmed")))
    }
}
