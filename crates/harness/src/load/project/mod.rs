//! A project as users have it, and the commands of `mesonctl` that run it.
//!
//! Each workflow prints the content of the file `rows` and the end of a secret. So an old secret or another project's file is noticed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tokio::process::Command;
use tokio::time::{Instant, timeout_at};

use crate::cluster::run_id;
use crate::waiting::{Overdue, repeat};

const FILES: [(&str, &str); 7] = [
    ("training.py", include_str!("training.py")),
    ("dynamic.py", include_str!("dynamic.py")),
    ("make_package.py", include_str!("make_package.py")),
    ("fit.sh", include_str!("fit.sh")),
    ("registered.star", include_str!("registered.star")),
    ("promotion.star", include_str!("promotion.star")),
    ("rows", "<label>"),
];

/// The time for a command that starts at its deadline.
const GRACE: Duration = Duration::from_secs(15);

/// A kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Training,
    Dynamic,
    Command,
    Registered,
    Promotion,
}

impl Work {
    /// These need only their region.
    pub(crate) const REGIONAL: [Self; 4] = [
        Self::Training,
        Self::Dynamic,
        Self::Command,
        Self::Registered,
    ];

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Training => "a Python workflow with requirements, cache, a secret and a file",
            Self::Dynamic => "a dynamic workflow",
            Self::Command => "mesonctl run -- COMMAND",
            Self::Registered => "a registered workflow",
            Self::Promotion => "a promotion",
        }
    }
}

/// A copy of the project, for one region.
#[derive(Clone, Debug)]
pub struct Project {
    pub folder: PathBuf,
    /// Makes the code and the results of this copy unique. It is also the name of its alias.
    pub label: String,
    pub region: String,
    /// Copies with the same edition have equal requirements and an equal cached step.
    pub edition: u32,
}

impl Project {
    /// Returns why this machine cannot run the project. `bin` is the folder of the programs.
    pub(crate) async fn obstacle(bin: &Path) -> Option<&'static str> {
        let works = async |program: &str, arguments: &[&str]| {
            let output = Command::new(program).args(arguments).output().await;
            output.is_ok_and(|it| it.status.success())
        };
        if !works(
            "python3",
            &["-c", "import sys; sys.exit(sys.version_info < (3, 9))"],
        )
        .await
        {
            return Some("the PATH has no python3 of version 3.9 or later; install it");
        }
        let has_uv = bin.join("meson-uv").is_file() || works("uv", &["--version"]).await;
        (!has_uv).then_some("the PATH has no uv; install it")
    }

    /// Creates the folder with its files.
    ///
    /// # Errors
    /// A file cannot be written, or Python fails.
    pub async fn write(&self) -> Result<()> {
        fs::create_dir_all(&self.folder)?;
        for (name, text) in FILES {
            let text = text
                .replace("<label>", &self.label)
                .replace("<region>", &self.region)
                .replace("<edition>", &self.edition.to_string());
            fs::write(self.folder.join(name), text)?;
        }
        let mut python = Command::new("python3");
        python.arg("make_package.py").current_dir(&self.folder);
        stdout(&python.output().await?).context("cannot write a Python package")?;
        Ok(())
    }

    /// Returns the line that each workflow prints, if the secret ends with the edition.
    #[must_use]
    pub fn result(&self) -> String {
        format!("{}/{}\n", self.label, self.edition)
    }
}

/// Runs `mesonctl` in the folder of a project. Repeats each command until it succeeds or the deadline has passed.
pub(crate) struct Terminal<'a> {
    pub(crate) project: &'a Project,
    /// An absolute path.
    pub(crate) mesonctl: PathBuf,
    /// The value of `--url`.
    pub(crate) urls: String,
    pub(crate) deadline: Instant,
}

