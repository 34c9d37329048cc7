//! Named processes that work in one folder.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use nix::sys::signal::Signal;

use crate::left;
use crate::machines::Placement;
use crate::process::{Process, end_of_log};

/// Dropping it kills all processes that work in its folder. During a panic, it prints the ends of the logs.
pub struct Group {
    folder: PathBuf,
    processes: BTreeMap<String, Process>,
    pub placement: Placement,
}

impl Group {
    /// Returns a group on the host.
    pub fn new(folder: &Path) -> Self {
        Self::placed(folder, Placement::default())
    }

    /// Returns a group in which each process needs a machine with its name, from [`Self::add`].
    pub fn placed(folder: &Path, placement: Placement) -> Self {
        Self {
            folder: folder.to_owned(),
            processes: BTreeMap::new(),
            placement,
        }
    }

    /// Starts a machine, and returns its address. It sees only the subfolder with its name, and the `shared` folders.
    pub fn add(&mut self, name: &str, shared: &[&Path]) -> Result<Ipv4Addr> {
        let own = self.folder.join(name);
        let address = self.placement.add(name, &[&[&*own], shared].concat())?;
        self.placement.power_on(name)?;
        Ok(address)
    }

    /// Starts a server with the log `NAME.log`. It replaces an earlier process with this name.
    pub fn start(&mut self, name: &str, command: &mut Command) -> Result<&mut Process> {
        self.processes.remove(name);
        if command.get_current_dir().is_none() {
            command.current_dir(&self.folder);
        }
        self.placement.power_on(name)?;
        let log = self.log(name);
        let process = self
            .placement
            .on(name, command, |it| Process::serve(it, &log))?;
        Ok(self.processes.entry(name.to_owned()).or_insert(process))
    }

    pub fn get(&self, name: &str) -> Option<&Process> {
        self.processes.get(name)
    }

    /// Fails with the end of its log if a process has ended.
    pub fn check(&mut self) -> Result<()> {
        self.processes.values_mut().try_for_each(Process::check)
    }

    /// Sends a signal to a process, waits for its end, and forgets it.
    pub fn end(&mut self, name: &str, signal: Signal) -> Result<()> {
        let process = self.processes.remove(name);
        let mut process = process.with_context(|| format!("{name} does not run"))?;
        process.end(signal).map(drop)
    }

    /// Calls [`Placement::cut_power`] for a process. Its next start brings the power back.
    pub fn cut_power(&mut self, name: &str, folder: &Path) -> Result<()> {
        let server = self.processes.remove(name);
        self.placement.cut_power(name, server, folder)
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
