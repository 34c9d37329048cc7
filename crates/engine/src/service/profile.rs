//! Shows the resource usage of a workflow's steps in earlier runs.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use meson_core::resources::MilliCpus;
use meson_core::sizing::{Histogram, MIN_SAMPLES, Profile};
use meson_core::units::Bytes;
use meson_protocol::api::{Amounts, MissingShard, Quantiles, StepProfile, WorkflowProfile};

use super::Engine;
use crate::catalog::profiles;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;

impl Engine {
    /// Compares requested and used resources of each step, over the recent runs of a workflow. Returns one profile
    /// for each owner that has run a workflow with this name, the one with the newest attempt first.
    ///
    /// # Errors
    /// All shards are unavailable.
    #[boxed]
    pub async fn profiles(
        &self,
        workflow: &str,
    ) -> Result<(Vec<WorkflowProfile>, Vec<MissingShard>), EngineError> {
        let (owners, missing) =
            profiles::read(&self.node, self.node.shards(), workflow, None).await?;
        let mut owners = Vec::from_iter(owners);
        owners.sort_by_key(|(_, steps)| Reverse(steps.values().map(|it| it.last_at).max()));
        let view = |(owner, steps): (_, BTreeMap<_, _>)| WorkflowProfile {
            workflow: workflow.to_owned(),
            owner,
            steps: steps.into_iter().map(step_view).collect(),
            missing: missing.clone(),
        };
        Ok((owners.into_iter().map(view).collect(), missing))
    }
}

fn step_view((step, profile): (String, Profile)) -> StepProfile {
    let samples = profile.samples();
    let suggestion = profile.suggestion();
    let mut why = suggestion.as_ref().map_or_else(
        || {
            let mut why = format!(
                "not enough data: {} of {MIN_SAMPLES} successful attempts",
                samples.count()
            );

            if samples.out_of_memory > 0 {
                why.push_str(&format!(
                    "; it ran out of memory with {}, so set a higher value",
                    samples.out_of_memory_at
                ));
            }
            why
        },
        |suggestion| suggestion.why.clone(),
    );
    if let Some(hint) = samples.hint() {
        // A profile does not know the present options of its step.
        why += &format!("; {hint} (if it is set, this figure is from earlier runs)");
    }
    StepProfile {
        step,
        attempts: samples.count(),
        out_of_memory: samples.out_of_memory,
        last_at: profile.last_at.to_rfc3339(),
        requested: amounts(profile.asked_cpus, profile.asked_mem),
        memory_bytes: quantiles(&samples.memory),
        cpu_millis: quantiles(&samples.cpus),
        duration_ms: quantiles(&samples.wall),
        gpu_busy_percent: samples.gpu.as_ref().map(|it| quantiles(&it.busy)),
        gpu_memory_bytes: samples.gpu.as_ref().map(|it| quantiles(&it.memory)),
        suggested: suggestion.map(|suggestion| amounts(suggestion.cpus, suggestion.mem)),
        why,
    }
}

fn amounts(cpus: MilliCpus, mem: Bytes) -> Amounts {
    Amounts {
        cpus: cpus.0 as f64 / 1000.0,
        mem_bytes: mem.0,
    }
}

fn quantiles(sketch: &Histogram) -> Quantiles {
    Quantiles {
        p50: sketch.percentile(50),
        p95: sketch.percentile(95),
        max: sketch.max(),
    }
}
