//! Checks priorities, limits on silence, searches, and the steps that follow a training.

use super::Problems;
use crate::alias;
use crate::definition::{Builtin, Items, NodeKind, Step, StepKind};
use crate::ids::NodeId;
use crate::matching::PRIORITIES;
use crate::search::{MAX_TRIALS, Search};

/// The field, the message and the remedy.
type Found = (&'static str, String, &'static str);

pub(super) fn check(problems: &mut Problems<'_>, id: NodeId, step: &Step) {
    let priority = (!PRIORITIES.contains(&step.priority)).then(|| {
        let message = format!("the priority {} is not possible", step.priority);
        ("priority", message, "use -100 to 100")
    });
    let silence = (step.max_silence.is_some() && !step.kind.has_task()).then(|| {
        let message = "`max_silence` needs a step with a process".to_owned();
        (
            "max_silence",
            message,
            "remove it, or set it on the steps of the called workflow",
        )
    });
    let search = (step.search.as_ref()).and_then(|it| of_search(problems, id, step, it));
    let builtin = match &step.kind {
        StepKind::Builtin(builtin) => of_builtin(problems, step, builtin),
        _ => None,
    };
    for (field, message, remedy) in [priority, silence, search, builtin].into_iter().flatten() {
        problems.add(Some(id), field, "contradiction", message, remedy);
    }
}

fn of_search(problems: &Problems<'_>, id: NodeId, step: &Step, search: &Search) -> Option<Found> {
    let definition = problems.definition;
    let around = definition
        .node(id)
        .parent
        .map(|it| &definition.node(it).kind);
    let Some(NodeKind::ForEach {
        over, zip: true, ..
    }) = around
    else {
        let message = "the trials of a search must be a single step".to_owned();
        return Some(("search", message, "do all work of a trial in one step"));
    };
    let is_long =
        |items: &Items| matches!(items, Items::Literal(it) if it.len() > MAX_TRIALS as usize);
    let (message, remedy) = if !step.kind.has_task() {
        ("a trial must run a process".to_owned(), "use another step")
    } else if step.cache.is_some() || !step.produces.is_empty() {
        let remedy = "remove `cache` and `produces`; to keep the best model, use promote()";
        ("the result of a trial cannot be reused".to_owned(), remedy)
    } else if search.metric.trim().is_empty() {
        let message = "the name of the metric is empty".to_owned();
        (message, "write minimize = \"loss\"")
    } else if search.reduction < 2 {
        let message = format!("a reduction of {} stops no trial", search.reduction);
        (message, "use 2 or more")
    } else if over.iter().any(|(_, items)| is_long(items)) {
        let message = format!("a search has at most {MAX_TRIALS} trials");
        (message, "use several searches")
    } else {
        return None;
    };
    Some(("search", message, remedy))
}

fn of_builtin(problems: &Problems<'_>, step: &Step, builtin: &Builtin) -> Option<Found> {
    let mut known = builtin.outputs().to_vec();
    match builtin {
        Builtin::Alias(name) | Builtin::Promote(name) if alias::split(name).is_none() => {
            return Some(("alias", format!("{name:?} is not an alias"), alias::REMEDY));
        }
        Builtin::Promote(_) if !step.inputs.contains_key(Builtin::INPUT) => {
            let message = "there is nothing to promote".to_owned();
            return Some(("inputs", message, "pass a file that a step has returned"));
        }
        Builtin::BestTrial => match problems.definition.trials_of(step) {
            Some((_, trial, _)) => known.extend(trial.outputs.iter().map(String::as_str)),
            None => {
                let message = "the step does not refer to a search".to_owned();
                return Some(("inputs", message, "pass the result of search()"));
            }
        },
        Builtin::Alias(_) | Builtin::Promote(_) => {}
    }
    let unknown = step.output_names().find(|it| !known.contains(it))?;
    let message = format!("{}() has no output {unknown:?}", builtin.name());
    Some(("outputs", message, "remove it"))
}
