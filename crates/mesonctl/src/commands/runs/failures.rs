//! Shows why iterations of a step have failed, grouped by cause.

use std::time::Duration;

use meson_core::run::view::{FailureGroup, FailureGroups, RunView};

use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::output::{errors, terminal, values};

/// Time limit for the failures of a step. The rest of the output does not need them.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of steps of a run with failures below the table.
const MAX_STEPS: usize = 5;
/// Maximum number of causes of a step that are shown.
const MAX_CAUSES: usize = 8;

/// Returns the causes of failed iterations if there are several or they made the run fail, each step after an empty line.
pub(crate) async fn of_run(client: &Client, run: &RunView, verbose: bool) -> String {
    let mut failures = String::new();
    let is_cause = |step: &String| run.failed_because_of.iter().flatten().any(|it| it == step);
    let failed = run.steps.iter().filter(|step| {
        let iterations = step.iterations.as_ref();
        iterations.is_some_and(|iterations| iterations.failed > u64::from(!is_cause(&step.name)))
    });
    for step in failed.take(MAX_STEPS) {
        let causes = of_step(client, &run.id, &step.name, verbose).await;
        if !causes.is_empty() {
            let causes = causes.trim_end();
            failures.push_str(&format!("\n\nfailures of {}:\n{causes}", step.name));
        }
    }
    failures
}

/// Returns the causes of a step's failures, one per line. Empty if there are none, or if they cannot be
/// read.
pub(crate) async fn of_step(client: &Client, run: &str, step: &str, verbose: bool) -> String {
    let (Ok(run), Ok(step)) = (run_path(run), valid_name(step)) else {
        return String::new();
    };
    let path = format!("{run}/steps/{step}/failures");
    let groups = client.try_get::<FailureGroups>(&path, TIMEOUT).await;
    groups.map_or_else(String::new, |groups| text(&groups, verbose))
}

fn text(found: &FailureGroups, verbose: bool) -> String {
    let (shown, others) = found.groups.split_at(found.groups.len().min(MAX_CAUSES));
    let mut text: String = shown.iter().map(|group| line(group, verbose)).collect();
    let others = others.iter().map(|group| group.count).sum::<u32>() + found.others;
    if others > 0 {
        text.push_str(&format!("  {others} × other causes\n"));
    }
    terminal::wrap(&text)
}

fn line(group: &FailureGroup, verbose: bool) -> String {
    let text = |items| values::outputs(items, verbose || terminal::width().is_none());
    let example = if !group.common.is_empty() {
        format!(" (all with {})", text(&group.common))
    } else if group.items.is_empty() {
        String::new()
    } else {
        format!(
            " (like iteration {}: {})",
            group.iteration,
            text(&group.items)
        )
    };
    let cause = errors::line(&group.cause, verbose);
    format!("  {} × {cause}{example}\n", group.count)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn causes_are_listed_with_an_example() {
        let group = |count, cause: &str| FailureGroup {
            cause: cause.to_owned(),
            count,
            iteration: "17".to_owned(),
            items: [("lr".to_owned(), json!(0.5))].into(),
            message: cause.to_owned(),
            ..FailureGroup::default()
        };
        let mut groups = vec![group(12, "loss is <n>")];
        groups.extend((0..9).map(|_| group(1, "no file <path>")));
        groups[1].common = [("depth".to_owned(), json!(3))].into();
        let text = text(&FailureGroups { groups, others: 3 }, false);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "  12 × loss is <n> (like iteration 17: lr=0.5)");
        assert_eq!(lines[1], "  1 × no file <path> (all with depth=3)");
        assert_eq!(lines.len(), MAX_CAUSES + 1);
        assert_eq!(lines[MAX_CAUSES], "  5 × other causes");
    }
}
