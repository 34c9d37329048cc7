//! Describes the job of an attempt. A gang has one job, in which `srun` starts an executor for each task.

use std::path::Path;

use meson_core::expression::Piece;
use meson_core::run::LaunchSpec;
use meson_core::text::shell_word;
use meson_core::units::Duration;
use meson_mesos::types::TaskInfo;
use meson_protocol::folder::WARNING;
use meson_protocol::task::{SBATCH, TaskPayload};
use meson_slurm::Submission;

use super::SlurmPool;
use super::nodes::{Inventory, amounts};

/// The time for inputs and outputs, in addition to the timeout of a step.
const TRANSFERS: Duration = Duration::from_secs(30 * 60);
/// Slurm announces the time limit at least this early.
const WARNING_SECONDS: u32 = 30;
/// Options that change the user of a job, its program, or the way in which Meson finds it.
const RESERVED: [&str; 19] = [
    "uid",
    "gid",
    "get-user-env",
    "export-file",
    "wrap",
    "job-name",
    "chdir",
    "input",
    "output",
    "error",
    "array",
    "requeue",
    "clusters",
    "wait",
    "test-only",
    "nodes",
    "ntasks",
    "signal",
    "bbf",
];

/// Checks the name of an option that an operator allows. `sbatch` also accepts the beginning of a name.
///
/// # Errors
/// Steps must not use it, for this reason.
pub fn check_option(name: &str) -> Result<(), String> {
    if !name.starts_with(|it: char| it.is_ascii_lowercase()) || name.contains(['=', ' ']) {
        return Err(format!(
            "invalid option {name:?}: write its long name without dashes, like \"exclusive\""
        ));
    }
    match RESERVED.iter().find(|it| it.starts_with(name)) {
        Some(reserved) => Err(format!(
            "steps cannot use --{reserved}, because Meson must control it; remove it"
        )),
        None => Ok(()),
    }
}

pub(super) fn payload(info: &TaskInfo) -> Option<TaskPayload> {
    TaskPayload::decode(info.data.as_ref()?).ok()
}

/// Returns the job for the attempt in `folder`.
///
/// # Errors
/// The step is invalid, for this reason.
pub(super) fn describe(
    pool: &SlurmPool,
    inventory: &Inventory,
    info: &TaskInfo,
    folder: &Path,
) -> Result<Submission, String> {
    let payload = payload(info).ok_or("cannot read the description of the task")?;
    let (spec, amounts) = (&payload.spec, amounts(info, pool.executor_mib));
    let is_gang = !spec.gang.is_single();
    let mut command = Vec::new();
    // With these variables, `srun` confines each task to its own GPUs, but NCCL opens those of the others too:
    // https://github.com/NVIDIA/nccl/issues/1066. With `--gpu-bind=none`, Slurm 22.05 would list no GPU at all.
    let shares_gpus = is_gang && amounts.gpus > 0 && !spec.gang.distinct_agents;
    if shares_gpus {
        let unset = [
            "/usr/bin/env",
            "-u",
            "SLURM_GPUS_PER_TASK",
            "-u",
            "SLURM_TRES_PER_TASK",
        ];
        command.extend(unset.map(str::to_owned));
    }
    if is_gang {
        let srun = pool
            .commands
            .folder
            .clone()
            .unwrap_or_default()
            .join("srun");
        command.extend([
            srun.display().to_string(),
            format!("--cpus-per-task={}", amounts.cpus),
        ]);
        // The broker ends the other tasks after a failure.
        command.extend(
            [
                "--kill-on-bad-exit=0",
                "--wait=0",
                "--mpi=none",
                "--export=ALL",
            ]
            .map(str::to_owned),
        );
    }
    command.push("/usr/bin/env".to_owned());
    // The executor then chooses the GPUs of its task.
    command.extend(shares_gpus.then(|| format!("SLURM_GPUS_PER_TASK={}", amounts.gpus)));
    command.extend(
        pool.executor_variables
            .iter()
            .map(|(name, value)| format!("{name}={value}")),
    );
    command.extend([
        pool.executor.clone(),
        "--task-folder".to_owned(),
        folder.display().to_string(),
    ]);
    command.extend(is_gang.then(|| "--gang".to_owned()));
    if let Some(scratch) = &pool.scratch {
        command.extend(["--scratch".to_owned(), scratch.display().to_string()]);
    }
    let receiver = if is_gang { "" } else { "B:" };
    let mut options = vec![format!(
        "--signal={receiver}{}@{WARNING_SECONDS}",
        WARNING as i32
    )];
    options.extend(options_of(spec, &pool.step_options)?);
    Ok(Submission {
        name: info.task_id.value.clone(),
        comment: format!("meson {} {}", pool.name, info.name),
        script: script(&command),
        output: folder.join("executor.log"),
        folder: folder.to_owned(),
        partition: pool.partition.clone(),
        excluded: inventory.excluded(
            spec,
            &info.agent_id.value,
            amounts,
            pool.settings.policy.keep_gpus,
        ),
        tasks: spec.gang.tasks,
        distinct_nodes: spec.gang.distinct_agents,
        options,
        cpus: amounts.cpus,
        mem_mib: amounts.mem_mib,
        gpus: amounts.gpus,
        account: pool.account.clone(),
        qos: pool.qos.clone(),
        reservation: pool.reservation.clone(),
        time_limit_minutes: minutes(&payload, pool.time_limit_minutes, inventory.max_minutes),
    })
}

