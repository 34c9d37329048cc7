//! Reads the refusals of a ResourceQuota.

/// Returns whether a refusal is only about GPUs, so that other Pods can start.
pub(crate) fn lacks_only_gpus(refusal: &str, gpu_resource: &str) -> bool {
    // The list has only the resources that exceed the quota.
    let requested = refusal
        .split_once("requested: ")
        .and_then(|(_, rest)| rest.split_once(", used: "));
    requested.is_some_and(|(list, _)| list.split(',').all(|it| it.contains(gpu_resource)))
}
