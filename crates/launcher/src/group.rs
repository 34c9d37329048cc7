//! Named processes that work in one folder.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use nix::sys::signal::Signal;

use crate::left;
use crate::process::{Process, end_of_log};

/// Dropping it kills all processes that work in its folder. During a panic, it prints the ends of the logs.
pub struct Group {
    folder: PathBuf,
    processes: BTreeMap<String, Process>,
}

impl Group {
    pub fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            processes: BTreeMap::new(),
        }
    }

    /// Starts a server with the log `NAME.log`. It replaces an earlier process with this name.
    pub fn start(&mut self, name: &str, command: &mut Command) -> Result<&mut Process> {
        self.processes.remove(name);
        let process = Process::serve(command.current_dir(&self.folder), &self.log(name))?;
        Ok(self.processes.entry(name.to_owned()).or_insert(process))
    }

    pub fn get(&self, name: &str) -> Option<&Process> {
        self.processes.get(name)
    }

    /// Sends a signal to a process, waits for its end, and forgets it.
    pub fn end(&mut self, name: &str, signal: Signal) -> Result<()> {
        let process = self.processes.remove(name);
        let mut process = process.with_context(|| format!("{name} does not run"))?;
        process.end(signal).map(drop)
    }

    fn log(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.log"))
    }

    /// Returns the ends of all logs.
    pub fn logs(&self) -> String {
        let end = |name: &String| format!("--- {name}\n{}", end_of_log(&self.log(name)));
        Vec::from_iter(self.processes.keys().map(end)).join("\n")
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
        self.processes.clear();
        left::sweep(&self.folder);
    }
}
