//! Imports in the Python package only point down the table of layers in its README.

use std::collections::{BTreeMap, BTreeSet};

use super::graph::Graph;
use crate::checks::Source;

pub(super) const README: &str = "sdk/python/README.md";

pub(super) fn check<'a>(
    sources: &[Source],
    modules: impl Iterator<Item = &'a String>,
    graph: &Graph,
) -> Vec<String> {
    let readme = sources.iter().find(|it| it.path == README);
    let layers = readme.map(|it| layers(&it.text)).unwrap_or_default();
    let listed: BTreeSet<&str> = layers.keys().copied().collect();
    let existing = modules
        .map(|it| top(it))
        .filter(|it| !it.is_empty())
        .collect();
    let mut findings = Vec::new();
    for name in listed.symmetric_difference(&existing) {
        findings.push(if listed.contains(name) {
            format!("{README}: `{name}` is not a module; remove it from the table of layers")
        } else {
            format!("{README}: `{name}` has no layer; add it to the table of layers")
        });
    }
    for (from, to, place) in graph.imports() {
        if let (Some(own), Some(other)) = (layers.get(top(from)), layers.get(top(to)))
            && own < other
        {
            findings.push(format!("{place}: `{from}` imports `{to}` from a higher layer of {README}; move the shared code down"));
        }
    }
    findings
}

/// Returns the row of each name in backticks. The first column is free text.
fn layers(readme: &str) -> BTreeMap<&str, usize> {
    let table = readme.lines().skip_while(|it| !it.starts_with("| layer"));
    let rows = table.map_while(|row| row.splitn(3, '|').nth(2));
    let names = rows.enumerate().flat_map(|(layer, cells)| {
        let names = cells.split('`').skip(1).step_by(2);
        names.map(move |name| (name, layer))
    });
    names.collect()
}

fn top(module: &str) -> &str {
    module.split_once('.').map_or(module, |(top, _)| top)
}