impl Terminal<'_> {
    /// Lets the secret end with the edition.
    pub(crate) async fn set_secret(&self) -> Result<()> {
        let file = self.project.folder.with_extension("secret");
        fs::write(&file, format!("only-for-tests-{}", self.project.edition))?;
        let set = async || {
            let input = Stdio::from(File::open(&file)?);
            stdout(&self.output(&["secret", "set", "chaos_key"], input).await?)
        };
        repeat(self.deadline, set).await.map(drop)
    }

    pub(crate) async fn deploy(&self) -> Result<()> {
        self.prints(&["deploy", "registered.star"], "")
            .await
            .map(drop)
    }

    /// Returns the id of the new run.
    pub(crate) async fn submit(&self, work: Work) -> Result<String> {
        let registered = format!("chaos_registered_{}", self.project.label);
        let region = format!("--option=region={:?}", self.project.region);
        let rows = "--param=rows=@rows";
        let arguments: Vec<&str> = match work {
            Work::Training => vec!["run", "training.py", rows],
            Work::Dynamic => vec!["run", "dynamic.py", rows],
            Work::Registered => vec!["run", registered.as_str(), rows],
            Work::Promotion => vec!["run", "promotion.star"],
            Work::Command => vec![
                "run",
                "--detach",
                "--name=chaos_command",
                "--secret=KEY=chaos_key",
                region.as_str(),
                "--",
                "sh",
                "fit.sh",
                "rows",
            ],
        };
        let arguments = [&["--json"], &arguments[..]].concat();
        run_id(&self.prints(&arguments, "").await?)
    }

    /// Waits until a run has succeeded, and checks the result in its log.
    pub(crate) async fn finish(&self, run: &str) -> Result<()> {
        let ended = async || -> Result<Value> {
            // The next command reports the state, also if the watch was interrupted.
            let _ = self.once(&["status", run, "--watch"]).await;
            let output = self
                .output(&["status", run, "--json"], Stdio::null())
                .await?;
            let status: Value = serde_json::from_slice(&output.stdout)
                .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
            if status["state"] == "running" {
                let why = self.once(&["explain", run]).await?;
                bail!(Overdue(format!("the run {run} does not end: {why}")));
            }
            Ok(status)
        };
        let status = repeat(self.deadline, ended).await?;
        ensure!(
            status["state"] == "succeeded",
            "the run {run} is {}: {}",
            status["state"],
            status["error"]
        );
        self.prints(&["logs", run], &self.project.result())
            .await
            .map(drop)
    }

    /// Checks that the artifact of a run is listed, and has the right content.
    pub(crate) async fn find_artifact(&self, run: &str) -> Result<()> {
        self.prints(&["artifacts", "list", "chaos_model", "--json"], run)
            .await?;
        self.fetch("chaos_model", run, &self.project.result()).await
    }

    /// Checks the content that the alias of the project names.
    pub(crate) async fn load_champion(&self) -> Result<()> {
        let alias = format!("@{}", self.project.label);
        let expected = format!("champion\n{}", self.project.result());
        self.fetch("chaos_champion", &alias, &expected).await
    }

    async fn fetch(&self, name: &str, id: &str, expected: &str) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let file = std::path::absolute(folder.path().join(name))?
            .display()
            .to_string();
        self.prints(&["artifacts", "fetch", name, id, "--to", file.as_str()], "")
            .await?;
        let found = fs::read_to_string(&file)?;
        ensure!(
            found == expected,
            "{name} {id} has {found:?} instead of {expected:?}"
        );
        Ok(())
    }

    /// Repeats a command until its output has this part.
    async fn prints(&self, arguments: &[&str], part: &str) -> Result<String> {
        let attempt = async || -> Result<String> {
            let printed = self.once(arguments).await?;
            ensure!(printed.contains(part), "expected {part:?} in {printed:?}");
            Ok(printed)
        };
        let printed = repeat(self.deadline, attempt).await;
        printed.with_context(|| format!("`mesonctl {}`", arguments.join(" ")))
    }

    async fn once(&self, arguments: &[&str]) -> Result<String> {
        stdout(&self.output(arguments, Stdio::null()).await?)
    }

    async fn output(&self, arguments: &[&str], input: Stdio) -> Result<Output> {
        let mut command = Command::new(&self.mesonctl);
        command
            .args(["--url", self.urls.as_str()])
            .args(arguments)
            .current_dir(&self.project.folder)
            .env_remove("MESON_TOKEN")
            .env_remove("MESON_CA")
            .stdin(input)
            .kill_on_drop(true);
        let deadline = self.deadline.max(Instant::now() + GRACE);
        let output = timeout_at(deadline, Box::pin(command.output())).await;
        Ok(output.context(Overdue("the command did not end in time".to_owned()))??)
    }
}

/// Returns what a successful command has printed.
fn stdout(output: &Output) -> Result<String> {
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{}: {}",
        output.status,
        error.trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