fn minutes(payload: &TaskPayload, of_pool: Option<u64>, of_partition: Option<u64>) -> Option<u64> {
    let Some(timeout) = payload.spec.timeout else {
        return of_pool;
    };
    // The last attempt of a worker starts at the end of its life.
    let life = payload.worker.as_ref().map_or(0, |it| it.life.0);
    let needed = timeout
        .0
        .saturating_add(life)
        .saturating_add(TRANSFERS.0)
        .div_ceil(60_000);
    [Some(needed), of_pool.or(of_partition)]
        .into_iter()
        .flatten()
        .min()
}

fn options_of(spec: &LaunchSpec, allowed: &[String]) -> Result<Vec<String>, String> {
    let mut text = String::new();
    for piece in spec.env.get(SBATCH).iter().flat_map(|it| &it.0) {
        match piece {
            Piece::Text(part) if !part.contains(char::is_control) => text.push_str(part),
            _ => {
                return Err(format!(
                    "cannot use {SBATCH}: write one line of plain text, without expressions"
                ));
            }
        }
    }
    let checked = |option: &str| {
        let name = option
            .strip_prefix("--")
            .and_then(|it| it.split('=').next());
        let problem = match name {
            Some(name) if allowed.iter().any(|it| it == name) => return Ok(option.to_owned()),
            Some(name) => check_option(name).err().unwrap_or_else(|| {
                format!("the pool allows {allowed:?}; an operator can add it to `step_options`")
            }),
            None => "write --NAME or --NAME=VALUE".to_owned(),
        };
        Err(format!("cannot use {option:?} in {SBATCH}: {problem}"))
    };
    text.split_whitespace().map(checked).collect()
}

/// Returns the batch script for a program and its arguments. The program replaces the shell, so that it receives the
/// signals for the script.
pub(super) fn script(command: &[String]) -> String {
    let words = Vec::from_iter(command.iter().map(|it| shell_word(it)));
    format!("exec {}", words.join(" "))
}

/// Returns the smallest job of a pool. It shows whether Slurm takes any job of this user.
pub(super) fn plain(pool: &SlurmPool) -> Submission {
    Submission {
        name: "meson-check".to_owned(),
        script: script(&["true".to_owned()]),
        folder: "/".into(),
        output: "/dev/null".into(),
        partition: pool.partition.clone(),
        account: pool.account.clone(),
        qos: pool.qos.clone(),
        reservation: pool.reservation.clone(),
        time_limit_minutes: pool.time_limit_minutes,
        ..Submission::default()
    }
}

#[cfg(test)]
mod tests {
    use meson_core::expression::ResolvedText;
    use meson_core::run::LaunchKind;

    use super::*;

    fn step() -> TaskPayload {
        TaskPayload::of("r-1.a.1".parse().unwrap(), LaunchKind::Argv(Vec::new()))
    }

    #[test]
    fn time_limit_fits_the_step_and_the_partition() {
        let mut step = step();
        assert_eq!(minutes(&step, None, Some(60)), None);
        step.spec.timeout = Some(Duration::from_secs(3_600));
        for (pool, partition, expected) in [
            (None, None, 90),
            (None, Some(60), 60),
            (Some(20), Some(60), 20),
            (Some(600), None, 90),
        ] {
            assert_eq!(minutes(&step, pool, partition), Some(expected));
        }
    }

    #[test]
    fn steps_get_only_the_options_that_the_pool_allows() {
        let options = |text: &str| {
            let mut spec = step().spec;
            spec.env.insert(
                SBATCH.to_owned(),
                ResolvedText(vec![Piece::Text(text.to_owned())]),
            );
            options_of(&spec, &["exclusive".to_owned(), "time".to_owned()])
        };
        assert_eq!(
            options("--exclusive  --time=5").unwrap(),
            ["--exclusive", "--time=5"]
        );
        for (text, expected) in [
            ("--time=5\n--exclusive", "one line"),
            ("--ui=0", "cannot use --uid"),
            ("--qos=high", "step_options"),
            ("--time 5", "--NAME=VALUE"),
        ] {
            assert!(options(text).unwrap_err().contains(expected), "{text}");
        }
    }

    #[test]
    fn script_passes_each_word_unchanged() {
        let command = ["/bin/x", "it's 5 $HOME"].map(str::to_owned);
        assert_eq!(script(&command), r"exec '/bin/x' 'it'\''s 5 $HOME'");
    }
}
