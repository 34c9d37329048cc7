//! Starts real processes for system tests: a coordinator with its agents, and the command line. Kills and
//! restarts them. Every wait is for a state, with a deadline.

pub mod azurite;
pub mod kubernetes;
pub mod minio;
pub mod needs;
pub mod nfs;
pub mod pool;
pub mod provider;
pub mod s3;
pub mod slurm;
pub mod zookeeper;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use anyhow::Context;
pub use meson_launcher::text;
use meson_launcher::{Process, Programs, config, free_ports, left, run};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

pub use crate::needs::available;

/// How long a test waits for a state. Tests that pass need far less, even on a slow machine.
pub const DEADLINE: Duration = Duration::from_secs(600);

/// The shortest and the longest pause between two checks of a condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const LONGEST_INTERVAL: Duration = Duration::from_millis(500);

/// Returns a port that is not in use, and that no other test gets.
pub fn free_port() -> u16 {
    free_ports(1).expect("a free port")[0]
}

/// Returns the number of repetitions or the size for a test. It is `long` in nextest's profile of that name.
pub fn amount<T>(usual: T, long: T) -> T {
    match std::env::var("NEXTEST_PROFILE").as_deref() {
        Ok("long") => long,
        _ => usual,
    }
}

/// Returns the folder of the programs that were built with this test, or the one in `MESON_BIN`.
pub fn binaries() -> PathBuf {
    if let Some(folder) = std::env::var_os("MESON_BIN") {
        return folder.into();
    }
    // Cargo puts a test somewhere below that folder.
    let own = std::env::current_exe().unwrap_or_default();
    let folder = own.ancestors().find(|it| it.join("mesond").is_file());
    folder.map_or_else(|| own.with_file_name(""), Path::to_owned)
}

pub fn programs() -> Programs {
    Programs(binaries())
}

/// Returns the `PATH` of this test, with our programs first.
pub fn path() -> OsString {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::iter::once(binaries()).chain(std::env::split_paths(&path));
    std::env::join_paths(folders).expect("the folders come from such a variable")
}

/// Returns the project's folder.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_owned()
}

/// Calls `look` until it returns a value. The pauses grow, because many checks start a process.
#[expect(clippy::disallowed_methods, reason = "waits for other processes")]
pub fn wait_for<T>(what: &str, limit: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(
            started.elapsed() < limit,
            "not reached within {limit:?}: {what}"
        );
        std::thread::sleep((started.elapsed() / 4).clamp(CHECK_INTERVAL, LONGEST_INTERVAL));
    }
}

#[expect(clippy::disallowed_methods, reason = "waits for other processes")]
pub(crate) fn pause() {
    std::thread::sleep(CHECK_INTERVAL);
}

/// A coordinator in a folder of its own.
pub struct Dev {
    process: Option<Process>,
    folder: tempfile::TempDir,
    /// The address and port of the HTTP API. A restart keeps the port.
    address: String,
    url: String,
    how: How,
}

enum How {
    /// Runs `mesond dev` with these options and variables.
    Dev(Vec<String>, &'static [(&'static str, &'static str)]),
    /// Runs `mesond start` with these pools.
    Start(String),
}

impl Dev {
    /// Starts `mesond dev` and waits until it serves.
    pub fn start(options: &[&str]) -> Self {
        Self::with_variables(options, &[])
    }

    /// Does the same with more environment variables.
    pub fn with_variables(options: &[&str], variables: &'static [(&str, &str)]) -> Self {
        let options = options.iter().map(|option| (*option).to_owned()).collect();
        Self::started(How::Dev(options, variables), "127.0.0.1")
    }

    /// Starts `mesond start` and waits until it serves. `pools` is a part of its configuration.
    pub fn with_pools(pools: &str) -> Self {
        Self::with_pools_at("127.0.0.1", pools)
    }

    /// Does the same at an address of this machine that tasks in other networks reach.
    pub fn with_pools_at(host: &str, pools: &str) -> Self {
        Self::started(How::Start(pools.to_owned()), host)
    }

    fn started(how: How, host: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let mut dev = Self {
            process: None,
            folder,
            address: format!("{host}:0"),
            url: String::new(),
            how,
        };
        dev.restart();
        dev
    }

    fn command(&self) -> Command {
        let address = &self.address;
        let mut command = Command::new(binaries().join("mesond"));
        match &self.how {
            How::Dev(options, variables) => {
                command
                    .envs(variables.iter().copied())
                    .args(["dev", "--http", address, "--data"])
                    .arg(self.data())
                    .args(options);
            }
            How::Start(pools) => {
                let store = self.data().join("store");
                let file = self.folder.path().join("node.toml");
                std::fs::create_dir_all(&store).expect("our own folder");
                let mut text = config::node("test", self.data()) + "id = 1\nshards = 2\n";
                text += &format!("[http]\nlisten = {address:?}\ntokens = false\ninsecure = true\n");
                text += &config::store(&store);
                std::fs::write(&file, text + pools).expect("our own folder");
                command.args(["start", "--config"]).arg(file);
            }
        }
        command
    }

    /// Runs `mesond check` with the configuration of `mesond start`.
    pub fn check_configuration(&self) -> Output {
        let config = self.folder.path().join("node.toml");
        let output = programs().mesond("check", config).output();
        output.expect("mesond is built: cargo build --workspace --bins")
    }

