//! Runs steps in containers, through the API of the Docker engine.
//!
//! A container is a child of the engine, so it survives the executor. Its labels contain the executor that started it.
//! [`cleanup`] removes the containers of a dead executor: the guard process does this at once, and the next process of
//! the same executor does it when it starts.

pub mod cleanup;
mod container;
mod credentials;
mod image;
mod mounts;
mod running;

use std::collections::HashMap;

use bollard::Docker;
use bollard::errors::Error;
use bollard::query_parameters::RemoveContainerOptions;

use crate::client::coordinators::root_cause;
use crate::failure::TaskFailure;
use crate::settings::Settings;

pub use container::{Container, ContainerUser};
pub(crate) use running::start;

/// Removes a container with its volumes, even if it runs.
const REMOVE: RemoveContainerOptions = RemoveContainerOptions {
    force: true,
    v: true,
    link: false,
};

/// The names of the labels of containers.
pub mod label {
    pub const RUN: &str = "meson.run";
    pub const STEP: &str = "meson.step";
    /// The number of the attempt.
    pub const ATTEMPT: &str = "meson.attempt";
    /// The id of the task.
    pub const TASK: &str = "meson.task";
    /// The id of the Mesos framework.
    pub const FRAMEWORK: &str = "meson.framework";
    /// The id of the Mesos agent.
    pub const AGENT: &str = "meson.agent";
    /// The id of the executor on this agent.
    pub const EXECUTOR: &str = "meson.executor";
    /// The id of the executor process.
    pub const INSTANCE: &str = "meson.instance";
}

/// Connects to the Docker engine.
///
/// # Errors
/// The engine does not respond.
pub async fn connect() -> Result<Docker, TaskFailure> {
    let failed = |error: Error| {
        let address = std::env::var("DOCKER_HOST");
        TaskFailure::infrastructure(format!(
            "cannot connect to the Docker engine at {}: {}; start it on this agent, or set DOCKER_HOST for the executor",
            address.as_deref().unwrap_or("unix:///var/run/docker.sock"),
            root_cause(&error)
        ))
    };
    let docker = Docker::connect_with_defaults().map_err(failed)?;
    docker.negotiate_version().await.map_err(failed)
}

/// Returns the labels that identify the containers of this executor.
fn labels(settings: &Settings) -> HashMap<String, String> {
    [
        (label::FRAMEWORK, settings.mesos.framework_id.as_str()),
        (label::AGENT, settings.agent_id()),
        (label::EXECUTOR, settings.mesos.executor_id.as_str()),
        (label::INSTANCE, settings.instance.as_str()),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .into()
}

/// Converts an error of the engine. `action` is an infinitive.
fn engine_failure(action: &str, error: &Error) -> TaskFailure {
    match error {
        // The request is invalid: a wrong mount, name or limit.
        Error::DockerResponseServerError {
            status_code: 400,
            message,
        } => TaskFailure::permanent(format!("cannot {action}: {message}")),
        Error::DockerResponseServerError { message, .. } => {
            TaskFailure::infrastructure(format!("cannot {action}: {message}"))
        }
        other => TaskFailure::infrastructure(format!("cannot {action}: {}", root_cause(other))),
    }
}
