//! The environment variables of the user, for steps on the same machine.
//!
//! `mesond dev` has a folder that only its user can read. A client writes the variables of its process there, as a JSON
//! object in `NAME.json`, and executors read them. So they are in no request, definition or backup.
//!
//! A run gets the first file that exists. `sdk/python/src/meson/_client/shell.py` writes the same files.
//!
//! | file | has the variables of |
//! |---|---|
//! | `runs/ID.json` | the client that has started the run, or its parent |
//! | `WORKFLOW.deployed.json` | the last deployment, so that no experiment changes a schedule |
//! | `WORKFLOW.json` | the last submission or deployment |

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use meson_core::ids::RunId;
use meson_core::run::Reads;
use meson_core::run::judge::Change;
use sha2::{Digest, Sha256};

use crate::real_folder::Ticket;

/// The variable that gives executors the folder.
pub const VARIABLE: &str = "MESON_EXECUTOR_SHELLS";

/// Files of runs are deleted if they are this much older than the newest file.
const KEEP: Duration = Duration::from_secs(30 * 86_400);
/// The subfolder for runs. Those of workflows are kept.
const RUNS: &str = "runs";
const DEPLOYED: &str = "deployed.json";
/// The subfolder with a file for each [`Version`].
const VERSIONS: &str = "versions";
/// The file with random bytes for the ids of versions. With a plain digest, a reader of a backup could test guesses of a value.
const SALT: &str = "salt";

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
    if !folder.join(SALT).exists() {
        fs::write(folder.join(SALT), uuid::Uuid::new_v4().as_bytes())?;
    }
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
    Deployment(&'a str),
}

/// Returns whether [`prepare`] has created a folder for this user. That is not so behind a tunnel to another machine.
#[must_use]
pub fn is_shared(folder: &Path) -> bool {
    let user = fs::metadata("/proc/self").map(|own| own.uid()).ok();
    let is_private = |it: fs::Metadata| Some(it.uid()) == user && it.mode() & 0o077 == 0;
    folder.join(RUNS).is_dir() && folder.metadata().is_ok_and(is_private)
}

/// Stores the variables. Does nothing unless the folder [is shared](is_shared).
///
/// # Errors
/// An error of the file system.
pub fn write(
    folder: &Path,
    receiver: Receiver<'_>,
    variables: &BTreeMap<String, String>,
) -> io::Result<()> {
    if !is_shared(folder) {
        return Ok(());
    }
    let file = folder.join(match receiver {
        Receiver::Run(run) => format!("{RUNS}/{run}.json"),
        Receiver::Workflow(name) => format!("{name}.json"),
        Receiver::Deployment(name) => format!("{name}.{DEPLOYED}"),
    });
    let part = file.with_extension(std::process::id().to_string());
    let mut options = File::options();
    let options = options.write(true).create(true).truncate(true).mode(0o600);
    serde_json::to_writer(io::BufWriter::new(options.open(&part)?), variables)?;
    fs::rename(part, file)
}

/// Gives a run the variables of another one, unless it has its own.
///
/// # Errors
/// An error of the file system.
pub fn pass_on(folder: &Path, from: &RunId, to: &RunId) -> io::Result<()> {
    // Deserialization does not check ids.
    let is_valid = from.as_str().parse::<RunId>().is_ok();
    if is_valid {
        Ticket::assign(folder, from, to);
    }
    if !is_valid || folder.join(format!("{RUNS}/{to}.json")).exists() {
        return Ok(());
    }
    match read(folder, from) {
        variables if variables.is_empty() => Ok(()),
        variables => write(folder, Receiver::Run(to), &variables),
    }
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
    let workflows = ends.map(|(end, _)| &run.as_str()[..end]);
    let workflows = workflows.flat_map(|it| [format!("{it}.{DEPLOYED}"), format!("{it}.json")]);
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

/// The digests of the variables of a shell. A stored record has only the id, so it shows no value.
#[derive(Debug, PartialEq, Eq)]
pub struct Version(BTreeMap<String, String>);

impl Version {
    #[must_use]
    pub fn of(variables: &BTreeMap<String, String>) -> Self {
        let digest = |text: &str| hex::encode(&Sha256::digest(text)[..12]);
        let counted = variables.iter().filter(|(name, _)| !is_of_terminal(name));
        let mut digests = BTreeMap::from_iter(counted.map(|(name, it)| (name.clone(), digest(it))));
        let folders = variables
            .get("PATH")
            .into_iter()
            .flat_map(|it| it.split(':'));
        let mut programs = folders.map(|it| format!("{it}/{}", Reads::INTERPRETER));
        let python = programs.find(|it| Path::new(it).is_file());
        digests.extend(python.map(|it| (Reads::INTERPRETER.to_owned(), digest(&it))));
        Self(digests)
    }

    /// Returns the id. If the file cannot be written, the steps with this id run again.
    #[must_use]
    pub fn store(&self, folder: &Path) -> String {
        let salt = fs::read(folder.join(SALT)).unwrap_or_default();
        let (json, folder) = (
            serde_json::to_vec(&self.0).unwrap_or_default(),
            folder.join(VERSIONS),
        );
        let id = hex::encode(&Sha256::digest([&salt[..], &json].concat())[..8]);
        let (file, part) = (
            folder.join(&id),
            folder.join(format!("{id}.{}", std::process::id())),
        );
        if !file.exists() {
            let written = fs::create_dir_all(&folder).and_then(|()| fs::write(&part, json));
            let _ = written.and_then(|()| fs::rename(part, file));
        }
        id
    }

    #[must_use]
    pub fn load(folder: &Path, id: &str) -> Option<Self> {
        hex::decode(id).ok()?;
        let json = fs::read(folder.join(VERSIONS).join(id)).ok()?;
        serde_json::from_slice(&json).ok().map(Self)
    }

    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns the variables that differ.
    #[must_use]
    pub fn changes(&self, now: &Self) -> BTreeMap<String, Change> {
        Change::all(&self.0, &now.0)
    }
}

/// Returns whether a variable differs between the terminals of one user. Such a change repeats no step.
fn is_of_terminal(name: &str) -> bool {
    const NAMES: &str = "COLORTERM COLUMNS DISPLAY GPG_TTY INVOCATION_ID JOURNAL_STREAM LINES LS_COLORS PS1 STY TERM WINDOWID";
    const PREFIXES: &str = "DBUS_ GNOME_TERMINAL_ ITERM_ KITTY_ KONSOLE_ SSH_ SYSTEMD_ TERM_ TMUX VSCODE_ WEZTERM_ WT_ XDG_SESSION_";
    NAMES.split(' ').any(|it| it == name) || PREFIXES.split(' ').any(|it| name.starts_with(it))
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
        write(&folder, Receiver::Deployment("a-b"), &variables("3")).unwrap();
        write(&folder, Receiver::Workflow("a-b"), &variables("4")).unwrap();
        assert_eq!(rate("a-b-2"), ["3"]);
        pass_on(&folder, &run("a-b-1"), &run("a-b-2")).unwrap();
        assert_eq!(rate("a-b-2"), ["1"]);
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
