//! The environment variables of the user, for steps on the same machine.
//!
//! `mesond dev` has a folder that only its user can read. A client writes the variables of its process there, as a JSON
//! object in `NAME.json`, and executors read them. So they are in no request, definition or backup.
//!
//! `NAME` is the id of a run, or the name of a workflow. The file of a workflow is for runs that no client has started, such
//! as scheduled ones. `sdk/python/src/meson/_client/shell.py` writes the same files.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use meson_core::ids::RunId;

/// The variable that gives executors the folder.
pub const VARIABLE: &str = "MESON_EXECUTOR_SHELLS";

/// Files of runs are deleted if they are this much older than the newest file.
const KEEP: Duration = Duration::from_secs(30 * 86_400);
/// The subfolder for runs. Those of workflows are kept.
const RUNS: &str = "runs";

/// Creates the folder, and deletes the files of old runs.
///
/// # Errors
/// An error of the file system.
pub fn prepare(folder: &Path) -> io::Result<()> {
    let runs = folder.join(RUNS);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&runs)?;
    let newest = runs.metadata()?.modified()?;
    for entry in fs::read_dir(runs)? {
        let entry = entry?;
        if entry.metadata()?.modified()? + KEEP < newest {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// The runs that get some variables.
#[derive(Debug, Clone, Copy)]
pub enum Receiver<'a> {
    Run(&'a RunId),
    Workflow(&'a str),
}

/// Stores the variables. Does nothing if the folder is not one that [`prepare`] has created for this user, for example
/// behind a tunnel to another machine.
///
/// # Errors
/// An error of the file system.
pub fn write(
    folder: &Path,
    receiver: Receiver<'_>,
    variables: &BTreeMap<String, String>,
) -> io::Result<()> {
    let user = fs::metadata("/proc/self").map(|own| own.uid()).ok();
    let is_private = |it: fs::Metadata| Some(it.uid()) == user && it.mode() & 0o077 == 0;
    if !folder.join(RUNS).is_dir() || !folder.metadata().is_ok_and(is_private) {
        return Ok(());
    }
    let file = folder.join(match receiver {
        Receiver::Run(run) => format!("{RUNS}/{run}.json"),
        Receiver::Workflow(name) => format!("{name}.json"),
    });
    let part = file.with_extension(std::process::id().to_string());
    let mut options = File::options();
    let options = options.write(true).create(true).truncate(true).mode(0o600);
    serde_json::to_writer(io::BufWriter::new(options.open(&part)?), variables)?;
    fs::rename(part, file)
}

/// Returns the variables for the steps of a run, without those that only describe the process of the client.
#[must_use]
pub fn read(folder: &Path, run: &RunId) -> BTreeMap<String, String> {
    parse(&content(folder, run))
}

/// Returns the file that [`read`] uses. It is empty if there is none.
#[must_use]
pub fn content(folder: &Path, run: &RunId) -> Vec<u8> {
    // The id of a run begins with the name of its workflow, and both parts can contain `-`.
    let ends = run.as_str().rmatch_indices('-');
    let workflows = ends.map(|(end, _)| format!("{}.json", &run.as_str()[..end]));
    let mut names = std::iter::once(format!("{RUNS}/{run}.json")).chain(workflows);
    let content = names.find_map(|name| fs::read(folder.join(name)).ok());
    content.unwrap_or_default()
}

/// Returns the variables in a [`content`].
#[must_use]
pub fn parse(content: &[u8]) -> BTreeMap<String, String> {
    let mut variables: BTreeMap<String, String> =
        serde_json::from_slice(content).unwrap_or_default();
    variables.retain(|name, _| is_passed(name));
    variables
}

/// Returns whether steps get a variable. They do not get the token in `MESON_TOKEN`, nor the plot window of a notebook.
#[must_use]
pub fn is_passed(name: &str) -> bool {
    const OWN: [&str; 7] = [
        "PWD",
        "OLDPWD",
        "SHLVL",
        "_",
        "MPLBACKEND",
        "TRACEPARENT",
        "",
    ];
    const PREFIXES: [&str; 3] = ["MESON_", "MESOS_", "JPY_"];
    !OWN.contains(&name) && !PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn variables(rate: &str) -> BTreeMap<String, String> {
        let all = [("RATE", rate), ("MESON_TOKEN", "secret")];
        all.map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into()
    }

    #[test]
    fn run_gets_its_own_variables_or_those_of_its_workflow() {
        let data = tempfile::tempdir().unwrap();
        let folder = data.path().join("shells");
        prepare(&folder).unwrap();
        let run = |id: &str| id.parse::<RunId>().unwrap();
        write(&folder, Receiver::Run(&run("a-b-1")), &variables("1")).unwrap();
        write(&folder, Receiver::Workflow("a-b"), &variables("2")).unwrap();
        let rate = |id: &str| Vec::from_iter(read(&folder, &run(id)).into_values());
        assert_eq!(rate("a-b-1"), ["1"]);
        assert_eq!(rate("a-b-2"), ["2"]);
        assert!(rate("a-3").is_empty());
    }

    #[test]
    fn folder_that_others_can_read_gets_no_variables() {
        let folder = tempfile::tempdir().unwrap();
        prepare(folder.path()).unwrap();
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
        write(folder.path(), Receiver::Workflow("a"), &variables("1")).unwrap();
        assert!(!folder.path().join("a.json").exists());
    }
}
