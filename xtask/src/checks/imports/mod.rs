//! Modules must not import each other in circles: a reader can then begin at the bottom and never meets an unknown name.
//!
//! [`rust`] and [`python`] read the imports into a [`graph`]. [`layers`] checks their direction in the Python package.

mod graph;
mod layers;
mod python;
mod rust;
#[cfg(test)]
mod tests;

use super::Source;

/// The circles that stay: the folder, and the modules in alphabetical order. Give a reason for each.
const ACCEPTED: &[(&str, &str)] = &[
    // A child starts its incarnations. Each of them, and the scope that its factory gets, holds the child.
    ("crates/actors/src/child", "incarnation spec state"),
    // One state machine. Its questions and replies contain the types of all parts, and a workflow's entry contains their state.
    (
        "crates/core/src/automation",
        "backfills days limits notifications outbox schedules signals state triggers vocabulary workflows",
    ),
    // One state machine. Each file has a part of the master's state or input, next to the methods for that part.
    (
        "crates/minimesos/src/master",
        "allocator drain input maintenance operator registry removal state",
    ),
];

pub(super) fn check(sources: &[Source]) -> Vec<String> {
    findings(sources, ACCEPTED)
}

fn findings(sources: &[Source], accepted: &[(&str, &str)]) -> Vec<String> {
    let mut graphs = match rust::graphs(sources) {
        Ok(graphs) => graphs,
        Err(message) => return vec![message],
    };
    let modules = python::modules(sources);
    let package = python::graph(&modules);
    let mut findings = layers::check(sources, modules.keys(), &package);
    graphs.insert(python::FOLDER.to_owned(), package);

    let mut stale = accepted.to_vec();
    for (folder, graph) in &graphs {
        for graph::Circle { modules, evidence } in graph.circles() {
            let entry = (folder.as_str(), modules.as_str());
            stale.retain(|it| *it != entry);
            if !accepted.contains(&entry) {
                findings.push(format!(
                    "{folder}: the modules `{modules}` import each other in a circle; move the shared items down\n{evidence}"
                ));
            }
        }
    }
    findings.extend(stale.iter().map(|(folder, modules)| {
        format!(
            "{folder}: the accepted circle `{modules}` has changed or is gone; see the list in {}",
            file!()
        )
    }));
    findings
}
