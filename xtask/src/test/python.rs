//! The commands that run the tests of Python.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::slowest;
use crate::setup::{self, Need};
use crate::shell::{self, cache, program, root, target};
use crate::tools::{from_conda, path_with};

/// The supported versions. The oldest is `requires-python` of the package.
pub(super) const OLDEST_AND_NEWEST: [&str; 2] = ["3.9", "3.15"];

const PACKAGE: &str = "sdk/python";

/// Each part starts its own coordinator. Small parts let all processes of pytest end at about the same time.
const FILES_PER_PART: usize = 8;

/// The tests of the code that turns Python into workflows. It reads bytecode and frames, which differ between versions.
const FRONT_END: &[&str] = &[
    "async_referee",
    "branches",
    "cache",
    "constructs",
    "dynamic_referee",
    "equality",
    "generated",
    "graphs",
    "limits",
    "local",
    "meaning",
    "members",
    "placeholders",
    "settings_files",
    "tuples",
];

/// Selects their largest tests. Only the long trials repeat these on the oldest and the newest Python.
pub(super) const LARGE: &str = "too_many_steps or remedy_for_many_calls or despite_kills";

/// Selects the tests of the package that only the long trials run.
const LONG: &str = "too_many_steps or large_results_reach or flows_give_the_results";

/// The packages of the tests of the front end. They have no versions, because no version supports each Python.
/// Python compiles the few modules that they import.
const FOR_FRONT_END: &[&str] = &[
    "--no-compile",
    "pytest",
    "pandas",
    "pyarrow",
    "ipython",
    "tomli",
];

const FOR_CALLBACKS: &[&str] = &[
    "pytest",
    "lightning==2.6.6",
    "transformers==5.27.1",
    "accelerate==1.16.0",
    "tensorboardX",
];

/// The libraries of the projects that the referee for reuse generates. Its quick seeds need only pandas and tqdm.
const FOR_REFEREE: &[&str] = &[
    "pytest==9.2.0",
    "pandas==3.1.2",
    "tqdm==4.70.2",
    "duckdb==2.0.1",
    "h5py==3.16.0",
    "scikit-learn==1.9.1",
    "xgboost-cpu==3.2.0",
    "mlflow-skinny==3.19.0",
    // MLflow needs these for SQLite.
    "sqlalchemy==2.1.10",
    "alembic==1.20.1",
];

const FOR_OBSERVER: &[Need] = &[
    Need {
        installed: || shell::has("go"),
        packages: &["golang-go"],
    },
    Need {
        installed: || shell::has("musl-gcc"),
        packages: &["musl-tools"],
    },
    Need {
        installed: || shell::has("sudo"),
        packages: &["sudo"],
    },
    Need {
        installed: || shell::has("gdb"),
        packages: &["gdb"],
    },
    Need {
        installed: || shell::has("javac"),
        packages: &["default-jdk-headless"],
    },
    Need {
        installed: || shell::has("bwrap"),
        packages: &["bubblewrap"],
    },
];

/// The tests for one process of pytest.
pub(super) struct Part {
    pub(super) name: String,
    folder: String,
    /// Empty: all of the folder.
    files: Vec<String>,
}

impl Part {
    fn whole(folder: &str) -> Self {
        Self {
            name: folder.to_owned(),
            folder: folder.to_owned(),
            files: Vec::new(),
        }
    }

    fn command(&self) -> anyhow::Result<Command> {
        let mut pytest = pytest(&cache()?.join("venv"), &self.folder, &self.name)?;
        pytest.args(&self.files);
        Ok(pytest)
    }

    pub(super) fn without_long_tests(&self) -> anyhow::Result<Command> {
        let mut pytest = self.command()?;
        pytest.args(["-k", &format!("not ({LONG})")]);
        Ok(pytest)
    }
}

/// Returns the examples that have tests, and the Python package in parts. A system test runs those of the Metaflow extension.
pub(super) fn parts() -> anyhow::Result<Vec<Part>> {
    let (mut examples, mut files) = (BTreeSet::new(), BTreeSet::new());
    for file in shell::files()? {
        let (folder, name) = file.rsplit_once('/').unwrap_or_default();
        if !(name.starts_with("test_") && name.ends_with(".py")) {
            continue;
        }
        if folder.starts_with("examples/") {
            examples.insert(folder.to_owned());
        }
        files.extend(file.strip_prefix(&format!("{PACKAGE}/")).map(str::to_owned));
    }
    let files = Vec::from_iter(files);
    let parts = (1..)
        .zip(files.chunks(FILES_PER_PART))
        .map(|(number, files)| Part {
            name: format!("{PACKAGE}, part {number}"),
            files: files.to_vec(),
            ..Part::whole(PACKAGE)
        });
    Ok(examples
        .iter()
        .map(|it| Part::whole(it))
        .chain(parts)
        .collect())
}

