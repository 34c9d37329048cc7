//! Reads the refusals of a ResourceQuota: `exceeded quota: NAME, requested: LIST, used: LIST, limited: LIST`.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use meson_protocol::task::TaskPayload;

use crate::nodes::thousandths;

/// Returns the list after `label`, in thousandths. It has only the resources that exceed the quota.
fn amounts<'a>(refusal: &'a str, label: &str) -> BTreeMap<&'a str, u64> {
    let rest = refusal.split_once(label).unwrap_or_default().1;
    let list = rest.split(' ').next().unwrap_or_default();
    let amount = |entry: &'a str| {
        let (name, amount) = entry.split_once('=')?;
        Some((name, thousandths(&Quantity(amount.to_owned()))?))
    };
    list.split(',').filter_map(amount).collect()
}

/// Returns whether a refusal is only about GPUs, so that other Pods can start.
pub(crate) fn lacks_only_gpus(refusal: &str, gpu_resource: &str) -> bool {
    let requested = amounts(refusal, "requested: ");
    !requested.is_empty() && requested.keys().all(|it| it.contains(gpu_resource))
}

/// Returns whether the Pods of one attempt exceed the quota. A quota of 0 does not count, because it pauses a namespace.
pub(crate) fn never_fits(refusal: &str, payload: &[u8]) -> bool {
    let pods = TaskPayload::decode(payload).map_or(1, |it| it.spec.gang.tasks.into());
    let limits = amounts(refusal, "limited: ");
    let mut requested = amounts(refusal, "requested: ").into_iter();
    requested.any(|(name, amount)| {
        limits
            .get(name)
            .is_some_and(|it| (1..amount.saturating_mul(pods)).contains(it))
    })
}
