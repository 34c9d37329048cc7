//! The examples in `README.md` and `docs/` compile, and the language reference describes all functions, arguments and
//! warnings.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::path::{Path, PathBuf};

use meson_dsl::Memory;

use crate::support::{SCRIPTS, try_with};

const REFERENCE: &str = include_str!("../../../../docs/reference/language.md");

/// Returns the pages with examples in the workflow language.
fn pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let guides = std::fs::read_dir(root.join("docs/guides")).unwrap();
    let mut pages: Vec<PathBuf> = guides.map(|entry| entry.unwrap().path()).collect();
    pages.push(root.join("README.md"));
    pages.push(root.join("docs/reference/language.md"));
    pages
}

/// Returns the Python blocks, each with its first line number.
fn blocks(page: &str) -> Vec<(usize, String)> {
    let mut blocks = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (n, line) in page.lines().enumerate() {
        match (&mut open, line) {
            (None, "```python") => open = Some((n + 1, String::new())),
            (Some(_), "```") => blocks.extend(open.take()),
            (Some((_, text)), line) => {
                text.push_str(line);
                text.push('\n');
            }
            (None, _) => {}
        }
    }
    blocks
}

/// Returns the files that the examples use. Blocks with a comment `# file: …` are such files.
fn files() -> Memory {
    let mut files = SCRIPTS
        .iter()
        .fold(Memory::new(), |files, name| files.with(*name, "#"));
    for (_, text) in blocks(REFERENCE) {
        if let Some(name) = text
            .strip_prefix("# file: ")
            .and_then(|rest| rest.lines().next())
        {
            files = files.with(name, text.as_str());
        }
    }
    files
}

#[test]
fn examples_in_documents_compile() {
    let mut compiled = 0;
    for page in pages() {
        let text = std::fs::read_to_string(&page).unwrap();
        for (line, example) in blocks(&text) {
            if example.starts_with("# file: ") {
                continue;
            }
            // Most examples only define steps.
            let whole = if example.contains("workflow(\n") || example.contains("workflow(name") {
                example
            } else {
                format!("{example}\nworkflow(name = \"example\", flow = noop(name = \"only\"))\n")
            };
            if let Err(error) = try_with(&files().with("main.star", whole.as_str())) {
                panic!("{}:{line}\n{}", page.display(), error.render(false, 120));
            }
            compiled += 1;
        }
    }
    assert!(compiled > 20, "{compiled}");
}

#[test]
fn reference_describes_all_functions_and_warnings() {
    for function in [
        "command",
        "noop",
        "docker",
        "spark",
        "run_workflow",
        "python",
        "r",
        "scala",
        "hive",
        "external",
        "batches",
        "concat",
        "param",
        "artifact",
        "auto",
        "gang",
        "secret",
        "workflow",
        "file",
        "fail_at",
        "for_each",
        "zip",
        "when",
        "repeat",
        "parallel",
        "sequence",
        "wait_for",
        "approval",
        "after",
        "on_signal",
        "on_artifact",
    ] {
        assert!(REFERENCE.contains(&format!("`{function}(")), "{function}");
    }
    for argument in [
        "name",
        "title",
        "env",
        "inputs",
        "outputs",
        "produces",
        "resources",
        "where",
        "prefer",
        "preemptible",
        "spread",
        "gang",
        "limits",
        "retries",
        "timeout",
        "unreachable",
        "deadline",
        "region",
        "pool",
        "owner",
        "files",
        "kind",
    ] {
        assert!(
            REFERENCE.contains(&format!("| `{argument}` |")),
            "{argument}"
        );
    }
    for code in [
        "unused-step",
        "unused-param",
        "resources-unstated",
        "publish-unvalidated",
    ] {
        assert!(REFERENCE.contains(&format!("`{code}`")), "{code}");
    }
}
