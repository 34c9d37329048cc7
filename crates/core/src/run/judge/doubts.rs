//! The warnings of a run about work that it keeps in doubt. They are stored among its other warnings.

use crate::definition::{Batching, Program, Step};

/// Why kept work may be wrong. Each text follows the words "is reused, but".
pub type Doubts = Vec<String>;

const JOINT: &str = " is reused, but ";
/// The limits for one step, whose iterations can each name another file, and for a run.
const PER_STEP: usize = 4;
const PER_RUN: usize = 48;
const MORE: &str = "more steps are reused in doubt, and the run has no room for their warnings";

/// Returns whether a warning is about reuse.
pub(crate) fn is_doubt(warning: &str) -> bool {
    parts(warning).is_some() || warning == MORE
}

fn parts(warning: &str) -> Option<(&str, &str)> {
    warning.strip_prefix("step ")?.split_once(JOINT)
}

/// Returns the warning to add to those of a run. `None`: it has enough about this step.
pub(crate) fn next(warnings: &[String], step: &Step, doubt: &str) -> Option<String> {
    // These are programs of Meson, and read only their inputs.
    let is_own = step.program() == Program::Install
        || Batching::of(step).is_some()
        || step.only_passes_values();
    let known = Vec::from_iter(warnings.iter().filter_map(|it| parts(it)));
    let of_step = Vec::from_iter(known.iter().filter(|it| it.0 == step.name));
    if is_own || of_step.len() >= PER_STEP || of_step.iter().any(|it| it.1 == doubt) {
        return None;
    }
    match known.len() < PER_RUN {
        true => Some(format!("step {}{JOINT}{doubt}", step.name)),
        false => (!warnings.iter().any(|it| it == MORE)).then(|| MORE.to_owned()),
    }
}

/// Returns the warnings with one line for all steps that have the same doubt.
pub(crate) fn joined(warnings: &[String]) -> Vec<String> {
    let mut lines: Vec<(Vec<&str>, &str)> = Vec::new();
    for warning in warnings {
        let Some((step, doubt)) = parts(warning) else {
            lines.push((Vec::new(), warning));
            continue;
        };
        match lines.iter_mut().find(|it| it.1 == doubt) {
            Some((steps, _)) => steps.push(step),
            None => lines.push((vec![step], doubt)),
        }
    }
    let line = |(steps, text): (Vec<&str>, &str)| match steps[..] {
        [] => text.to_owned(),
        [step] => format!("step {step}{JOINT}{text}"),
        _ => format!("steps {} are reused, but {text}", steps.join(", ")),
    };
    lines.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn loop_leaves_room_for_other_steps() {
        let mut warnings = vec!["a seed".to_owned()];
        let files = (0..100).map(|it| ("fit".to_owned(), format!("file {it}")));
        let steps = (0..100).map(|it| (format!("s{it}"), "file 0".to_owned()));
        for (name, doubt) in files.chain(steps) {
            let step = json!({"name": name, "kind": {"command": {"shell": "true"}}});
            let step = serde_json::from_value(step).unwrap();
            warnings.extend(next(&warnings, &step, &doubt));
        }
        let lines = joined(&warnings);
        assert_eq!(lines.len(), PER_STEP + 2);
        assert!(lines[1].starts_with("steps fit, s0, s1, "), "{lines:?}");
        assert_eq!(lines[2], "step fit is reused, but file 1");
        assert_eq!(lines.last().unwrap(), MORE);
    }
}
