//! Selects the tests that an edit can affect.

use std::collections::BTreeSet;

use super::workspace::Workspace;
use crate::releases::STARTED;

const SYSTEM_TESTS: &str = "meson-tests";
const CHAOS: &str = "meson-chaos";

/// The tests that read the manual, each as a package and the start of their names.
const READERS_OF_DOCUMENTS: [(&str, &str); 11] = [
    ("meson-api", ""),
    ("meson-dsl", ""),
    ("mesonctl", ""),
    ("mesond", ""),
    (CHAOS, "combinations::"),
    (SYSTEM_TESTS, "documents::"),
    (SYSTEM_TESTS, "helm::"),
    (SYSTEM_TESTS, "operations::disasters::"),
    // The first module reads it for the other two.
    (SYSTEM_TESTS, "machines::fleet::"),
    (SYSTEM_TESTS, "machines::install::"),
    (SYSTEM_TESTS, "machines::truth::"),
];
const PYTHON_READERS_OF_DOCUMENTS: [&str; 2] = ["tests/test_patience.py", "tests/test_wheels.py"];

/// The tests of the web interface, in the same form.
const READERS_OF_THE_INTERFACE: [(&str, &str); 6] = [
    ("meson-api", ""),
    ("mesond", ""),
    (SYSTEM_TESTS, "interface::"),
    (SYSTEM_TESTS, "openapi::"),
    (SYSTEM_TESTS, "web_build::"),
    (SYSTEM_TESTS, ".*in_the_browser$"),
];

/// Some of the tests.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Scope {
    /// Packages, each with a regular expression for the start of the names of its tests.
    rust: BTreeSet<(String, &'static str)>,
    /// Whether it has all tests of Python.
    pub(super) python: bool,
    /// Otherwise the files with tests of the Python package, as paths from its folder.
    pub(super) python_files: BTreeSet<String>,
    pub(super) typescript: bool,
}

impl Scope {
    pub(super) fn everything(workspace: &Workspace) -> Self {
        Self {
            rust: workspace.names().map(|it| (it.to_owned(), "")).collect(),
            python: true,
            python_files: BTreeSet::new(),
            typescript: true,
        }
    }

    /// Returns the tests that can fail after a change of these files. A file without a rule can affect everything.
    pub(super) fn of_files(workspace: &Workspace, files: &[String]) -> Self {
        let mut scope = Self::default();
        for file in files {
            if scope.add_file(workspace, file).is_none() {
                return Self::everything(workspace);
            }
        }
        scope
    }

    pub(super) fn packages(&self) -> BTreeSet<&str> {
        self.rust.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the tests of Rust as a filterset: <https://nexte.st/docs/filtersets/>
    pub(super) fn filterset(&self) -> String {
        let sets = self.rust.iter();
        let sets = sets.map(|(name, start)| format!("(package(={name}) and test(/^{start}/))"));
        Vec::from_iter(sets).join(" or ")
    }

    /// Returns `None` if no rule covers the file.
    fn add_file(&mut self, workspace: &Workspace, file: &str) -> Option<()> {
        let (top, below) = file.split_once('/').unwrap_or(("", file));
        match (top, below) {
            ("docs", _) | ("", "README.md") => {
                self.add_tests(&READERS_OF_DOCUMENTS);
                let readers = PYTHON_READERS_OF_DOCUMENTS.map(str::to_owned);
                self.python_files.extend(readers);
            }
            // Only the checks read these.
            (".github", _) => {}
            ("", _) if file.ends_with(".md") => {}
            ("web", _) => {
                self.add_tests(&READERS_OF_THE_INTERFACE);
                self.typescript = true;
            }
            ("sdk", _) => match below.strip_prefix("python/") {
                Some(test) if test.starts_with("tests/test_") && test.ends_with(".py") => {
                    self.python_files.insert(test.to_owned());
                }
                Some(helper) if helper.starts_with("tests/") => self.python = true,
                // These contain files of the package.
                _ => self.add_packages(workspace, &["meson-core", "meson-executor"]),
            },
            // The tests of several packages read these examples.
            ("tests", _) if below.starts_with("rules/") => return None,
            _ => {
                let (package, within) = workspace.package_of(file)?;
                match within.starts_with("tests/it/") || within.starts_with("system/") {
                    true => self.add_tests(&[(package, "")]),
                    false => self.add_packages(workspace, &[package]),
                }
            }
        }
        Some(())
    }

    fn add_packages(&mut self, workspace: &Workspace, changed: &[&str]) {
        let built = workspace.built_from(changed);
        if STARTED.iter().any(|it| built.contains(it)) {
            self.add_tests(&[(SYSTEM_TESTS, ""), (CHAOS, "")]);
            self.python = true;
        }
        let tested = workspace.tested_with(&built);
        self.rust.extend(tested.map(|it| (it.to_owned(), "")));
    }

    fn add_tests(&mut self, tests: &[(&str, &'static str)]) {
        let tests = tests
            .iter()
            .map(|(name, start)| ((*name).to_owned(), *start));
        self.rust.extend(tests);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(files: &[&str]) -> Scope {
        let files = Vec::from_iter(files.iter().map(|it| (*it).to_owned()));
        Scope::of_files(&Workspace::read().unwrap(), &files)
    }

    #[test]
    fn edit_of_a_library_selects_its_users_and_the_system_tests() {
        let scope = scope(&["crates/api/src/lib.rs"]);
        let expected = ["meson-api", "meson-chaos", "meson-tests", "mesond"];
        assert_eq!(scope.packages(), expected.into());
        assert!(scope.python && !scope.typescript);
    }

    #[test]
    fn edit_of_a_test_selects_only_its_suite() {
        let scope = scope(&[
            "crates/core/tests/it/world.rs",
            "sdk/python/tests/test_call.py",
            "CHANGELOG.md",
        ]);
        assert_eq!(scope.filterset(), "(package(=meson-core) and test(/^/))");
        assert_eq!(scope.python_files, ["tests/test_call.py".to_owned()].into());
        assert!(!scope.python);
    }

    #[test]
    fn file_without_a_rule_selects_everything() {
        let everything = Scope::everything(&Workspace::read().unwrap());
        for file in [
            "Cargo.lock",
            "examples/a.star",
            "tests/rules/a.json",
            "new/a",
        ] {
            assert_eq!(scope(&[file]), everything, "{file}");
        }
    }

    #[test]
    fn each_test_that_reads_the_manual_is_selected_with_it() {
        let (workspace, selected) = (Workspace::read().unwrap(), scope(&["docs/a.md"]));
        let mut search = crate::shell::program("git");
        let reads = r#"(join|include_str!)\("[./]*docs[/"]"#;
        let readers =
            crate::shell::prints(search.args(["grep", "-lE", reads, "--", "*.rs", ":!xtask"]));
        assert_ne!(readers, "");
        for file in readers.lines() {
            let (package, within) = workspace.package_of(file).unwrap();
            let module = within.replace('/', "::").replace(".rs", "::");
            let mut rules = selected.rust.iter();
            assert!(
                rules.any(|(name, start)| name == package && module.ends_with(start)),
                "{file}"
            );
        }
    }
}
