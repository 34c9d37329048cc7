//! Decides whether a Pod that has a node, but no sandbox, is replaced.
//!
//! The kubelet mounts the volumes, creates the sandbox with its network, and pulls the first image. It may update the status of the
//! Pod only after all three. So only events show which of them is the cause:
//! <https://github.com/kubernetes/kubernetes/blob/master/pkg/kubelet/events/event.go>.

use k8s_openapi::api::core::v1::{Event, Pod, Volume};

use crate::verdict;

/// Returns whether a Pod has a node, and shows no sign of a sandbox.
pub(crate) fn is_missing(pod: &Pod) -> bool {
    let Some(status) = pod.status.as_ref().filter(|_| verdict::node(pod).is_some()) else {
        return false;
    };
    let mut conditions = status.conditions.iter().flatten();
    let ready = conditions.find(|it| it.type_ == "PodReadyToStartContainers");
    // Kubernetes before 1.29 lacks the condition.
    let mut containers = status.init_container_statuses.iter().flatten();
    match ready {
        Some(ready) => ready.status != "True",
        None => status.pod_ip.is_none() && containers.all(|it| it.container_id.is_none()),
    }
}

/// Returns whether a Pod has a volume that it may have to wait for.
pub(crate) fn may_wait_for_volume(pod: &Pod) -> bool {
    let is_local = |it: &Volume| {
        let is_folder = it.empty_dir.is_some() || it.host_path.is_some();
        is_folder || it.secret.is_some() || it.projected.is_some() || it.downward_api.is_some()
    };
    let mut volumes = pod.spec.iter().flat_map(|it| &it.volumes).flatten();
    !volumes.all(is_local)
}

/// Returns the fault of the node. `None`: the Pod may be waiting for a volume or an image.
///
/// `events` is empty if the account may not list them.
pub(crate) fn fault(events: &[Event], may_wait_for_volume: bool) -> Option<String> {
    let judged = events.iter().filter_map(|event| {
        let is_fault = match event.reason.as_deref()? {
            "FailedCreatePodSandBox" | "NetworkNotReady" => true,
            "Pulling" | "FailedMount" | "FailedAttachVolume" | "FailedMapVolume" => false,
            _ => return None,
        };
        Some((
            event.last_timestamp.as_ref(),
            is_fault,
            event.message.as_deref(),
        ))
    });
    match judged.max_by_key(|(at, is_fault, _)| (*at, !is_fault)) {
        Some((_, is_fault, message)) => {
            is_fault.then(|| format!("{:.500}", message.unwrap_or_default()))
        }
        None => (!may_wait_for_volume)
            .then(|| "check the kubelet and the Pod network of the node".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::recorded::recorded;

    #[test]
    fn newest_event_names_the_cause() {
        let (network, mount) = ("FailedCreatePodSandBox", "FailedMount");
        for (reasons, has_volume, is_replaced) in [
            (&[network][..], true, true),
            (&[mount, "NetworkNotReady", "Scheduled"], true, true),
            (&[network, "Pulling"], false, false),
            (&[mount], false, false),
            (&["Scheduled"], false, true),
            (&[], false, true),
            (&[], true, false),
        ] {
            let event = |(second, reason)| {
                let at = format!("2026-01-01T00:00:0{second}Z");
                let event = json!({"metadata": {}, "involvedObject": {}, "reason": reason, "lastTimestamp": at});
                serde_json::from_value(event).unwrap()
            };
            let events: Vec<Event> = reasons.iter().enumerate().rev().map(event).collect();
            assert_eq!(
                fault(&events, has_volume).is_some(),
                is_replaced,
                "{reasons:?}"
            );
        }
    }

    #[test]
    fn pod_that_pulls_or_waits_for_a_node_lacks_no_sandbox() {
        for name in ["initializing", "missing-image", "unschedulable", "running"] {
            assert!(!is_missing(&recorded(name)), "{name}");
        }
    }
}
