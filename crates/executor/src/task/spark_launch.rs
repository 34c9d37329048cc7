//! Prepares the start of Spark: finds it, reads the site's settings, and adds what Spark's executors need.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use meson_core::run::LaunchKind;

use super::Attempt;
use super::program::checked;
use crate::attempt::layout::Layout;
use crate::attempt::render::LocalArtifacts;
use crate::failure::TaskFailure;
use crate::process::{Program, which};
use crate::runtimes::spark::find::{self, Spark};
use crate::runtimes::spark::modules::Modules;
use crate::runtimes::spark::site::Site;
use crate::runtimes::spark::standalone::Standalone;
use crate::runtimes::spark::submit::{Submission, free_port, url_of};
use crate::runtimes::spark::written;
use crate::setup::library::PYTHON_PATH;
use crate::setup::python;
use crate::setup::storage::blocking;

type Env = BTreeMap<String, String>;

pub(super) const SHARE_REMEDY: &str =
    "set `shared` in [pool.spark] of the pool, or use a table or a bucket";
const WAITS: &str = "spark.standalone.submit.waitAppCompletion";

pub(super) struct Launch {
    pub(super) submission: Submission,
    pub(super) standalone: Option<Standalone>,
    /// The folder for the driver's records. `None`: no file can be lost.
    pub(super) records: Option<PathBuf>,
    pub(super) warnings: Vec<String>,
    home: PathBuf,
    library: PathBuf,
    /// The variables and the folder for each process. [`Self::program_for`] sets the arguments.
    program: Program,
}

impl Launch {
    pub(super) async fn prepare(
        attempt: &Attempt<'_>,
        mut program: Program,
        artifacts: &LocalArtifacts,
    ) -> Result<Self, TaskFailure> {
        let (spec, settings) = (&attempt.payload.spec, &attempt.context.settings);
        let home = installation(attempt, &mut program.env).await?;
        let site = Site::read(home.as_deref(), &program.env);
        let master = settings.spark_master.as_deref();
        let mut submission = Submission::of(spec, master, site, artifacts, attempt.layout)?;
        // Also with a shared folder, this is on the agent's disk.
        let scratch = Layout::of_task(&settings.sandbox, attempt.events.task()).temporary();
        let failed = |error: io::Error| {
            TaskFailure::infrastructure(format!(
                "cannot prepare Spark in {}: {error}",
                scratch.display()
            ))
        };
        std::fs::create_dir_all(&scratch).map_err(failed)?;
        submission.add_defaults(
            attempt.events.task(),
            free_port().map_err(failed)?,
            &scratch,
        );
        if submission.is_query() && !submission.may_have_metastore() {
            attempt.logs.stderr.note("there is no metastore, so tables end with this step; to use one, put its hive-site.xml into SPARK_CONF_DIR");
        }
        let options = program
            .env
            .entry("SPARK_SUBMIT_OPTS".to_owned())
            .or_default();
        *options = format!("\"-Djava.io.tmpdir={}\" {options}", scratch.display());
        let mut launch = Self {
            submission,
            standalone: None,
            records: None,
            warnings: Vec::new(),
            home: home.unwrap_or_default(),
            library: settings.library(),
            program,
        };
        checked(launch.program().argv)?;
        // No executor starts without the shared folder, but YARN only adds its library to the class path.
        if attempt.shared.is_none() || launch.submission.master.as_deref() == Some("yarn") {
            let records = launch.records.insert(scratch.join("records"));
            written::record(&mut launch.submission, records).map_err(failed)?;
        }
        if launch.submission.is_remote() {
            launch.add_warnings(attempt, artifacts);
            launch
                .reach_workers(attempt, &scratch)
                .await
                .map_err(failed)?;
            if launch.submission.has_remote_driver() {
                launch
                    .standalone
                    .as_ref()
                    .ok_or_else(|| launch.cannot_follow())?;
                // Meson follows the driver itself.
                launch.submission.set(WAITS, "false");
            }
        }
        Ok(launch)
    }

