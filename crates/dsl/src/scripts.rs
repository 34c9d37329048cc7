//! Finds the functions that a step can call in a script.
//!
//! The text is searched line by line. If in doubt, a function counts as defined.

use std::path::Path;

use crate::files::Files;
use crate::suggest;

/// Larger files are not searched.
const MAX_BYTES: u64 = 1 << 20;

/// Removes a comment of Python or R.
fn code(line: &str) -> &str {
    line.split('#').next().unwrap_or_default()
}

/// Returns a remedy if the script does not define the function `name`, and `None` if it does.
pub(crate) fn missing_function(files: &dyn Files, script: &Path, name: &str) -> Option<String> {
    let text = files.read(script, MAX_BYTES).ok()?;
    let mut functions = Vec::new();
    for line in text.lines().map(code) {
        let (defined, is_function) = definition(line.trim());
        if defined == name {
            return None;
        }
        // Functions in classes and in other functions are indented.
        if is_function && !line.starts_with(char::is_whitespace) {
            functions.push(defined);
        }
    }
    // Python can import the name, alone or in a list, and R can read it with `source("a.R")`.
    let endings = [
        format!("import {name}"),
        format!(" as {name}"),
        "import *".to_owned(),
    ];
    let binds = |part: &str| part == name || endings.iter().any(|it| part.ends_with(it));
    let parts = text
        .lines()
        .flat_map(|line| code(line).split(['(', ')', ',', ';', '\\']));
    if parts.map(str::trim).any(binds) || text.contains("source(") {
        return None;
    }
    suggest::remedy(name, "its functions are", &functions)
        .or_else(|| Some(format!("define the function `{name}` in it")))
}

/// Returns the name that a line defines, and whether it is certainly a function: `def fit(…)` in Python, or
/// `fit <- function(…)` in R.
fn definition(line: &str) -> (&str, bool) {
    let python = line.strip_prefix("async ").unwrap_or(line);
    if let Some(rest) = python.strip_prefix("def ") {
        return (rest.split('(').next().unwrap_or_default().trim(), true);
    }
    let assignment = line.split_once("<-").or_else(|| line.split_once('='));
    let (name, value) = assignment.unwrap_or_default();
    (
        name.trim().trim_matches('`'),
        value.trim_start().starts_with("function"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Memory;

    #[test]
    fn a_missing_function_is_reported_with_a_remedy() {
        let python = "from a import (b,\n c)\nimport x as y\n@step\ndef fit(a): pass\nasync def load(): pass\n\
                      class C:\n  def inner(self): pass\ntrain = make(fit)\n";
        let r = "fit <- function(a) a\n`load` = function() 3\n";
        let files = Memory::new()
            .with("a.py", python)
            .with("a.R", r)
            .with("b.R", "source('a.R')");
        let missing = |file: &str, name: &str| missing_function(&files, Path::new(file), name);
        for name in ["fit", "load", "train", "b", "c", "y"] {
            assert_eq!(missing("a.py", name), None, "{name}");
        }
        assert_eq!(missing("a.py", "fitt").unwrap(), "did you mean `fit`?");
        assert_eq!(
            missing("a.py", "banana").unwrap(),
            "its functions are: `fit`, `load`"
        );
        assert_eq!(missing("a.R", "fit"), None);
        assert_eq!(
            missing("a.R", "banana").unwrap(),
            "its functions are: `fit`, `load`"
        );
        assert_eq!(missing("b.R", "fit"), None);
    }
}
