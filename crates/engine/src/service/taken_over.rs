//! Reports what the called workflows of a run have taken over.

use meson_core::definition::StepKind;
use meson_core::ids::{IterPath, RunId, TaskId};
use meson_core::run::{Family, Record, RecordKey, Records, Reuse, Scan};

use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::Node;
use crate::runs::ids::child_run_id;

/// Each costs a request to its shard.
const MAX_CHILDREN: usize = 5;

/// Returns the first child runs that continue earlier ones, each with the name of its step and iteration.
pub(super) fn children(
    node: &Node,
    reader: &Reader,
    run: &RunId,
) -> Result<Vec<(String, RunId)>, EngineError> {
    let (header, records) = (reader.existing_header(run)?, reader.records(run));
    let (plan, mut found) = (reader.plan(&header, node.definitions())?, Vec::new());
    // The run of another owner may be private.
    let own = plan
        .definition()
        .steps()
        .filter(|(_, it)| *it.owner_or(&header.owner) == header.owner);
    for (id, step) in own {
        let StepKind::Workflow { definition, .. } = &step.kind else {
            continue;
        };
        for entry in records.scan(
            &Scan::below(Family::Instance, id, IterPath::default()),
            None,
            MAX_CHILDREN,
        ) {
            if let (RecordKey::Instance(at), Record::Step(record)) = entry
                && matches!(record.reuse.as_deref(), Some(Reuse::Called(_)))
            {
                let name = if at.path.0.is_empty() {
                    step.name.clone()
                } else {
                    format!("{}[{}]", step.name, at.path)
                };
                let task = TaskId::of_attempt(run, &step.name, &at.path, record.attempt);
                let child = child_run_id(
                    &definition.name,
                    &task,
                    node.topology().ending_of(run),
                    header.date_of_children(),
                );
                found.extend(child.map(|it| (name, it)));
            }
        }
    }
    found.truncate(MAX_CHILDREN);
    Ok(found)
}
