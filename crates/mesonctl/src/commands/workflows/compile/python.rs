//! Runs `meson.tool` with the `python3` of the user. It compiles workflows in Python, and finds the modules and local
//! packages that steps in Python need. Only that interpreter knows where its imports lead.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use meson_core::definition::Definition;
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;

use crate::failure::Failure;

/// The path and the content of each file of the package. The build script lists them.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/library.rs"));
/// The exit code of [`START`] for a version of Python that the package does not support.
const TOO_OLD: i32 = 3;
const START: &str = "import sys; sys.version_info >= (3, 9) or sys.exit(3); sys.path[0] = sys.argv[1]; \
                     from meson.tool import main; main(sys.argv[1])";

/// A workflow as `meson.tool` returns it.
#[derive(Deserialize)]
pub(crate) struct Answer {
    pub(crate) definition: Definition,
    /// The paths in the bundle.
    pub(crate) files: Vec<PathBuf>,
    /// The packed bundle.
    pub(crate) bundle: PathBuf,
    /// Values for parameters that the command line does not set.
    #[serde(default)]
    pub(crate) params: BTreeMap<String, Value>,
    /// The digests that `--from` compares.
    #[serde(default)]
    pub(crate) code: meson_core::run::RunCode,
    /// The files that values in the definition refer to.
    #[serde(default)]
    pub(crate) uploads: Vec<PathBuf>,
    /// Tags for the run of a command, such as its git commit.
    #[serde(default)]
    pub(crate) tags: BTreeMap<String, String>,
}

/// Returns the answer with the folder that has its files. `None`: this machine has no usable Python.
pub(crate) fn ask(request: &Value) -> Result<Option<(Answer, TempDir)>, Failure> {
    let failed = |error: io::Error| Failure::input(format!("cannot run python3: {error}"));
    let folder = tempfile::tempdir().map_err(failed)?;
    write_files(folder.path(), request).map_err(failed)?;
    let mut python = Command::new("python3");
    python.args(["-c", START]).arg(folder.path());
    // The standard output belongs to the result of the command, and the user's file may print.
    match python.stdin(Stdio::null()).stdout(io::stderr()).status() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
        Ok(status) if status.code() == Some(TOO_OLD) => return Ok(None),
        Ok(_) => {}
    }
    if let Ok(error) = std::fs::read_to_string(folder.path().join("error")) {
        return Err(Failure::input(error));
    }
    let answer = std::fs::read(folder.path().join("answer")).map_err(|_| {
        Failure::input("cannot compile the workflow: python3 ended early; see its output above")
    })?;
    let answer = serde_json::from_slice(&answer)
        .map_err(|error| Failure::input(format!("cannot use the workflow: {error}")))?;
    Ok(Some((answer, folder)))
}

fn write_files(folder: &Path, request: &Value) -> io::Result<()> {
    for (path, content) in FILES {
        let file = folder.join(path);
        std::fs::create_dir_all(file.parent().unwrap_or(folder))?;
        std::fs::write(file, content)?;
    }
    std::fs::write(folder.join("request"), request.to_string())
}
