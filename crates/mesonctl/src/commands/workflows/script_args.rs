//! The arguments of `mesonctl run -- COMMAND`, which `meson._entry.command` reads as JSON.

use clap::Args;
use serde::Serialize;

#[derive(Args, Default, PartialEq, Serialize)]
#[group(conflicts_with = "workflow")]
#[command(next_help_heading = "Options for a command")]
pub(crate) struct ScriptArgs {
    /// After `--`: a command like `python train.py --lr 0.1`. If you wait for it on your own machine, it runs in the current
    /// folder. Otherwise it runs in a copy.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<String>,
    /// Print the id of the run, and do not follow the log of the command.
    #[arg(long, conflicts_with = "wait")]
    pub(crate) detach: bool,
    /// Name of the workflow. By default, that of the current folder.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Processor cores for the command.
    #[arg(long)]
    pub(crate) cpus: Option<String>,
    /// Memory for the command, like `8g`.
    #[arg(long)]
    pub(crate) mem: Option<String>,
    /// GPUs for the command.
    #[arg(long)]
    pub(crate) gpus: Option<u32>,
    /// Disk space for the command, like `50g`.
    #[arg(long)]
    pub(crate) disk: Option<String>,
    /// Set an environment variable. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) env: Vec<String>,
    /// Set an environment variable to a stored secret. Can be repeated.
    #[arg(long, value_name = "NAME=SECRET")]
    pub(crate) secret: Vec<String>,
    /// Always run in the current folder itself, which the pool must share. Meson then sends no files, and stores only those in --keep.
    #[arg(long, conflicts_with = "checkpoint")]
    pub(crate) in_place: bool,
    /// Always run in a copy, and do not fail if the command misses a file that git ignores.
    #[arg(long, conflicts_with = "in_place")]
    pub(crate) copy: bool,
    /// In place: also store the files of the project, so that the run shows its code.
    #[arg(long)]
    pub(crate) keep_code: bool,
    /// The command resumes by itself. After a failure, a time limit or a preemption, start it again with the files that it has written.
    #[arg(long)]
    pub(crate) resume: bool,
    /// Register the command with a schedule, like `0 6 * * *` in UTC, and do not run it now.
    #[arg(long, value_name = "CRON", conflicts_with_all = ["detach", "wait"])]
    pub(crate) schedule: Option<String>,
    /// After a success, let an alias like `model@champion` name the kept files.
    #[arg(long, value_name = "ALIAS")]
    pub(crate) promote: Option<String>,
    /// Also send this file or folder of the project, even if it is large or ignored. Can be repeated.
    #[arg(long, value_name = "PATH")]
    pub(crate) data: Vec<String>,
    /// Keep only the written files below this path. Can be repeated.
    #[arg(long, value_name = "PATH")]
    pub(crate) keep: Vec<String>,
    /// The folder in which the command saves its checkpoints. `meson.checkpoint()` commits it.
    #[arg(long, value_name = "PATH")]
    pub(crate) checkpoint: Option<String>,
    /// Tune a flag as a hyperparameter: `depth=2,4,8` or `optimizer.lr=log_uniform(1e-4,1)`. Can be repeated.
    #[arg(long, value_name = "NAME=VALUES")]
    pub(crate) search: Vec<String>,
    /// The metric of the search, if lower is better.
    #[arg(long, value_name = "METRIC", requires = "search")]
    pub(crate) minimize: Option<String>,
    /// The metric of the search, if higher is better.
    #[arg(long, value_name = "METRIC", requires = "search")]
    pub(crate) maximize: Option<String>,
    /// Number of trials. By default all combinations of lists, or 20 with a range.
    #[arg(long, requires = "search")]
    pub(crate) trials: Option<u32>,
    /// How a trial gets a flag. By default `--{name}={value}`; Hydra needs `{name}={value}`.
    #[arg(
        long,
        value_name = "FORMAT",
        requires = "search",
        allow_hyphen_values = true
    )]
    pub(crate) flag_format: Option<String>,
    /// The command places the values of a trial: `{lr}`, a switch like `{--augment}`, and its number `{trial}`.
    #[arg(long, requires = "search", conflicts_with = "flag_format")]
    pub(crate) placeholders: bool,
    /// Set another argument of the step or the search, like `timeout=2h` or `max_parallel=4`. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) option: Vec<String>,
}
