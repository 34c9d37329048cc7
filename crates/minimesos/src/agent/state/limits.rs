//! Memory limits of containers. The limit is the sum of the requests of the executor and its live
//! tasks. As in Mesos, it is never lowered, because the executor may still use the memory of a
//! finished task.

use meson_mesos::types::{ContainerId, ExecutorId, FrameworkId, Resource, ValueType};

use super::{AgentState, EndCause, ExecutorPhase, Out, Output};

/// Adds up the memory in MB.
fn memory(resources: &[Resource]) -> f64 {
    resources
        .iter()
        .filter(|resource| resource.name == "mem" && resource.kind == ValueType::Scalar)
        .filter_map(|resource| resource.scalar.as_ref())
        .map(|scalar| scalar.value)
        .sum()
}

impl AgentState {
    /// Raises the limit of a container after a task was added.
    pub(super) fn limit_memory(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        out: &mut Out,
    ) {
        if !self.settings.limit_memory {
            return;
        }
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        let Some(executor) = framework.executors.get_mut(executor_id) else {
            return;
        };
        let tasks = executor
            .tasks
            .iter()
            .filter_map(|id| framework.tasks.get(id)?.record.info.as_deref())
            .map(|task| memory(&task.resources));
        let wanted = memory(&executor.run.info.resources) + tasks.sum::<f64>();
        if wanted > executor.limit_mb {
            executor.limit_mb = wanted;
            out.push(Output::LimitMemory(
                executor.run.container_id.clone(),
                wanted,
            ));
        }
    }

    /// Kills a container that exceeds its limit. Its tasks fail.
    pub(super) fn memory_exceeded(
        &mut self,
        container_id: &ContainerId,
        used_mb: f64,
        out: &mut Out,
    ) {
        let Some(executor) = self.executor_in(container_id) else {
            return;
        };
        // Ignore measurements from before the limit was raised, and containers that are already
        // being killed.
        if used_mb <= executor.limit_mb || executor.phase == ExecutorPhase::Destroying {
            return;
        }
        executor.end_cause = EndCause::MemoryLimit {
            limit_mb: executor.limit_mb,
            used_mb,
        };
        executor.destroy(out);
        self.finish_recovery(out);
    }
}
