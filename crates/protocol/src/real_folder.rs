//! Lets one attempt of a command run in the folder of its user, in place of a copy.
//!
//! The definition of the run describes a copy. A client that waits leaves a ticket beside its [variables](crate::shell), and
//! the first attempt takes it. So retries, repeats and executors on other machines use the copy, and no run stores the ticket.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use meson_core::definition::InPlace;
use meson_core::ids::RunId;
use serde::{Deserialize, Serialize};

const TICKETS: &str = "tickets";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Ticket {
    pub folder: InPlace,
    /// The list of the files that runs have written there. `sdk/python/src/meson/_shipping/outputs.py` reads it.
    pub outputs: PathBuf,
    /// That of the user's shell, which decides who may read the new files.
    pub umask: u32,
}

fn path(shells: &Path, id: &RunId, kind: &str) -> PathBuf {
    shells.join(format!("{TICKETS}/{id}.{kind}"))
}

impl Ticket {
    /// Shows clients that steps run on this machine.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn accept_in(shells: &Path) -> io::Result<()> {
        let _ = fs::remove_dir_all(shells.join(TICKETS));
        fs::create_dir(shells.join(TICKETS))
    }

    #[must_use]
    pub fn is_accepted_in(shells: &Path) -> bool {
        shells.join(TICKETS).is_dir()
    }

    /// Offers it to the run whose request has `lent` in `variables_of`. It is valid until the returned file is closed.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn offer(&self, shells: &Path, lent: &RunId) -> io::Result<File> {
        let file = File::create_new(path(shells, lent, "offer"))?;
        file.lock()?;
        serde_json::to_writer(&file, self)?;
        Ok(file)
    }

    /// Gives an offer to its run, if there is one.
    pub(crate) fn assign(shells: &Path, lent: &RunId, run: &RunId) {
        let _ = fs::rename(path(shells, lent, "offer"), path(shells, run, "ticket"));
    }

    /// Returns the ticket of a run at most once, and only while its client waits.
    #[must_use]
    pub fn take(shells: &Path, run: &RunId) -> Option<Self> {
        let path = path(shells, run, "ticket");
        let file = File::open(&path).ok()?;
        fs::remove_file(path).ok()?;
        let is_valid = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
        serde_json::from_reader(io::BufReader::new(file))
            .ok()
            .filter(|_| is_valid)
    }
}
