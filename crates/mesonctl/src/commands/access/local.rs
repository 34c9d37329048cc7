//! `mesonctl local`: a coordinator on this machine, for users without a cluster.
//!
//! It is `mesond dev` as a background process. `mesonctl run` and `mesonctl step` start it if they need it.

use std::fs::{DirBuilder, File};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use meson_http::listener::Listener;
use reqwest::StatusCode;
use tokio::time::{Instant, sleep};

use crate::api::connection::{self, LOCAL, Target};
use crate::api::paths::user_folder;
use crate::failure::Failure;

/// The file with the URL of the coordinator, if another user has the usual port. The package for Python reads it too.
const URL_FILE: &str = "url";
/// The file in which the coordinator writes a token, if it cannot identify its user otherwise.
const TOKEN_FILE: &str = "token";
/// The file with the Slurm partition. After a crash, the next run must not start its steps on the login node.
const PARTITION_FILE: &str = "partition";
/// Trainings get this time for their last checkpoint, before the coordinator stops.
const NOTICE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);
/// Number of log lines in the error if the coordinator does not start.
const LINES: usize = 5;

#[derive(clap::Subcommand)]
pub(crate) enum LocalCommand {
    /// Start the coordinator, unless it is running.
    Start {
        /// Run steps as jobs in this Slurm partition, until `mesonctl local stop`.
        #[arg(long, value_name = "PARTITION")]
        slurm: Option<String>,
    },
    /// Stop the coordinator that `mesonctl` has started. Steps on this machine end, and start again with it. Slurm jobs continue.
    Stop,
}

pub(crate) async fn run(command: LocalCommand, timeout: Duration) -> Result<(), Failure> {
    let local = Local::new(|name| std::env::var(name).ok());
    match command {
        LocalCommand::Start { slurm } => {
            if !local.start(slurm.as_deref(), timeout).await? {
                if slurm.is_some() && slurm != local.partition() {
                    return Err(Failure::input(
                        "cannot use this partition: a coordinator is running without it; run `mesonctl local stop` first, or end the `mesond` that you have started yourself",
                    ));
                }
                println!("{} is already running", local.url());
            }
            Ok(())
        }
        LocalCommand::Stop => {
            match local.stop(timeout + NOTICE).await? {
                true => println!("stopped; your runs are still in {}", local.folder.display()),
                false => println!("`mesonctl` has not started a coordinator on this machine"),
            }
            Ok(())
        }
    }
}

/// Starts the coordinator on this machine if `target` is its address and no program listens there. If the user has named
/// no cluster, the program of another user does not count.
pub(crate) async fn start_if_needed(target: &Target, timeout: Duration) -> Result<(), Failure> {
    let local = Local::new(|name| std::env::var(name).ok());
    let is_free = || matches!(Listener::at(&local.url()), Listener::Absent(_));
    let has_other_token = target.token.is_some() && target.token != local.token();
    if target.urls == [local.url()] && !has_other_token && (target.is_default || is_free()) {
        local.start(None, timeout).await?;
    }
    Ok(())
}

#[derive(PartialEq)]
enum Port {
    Free,
    Used,
    /// Another user listens there, or the coordinator of root refuses this user.
    OfOtherUser,
}

/// The user's coordinator on this machine.
pub(super) struct Local {
    /// Data of the coordinator, its log, and the file with its process id.
    folder: PathBuf,
}

impl Local {
    /// `get` reads a variable.
    pub(super) fn new(get: impl Fn(&str) -> Option<String>) -> Self {
        Self {
            folder: user_folder(get, "XDG_DATA_HOME", ".local/share").join("meson/local"),
        }
    }

    pub(super) fn url(&self) -> String {
        std::fs::read_to_string(self.folder.join(URL_FILE)).unwrap_or_else(|_| LOCAL.to_owned())
    }

    /// Returns the token for the coordinator, if it has needed one.
    pub(super) fn token(&self) -> Option<String> {
        std::fs::read_to_string(self.folder.join(TOKEN_FILE)).ok()
    }

    fn partition(&self) -> Option<String> {
        std::fs::read_to_string(self.folder.join(PARTITION_FILE)).ok()
    }

    fn address(&self) -> String {
        self.url().replace("http://", "")
    }

    /// Returns the status of the answer to a request. `None`: there is no answer.
    async fn ask(&self, http: &reqwest::Client, path: &str) -> Option<StatusCode> {
        let response = http.get(self.url() + path).send().await;
        response.ok().map(|it| it.status())
    }

    async fn port(&self, http: &reqwest::Client) -> Port {
        match Listener::at(&self.url()) {
            Listener::Absent(_) => Port::Free,
            Listener::OfOtherUser(_) => Port::OfOtherUser,
            // It may be the user's own, whose data cannot serve a second one. Requests to it are refused.
            Listener::Unknown => Port::Used,
            Listener::Trusted => match self.ask(http, "/v1/cluster").await {
                Some(StatusCode::FORBIDDEN) => Port::OfOtherUser,
                _ => Port::Used,
            },
        }
    }

    fn choose_port(&self) -> Result<(), Failure> {
        std::net::TcpListener::bind("127.0.0.1:0")
            .and_then(|free| free.local_addr())
            .and_then(|free| std::fs::write(self.folder.join(URL_FILE), format!("http://{free}")))
            .map_err(|error| self.failure("write", URL_FILE, &error))
    }

