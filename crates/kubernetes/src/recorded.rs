//! Objects that Kubernetes 1.34 has reported, for tests. `tests/record.sh` records them.

use k8s_openapi::api::core::v1::Pod;
use serde::de::DeserializeOwned;

pub(crate) fn recorded<T: DeserializeOwned>(name: &str) -> T {
    let path = format!("{}/tests/recorded/{name}.json", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_slice(&std::fs::read(path).expect("it is recorded")).expect("it has this kind")
}

/// Adds the termination message of an executor to a Pod that has ended.
pub(crate) fn with_message(mut pod: Pod, message: String) -> Pod {
    let containers = pod
        .status
        .iter_mut()
        .flat_map(|it| it.container_statuses.iter_mut().flatten());
    let mut ends = containers.filter_map(|it| it.state.as_mut()?.terminated.as_mut());
    ends.next().expect("it has ended").message = Some(message);
    pod
}
