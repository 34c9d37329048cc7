//! One start of a command, in this process or in that of another user.

use std::ffi::OsString;
use std::fmt::Debug;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::Stdio;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

/// Longest time of a command. If the controller does not answer, commands end by themselves after ten seconds
/// (`MessageTimeout`).
pub const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Longest output of a command, enough for 100,000 jobs.
pub const MAX_OUTPUT_BYTES: u64 = 64 << 20;

/// It has no `Debug`, because a variable may have a secret.
#[derive(Serialize, Deserialize)]
pub struct Call {
    pub(crate) program: PathBuf,
    pub(crate) arguments: Vec<String>,
    /// All variables of the command. A later one replaces an earlier one.
    pub(crate) environment: Vec<(OsString, OsString)>,
}

/// The end of a [`Call`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Ended {
    /// With the reason.
    NotStarted(String),
    TimedOut,
    /// Its output is unreadable or too long.
    Unreadable,
    Exited {
        has_succeeded: bool,
        stdout: String,
        stderr: String,
    },
}

/// Passes calls to a process of another user.
pub trait Runner: Debug + Send + Sync {
    /// After an error, the command may have run.
    fn run(&self, call: Call) -> Pin<Box<dyn Future<Output = std::io::Result<Ended>> + Send>>;
}

impl Call {
    /// Runs the command as the user of this process.
    pub async fn run(self) -> Ended {
        let mut command = Command::new(self.program);
        command
            .args(self.arguments)
            .env_clear()
            .envs(self.environment)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => return Ended::NotStarted(error.to_string()),
        };
        let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
        let whole = async {
            let (stdout, stderr) = tokio::join!(read(stdout), read(stderr));
            (child.wait().await, stdout, stderr)
        };
        // After a timeout, the child is dropped, which kills it.
        match timeout(TIME_LIMIT, whole).await {
            Err(_) => Ended::TimedOut,
            Ok((Ok(status), Some(stdout), Some(stderr))) => Ended::Exited {
                has_succeeded: status.success(),
                stdout,
                stderr,
            },
            Ok(_) => Ended::Unreadable,
        }
    }
}

/// Returns the output. `None`: it is too long, or cannot be read.
async fn read(pipe: Option<impl AsyncRead + Unpin>) -> Option<String> {
    let mut bytes = Vec::new();
    let mut pipe = pipe?.take(MAX_OUTPUT_BYTES + 1);
    pipe.read_to_end(&mut bytes).await.ok()?;
    (bytes.len() as u64 <= MAX_OUTPUT_BYTES).then(|| String::from_utf8_lossy(&bytes).into_owned())
}
