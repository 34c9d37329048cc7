//! Runs ruff and mypy on Python, and ESLint on TypeScript. Their settings are in `xtask/linters`.
//!
//! They check every file of the repository, except for those in `exceptions.txt` and the copies of released programs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::shell::{self, cache, program, root};
use crate::{setup, web};

const SETTINGS: &str = "xtask/linters";

/// The linters for Python, the generator of `_schema.py`, and the packages whose types mypy needs.
const PACKAGES: [&str; 7] = [
    "--no-compile",
    "ruff==0.17.8",
    "mypy==2.5.0",
    "datamodel-code-generator==0.119.0",
    "pytest==9.2.0",
    "hatchling==1.33.0",
    "pyelftools==0.33",
];

const PYTHON: [&str; 3] = ["py", "pyi", "ipynb"];
const TYPESCRIPT: [&str; 4] = ["ts", "tsx", "mts", "cts"];

/// Checks that `_schema.py` is current. Runs ruff on Python files, and mypy on those that are not tests.
pub(crate) fn python() -> anyhow::Result<()> {
    shell::run(schema_generator()?.arg("--check")).context(
        "sdk/python/src/meson/_schema.py does not match web/openapi.json; run `cargo xtask fix`",
    )?;
    let files = files(&PYTHON)?;
    shell::run(ruff("check")?.args(&files))?;
    shell::run(ruff("format")?.arg("--check").args(&files))?;
    // mypy refuses two modules with the same name, so it checks each package or folder separately.
    let mut folders: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for file in files.iter().filter(|file| needs_types(file)) {
        let path = Path::new(file);
        let package = path
            .ancestors()
            .find(|it| *it == Path::new("sdk/python/src"));
        let folder = package.or(path.parent());
        folders.entry(folder).or_default().push(file);
    }
    for files in folders.values() {
        let mut mypy = program(installed("mypy")?);
        mypy.args(["--strict", "--config-file", &format!("{SETTINGS}/mypy.ini")]);
        // An extension of Metaflow has no `__init__.py`, from which mypy could derive the names of modules.
        if files[0].starts_with("sdk/metaflow/metaflow_extensions/") {
            mypy.arg("--explicit-package-bases");
        }
        shell::run(mypy.args(files))?;
    }
    Ok(())
}

/// Runs the linters that need Node.js: ESLint on TypeScript files, and pyright beside mypy on the examples of the manual.
pub(crate) fn typescript() -> anyhow::Result<()> {
    shell::run(&mut eslint()?)?;
    let mut check = program(installed("python")?);
    check.arg("xtask/check_examples.py").arg(installed("mypy")?);
    shell::run(check.arg(root().join(SETTINGS).join("node_modules/.bin/pyright")))
}

/// Generates `_schema.py`, applies the fixes that ruff and ESLint suggest, and formats Python files.
pub(crate) fn fix() -> anyhow::Result<()> {
    shell::run(&mut schema_generator()?)?;
    let files = files(&PYTHON)?;
    shell::run(ruff("check")?.arg("--fix-only").args(&files))?;
    shell::run(ruff("format")?.args(&files))?;
    shell::run(eslint()?.arg("--fix"))
}

/// Installs the linters for Python if they are missing, and returns one of them.
fn installed(name: &str) -> anyhow::Result<PathBuf> {
    let folder = cache()?.join("linters");
    setup::venv(&folder, &PACKAGES)?;
    Ok(folder.join("bin").join(name))
}

/// Returns the command that writes the Python types of the HTTP API. Its settings are in `sdk/python/pyproject.toml`.
fn schema_generator() -> anyhow::Result<Command> {
    let mut generator = program(installed("datamodel-codegen")?);
    generator.current_dir(root().join("sdk/python"));
    Ok(generator)
}

fn ruff(action: &str) -> anyhow::Result<Command> {
    let mut ruff = program(installed("ruff")?);
    ruff.args([action, "--config", &format!("{SETTINGS}/ruff.toml")]);
    Ok(ruff)
}

fn eslint() -> anyhow::Result<Command> {
    let folder = root().join(SETTINGS);
    web::install(&folder)?;
    // Some rules need the types of the packages that the web interface imports.
    web::install(&root().join("web"))?;
    web::generate_types()?;
    let mut eslint = program(folder.join("node_modules/.bin/eslint"));
    eslint
        .args(["--max-warnings", "0", "--config"])
        .arg(format!("{SETTINGS}/eslint.config.js"))
        .args(files(&TYPESCRIPT)?);
    Ok(eslint)
}

/// Returns the files with these endings that the linters check.
fn files(endings: &[&str]) -> anyhow::Result<Vec<String>> {
    let list = format!("{SETTINGS}/exceptions.txt");
    let exceptions = std::fs::read_to_string(root().join(&list))
        .with_context(|| format!("cannot read {list}"))?;
    let files = select(&shell::files()?, &exceptions, endings)?;
    // Without names, a linter would check the whole project, with the exceptions.
    ensure!(
        !files.is_empty(),
        "cannot run the linters: no file to check ends with {}; check {list}",
        endings.join(", ")
    );
    Ok(files)
}

fn select(all: &[String], exceptions: &str, endings: &[&str]) -> anyhow::Result<Vec<String>> {
    let exceptions = exceptions.lines().filter(|line| !line.starts_with('#'));
    let exceptions: Vec<&str> = exceptions.collect();
    // Otherwise a new file with this name would not be checked.
    for name in &exceptions {
        ensure!(
            all.iter().any(|file| file == name),
            "cannot run the linters: {name:?} does not exist; remove it from {SETTINGS}/exceptions.txt"
        );
    }
    let is_checked = |file: &&String| {
        let ending = file.rsplit_once('.').map(|(_, ending)| ending);
        ending.is_some_and(|ending| endings.contains(&ending))
            && !exceptions.contains(&file.as_str())
            && !is_released(file)
    };
    Ok(all.iter().filter(is_checked).cloned().collect())
}

/// Returns whether a file is in the folder of a release, such as `tests/released/0.6.0`.
fn is_released(file: &str) -> bool {
    let below = file.strip_prefix("tests/released/");
    let folder = below.and_then(|path| path.split_once('/'));
    folder.is_some_and(|(name, _)| name.starts_with(|first: char| first.is_ascii_digit()))
}

/// Returns whether a file is a Python source, and not a test or a notebook.
fn needs_types(file: &str) -> bool {
    let is_test =
        |part: &str| ["tests", "conftest.py"].contains(&part) || part.starts_with("test_");
    !file.ends_with(".ipynb") && !file.split('/').any(is_test)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_but_exceptions_and_releases_are_checked() {
        let checked = ["new.py", "tests/released/a.py", "tests/released/tools/a.py"];
        let others = ["a/old.py", "new.rs", "tests/released/0.6.0/python/a.py"];
        let all = [checked, others].concat().into_iter().map(str::to_owned);
        let all: Vec<String> = all.collect();
        let selected = select(&all, "# old files\na/old.py\n", &PYTHON).unwrap();
        assert_eq!(selected, checked);
    }

    #[test]
    fn exception_without_a_file_is_refused() {
        let error = select(&[], "gone.py\n", &PYTHON).unwrap_err().to_string();
        assert!(error.contains("\"gone.py\" does not exist"), "{error}");
    }

    #[test]
    fn only_sources_need_types() {
        for file in ["a/tests/flows.py", "a/test_b.py", "conftest.py", "a.ipynb"] {
            assert!(!needs_types(file), "{file}");
        }
        assert!(needs_types("sdk/python/src/meson/latest.py"));
    }
}
