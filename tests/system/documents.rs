//! Runs the commands in `README.md` and `docs/` as written, and compares their output.
//!
//! Each page runs in an empty folder, in one shell, against one `mesond dev` for all pages:
//!
//! * A code block with the first line `# file: NAME` is saved as the file NAME.
//! * In a `console` block, lines with `$ ` are commands, and lines with `> ` continue a command. The other lines are
//!   the expected output: each of them must be printed, in this order. `…` stands for any text.
//! * A page whose commands name `examples/` has a link to that folder.
//! * A command must succeed, unless the page shows its output.
//! * `<!-- not tested: REASON -->` on the line above excludes a block.
//!
//! To run only some pages, name them: `PAGES=tutorial.md,guides/limits.md`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use meson_tests::{Dev, needs, path, root};

/// Separates the outputs of the commands, and is followed by the exit code.
const END_OF_OUTPUT: &str = "--- exit code ";

#[derive(Debug, PartialEq)]
enum Action {
    Save { name: String, text: String },
    Run(Example),
}

/// A command with its line number in the page, and its expected output.
#[derive(Debug, PartialEq)]
struct Example {
    line: usize,
    command: String,
    expected: Vec<String>,
}

fn parse(page: &str) -> Vec<Action> {
    let mut actions = Vec::new();
    let mut previous = "";
    let mut lines = page.lines().enumerate();
    while let Some((start, line)) = lines.next() {
        let is_excluded = previous.starts_with("<!-- not tested: ");
        previous = line;
        let Some(language) = line.strip_prefix("```") else {
            continue;
        };
        let block: Vec<&str> = lines
            .by_ref()
            .map(|(_, line)| line)
            .take_while(|line| *line != "```")
            .collect();
        let file = block.first().and_then(|line| line.strip_prefix("# file: "));
        if is_excluded {
            continue;
        }
        if let Some(name) = file {
            actions.push(Action::Save {
                name: name.to_owned(),
                text: block.join("\n"),
            });
        } else if language == "console" {
            actions.extend(examples(start + 2, &block).into_iter().map(Action::Run));
        }
    }
    actions
}

fn examples(first_line: usize, block: &[&str]) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    for (n, line) in block.iter().enumerate() {
        if let Some(command) = line.strip_prefix("$ ") {
            examples.push(Example {
                line: first_line + n,
                command: command.to_owned(),
                expected: Vec::new(),
            });
        } else if let Some(example) = examples.last_mut() {
            match line.strip_prefix("> ") {
                Some(more) => example.command += &format!("\n{more}"),
                None => example.expected.push((*line).to_owned()),
            }
        }
    }
    examples
}

/// Returns a shell script that runs all actions.
fn script(actions: &[Action]) -> String {
    let mut script = "exec 2>&1\n".to_owned();
    for action in actions {
        script += &match action {
            Action::Save { name, text } => {
                format!(
                    "mkdir -p \"$(dirname {name})\"\ncat > {name} <<'END_OF_FILE'\n{text}\nEND_OF_FILE\n"
                )
            }
            Action::Run(example) => {
                format!("{}\nprintf '\\n{END_OF_OUTPUT}%s\\n' $?\n", example.command)
            }
        };
    }
    script
}

/// Returns the first expected line that the output does not contain.
fn missing_line<'e>(expected: &'e [String], output: &str) -> Option<&'e String> {
    let mut lines = output.lines();
    expected
        .iter()
        .filter(|expected| !expected.trim().is_empty())
        .find(|expected| !lines.any(|line| matches(expected, line)))
}

/// Compares two lines. Several spaces count as one.
fn matches(expected: &str, line: &str) -> bool {
    let normalize = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (expected, line) = (normalize(expected), normalize(line));
    let mut parts = expected.split('…');
    let Some(mut rest) = parts.next().and_then(|start| line.strip_prefix(start)) else {
        return false;
    };
    for part in parts {
        let Some(at) = rest.find(part) else {
            return false;
        };
        rest = &rest[at + part.len()..];
    }
    rest.is_empty() || expected.ends_with('…')
}

/// Returns README.md and all pages below `docs/`.
fn pages() -> Vec<PathBuf> {
    let mut pages = vec![root().join("README.md")];
    let mut folders = vec![root().join("docs")];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    pages
}

