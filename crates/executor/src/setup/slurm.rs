//! Fits the variables of a Slurm job to the step that runs in it.

use std::collections::BTreeMap;

use meson_core::run::LaunchSpec;
use meson_protocol::gpus::VISIBLE;

/// With this variable, Lightning assumes that `srun` has started a process for each device.
const TASKS: &str = "SLURM_NTASKS";
/// Programs that find one of these expect all of them.
const OF_TASK: [&str; 6] = [
    TASKS,
    "SLURM_NPROCS",
    "SLURM_PROCID",
    "SLURM_LOCALID",
    "SLURM_GTIDS",
    "SLURM_NTASKS_PER_NODE",
];
/// Slurm lists GPUs in these: <https://slurm.schedmd.com/gres.conf.html#OPT_Flags>.
const OF_GPUS: [&str; 4] = [
    VISIBLE,
    "ROCR_VISIBLE_DEVICES",
    "GPU_DEVICE_ORDINAL",
    "ZE_AFFINITY_MASK",
];

/// Changes the inherited variables. Without `is_job`, they are those of a job around the whole agent.
pub(crate) fn fit_variables(spec: &LaunchSpec, is_job: bool, env: &mut BTreeMap<String, String>) {
    if !is_job || spec.gang.is_single() {
        return env.retain(|name, _| !OF_TASK.contains(&name.as_str()));
    }
    if spec.resources.gpus > 1 {
        env.remove(TASKS);
    }
    for name in OF_GPUS {
        env.extend(own_gpus(spec, name).map(|it| (name.to_owned(), it)));
    }
}

/// Returns a task's part of the GPUs in a variable. `None`: it has not got those of other tasks.
pub(crate) fn own_gpus(spec: &LaunchSpec, variable: &str) -> Option<String> {
    let get = |name: &str| std::env::var(name).ok();
    get("SLURM_GPUS_PER_TASK").filter(|_| !spec.gang.is_single())?;
    let (all, place) = (get(variable)?, get("SLURM_LOCALID")?.parse().ok()?);
    let all = Vec::from_iter(all.split(','));
    let count = Some(spec.resources.gpus as usize).filter(|it| *it > 0)?;
    all.chunks_exact(count).nth(place).map(|it| it.join(","))
}
