//! Finds the Secrets without which a Pod cannot start. Kubernetes would let it wait forever.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;

/// Returns their names, except that of the attempt's own Secret.
pub(crate) fn needed(pod: &Pod) -> BTreeSet<&str> {
    let Some(spec) = &pod.spec else {
        return BTreeSet::new();
    };
    let volumes = spec.volumes.as_deref().unwrap_or_default();
    // A CSI driver can create Secrets when it mounts its volume.
    if volumes.iter().any(|it| it.csi.is_some()) {
        return BTreeSet::new();
    }
    let mut all = Vec::new();
    for container in spec
        .init_containers
        .iter()
        .flatten()
        .chain(&spec.containers)
    {
        let variables = container.env.iter().flatten();
        let keys = variables.filter_map(|it| it.value_from.as_ref()?.secret_key_ref.as_ref());
        all.extend(keys.map(|it| (&it.name, it.optional)));
        let whole = container
            .env_from
            .iter()
            .flatten()
            .filter_map(|it| it.secret_ref.as_ref());
        all.extend(whole.map(|it| (&it.name, it.optional)));
        let mounts = container.volume_mounts.iter().flatten();
        for volume in mounts.filter_map(|mount| volumes.iter().find(|it| it.name == mount.name)) {
            let secret = volume.secret.as_ref();
            all.extend(secret.and_then(|it| Some((it.secret_name.as_ref()?, it.optional))));
            let sources = volume
                .projected
                .iter()
                .flat_map(|it| it.sources.iter().flatten());
            all.extend(
                sources
                    .filter_map(|it| it.secret.as_ref())
                    .map(|it| (&it.name, it.optional)),
            );
        }
    }
    all.into_iter()
        .filter(|(name, optional)| {
            *optional != Some(true) && Some(*name) != pod.metadata.name.as_ref()
        })
        .map(|(name, _)| name.as_str())
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn own_optional_and_unmounted_secrets_are_not_needed() {
        let volumes = ["own", "mounted", "unmounted"]
            .map(|it| json!({"name": it, "secret": {"secretName": it}}));
        let mounts = ["own", "mounted"].map(|it| json!({"name": it, "mountPath": "/a"}));
        let step = json!({
            "name": "step",
            "volumeMounts": mounts,
            "env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "key", "key": "a"}}}],
            "envFrom": [{"secretRef": {"name": "optional", "optional": true}}],
        });
        let pod = json!({"metadata": {"name": "own"}, "spec": {"volumes": volumes, "containers": [step]}});
        let pod: Pod = serde_json::from_value(pod).unwrap();
        assert_eq!(Vec::from_iter(needed(&pod)), ["key", "mounted"]);
    }
}
