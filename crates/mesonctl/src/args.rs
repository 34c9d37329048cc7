//! The command line: commands, options and their help texts.
//!
//! `docs/reference/cli.md` is generated from these definitions.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, Parser, Subcommand, ValueHint};
use clap_complete::Shell;
use meson_core::owner::Owner;
use meson_protocol::api::{DecideApproval, Role, Verdict};

/// Heading of the options that all commands have.
const GLOBAL: &str = "Global options";

/// Submit machine-learning workflows to a Meson cluster, follow them, and manage the cluster.
///
/// Exit codes: 0 success, 1 the run failed, 2 wrong input, 3 the cluster cannot be reached.
#[derive(Parser)]
#[command(name = "mesonctl", version, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) connection: Connection,
    /// Time limit for each request, in seconds. It includes retries on other coordinators.
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL,
        default_value_t = 30,
        value_name = "SECONDS",
        value_parser = clap::value_parser!(u64).range(1..=86_400)
    )]
    pub(crate) timeout: u64,
    /// Print JSON instead of text.
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// How to reach the cluster. The module `target` reads the environment variables, not clap, because a
/// context has precedence over some of them.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Connection {
    /// URLs of coordinators; the first one that answers is used [env: MESON_URL=] [default:
    /// http://127.0.0.1:7070].
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL,
        value_delimiter = ',',
        value_name = "URL,URL…"
    )]
    pub(crate) url: Vec<String>,
    /// CA certificate of the cluster, `ca.pem` [env: MESON_CA=].
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL,
        value_name = "FILE",
        value_hint = ValueHint::FilePath
    )]
    pub(crate) ca: Option<PathBuf>,
    /// Access token [env: MESON_TOKEN=].
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "TOKEN")]
    pub(crate) token: Option<String>,
    /// Use the cluster that was saved under this name by `mesonctl context add` [env: MESON_CONTEXT=].
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "NAME")]
    pub(crate) context: Option<String>,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Compile a workflow, report mistakes and draw its graph. Runs nothing.
    Check {
        /// Workflow file, like `train.star`, `pipeline.py` or `pipeline.py:train`.
        #[arg(value_hint = ValueHint::FilePath)]
        file: PathBuf,
        #[command(flatten)]
        params: Params,
    },
    /// Start a run of a workflow file or of a registered workflow, and print the run's id. Or run a command, and follow its log.
    Run {
        /// Workflow file, like `train.star` or `pipeline.py`, or the name of a registered workflow: `train` or `train@3`.
        #[arg(value_name = "FILE|NAME[@VERSION]", value_hint = ValueHint::FilePath, required_unless_present = "command")]
        workflow: Option<String>,
        #[command(flatten)]
        params: Params,
        /// Add a tag to the run, for filters. Can be repeated.
        #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = parameter)]
        tags: Vec<(String, String)>,
        /// Start at most one run with this idempotency key. A repeated command prints the id of the same run.
        #[arg(long)]
        key: Option<String>,
        /// Wait until the run has ended, and exit with 1 if it did not succeed.
        #[arg(long)]
        wait: bool,
        /// Run all steps, even if their artifacts exist already.
        #[arg(long)]
        force: bool,
        /// Pause the run when it reaches this step. Can be repeated.
        #[arg(long, value_name = "STEP")]
        pause_before: Vec<String>,
        #[command(flatten)]
        from: crate::commands::runs::takeover::FromArgs,
        #[command(flatten)]
        script: Box<crate::commands::workflows::script_args::ScriptArgs>,
    },
    /// Download the files that a command has written, or another output that is a file or folder.
    Fetch(crate::commands::workflows::script_args::FetchArgs),
    /// Run one step of a workflow file alone, and print its log and its outputs.
    Step(StepArgs),
    /// Register a new version of a workflow, with its schedule.
    Deploy {
        /// Workflow file, like `train.star`, `pipeline.py` or `pipeline.py:train`.
        #[arg(value_hint = ValueHint::FilePath)]
        file: PathBuf,
        /// What has changed, for the list of versions.
        #[arg(long, default_value = "")]
        note: String,
    },
    /// List registered workflows.
    Workflows,
    /// Show, compare and delete registered workflows.
    Workflow {
        #[command(subcommand)]
        command: WorkflowCommand,
    },
    /// Show and pause the schedules of workflows.
    Schedule {
        #[command(subcommand)]
        command: ScheduleCommand,
    },
    /// Start runs for times of a workflow's schedule in the past. Times that have a run get no second one.
    Backfill(BackfillArgs),
    /// Show and set concurrency limits: how many slots steps can take with `limits = {"NAME": 1}`.
    Limit {
        #[command(subcommand)]
        command: LimitCommand,
    },
    /// List runs, newest first.
    Runs {
        /// Show only runs of this workflow.
        #[arg(long)]
        workflow: Option<String>,
        /// Show only runs in this state.
        #[arg(long, value_parser = ["queued", "running", "paused", "succeeded", "failed", "cancelled", "stuck"])]
        state: Option<String>,
        /// Show only runs for which this expression is true, like `tags.team == 'ads' && seconds > 3600`.
        #[arg(long = "where", value_name = "EXPRESSION")]
        condition: Option<String>,
        /// Maximum number of runs to show.
        #[arg(long, default_value_t = 20)]
        limit: usize,
        #[command(flatten)]
        ranking: crate::commands::runs::ranking_args::Ranking,
    },
    /// Show the state of a run and of its steps.
    Status {
        /// Run id, short id or `last`.
        run: String,
        /// Show progress until the run has ended.
        #[arg(long)]
        watch: bool,
        /// Also show the shard, the states of Mesos, waiting iterations and complete outputs.
        #[arg(short, long)]
        verbose: bool,
    },
    /// Print the output of a run's steps: standard output and standard error.
    Logs {
        /// Run id, short id or `last`.
        run: String,
        /// Step name. Default: all steps.
        step: Option<String>,
        /// Iteration of a loop, like `3`, or `2-17` in nested loops.
        #[arg(long)]
        iteration: Option<String>,
        /// Attempt number. Default: the last attempt.
        #[arg(long)]
        attempt: Option<u32>,
        /// Print only this stream.
        #[arg(long, value_parser = ["stdout", "stderr"])]
        stream: Option<String>,
        /// Print new output as it arrives, until the run has ended.
        #[arg(short, long)]
        follow: bool,
        /// Print only lines with this text, in upper or lower case.
        #[arg(long, value_name = "TEXT", conflicts_with = "follow")]
        search: Option<String>,
        /// Print only lines that report errors.
        #[arg(long, conflicts_with_all = ["follow", "search"])]
        errors: bool,
    },
    /// Explain why a step, or every unfinished step of a run, is not running.
    Explain {
        /// Run id, short id or `last`.
        run: String,
        /// Step name. Default: all unfinished steps.
        step: Option<String>,
        /// Iteration of a loop, like `3`, or `2-17` in nested loops.
        #[arg(long, requires = "step")]
        iteration: Option<String>,
        /// Also show the states of Mesos.
        #[arg(short, long)]
        verbose: bool,
    },
    /// Compare the resources that steps requested with those that they used, and suggest values.
    Profile {
        /// Workflow name.
        workflow: String,
        /// Owner of the runs. Default: an owner of your token, or the one with the newest run.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Show the curves of the metrics that the steps of a run have logged.
    Metrics {
        /// Run id, short id or `last`.
        run: String,
        /// Show only this step.
        step: Option<String>,
    },
    /// Show the stacks of the running Python steps of a run. The steps continue.
    Stacks(crate::commands::runs::stacks::StacksArgs),
    /// Download the newest checkpoint of a step that has not succeeded.
    Checkpoint(crate::commands::data::checkpoint::CheckpointArgs),
    /// Show what a run has reserved, how much of that it has not used, and the price.
    Cost {
        /// Run id, short id or `last`.
        run: String,
    },
    /// List and move aliases like `model@champion`. Each names one version of an artifact.
    Alias {
        #[command(subcommand)]
        command: Option<AliasCommand>,
    },
    /// Cancel runs and kill their tasks.
    Cancel {
        /// Run id, short id or `last`.
        #[arg(required_unless_present = "condition", conflicts_with = "condition")]
        run: Option<String>,
        /// Cancel all active runs for which this expression is true, like `workflow == 'train'`.
        #[arg(long = "where", value_name = "EXPRESSION")]
        condition: Option<String>,
        /// Also kill cleanup steps, and start no further one.
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        /// Reason, for the run's history.
        #[arg(long, default_value = "")]
        reason: String,
    },
    /// Pause a run: running steps continue, and no others start.
    Pause {
        #[command(flatten)]
        target: PauseTarget,
        /// Why, for other users.
        #[arg(long, default_value = "")]
        note: String,
    },
    /// End the pause of a run.
    Resume {
        #[command(flatten)]
        target: PauseTarget,
    },
    /// Skip a step that is not running. A failed run then continues after the step with `retry`.
    Skip {
        /// Run id, short id or `last`.
        run: String,
        /// Step name.
        step: String,
        /// Iteration of a loop, like `3`, or `2-17` in nested loops.
        #[arg(long)]
        iteration: Option<String>,
    },
    /// Retry finished runs: the steps that did not succeed, or everything from a step on. Also resumes stuck
    /// runs.
    Retry {
        /// Run id, short id or `last`.
        #[arg(required_unless_present = "condition")]
        run: Option<String>,
        /// Run this step and all steps after it again.
        #[arg(long, value_name = "STEP", requires = "run")]
        from: Option<String>,
        /// With a run id: repeat only the iterations of a loop for which this expression is true, like `lr >
        /// 0.1`. Without: retry all runs for which it is true, like `workflow == 'train'`.
        #[arg(long = "where", value_name = "EXPRESSION")]
        condition: Option<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Delete a finished run with its history and logs. Its artifacts are kept.
    Delete {
        /// Run id, short id or `last`.
        #[arg(required_unless_present = "condition", conflicts_with = "condition")]
        run: Option<String>,
        /// Delete all finished runs for which this expression is true, like `state == 'failed'`.
        #[arg(long = "where", value_name = "EXPRESSION")]
        condition: Option<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// List all events of a run.
    History {
        /// Run id, short id or `last`.
        run: String,
        /// Also show the states of Mesos.
        #[arg(short, long)]
        verbose: bool,
    },
    /// Send a signal to waiting steps, and to workflows that it triggers.
    Signal {
        /// Signal name.
        name: String,
        /// Values of the signal. JSON values keep their type, everything else is text.
        #[arg(value_name = "NAME=VALUE", value_parser = parameter)]
        values: Vec<(String, String)>,
        /// Owner that sends the signal. Default: the first owner of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// List the steps that wait for a decision.
    Approvals,
    /// Approve a step that waits for a decision.
    Approve {
        #[command(flatten)]
        step: Decided,
        /// One of the choices. Only needed if the step has several.
        #[arg(long)]
        choice: Option<String>,
    },
    /// Reject a step that waits for a decision. The step fails.
    Reject {
        #[command(flatten)]
        step: Decided,
    },
    /// List, show and download artifacts.
    Artifacts {
        #[command(subcommand)]
        command: Option<ArtifactCommand>,
    },
    /// Show what uses the store of artifacts, checkpoints and logs, and free unused data.
    Store {
        #[command(subcommand)]
        command: Option<crate::commands::data::store::StoreCommand>,
    },
    /// Show and manage pools: the Kubernetes namespaces, Slurm partitions and Mesos clusters that run tasks.
    Pool {
        #[command(subcommand)]
        command: Option<PoolCommand>,
    },
    /// Back up the cluster's state into a new folder, while the cluster runs. Restore it with `mesond
    /// restore`.
    Backup {
        /// Folder to create.
        #[arg(value_hint = ValueHint::DirPath)]
        dir: PathBuf,
        /// Continue if shards have no leader: copy a surviving replica, or leave the shard out.
        #[arg(long)]
        partial: bool,
    },
    /// Inject faults into a cluster under load, and check the promises of Meson.
    ///
    /// Starts its own cluster on this machine, unless `--faults` is given. Exit codes: 0 all promises were kept, 1 a promise
    /// was broken, 2 the test could not be done, 3 `--scenario all` has skipped a scenario.
    Chaos(Box<ChaosArgs>),
    /// Show and manage coordinators and shards.
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Start and stop a coordinator on this machine. `run` and `step` start it if no cluster is configured.
    Local {
        #[command(subcommand)]
        command: LocalCommand,
    },
    /// Sign on with OpenID Connect (SSO), and save the token in the context.
    Login(Login),
    /// Save the addresses of clusters, and switch between them.
    Context {
        #[command(subcommand)]
        command: ContextCommand,
    },
    /// Create and inspect the certificates of coordinators. Needs no running cluster.
    Certs {
        #[command(subcommand)]
        command: CertsCommand,
    },
    /// Separate owners from each other: make them private or closed, and share their artifacts.
    Owner {
        #[command(subcommand)]
        command: OwnerCommand,
    },
    /// Create, list and revoke access tokens.
    Token {
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// Set, list and remove secrets: values that steps get as environment variables.
    Secret {
        #[command(subcommand)]
        command: SecretCommand,
    },
    /// Print a completion script for your shell.
    Completions {
        /// Shell.
        shell: Shell,
    },
}

#[derive(Args)]
pub(crate) struct Params {
    /// Set a parameter of the workflow. `a,b` is a list, and `@PATH` a file or folder. Can be repeated.
    #[arg(long = "param", short = 'p', value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) params: Vec<(String, String)>,
}

#[derive(Args)]
pub(crate) struct StepArgs {
    /// Workflow file, like `train.star`, `pipeline.py` or `pipeline.py:train`.
    #[arg(value_hint = ValueHint::FilePath)]
    pub(crate) file: PathBuf,
    /// Step name.
    pub(crate) step: String,
    /// Set a loop variable, like `region=eu`, or an output of an earlier step, like `split.rows=100`. JSON
    /// values keep their type, everything else is text. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) set: Vec<(String, String)>,
    /// Take all other outputs of earlier steps from this run.
    #[arg(long, value_name = "RUN")]
    pub(crate) from: Option<String>,
    #[command(flatten)]
    pub(crate) params: Params,
}

#[derive(Args)]
pub(crate) struct PauseTarget {
    /// Run id, short id or `last`.
    #[arg(required_unless_present = "workflow", conflicts_with = "workflow")]
    pub(crate) run: Option<String>,
    /// Registered workflow, instead of a run: a paused workflow starts no runs by itself.
    #[arg(long, value_name = "NAME")]
    pub(crate) workflow: Option<String>,
}

/// The step of a decision.
#[derive(Args)]
pub(crate) struct Decided {
    /// Run id, short id or `last`.
    pub(crate) run: String,
    /// Step name.
    pub(crate) step: String,
    /// Iteration of a loop, like `3`, or `2-17` in nested loops.
    #[arg(long)]
    iteration: Option<String>,
    /// Why, for other users.
    #[arg(long, default_value = "")]
    note: String,
}

impl Decided {
    pub(crate) fn request(&self, verdict: Verdict, choice: Option<String>) -> DecideApproval {
        DecideApproval {
            verdict,
            choice,
            note: self.note.clone(),
            iteration: self.iteration.clone(),
        }
    }
}

#[derive(Subcommand)]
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

#[derive(Subcommand)]
pub(crate) enum WorkflowCommand {
    /// Show a workflow with its schedule and its newest runs.
    Show {
        /// Workflow name.
        name: String,
    },
    /// List the versions of a workflow.
    Versions {
        /// Workflow name.
        name: String,
    },
    /// Show the differences between two versions: the definition and all files.
    Diff {
        /// Workflow name.
        name: String,
        /// Older version. Default: the one before the newer version.
        from: Option<u32>,
        /// Newer version. Default: the newest.
        to: Option<u32>,
    },
    /// Delete a workflow with its versions and its schedule. Its runs are kept.
    Delete {
        /// Workflow name.
        name: String,
    },
}

#[derive(Subcommand)]
pub(crate) enum ScheduleCommand {
    /// List all schedules with their next runs.
    List,
    /// Print the next times of a schedule.
    Next {
        /// Workflow name.
        name: String,
        /// Number of times.
        #[arg(long, default_value_t = 10)]
        limit: usize,
    },
    /// Start no more runs. `run` still works.
    Pause {
        /// Workflow name.
        name: String,
        /// Why, for other users.
        #[arg(long, default_value = "")]
        note: String,
    },
    /// Start runs again. Times during the pause get no runs.
    Resume {
        /// Workflow name.
        name: String,
    },
}

#[derive(Args)]
pub(crate) struct BackfillArgs {
    /// Workflow name.
    pub(crate) name: String,
    /// First time, like `2026-12-01` or `2026-12-01T06:00:00Z`. A date is a day in the time zone of the schedule.
    #[arg(
        long,
        value_name = "TIME",
        required_unless_present = "stop",
        requires = "to"
    )]
    pub(crate) from: Option<String>,
    /// Last time. A date includes the whole day.
    #[arg(
        long,
        value_name = "TIME",
        required_unless_present = "stop",
        requires = "from"
    )]
    pub(crate) to: Option<String>,
    /// Maximum number of runs at the same time.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) max_parallel: u32,
    /// Start no more runs of the workflow's backfills.
    #[arg(long, conflicts_with_all = ["from", "to"])]
    pub(crate) stop: bool,
}

