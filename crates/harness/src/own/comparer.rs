//! Asks the user's command whether two files are equal.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use tokio::process::Command;

use super::shell::{self, Exit};
use crate::locks::locked;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Comparer {
    command: String,
    limit: Duration,
    log: PathBuf,
    known: Arc<Mutex<Known>>,
}

#[derive(Default)]
struct Known {
    answers: BTreeMap<[PathBuf; 2], Answer>,
    /// After this, the command does not run again.
    has_hung: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Equal,
    /// With the end of its output.
    Different(String),
    /// With the reason.
    Unknown(String),
}

impl Comparer {
    pub(super) fn new(command: &str, limit: Duration, folder: &Path) -> Self {
        let names_files = ["$1", "${1", "$@"].iter().any(|it| command.contains(it));
        Self {
            command: format!("{command}{}", if names_files { "" } else { " \"$@\"" }),
            limit,
            log: folder.join("compare.log"),
            known: Arc::default(),
        }
    }

    /// A command that fails for one file and itself cannot read such files, so its exit code proves nothing.
    pub(super) async fn compare(&self, expected: &Path, found: &Path) -> Result<Answer> {
        Ok(match self.ask([expected, expected]).await? {
            Answer::Equal => self.ask([expected, found]).await?,
            Answer::Different(lines) => Answer::Unknown(format!(
                "the command of --compare fails for two equal files{lines}"
            )),
            unknown @ Answer::Unknown(_) => unknown,
        })
    }

    async fn ask(&self, files: [&Path; 2]) -> Result<Answer> {
        let (files, seconds) = (files.map(Path::to_owned), self.limit.as_secs());
        let hung = Answer::Unknown(format!(
            "the command of --compare does not end within {seconds} s; correct it, or raise --workflow-limit"
        ));
        let known = locked(&self.known).answers.get(&files).cloned();
        if known.is_some() || locked(&self.known).has_hung {
            return Ok(known.unwrap_or(hung));
        }
        let mut command = Command::new("sh");
        command.args(["-c", &self.command, "sh"]).args(&files);
        let answer = match shell::run(&mut command, &self.log, self.limit).await? {
            (Exit::Status(status), _) if status.success() => Answer::Equal,
            (Exit::Status(status), lines) if status.code() == Some(1) => Answer::Different(lines),
            (Exit::Status(status), lines) => Answer::Unknown(format!(
                "the command of --compare ends with {status}{lines}"
            )),
            (Exit::Hung, _) => {
                locked(&self.known).has_hung = true;
                hung
            }
        };
        locked(&self.known).answers.insert(files, answer.clone());
        Ok(answer)
    }
}
