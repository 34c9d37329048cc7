//! Reads the imports between the modules of the Python package.
//!
//! Imports inside functions count. Those under `if TYPE_CHECKING:` never run, and do not count. The root `__init__.py` is
//! not in the graph, because it loads each public name at its first use. An import of such a name counts for its module.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::graph::Graph;
use crate::checks::Source;

pub(super) const FOLDER: &str = "sdk/python/src/meson";

struct Import {
    /// The dotted name below `meson` of a module, or of a name in a module.
    name: String,
    line: usize,
    is_for_types: bool,
}

/// Returns the modules by their dotted names below `meson`. The root has the empty name.
pub(super) fn modules(sources: &[Source]) -> BTreeMap<String, &Source> {
    let modules = sources.iter().filter_map(|source| {
        let file = source.path.strip_prefix(FOLDER)?.strip_prefix('/')?;
        let name = file.strip_suffix(".py")?.trim_end_matches("__init__");
        Some((name.trim_end_matches('/').replace('/', "."), source))
    });
    modules.collect()
}

pub(super) fn graph(modules: &BTreeMap<String, &Source>) -> Graph {
    let public = modules
        .get("")
        .map(|root| imports(root))
        .unwrap_or_default();
    let mut graph = Graph::default();
    for (module, source) in modules.iter().filter(|(name, _)| !name.is_empty()) {
        for import in imports(source).iter().filter(|it| !it.is_for_types) {
            let mut name = import.name.as_str();
            if !modules.contains_key(name) {
                let origin = public
                    .iter()
                    .find(|it| it.name.rsplit('.').next() == Some(name));
                name = origin.map_or(name, |it| &it.name);
            }
            // Python also runs the packages around the imported module. Those around the importing module have started.
            let targets = with_parents(name).filter(|it| modules.contains_key(*it));
            for (index, target) in targets.enumerate() {
                if index == 0 || with_parents(module).all(|it| it != target) {
                    graph.add(module, target, format!("{}:{}", source.path, import.line));
                }
            }
        }
    }
    graph
}

/// Returns `a.b.c`, `a.b` and `a`.
fn with_parents(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |name| Some(name.rsplit_once('.')?.0))
}

fn imports(source: &Source) -> Vec<Import> {
    static STATEMENT: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?:\bfrom +(\.*)([\w.]*) +)?\bimport\b *(\([^)]*|(?:\\\n|[^\n;])*)")
            .expect("a valid pattern")
    });
    let code = code(&source.text);
    let type_lines = type_lines(&code);
    let file: Vec<&str> = source.path[FOLDER.len() - "meson".len()..]
        .split('/')
        .collect();
    let mut imports = Vec::new();
    for found in STATEMENT.captures_iter(&code) {
        let part = |index| found.get(index).map_or("", |it| it.as_str());
        let line = code[..found.get_match().start()].matches('\n').count();
        let package = match part(1).len() {
            0 => String::new(),
            dots => file[..file.len().saturating_sub(dots)].join("."),
        };
        let names = part(3).replace(['(', '\\'], " ");
        for name in names
            .split(',')
            .filter_map(|it| it.split_whitespace().next())
        {
            let mut parts = vec![package.as_str(), part(2), name];
            parts.retain(|it| !it.is_empty());
            if let Some(name) = parts.join(".").strip_prefix("meson.") {
                imports.push(Import {
                    name: name.to_owned(),
                    line: line + 1,
                    is_for_types: type_lines[line],
                });
            }
        }
    }
    imports
}

/// Leaves out comments and strings, but keeps their line breaks.
fn code(text: &str) -> String {
    static TEXT: LazyLock<Regex> = LazyLock::new(|| {
        let strings =
            ["\"\"\"", "'''", "\"", "'"].map(|quote| format!(r"{quote}(?:\\.|[^\\])*?{quote}"));
        Regex::new(&format!("(?s)#[^\n]*|{}", strings.join("|"))).expect("a valid pattern")
    });
    let line_breaks = |found: &Captures| found[0].matches('\n').collect::<String>();
    TEXT.replace_all(text, line_breaks).into_owned()
}

/// Returns for each line whether it is in a block for type checkers.
fn type_lines(code: &str) -> Vec<bool> {
    let mut block = None;
    let lines = code.lines().map(|line| {
        let statement = line.trim_start();
        let indent = line.len() - statement.len();
        if !statement.is_empty() && block.is_none_or(|block| indent <= block) {
            let starts = ["if TYPE_CHECKING:", "if typing.TYPE_CHECKING:"];
            block = starts
                .iter()
                .any(|it| statement.starts_with(it))
                .then_some(indent);
        }
        block.is_some()
    });
    lines.collect()
}
