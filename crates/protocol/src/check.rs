//! The task that reads the [stamps](crate::stamps) of outside paths where a step would run.
//!
//! It belongs to a run, but to none of its steps, and is not stored. The executor answers it without a process.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_core::expression::{Piece, ResolvedText};
use meson_core::ids::{Attempt, IterPath, RunId, TaskId};
use meson_core::run::judge::Sight;
use meson_core::run::{LaunchKind, LaunchSpec, Role};
use meson_core::units::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

const NAME: &str = "meson-check";
/// The names of its input and its output.
const PATHS: &str = "paths";
const SIGHTS: &str = "sights";
/// The question and the answer must each fit into a task's description.
const MAX_BYTES: usize = 600 << 10;
const BYTES_OF_SIGHT: usize = 60;
/// Its token is valid for this time. A Pod needs it to store a long answer.
const LIFE: Duration = Duration::from_secs(300);

/// Returns the id of a check. `number` separates those that a run starts in one millisecond.
#[must_use]
pub fn task(run: &RunId, now: Timestamp, number: u32) -> TaskId {
    let seconds = u32::try_from(now.0 / 1_000).unwrap_or(u32::MAX);
    let rest = (now.0 % 1_000) as u32 * 1_000 + number % 1_000;
    TaskId {
        run: run.clone(),
        step: NAME.to_owned(),
        path: IterPath([seconds, rest].into()),
        attempt: Attempt(1),
        rank: 0,
    }
}

/// Returns whether a task is a check that may still run.
#[must_use]
pub fn is_recent(task: &TaskId, now: Timestamp) -> bool {
    let started = task.path.0.first().filter(|_| task.step == NAME);
    started.is_some_and(|it| (now.0 / 1_000).abs_diff(u64::from(*it)) < LIFE.as_secs())
}

/// Returns the first paths, as many as fit into one check.
pub fn fitting<'p>(paths: impl IntoIterator<Item = &'p String>) -> Vec<String> {
    let mut bytes = 0;
    let fits = |it: &&String| {
        bytes += json!(it).to_string().len().max(BYTES_OF_SIGHT);
        bytes <= MAX_BYTES
    };
    paths.into_iter().take_while(fits).cloned().collect()
}

/// Returns the program of a check. A task needs one, but the executor does not run it.
#[must_use]
pub fn program() -> LaunchKind {
    LaunchKind::Shell(ResolvedText(vec![Piece::Text(":".to_owned())]))
}

/// Makes a check of the description of a [`task`].
pub fn ask(spec: &mut LaunchSpec, paths: &[String]) {
    spec.role = Role::Check;
    spec.inputs.insert(PATHS.to_owned(), json!(paths));
}

#[must_use]
pub fn is_check(spec: &LaunchSpec) -> bool {
    spec.role == Role::Check
}

#[must_use]
pub fn paths(spec: &LaunchSpec) -> Vec<String> {
    let paths = spec.inputs.get(PATHS).map(Vec::deserialize);
    paths.and_then(Result::ok).unwrap_or_default()
}

/// Returns the outputs of a check. The sights have the order of the paths.
#[must_use]
pub fn answer(sights: &[Sight]) -> BTreeMap<String, Value> {
    [(SIGHTS.to_owned(), json!(sights))].into()
}

/// Reads an [`answer`].
#[must_use]
pub fn sights(outputs: &BTreeMap<String, Value>) -> Option<Vec<Sight>> {
    Vec::deserialize(outputs.get(SIGHTS)?).ok()
}

#[cfg(test)]
mod tests {
    use meson_core::run::judge::Stamp;

    use super::*;
    use crate::task::{TaskPayload, TaskResult};

    #[test]
    fn largest_check_and_its_answer_fit_into_a_task() {
        let now = Timestamp(1_800_000_000_123);
        let id = task(&"a-1".parse().unwrap(), now, 7);
        assert_eq!(id.to_string().parse::<TaskId>().unwrap(), id);
        assert!(is_recent(&id, now) && !is_recent(&id, Timestamp(now.0 + 400_000)));
        for name in ["a", &"\0".repeat(400)] {
            let all = Vec::from_iter((0..100_000).map(|it| format!("/{name}{it}")));
            let (asked, mut payload) = (fitting(&all), TaskPayload::of(id.clone(), program()));
            ask(&mut payload.spec, &asked);
            let received = TaskPayload::decode(&payload.encode().unwrap()).unwrap();
            assert!(is_check(&received.spec) && paths(&received.spec) == asked);
            let found = Sight::Found(Stamp {
                text: "123456789012 1800000000.123456789".to_owned(),
                changed_at: Some(now),
            });
            let outputs = answer(&vec![found; asked.len()]);
            let result = TaskResult {
                outputs,
                ..TaskResult::default()
            };
            let outputs = TaskResult::decode(&result.encode().unwrap())
                .unwrap()
                .outputs;
            assert_eq!(sights(&outputs).unwrap().len(), asked.len());
        }
    }
}
