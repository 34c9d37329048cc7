//! Follows and ends applications on a standalone master, with the program `Standalone.java`.
//!
//! In the deploy mode `cluster`, `spark-submit` succeeds whatever the driver does, and cannot end it. The master's page and its
//! REST server have ports that the master's URL does not name. So the program uses Spark's own client.
//!
//! Each application has a mark with its step and its attempt. With it, an attempt finds those of a lost agent.

use std::io;
use std::path::{Path, PathBuf};

use meson_artifacts::Digest;
use meson_protocol::task::TaskPayload;

use super::submit::Submission;
use crate::failure::Exit;

const SOURCE: &str = include_str!("Standalone.java");
/// The master knows the variables of an application's executors, but not its other properties.
const MARK: &str = "spark.executorEnv.MESON_SPARK_ATTEMPT";

/// Returns 16 digits that all attempts of a step have in common. Another cluster with the same run id has other ones.
pub fn step_key(payload: &TaskPayload) -> String {
    let task = &payload.spec.task;
    let name = format!("spark {} {} {}", task.run, task.step, task.path);
    match &payload.name_key {
        Some(key) => key.digest(&name),
        None => Digest::of(name.as_bytes()).to_hex().drain(..16).collect(),
    }
}

/// What the program has found. Its last line has the details.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The applications have ended, or the driver has succeeded.
    Done,
    Unreachable,
    StillRuns,
    DriverFailed,
    DriverLost,
    /// A worker could not start the driver.
    DriverNotStarted,
    /// The program does not work with this Spark.
    Unsupported,
}

impl From<Exit> for Answer {
    fn from(exit: Exit) -> Self {
        match exit {
            Exit::Code(0) => Self::Done,
            Exit::Code(10) => Self::Unreachable,
            Exit::Code(11) => Self::StillRuns,
            Exit::Code(12) => Self::DriverFailed,
            Exit::Code(13) => Self::DriverLost,
            Exit::Code(14) => Self::DriverNotStarted,
            _ => Self::Unsupported,
        }
    }
}

#[derive(Debug, Clone)]
pub struct Standalone {
    home: PathBuf,
    scratch: PathBuf,
    master: String,
    step: String,
    attempt: u32,
    /// They can have the secret for the master.
    properties: Vec<String>,
}

impl Standalone {
    /// Marks a submission, and writes the program to `scratch`. `None`: the master has another kind.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn mark(
        submission: &mut Submission,
        payload: &TaskPayload,
        home: &Path,
        scratch: &Path,
    ) -> io::Result<Option<Self>> {
        let master = submission.master.clone();
        let Some(master) = master.filter(|_| submission.is_standalone()) else {
            return Ok(None);
        };
        let properties = submission.properties.iter();
        let standalone = Self {
            home: home.to_owned(),
            scratch: scratch.to_owned(),
            master,
            step: step_key(payload),
            attempt: payload.spec.task.attempt.0,
            properties: Vec::from_iter(properties.map(|(name, value)| format!("{name}={value}"))),
        };
        std::fs::write(standalone.source(), SOURCE)?;
        submission.set(MARK, &format!("{}-{}", standalone.step, standalone.attempt));
        Ok(Some(standalone))
    }

    fn source(&self) -> PathBuf {
        self.scratch.join("Standalone.java")
    }

    fn page_file(&self) -> PathBuf {
        self.scratch.join("page")
    }

    /// Returns the page of the followed application, once it has one.
    pub fn page(&self) -> Option<reqwest::Url> {
        let text = std::fs::read_to_string(self.page_file()).ok()?;
        let url: reqwest::Url = text.strip_suffix('\n')?.parse().ok()?;
        matches!(url.scheme(), "http" | "https").then_some(url)
    }

    /// Returns the command that ends the applications of this attempt and of earlier ones.
    pub fn end(&self) -> Vec<String> {
        self.command("end")
    }

    /// Returns the command that copies the driver's log, and ends with the driver.
    pub fn follow(&self) -> Vec<String> {
        self.command("follow")
    }

    fn command(&self, name: &str) -> Vec<String> {
        let text = |path: PathBuf| path.display().to_string();
        let start = [
            text(self.home.join("bin/spark-class")),
            "org.codehaus.janino.SimpleCompiler".to_owned(),
            text(self.source()),
            "Standalone".to_owned(),
            name.to_owned(),
            self.master.clone(),
            self.step.clone(),
            self.attempt.to_string(),
            text(self.page_file()),
        ];
        [&start[..], &self.properties].concat()
    }
}