#[derive(Subcommand)]
pub(crate) enum LimitCommand {
    /// Create a limit, or change its number of slots. Steps that have slots keep them.
    Set {
        /// Limit name.
        name: String,
        /// Number of slots. With 0, no step can take the limit.
        #[arg(value_name = "N", value_parser = clap::value_parser!(u32).range(0..=1000))]
        slots: u32,
    },
    /// List limits with the steps and runs that hold them.
    List,
    /// Delete a limit. Steps that need it wait until it is created again.
    Remove {
        /// Limit name.
        name: String,
    },
}

#[derive(Subcommand)]
pub(crate) enum AliasCommand {
    /// List all aliases with their versions. This is the default.
    List,
    /// Show the versions that an alias has named, the present one first.
    History {
        /// The name of the artifact, `@`, and a name.
        alias: String,
        /// Owner of the alias, if it is not the only or the first one of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Let an alias name a version. This starts the workflows with its trigger.
    Set {
        /// The name of the artifact, `@`, and a name.
        alias: String,
        /// Artifact id.
        id: String,
        /// Owner of the alias, if it is not the only or the first one of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Let an alias name its previous version again.
    Back {
        /// The name of the artifact, `@`, and a name.
        alias: String,
        /// Owner of the alias, if it is not the only or the first one of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Delete an alias with its history. Retention can then delete its versions.
    Delete {
        /// The name of the artifact, `@`, and a name.
        alias: String,
        /// Owner of the alias, if it is not the only or the first one of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
}

#[derive(Subcommand)]
pub(crate) enum ArtifactCommand {
    /// List artifacts with the run and step that created them.
    List {
        /// Show only artifacts with this name.
        name: Option<String>,
    },
    /// Show one artifact.
    Show {
        /// Artifact name.
        name: String,
        /// Artifact id.
        id: String,
        /// Owner of the artifact, if several owners use this name and id. Default: an owner of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Download an artifact. After an interruption, the same command continues.
    Fetch {
        /// Artifact name.
        name: String,
        /// Artifact id, or an alias like `@champion`.
        id: String,
        /// Owner of the artifact, if several owners use this name and id. Default: an owner of your token.
        #[arg(long)]
        owner: Option<Owner>,
        /// File or folder to create. Default: the artifact's name, in the current folder.
        #[arg(long, value_name = "PATH", value_hint = ValueHint::AnyPath)]
        to: Option<PathBuf>,
        /// Download only this file or subfolder of a folder. Its name is then the default of --to.
        #[arg(long, value_name = "PATH")]
        file: Option<PathBuf>,
    },
    /// Delete an artifact. Its content stays in the store while a run or an alias refers to it.
    Delete {
        /// Artifact name.
        name: String,
        /// Artifact id.
        id: String,
        /// Owner of the artifact, if several owners use this name and id.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// Upload a file or folder as an artifact. Sends only the chunks that the store does not have.
    Put {
        /// Artifact name.
        name: String,
        /// Artifact id. An artifact with this name and id is replaced.
        id: String,
        /// File or folder to upload.
        #[arg(value_hint = ValueHint::AnyPath)]
        path: PathBuf,
        /// Owner of the artifact. Default: the first owner of your token.
        #[arg(long)]
        owner: Option<Owner>,
    },
}

#[derive(Subcommand)]
pub(crate) enum PoolCommand {
    /// Show all pools with their state, waiting and running tasks, and problems. This is the default.
    List,
    /// Resume launches that were paused after too many agents or tasks were lost.
    Release {
        /// Pool name.
        pool: String,
    },
    /// Kill all tasks of a pool and register it again with its resource manager, for example after a change
    /// of `credential`. The killed steps start again, without using their retries.
    Reset {
        /// Pool name.
        pool: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show coordinators, shards and pools.
    Status,
    /// Print the nodes and the groups of shards, in the form that `apply` reads.
    Shape,
    /// Give the cluster the nodes and the groups of shards in a file, while it works. The change continues without this command.
    Apply {
        /// A configuration of mesond, or only its tables `cluster.member` and `cluster.group`.
        file: PathBuf,
        /// Print the moves, and change nothing.
        #[arg(long)]
        dry_run: bool,
        /// Let replicas with confined runs leave their regions, and retire a region whose store has confined files.
        #[arg(long)]
        unconfine: bool,
        /// Return when the change has begun.
        #[arg(long, conflicts_with = "dry_run")]
        no_wait: bool,
    },
    /// End the change that `apply` has begun. Its finished moves stay.
    Cancel,
    /// Move the leadership of a shard to another coordinator.
    Transfer {
        /// Shard number.
        shard: u16,
        /// Node number of the coordinator.
        node: u64,
    },
    /// Finish an upgrade, when all coordinators run the new release. Afterwards no coordinator can go back to
    /// the previous release.
    Upgrade,
    /// Move all shard leadership off a coordinator before you stop it. A restart ends the drain.
    Drain {
        /// Node number of the coordinator.
        node: u64,
        /// End the drain without a restart.
        #[arg(long)]
        off: bool,
    },
    /// Add a coordinator that runs with `join = true`. It first copies all data; --timeout does not limit
    /// that.
    Join {
        /// Node number. Use one that this cluster never had.
        node: u64,
        /// Address for other coordinators, as in the new node's configuration.
        #[arg(long, value_name = "HOST:PORT")]
        addr: String,
        /// URL of its HTTP API.
        #[arg(long, value_name = "URL", default_value = "")]
        http: String,
        /// Region of the coordinator. Default: the one in its configuration.
        #[arg(long, default_value = "")]
        region: String,
        /// Zone of the coordinator within its region.
        #[arg(long, default_value = "")]
        zone: String,
    },
    /// Remove a coordinator permanently. No other coordinator can use its node number.
    Remove {
        /// Node number of the coordinator.
        node: u64,
    },
}

#[derive(Subcommand)]
pub(crate) enum OwnerCommand {
    /// List the owners that have other settings than the default ones.
    List,
    /// Change the settings of an owner. Those that you leave out stay as they are.
    #[command(group = clap::ArgGroup::new("settings").required(true).multiple(true))]
    Set {
        /// Owner name.
        name: String,
        /// Keep its data from the viewers and authors of other owners. Needs the role operator.
        #[arg(long, group = "settings", value_name = "true|false", num_args = 0..=1, default_missing_value = "true")]
        private: Option<bool>,
        /// Exchange signals and ends of runs only with the owners that it shares with. A private owner is always closed.
        #[arg(long, group = "settings", value_name = "true|false", num_args = 0..=1, default_missing_value = "true")]
        closed: Option<bool>,
        /// Owners that get its artifacts and files, and exchange events with it even if it is closed. Replaces the list; without a value, empties it.
        #[arg(long, group = "settings", value_name = "OWNER,OWNER…", num_args = 0..=1, value_delimiter = ',')]
        shares_with: Option<Vec<meson_core::owner::Owner>>,
        /// Keep the data of its new runs and uploads in these regions. Without a value, allows all regions. Needs the role operator.
        #[arg(long, group = "settings", value_name = "REGION,REGION…", num_args = 0..=1, default_missing_value = "")]
        residency: Option<meson_core::residency::Residency>,
    },
}

#[derive(Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token and print it. It cannot be shown again.
    Create(NewToken),
    /// List tokens.
    List {
        /// List the tokens that people and jobs got with a sign-on, instead of those that admins created.
        #[arg(long)]
        sign_on: bool,
    },
    /// Revoke a token immediately.
    Revoke {
        /// Token name.
        name: String,
    },
}

#[derive(Args)]
pub(crate) struct Login {
    /// Name of the provider, if the cluster has several for people.
    #[arg(long, value_name = "NAME", conflicts_with = "id_token_file")]
    pub(crate) provider: Option<String>,
    /// Sign on as a job, with the ID token in this file. `-` is the standard input.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) id_token_file: Option<PathBuf>,
    /// Print the token instead of saving it.
    #[arg(long)]
    pub(crate) print: bool,
}

#[derive(Args)]
pub(crate) struct NewToken {
    /// Permissions: viewer, author, operator or admin. Each role includes the ones before it.
    #[arg(long)]
    pub(crate) role: Role,
    /// Owner whose runs an author may submit, cancel and retry. If it is private, a viewer needs it too. Can be
    /// repeated. Runs without an owner get the first one.
    #[arg(long = "owner", value_name = "OWNER")]
    pub(crate) owners: Vec<Owner>,
    /// Lifetime: like `12h` or `90d`, or `never` [default: 90d; 1d with --secret].
    #[arg(long, value_name = "TIME")]
    pub(crate) expires: Option<Lifetime>,
    /// Name, for `token list` and the audit log. Default: the role and a random number.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Create an admin token from the cluster's secret in this file. Needs no running coordinator.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) secret: Option<PathBuf>,
}

#[derive(Subcommand)]
pub(crate) enum SecretCommand {
    /// Set the value of a secret, from standard input or a prompt. The next attempts get the new value.
    Set {
        /// Secret name.
        name: String,
        /// Owner of the steps that may use the secret. With "", all steps may. Default: the first owner of
        /// your token, or all steps if it has none.
        #[arg(long)]
        owner: Option<Owner>,
    },
    /// List secrets, without their values.
    List,
    /// Remove a secret. Steps that use it fail from now on.
    Remove {
        /// Secret name.
        name: String,
    },
}

#[derive(Subcommand)]
pub(crate) enum ContextCommand {
    /// Save --url, --ca and --token, or their environment variables, under a name. The first saved context
    /// becomes the current one.
    Add {
        /// Context name.
        name: String,
        /// Save an admin token for one day, created from the cluster's secret in this file.
        #[arg(long, value_name = "FILE")]
        secret: Option<PathBuf>,
    },
    /// Make a saved context the current one.
    Use {
        /// Context name.
        name: String,
    },
    /// List saved contexts. `*` marks the current one.
    List,
    /// Delete a saved context.
    Remove {
        /// Context name.
        name: String,
    },
}

#[derive(Subcommand)]
pub(crate) enum CertsCommand {
    /// Create the certificate authority and the secret of a new cluster. Existing files are kept.
    ///
    /// Coordinators issue and renew their own certificates from the folder `coordinators`.
    Init {
        /// Folder for the certificate authority.
        #[arg(value_hint = ValueHint::DirPath)]
        dir: PathBuf,
        /// Cluster name: a-z, 0-9 and `-`.
        #[arg(long, value_name = "NAME")]
        cluster: String,
        /// File with the cluster's secret; created if it does not exist. Default: `secret` in DIR.
        #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, conflicts_with = "nodes")]
        secret: Option<PathBuf>,
        /// Issue a certificate for each of these nodes instead, like `1,2,3` or `1-3`. You renew them yourself,
        /// and the HTTP API cannot use them.
        #[arg(long, value_name = "NUMBERS", value_parser = Nodes::from_str)]
        nodes: Option<Nodes>,
        /// Lifetime of the certificates of --nodes, in days.
        #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
        days: u32,
    },
    /// Issue a new certificate for one node. Replaces the old one in DIR.
    Issue {
        /// Folder of the certificate authority.
        #[arg(value_hint = ValueHint::DirPath)]
        dir: PathBuf,
        /// Node number.
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        /// Lifetime of the certificate, in days.
        #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
        days: u32,
    },
    /// Show the certificates in a folder, and when they expire.
    Show {
        /// Folder of the certificate authority or of a node.
        #[arg(value_hint = ValueHint::DirPath)]
        dir: PathBuf,
    },
}

const DAY_SECONDS: u64 = 86_400;

/// Lifetime of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    Never,
    Seconds(u64),
}

impl Lifetime {
    pub(crate) const fn days(days: u64) -> Self {
        Self::Seconds(days * DAY_SECONDS)
    }
}

impl FromStr for Lifetime {
    type Err = String;

    /// Accepts at most ten years.
    fn from_str(text: &str) -> Result<Self, String> {
        if text == "never" {
            return Ok(Self::Never);
        }
        let units = [("m", 60), ("h", 3_600), ("d", DAY_SECONDS)];
        let seconds = units.iter().find_map(|(unit, seconds)| {
            let number = text.strip_suffix(unit)?.parse::<u64>().ok()?;
            number
                .checked_mul(*seconds)
                .filter(|seconds| (1..=3650 * DAY_SECONDS).contains(seconds))
        });
        let invalid = || format!("invalid time {text:?}: write 30m, 12h, 90d or never");
        seconds.map(Self::Seconds).ok_or_else(invalid)
    }
}

/// Node numbers in ascending order, without duplicates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Nodes(pub(crate) Vec<u64>);

/// Rejects ranges that are probably a typing mistake.
const MAX_NODES: u64 = 1000;

impl FromStr for Nodes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |part: &str| {
            part.trim().parse::<u64>().map_err(|_| {
                format!("invalid node number {part:?}: write numbers like 1,2,3 or 1-3")
            })
        };
        let mut numbers = BTreeSet::new();
        for part in text.split(',') {
            let (first, last) = match part.split_once('-') {
                Some((first, last)) => (number(first)?, number(last)?),
                None => (number(part)?, number(part)?),
            };
            if first > last {
                return Err(format!(
                    "invalid range {part:?}: write the smaller number first"
                ));
            }
            if first == 0 {
                return Err("invalid node number 0: node numbers start at 1".to_owned());
            }
            if last - first >= MAX_NODES {
                return Err(format!("{part:?} is more than {MAX_NODES} nodes"));
            }
            numbers.extend(first..=last);
        }
        Ok(Self(numbers.into_iter().collect()))
    }
}

fn parameter(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write NAME=VALUE".to_owned()),
    }
}

#[derive(Args)]
pub(crate) struct ChaosArgs {
    #[command(flatten)]
    pub(crate) options: meson_harness::command::Options,
    /// Test the staging cluster at --url. The file has the commands that begin and end each fault.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["config", "scenario", "bin", "previous", "shipped_timing", "list"])]
    pub(crate) faults: Option<PathBuf>,
    /// Run the commands of --faults without a question.
    #[arg(long, requires = "faults")]
    pub(crate) yes: bool,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn command_definitions_are_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn parameter_needs_a_name_and_splits_at_first_equals_sign() {
        assert_eq!(parameter("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(parameter("a="), Ok(("a".to_owned(), String::new())));
        assert!(parameter("=b").is_err() && parameter("a").is_err());
    }

    #[test]
    fn node_numbers_accept_lists_and_ranges() {
        let nodes = |text: &str| text.parse::<Nodes>();
        assert_eq!(nodes("1,2,3"), Ok(Nodes(vec![1, 2, 3])));
        assert_eq!(nodes("1-3,2, 7"), Ok(Nodes(vec![1, 2, 3, 7])));
        for wrong in [
            "",
            "one",
            "1,",
            "3-1",
            "1-",
            "-1",
            "1-99999999999",
            "0",
            "0-2",
        ] {
            assert!(nodes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn lifetimes_need_a_unit() {
        let read = |text: &str| text.parse::<Lifetime>();
        assert_eq!(read("90d"), Ok(Lifetime::days(90)));
        assert_eq!(read("12h"), Ok(Lifetime::Seconds(43_200)));
        assert_eq!(read("never"), Ok(Lifetime::Never));
        for wrong in ["", "d", "90", "0d", "-1d", "99999999999999999d", "3 d"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