/// Returns those files of the package that have not been deleted.
pub(super) fn existing(files: &BTreeSet<String>) -> Vec<&String> {
    let folder = root().join(PACKAGE);
    files
        .iter()
        .filter(|it| folder.join(it).is_file())
        .collect()
}

/// Returns the command for these files with tests of the package.
pub(super) fn some(files: &[&String]) -> anyhow::Result<Command> {
    let mut pytest = Part::whole(PACKAGE).command()?;
    pytest.args(files);
    Ok(pytest)
}

/// Returns the command for the tests that [`Part::without_long_tests`] leaves out.
pub(super) fn long() -> anyhow::Result<Command> {
    let mut pytest = Part::whole(PACKAGE).command()?;
    pytest.args(["-k", LONG]);
    Ok(pytest)
}

/// Returns the command that compares `local()` with a coordinator, and scripts with `sh`, on more examples.
pub(super) fn differential() -> anyhow::Result<Command> {
    let mut pytest = Part::whole(PACKAGE).command()?;
    pytest
        .args(["tests/test_differential.py", "tests/test_shell_referee.py"])
        .env("MESON_EXAMPLES", "3");
    Ok(pytest)
}

/// Installs real libraries, and returns the command that compares continued runs with fresh ones on more projects.
pub(super) fn reuse_referee() -> anyhow::Result<Command> {
    let venv = cache()?.join("referee");
    setup::fast_venv(&venv, FOR_REFEREE)?;
    let mut pytest = pytest(&venv, PACKAGE, PACKAGE)?;
    pytest
        .arg("tests/test_reuse_referee.py")
        .env("MESON_EXAMPLES", "12");
    Ok(pytest)
}

/// Installs a Python, and returns the command for the tests of the front end. `None`: the Python of this machine.
pub(super) fn front_end(version: Option<&str>) -> anyhow::Result<Command> {
    let name = format!("python-{}", version.unwrap_or("quick"));
    let venv = cache()?.join(&name);
    match version {
        None => setup::venv(&venv, FOR_FRONT_END)?,
        Some(version) => {
            let python = from_conda(&name, setup::python(version)?)?;
            setup::venv_of(&python, &venv, FOR_FRONT_END)?;
        }
    }
    let mut pytest = pytest(&venv, PACKAGE, PACKAGE)?;
    pytest.args(FRONT_END.iter().map(|name| format!("tests/test_{name}.py")));
    Ok(pytest)
}

/// Installs the training libraries and `more` packages, and returns their Python.
pub(super) fn with_torch(more: &[&str]) -> anyhow::Result<PathBuf> {
    // The build on PyPI would bring several gigabytes of CUDA.
    let packages = ["python=3.12", "pytorch-cpu", "libblas=*=*openblas", "pip"];
    let programs = from_conda(
        "callbacks",
        setup::conda("callbacks", &packages, "torchrun")?,
    )?;
    let mut install = program(programs.join("python3"));
    shell::run_quietly(
        install
            .args(["-m", "pip", "install"])
            .args(FOR_CALLBACKS)
            .args(more),
    )?;
    Ok(programs.join("python3"))
}

/// Returns the command for the tests of the callbacks.
pub(super) fn callbacks() -> anyhow::Result<Command> {
    with_torch(&[])?;
    let mut pytest = pytest(&setup::conda_folder("callbacks"), PACKAGE, PACKAGE)?;
    pytest.arg("tests/long_callbacks.py");
    Ok(pytest)
}

/// Returns the command that runs other people's programs with and without the observer.
pub(super) fn observer() -> anyhow::Result<Command> {
    setup::require_root("start containers", "run this command as root")?;
    setup::debian(FOR_OBSERVER)?;
    with_torch(&[])?;
    let mut pytest = pytest(&setup::conda_folder("callbacks"), PACKAGE, PACKAGE)?;
    pytest.arg("tests/long_unchanged_programs.py");
    Ok(pytest)
}

/// The `name` tells the reports of one environment apart.
fn pytest(venv: &Path, folder: &str, name: &str) -> anyhow::Result<Command> {
    let python = venv.join("bin/python3");
    setup::write_bytecode(&python, &root().join(PACKAGE).join("src"))?;
    let suite = venv.file_name().unwrap_or_default().display();
    let report = slowest::report_of(&format!("{suite}-{}", name.replace('/', "-")))?;
    let mut pytest = program(python);
    pytest
        .arg(root().join("xtask/run_pytest.py"))
        .arg(format!("--junitxml={}", report.display()))
        .current_dir(root().join(folder))
        .env("PATH", path_with(venv)?)
        .env("MESON_BIN", target("debug"));
    Ok(pytest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_python_is_the_one_that_the_package_requires() {
        let line = format!("requires-python = \">={}\"", OLDEST_AND_NEWEST[0]);
        assert!(include_str!("../../../sdk/python/pyproject.toml").contains(&line));
    }
}
