//! Removes the containers of executors that have died.

use std::collections::HashMap;
use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error;
use bollard::query_parameters::ListContainersOptions;
use tokio::time::timeout;

use super::{REMOVE, label};
use crate::settings::Settings;

/// The time limit for all requests.
const TIME_LIMIT: Duration = Duration::from_secs(15);

/// Removes the containers that earlier processes of this executor have started. Must be called before the first task
/// starts. An agent runs only one process of an executor at a time, so no other process uses these containers.
pub async fn remove_predecessors(settings: &Settings) {
    let labels = [
        (label::FRAMEWORK, settings.mesos.framework_id.as_str()),
        (label::AGENT, settings.agent_id()),
        (label::EXECUTOR, settings.mesos.executor_id.as_str()),
    ];
    let labels = labels.map(|(name, value)| format!("{name}={value}"));
    remove(labels.to_vec(), Some(&settings.instance)).await;
}

/// Removes the containers of one executor process, which has died.
pub async fn remove_instance(instance: &str) {
    remove(vec![format!("{}={instance}", label::INSTANCE)], None).await;
}

/// Removes the containers with these labels, except those of the process `except`.
async fn remove(labels: Vec<String>, except: Option<&str>) {
    match timeout(TIME_LIMIT, try_remove(labels, except)).await {
        Ok(Ok(0)) => {}
        Ok(Ok(count)) => tracing::warn!(count, "removed containers of a dead executor"),
        // Most agents have no Docker engine, and therefore no containers.
        Ok(Err(error)) => tracing::debug!(%error, "cannot search containers of a dead executor"),
        Err(_) => tracing::warn!(
            "cannot search containers of a dead executor: the Docker engine does not respond"
        ),
    }
}

/// Returns the number of removed containers.
async fn try_remove(labels: Vec<String>, except: Option<&str>) -> Result<usize, Error> {
    let docker = Docker::connect_with_defaults()?.negotiate_version().await?;
    let options = ListContainersOptions {
        all: true,
        filters: Some(HashMap::from([("label".to_owned(), labels)])),
        ..Default::default()
    };
    let mut count = 0;
    for container in docker.list_containers(Some(options)).await? {
        let instance = container
            .labels
            .as_ref()
            .and_then(|labels| labels.get(label::INSTANCE));
        if except.is_some() && instance.map(String::as_str) == except {
            continue;
        }
        let Some(id) = container.id else { continue };
        match docker.remove_container(&id, Some(REMOVE)).await {
            Ok(()) => count += 1,
            // The container was removed meanwhile, or another process is removing it.
            Err(Error::DockerResponseServerError {
                status_code: 404 | 409,
                ..
            }) => {}
            Err(error) => tracing::warn!(container = id, %error, "cannot remove a container"),
        }
    }
    Ok(count)
}