    async fn reach_workers(&mut self, attempt: &Attempt<'_>, scratch: &Path) -> io::Result<()> {
        let submission = &mut self.submission;
        self.standalone = Standalone::mark(submission, attempt.payload, &self.home, scratch)?;
        if let Some(shared) = attempt.shared {
            // Spark does not send a file with this scheme.
            let url = url_of(&shared.library())?;
            submission.append("spark.jars", ',', &format!("local:{}", url.path()));
        }
        let modules = Modules {
            work: attempt.layout.work(),
            library: self.library.clone(),
            search_path: self
                .program
                .env
                .get(PYTHON_PATH)
                .cloned()
                .unwrap_or_default(),
            shared: attempt.shared.cloned(),
        };
        let (mut changed, scratch) = (submission.clone(), scratch.to_owned());
        let send = move || modules.send(&mut changed, &scratch).map(|()| changed);
        *submission = tokio::task::spawn_blocking(send).await??;
        Ok(())
    }

    fn add_warnings(&mut self, attempt: &Attempt<'_>, artifacts: &LocalArtifacts) {
        let (spec, submission) = (&attempt.payload.spec, &self.submission);
        let master = submission.master.as_deref().unwrap_or_default();
        let is_own_file = |app: &str| !app.contains(':') && Path::new(app).is_relative();
        // Other masters get the file from `spark-submit`.
        let needs_app = submission.is_standalone() && submission.has_remote_driver();
        let has_local_files = !spec.produces.is_empty()
            || python::packages(spec).is_some()
            || artifacts
                .paths
                .values()
                .any(|it| it.starts_with(attempt.layout.root()))
            || (needs_app && submission.app().is_some_and(is_own_file));
        if has_local_files && attempt.shared.is_none() {
            self.warnings.push(format!(
                "the workers of {master} may not see the files of this step; {SHARE_REMEDY}"
            ));
        }
    }

    /// Returns the failure for a remote driver that would outlive a cancel.
    pub(super) fn cannot_follow(&self) -> TaskFailure {
        TaskFailure::permanent(format!(
            "cannot follow or end a driver on {} in the deploy mode cluster; set spark.submit.deployMode to client in `conf`",
            self.submission.master.as_deref().unwrap_or_default()
        ))
    }

    pub(super) fn program(&self) -> Program {
        self.program_for(self.submission.argv(&self.home, &self.library))
    }

    /// Returns another program with the same variables.
    pub(super) fn program_for(&self, argv: Vec<String>) -> Program {
        Program {
            argv,
            ..self.program.clone()
        }
    }
}

/// Finds Spark, and adds it to the variables. `None`: a query uses a `spark-sql` of an unknown installation.
pub(super) async fn installation(
    attempt: &Attempt<'_>,
    env: &mut Env,
) -> Result<Option<PathBuf>, TaskFailure> {
    let path = env.get("PATH").cloned().unwrap_or_default();
    let (version, is_query) = match &attempt.payload.spec.kind {
        LaunchKind::Spark { version, .. } => (version.clone(), false),
        _ => (None, true),
    };
    if let Some(program) = which("spark-sql", &path).filter(|_| is_query) {
        let named = env.get("SPARK_HOME").filter(|it| !it.is_empty());
        return Ok(find::home_of(&program).map(|home| named.map_or(home, PathBuf::from)));
    }
    let searched = env.clone();
    let spark = blocking(move || find::find(version.as_deref(), &searched)).await??;
    let Spark {
        home,
        version,
        python,
    } = spark;
    let shown = home.display();
    attempt
        .logs
        .stderr
        .note(&format!("using Spark {version} in {shown}"));
    env.insert("SPARK_HOME".to_owned(), shown.to_string());
    if let Some(python) = python {
        let entry = env.entry("PYSPARK_PYTHON".to_owned());
        entry.or_insert_with(|| python.display().to_string());
    }
    if is_query {
        env.insert("PATH".to_owned(), format!("{shown}/bin:{path}"));
    }
    Ok(Some(home))
}