    /// Starts the coordinator again with the same data and address.
    pub fn restart(&mut self) {
        let log = self.folder.path().join("mesond.log");
        let process = Process::serve(&mut self.command(), &log);
        let process = process.expect("mesond is built: cargo build --workspace --bins");
        let ready = self.process.insert(process).wait_ready(DEADLINE);
        self.url = ready.expect("mesond starts");
        self.address = self.url.trim_start_matches("http://").to_owned();
    }

    /// Returns the folder with all data.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Returns the log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("mesond.log")).unwrap_or_default()
    }

    pub fn pid(&self) -> u32 {
        let process = self.process.as_ref().expect("it runs");
        process.pid.as_raw().cast_unsigned()
    }

    /// Returns the address of the HTTP API.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Sends SIGTERM, and waits for the end.
    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.stop(Duration::from_secs(15));
        }
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Runs `mesonctl` for this coordinator.
    pub fn mesonctl(&self, arguments: &[&str]) -> Output {
        let output = programs().mesonctl(&self.url, arguments).output();
        output.expect("mesonctl is built: cargo build --workspace --bins")
    }

    /// Runs a command that must succeed, and returns its JSON.
    pub fn json(&self, arguments: &[&str]) -> Value {
        self.try_json(arguments)
            .unwrap_or_else(|error| panic!("{error:#}\n{}", self.log()))
    }

    /// Runs a command and returns its JSON.
    pub fn try_json(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        let output = run(programs().mesonctl(&self.url, arguments).arg("--json"))?;
        serde_json::from_str(&output).with_context(|| format!("mesonctl {arguments:?}: {output}"))
    }

    /// Submits a workflow and returns the run's id.
    pub fn submit(&self, file: &Path, params: &[&str]) -> String {
        let file = file.display().to_string();
        let mut arguments = vec!["run", &file];
        for param in params {
            arguments.extend(["--param", param]);
        }
        let output = self.mesonctl(&arguments);
        assert!(output.status.success(), "{}\n{}", text(&output), self.log());
        run_id(&output)
    }

    /// Writes a workflow and its scripts into a folder of their own.
    pub fn workflow(&self, name: &str, files: &[(&str, &str)]) -> PathBuf {
        let folder = self.folder.path().join(name);
        std::fs::create_dir_all(&folder).expect("a folder");
        for (file, text) in files {
            std::fs::write(folder.join(file), text).expect("a file");
        }
        folder.join(files.first().expect("a workflow").0)
    }

    /// Writes a workflow without scripts, as `NAME.star`.
    pub fn file(&self, name: &str, text: &str) -> PathBuf {
        self.workflow(name, &[(&format!("{name}.star"), text)])
    }

    /// Returns the current state of a run.
    pub fn run(&self, id: &str) -> Value {
        self.json(&["status", id])
    }

    /// Waits until a run ends, and returns its last state.
    pub fn ended(&self, id: &str, limit: Duration) -> Value {
        wait_for(&format!("run {id} ends:\n{}", self.log()), limit, || {
            let run = self.try_json(&["status", id]).ok()?;
            (run["state"] != "running").then_some(run)
        })
    }

    /// Waits for the end of a run, which must succeed, and returns its last state.
    #[track_caller]
    pub fn succeeds(&self, id: &str) -> Value {
        let run = self.ended(id, DEADLINE);
        assert_eq!(run["state"], "succeeded", "{run:#}");
        run
    }

    /// Waits until a step is in this state.
    pub fn step_is(&self, id: &str, step: &str, state: &str, limit: Duration) -> Value {
        wait_for(&format!("step {step} of {id} is {state}"), limit, || {
            let run = self.try_json(&["status", id]).ok()?;
            let step = find_step(&run, step)?.clone();
            (step["state"] == state).then_some(step)
        })
    }

    /// Returns the processes of this coordinator that have `part` in their command line.
    pub fn processes(&self, part: &str) -> Vec<Pid> {
        processes_of(&self.data(), part)
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        self.stop();
        if std::thread::panicking() {
            eprintln!("--- mesond's log\n{}", self.log());
        }
    }
}

/// Returns all other processes with command line and working directory.
pub fn processes() -> Vec<(Pid, String)> {
    let describe = |pid| {
        let line = left::command_line(pid)?;
        let cwd = left::working_directory(pid).unwrap_or_default();
        Some((Pid::from_raw(pid), format!("{line} {}", cwd.display())))
    };
    left::all().filter_map(describe).collect()
}

/// Returns the processes that have `folder` and `part` in their command line or working directory.
pub fn processes_of(folder: &Path, part: &str) -> Vec<Pid> {
    let (folder, mut all) = (folder.display().to_string(), processes());
    all.retain(|(_, line)| line.contains(part) && line.contains(&folder));
    all.into_iter().map(|(pid, _)| pid).collect()
}

/// Sends SIGKILL.
pub fn kill_hard(pid: Pid) {
    kill(pid, Signal::SIGKILL).expect("it ran");
}

/// Returns the id that `mesonctl run` has printed.
pub fn run_id(output: &Output) -> String {
    let printed = String::from_utf8_lossy(&output.stdout);
    printed.lines().next().expect("an id").trim().to_owned()
}

/// Returns a step of a run, as the API shows it.
pub fn find_step<'a>(run: &'a Value, name: &str) -> Option<&'a Value> {
    run["steps"]
        .as_array()?
        .iter()
        .find(|step| step["name"] == name)
}