/// Runs a page, and returns a description of each failure.
fn run(page: &Path, dev: &Dev) -> Vec<String> {
    let actions = parse(&std::fs::read_to_string(page).unwrap());
    let examples: Vec<&Example> = actions
        .iter()
        .filter_map(|action| match action {
            Action::Run(example) => Some(example),
            Action::Save { .. } => None,
        })
        .collect();
    if examples.is_empty() {
        return Vec::new();
    }
    let folder = tempfile::tempdir().unwrap();
    if examples.iter().any(|it| it.command.contains(" examples/")) {
        std::os::unix::fs::symlink(root().join("examples"), folder.path().join("examples"))
            .unwrap();
    }
    let output = Command::new("bash")
        .args(["-c", &script(&actions)])
        .current_dir(folder.path())
        .env("PATH", path())
        .env("MESON_URL", dev.url())
        .env("NO_COLOR", "1")
        .env("PYTHONPATH", root().join("sdk/python/src"))
        // A login shell sets it, and Metaflow reads it.
        .env("USER", "reader")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&output.stdout);
    let mut rest = &*output;
    let mut failures = Vec::new();
    for example in examples {
        let place = format!("{}:{}: {}", page.display(), example.line, example.command);
        let Some((printed, after)) = rest.split_once(END_OF_OUTPUT) else {
            failures.push(format!("{place}\n  did not finish; output:\n{rest}"));
            break;
        };
        let (exit_code, after) = after.split_once('\n').unwrap_or((after, ""));
        rest = after;
        if let Some(line) = missing_line(&example.expected, printed) {
            failures.push(format!(
                "{place}\n  did not print: {line}\n  but:\n{printed}"
            ));
        } else if example.expected.is_empty() && exit_code != "0" {
            failures.push(format!("{place}\n  exited with {exit_code}:\n{printed}"));
        }
    }
    failures
}

#[test]
fn commands_in_documents_run_as_written() {
    if !(needs::python_packages() && needs::program("Rscript")) {
        return;
    }
    let mut pages = pages();
    if let Ok(names) = std::env::var("PAGES") {
        pages.retain(|page| names.split(',').any(|name| page.ends_with(name)));
        assert!(!pages.is_empty(), "no page matches PAGES={names}");
    }
    let dev = Dev::start(&[]);
    let failures: Vec<String> = pages.iter().flat_map(|page| run(page, &dev)).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn links_in_documents_lead_to_existing_files() {
    let mut broken = Vec::new();
    for page in pages() {
        let text = std::fs::read_to_string(&page).unwrap();
        // Code blocks are left out.
        let prose = text.split("```").step_by(2);
        for link in prose.flat_map(|part| part.split("](").skip(1)) {
            let target = link.split([')', '#']).next().unwrap_or_default();
            let is_file = !target.is_empty() && !target.contains("://");
            if is_file && !page.with_file_name(target).exists() {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn guarantees_name_tests_that_exist() {
    let page = root().join("docs/guarantees.md");
    let text = std::fs::read_to_string(&page).unwrap();
    for guarantee in text.split("\n### ").skip(1) {
        let (_, tests) = guarantee.split_once("Tests: ").expect(guarantee);
        for link in tests.lines().take_while(|line| !line.is_empty()) {
            let (name, file) = link.trim_start_matches("[`").split_once("`](").expect(link);
            let file = page.with_file_name(file.trim_end_matches([')', ',', '.']));
            let source = std::fs::read_to_string(file).expect(link);
            let has = |keyword| source.contains(&format!("{keyword} {name}("));
            assert!(has("fn") || has("def"), "{link}");
        }
    }
}

#[test]
fn parser_reads_files_commands_and_expected_output() {
    let page = "# Page\n```python\n# file: a.py\nprint(1)\n```\n\n```console\n$ python3 a.py\n1\n$ echo \\\n> b\n```\n\n\
                <!-- not tested: needs a network -->\n```console\n$ curl x\n```\n```sh\nls\n```\n";
    let example = |line, command: &str, expected: &[&str]| {
        Action::Run(Example {
            line,
            command: command.to_owned(),
            expected: expected.iter().map(|line| (*line).to_owned()).collect(),
        })
    };
    assert_eq!(
        parse(page),
        [
            Action::Save {
                name: "a.py".to_owned(),
                text: "# file: a.py\nprint(1)".to_owned()
            },
            example(8, "python3 a.py", &["1"]),
            example(10, "echo \\\nb", &[]),
        ]
    );
}

#[test]
fn expected_lines_can_contain_placeholders() {
    assert!(matches("✓ a-… succeeded …", "✓ a-x1   succeeded (shard 2)"));
    assert!(matches("a", "a  "));
    assert!(!matches("a", "ab"));
    assert!(!matches("a…c", "ab"));
}