    /// Returns whether this call has started the coordinator.
    async fn start(&self, slurm: Option<&str>, timeout: Duration) -> Result<bool, Failure> {
        let target = Target {
            urls: vec![self.url()],
            ..Target::default()
        };
        let http = connection::http(&target, timeout)?;
        if self.port(&http).await == Port::Used {
            return Ok(false);
        }
        let mut process = self.lock_process_file()?;
        // Another `mesonctl` may have started it while this one waited for the lock.
        match self.port(&http).await {
            Port::Free => {}
            Port::Used => return Ok(false),
            Port::OfOtherUser => {
                let url = self.url();
                eprintln!(
                    "{url} belongs to another user; to use that coordinator, set MESON_URL={url}"
                );
                self.choose_port()?;
            }
        }
        let partition = slurm.map(str::to_owned).or_else(|| self.partition());
        let mut mesond = self.spawn(partition.as_deref())?;
        process
            .set_len(0)
            .and_then(|()| write!(process, "{}", mesond.id()))
            .map_err(|error| self.failure("write", "process", &error))?;
        self.wait_until_ready(&http, &mut mesond, timeout).await?;
        if let Some(partition) = partition {
            std::fs::write(self.folder.join(PARTITION_FILE), partition)
                .map_err(|error| self.failure("write", PARTITION_FILE, &error))?;
        }
        let url = self.url();
        eprintln!("started {url} on this machine; stop it with `mesonctl local stop`");
        Ok(true)
    }

    /// Returns whether a coordinator ran.
    async fn stop(&self, timeout: Duration) -> Result<bool, Failure> {
        let mut text = String::new();
        let read = self.lock_process_file()?.read_to_string(&mut text);
        read.map_err(|error| self.failure("read", "process", &error))?;
        let process = Path::new("/proc").join(text.trim());
        // After a restart of the machine, another program can have this id.
        let is_ours = || {
            let command = std::fs::read(process.join("cmdline")).unwrap_or_default();
            let folder = self.folder.as_os_str().as_encoded_bytes();
            command.split(|byte| *byte == 0).any(|part| part == folder)
        };
        // Slurm jobs continue, and need the same port later.
        if std::fs::remove_file(self.folder.join(PARTITION_FILE)).is_err() {
            let _ = std::fs::remove_file(self.folder.join(URL_FILE));
        }
        if text.is_empty() || !is_ours() {
            return Ok(false);
        }
        let kill = Command::new("kill").arg(text.trim()).status();
        kill.map_err(|error| Failure::unreachable(format!("cannot run `kill`: {error}")))?;
        let deadline = Instant::now() + timeout;
        while is_ours() {
            if Instant::now() > deadline {
                return Err(Failure::unreachable(format!(
                    "process {} is still stopping; see {}",
                    text.trim(),
                    self.log().display()
                )));
            }
            sleep(POLL).await;
        }
        Ok(true)
    }

    fn log(&self) -> PathBuf {
        self.folder.join("mesond.log")
    }

    /// Opens the file with the process id. Only one `mesonctl` can have it open.
    fn lock_process_file(&self) -> Result<File, Failure> {
        let open = || {
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(0o700).create(&self.folder)?;
            let mut options = File::options();
            let options = options.read(true).write(true).create(true).truncate(false);
            let file = options.open(self.folder.join("process"))?;
            file.lock()?;
            Ok(file)
        };
        open().map_err(|error| self.failure("open", "process", &error))
    }

    fn spawn(&self, partition: Option<&str>) -> Result<Child, Failure> {
        // Otherwise, a run in the home folder would send the secret and the data of this coordinator.
        let ignored = std::fs::write(self.folder.join(".gitignore"), "*\n");
        ignored.map_err(|error| self.failure("write", ".gitignore", &error))?;
        let log = File::create(self.log());
        let log = log.map_err(|error| self.failure("write", "mesond.log", &error))?;
        let errors = log.try_clone();
        let errors = errors.map_err(|error| self.failure("write", "mesond.log", &error))?;
        let mut command = Command::new(mesond());
        command
            .args(["dev", "--http", &self.address(), "--data"])
            .arg(&self.folder)
            .args(partition.map(|it| format!("--slurm={it}")))
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            // Ctrl+C in this terminal does not stop it.
            .process_group(0);
        command.spawn().map_err(|error| match error.kind() {
            ErrorKind::NotFound => Failure::unreachable(
                "no coordinator runs on this machine, and the program mesond is not installed; install it next to \
                 mesonctl, or name your cluster with --url or MESON_URL",
            ),
            _ => Failure::unreachable(format!("cannot start mesond: {error}")),
        })
    }

    async fn wait_until_ready(
        &self,
        http: &reqwest::Client,
        mesond: &mut Child,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let deadline = Instant::now() + timeout;
        loop {
            // Another user may have taken the port first.
            if self.ask(http, "/readyz").await == Some(StatusCode::OK)
                && self.port(http).await == Port::Used
            {
                return Ok(());
            }
            let problem = match mesond.try_wait() {
                Ok(Some(_)) => "cannot start a coordinator on this machine",
                _ if Instant::now() > deadline => {
                    "the coordinator on this machine is not ready yet; wait a moment and try again"
                }
                _ => {
                    sleep(POLL).await;
                    continue;
                }
            };
            let text = std::fs::read_to_string(self.log()).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let last = lines[lines.len().saturating_sub(LINES)..].join("\n  ");
            let log = self.log();
            return Err(Failure::unreachable(format!(
                "{problem}; {} ends with:\n  {last}",
                log.display()
            )));
        }
    }

    fn failure(&self, verb: &str, file: &str, error: &std::io::Error) -> Failure {
        let path = self.folder.join(file);
        Failure::unreachable(format!(
            "cannot {verb} {}: {error}; name another folder with XDG_DATA_HOME",
            path.display()
        ))
    }
}

/// Returns the program next to this one. Otherwise the shell's path is searched.
fn mesond() -> PathBuf {
    let own = std::env::current_exe().unwrap_or_default();
    let sibling = own.with_file_name("mesond");
    match sibling.is_file() {
        true => sibling,
        false => PathBuf::from("mesond"),
    }
}
