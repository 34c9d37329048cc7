//! The executor that runs tasks on Mesos agents.
//!
//! An executor takes longer to start than a step, so many steps share one. It downloads bundles itself, because a
//! bundle in its description would change its id.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use meson_core::resources::Resources;
use meson_core::run::LaunchKind;
use meson_mesos::resources::{contains, subtract, to_fixed};
use meson_mesos::types::{
    CommandInfo, ExecutorId, ExecutorInfo, ExecutorType, FrameworkId, Resource,
};
use meson_protocol::task::TaskPayload;

use super::resources::{scalars, take};

/// How the executor of a pool is started, and the resources it uses in addition to its tasks.
#[derive(Debug, Clone)]
pub struct ExecutorTemplate {
    /// Program, arguments, files to fetch, environment.
    pub command: CommandInfo,
    pub resources: Resources,
}

impl ExecutorTemplate {
    /// Returns whether the agents are those of `mesond dev`, which do not isolate executors.
    pub(super) fn is_local(&self) -> bool {
        let mut variables = self.command.environment.iter().flat_map(|it| &it.variables);
        variables.any(|it| it.name == meson_protocol::shell::VARIABLE)
    }

    /// Returns the executor for a role. Its resources are allocated to the role, so each role has its own.
    ///
    /// Its id is a hash of its description, because Mesos accepts an id again only with an identical description; see
    /// <https://github.com/apache/mesos/blob/master/src/master/validation.cpp>.
    pub fn info(&self, framework: &FrameworkId, role: &str) -> ExecutorInfo {
        let resources = scalars(&self.resources);
        with_id(ExecutorInfo {
            kind: Some(ExecutorType::Custom),
            framework_id: Some(framework.clone()),
            command: Some(self.command.clone()),
            resources: resources
                .map(|resource| resource.allocated_to(role))
                .collect(),
            // The version makes each release start its own executors, which can read its payloads.
            name: Some(concat!("meson-executor ", env!("CARGO_PKG_VERSION")).to_owned()),
            ..ExecutorInfo::default()
        })
    }
}

/// Users of the agents that some tasks run as. Each user has its own executor on an agent, so that tasks of different
/// users can neither read nor kill each other.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StepUsers {
    /// By the owner of the step.
    pub owners: BTreeMap<String, String>,
    /// For tasks in containers. A process that may use the container engine can become root, so this user should run
    /// nothing else.
    pub containers: Option<String>,
}

impl StepUsers {
    /// Returns the user for a task. `None`: the pool's user.
    pub(super) fn of(&self, owner: &str, payload: &[u8]) -> Option<&String> {
        let is_in_container = || {
            let payload = TaskPayload::decode(payload);
            payload.is_ok_and(|payload| matches!(payload.spec.kind, LaunchKind::Docker { .. }))
        };
        match &self.containers {
            Some(user) if is_in_container() => Some(user),
            _ => self.owners.get(owner),
        }
    }
}

/// Returns the same executor, run as another user.
pub(super) fn as_user(executor: &ExecutorInfo, user: &str) -> ExecutorInfo {
    let mut info = executor.clone();
    if let Some(command) = &mut info.command {
        command.user = Some(user.to_owned());
    }
    with_id(info)
}

/// Returns the same executor for one task with GPUs. Mesos gives GPUs to the container of an executor, and takes any of
/// them away when a task ends.
pub(super) fn for_gpu_task(executor: &ExecutorInfo, task: &str) -> ExecutorInfo {
    let mut info = executor.clone();
    info.name = info.name.map(|name| format!("{name} for {task}"));
    if let Some(command) = &mut info.command {
        command
            .arguments
            .extend(["--idle-secs", "1"].map(str::to_owned));
    }
    with_id(info)
}

/// Sets the id to a hash of everything else.
fn with_id(mut info: ExecutorInfo) -> ExecutorInfo {
    info.executor_id = ExecutorId::new("");
    let text = serde_json::to_string(&info).unwrap_or_default();
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    info.executor_id = ExecutorId::new(format!("meson-{:016x}", hasher.finish()));
    info
}

/// Takes the resources of a new executor out of `offered`, and returns the executor to start. If the agent has only
/// resources that are reserved for our role, they are used, and the executor gets a different id than `usual`.
pub(super) fn start_executor(usual: &ExecutorInfo, offered: &mut Vec<Resource>) -> ExecutorInfo {
    if contains(offered, &usual.resources) {
        subtract(offered, &usual.resources);
        return usual.clone();
    }
    let mut info = usual.clone();
    info.resources.clear();
    for resource in &usual.resources {
        let amount = resource.scalar.map_or(0, |scalar| to_fixed(scalar.value));
        take(offered, &resource.name, amount, false, &mut info.resources);
    }
    with_id(info)
}
