//! Container images.

use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::ImageInspect;
use bollard::query_parameters::{CreateImageOptions, InspectImageOptions};
use futures::StreamExt;
use tokio::time::timeout;

use super::{credentials, engine_failure};
use crate::failure::TaskFailure;
use crate::telemetry::logs::capture::Log;

/// A pull is cancelled if there is no progress for this time.
const SILENCE_LIMIT: Duration = Duration::from_secs(600);

/// Words of the engine for a missing or wrong login.
const NO_ACCESS: [&str; 3] = ["denied", "unauthorized", "no basic auth credentials"];

/// Returns an image. Pulls it if it is not on the agent.
///
/// # Errors
/// The image cannot be pulled.
pub(super) async fn get_or_pull(
    docker: &Docker,
    image: &str,
    log: &Log,
) -> Result<ImageInspect, TaskFailure> {
    match docker
        .inspect_image(image, None::<InspectImageOptions>)
        .await
    {
        Ok(found) => return Ok(found),
        Err(Error::DockerResponseServerError {
            status_code: 404, ..
        }) => {}
        Err(error) => return Err(engine_failure(&format!("find image {image:?}"), &error)),
    }
    log.note(&format!("pulling image {image}"));
    let options = CreateImageOptions {
        from_image: Some(tagged(image)),
        ..Default::default()
    };
    let registry = credentials::registry(image);
    let login = credentials::find(registry).await;
    let mut pull = docker.create_image(Some(options), None, login.clone().ok());
    // The engine reports progress all the time, unless the registry does not respond.
    while let Some(step) = timeout(SILENCE_LIMIT, pull.next())
        .await
        .map_err(|_| stalled(image))?
    {
        step.map_err(|error| {
            let mut failure = not_pulled(image, &error);
            if NO_ACCESS.iter().any(|it| failure.0.message.contains(it)) {
                failure.0.retryable |= matches!(login, Err(credentials::NoLogin::HelperFailed(_)));
                let login = login.as_ref().err().map(ToString::to_string);
                let login = login.as_deref().unwrap_or("the registry refuses the login of the agent");
                failure.0.message.push_str(&format!(
                    "; if the image is private: {login}, so run `docker login {registry}` there, as the user of the steps"
                ));
            }
            failure
        })?;
    }
    docker
        .inspect_image(image, None::<InspectImageOptions>)
        .await
        .map_err(|error| not_pulled(image, &error))
}

fn stalled(image: &str) -> TaskFailure {
    let minutes = SILENCE_LIMIT.as_secs() / 60;
    TaskFailure::infrastructure(format!(
        "cannot pull image {image:?}: no progress for {minutes} minutes; check that the agent can reach the registry"
    ))
}

/// Adds the tag `latest` if the name has no tag. Otherwise, the engine would pull all tags.
fn tagged(image: &str) -> String {
    let last = image.rsplit('/').next().unwrap_or(image);
    if last.contains(':') || last.contains('@') {
        image.to_owned()
    } else {
        format!("{image}:latest")
    }
}

fn not_pulled(image: &str, error: &Error) -> TaskFailure {
    let (code, reason) = match error {
        Error::DockerResponseServerError {
            status_code,
            message,
        } => (*status_code, message.clone()),
        Error::DockerStreamError { error } => (0, error.clone()),
        other => (0, crate::client::coordinators::root_cause(other)),
    };
    let message = format!(
        "cannot pull image {image:?}: {}; correct its name, push it to a registry that the agent can reach, or build \
         it on the agent",
        reason.trim()
    );
    let absent = ["not found", "manifest unknown", "invalid reference"];
    let absent = absent
        .iter()
        .chain(&NO_ACCESS)
        .any(|it| reason.contains(it));
    // Other errors may be temporary: the registry may be unreachable.
    if code == 404 || code == 400 || absent {
        TaskFailure::permanent(message)
    } else {
        TaskFailure::infrastructure(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_tag_is_latest() {
        assert_eq!(tagged("busybox"), "busybox:latest");
        assert_eq!(
            tagged("registry:5000/team/app"),
            "registry:5000/team/app:latest"
        );
        assert_eq!(tagged("app:1.2"), "app:1.2");
        assert_eq!(tagged("app@sha256:00"), "app@sha256:00");
    }

    #[test]
    fn a_missing_image_is_not_retried() {
        let error = |message: &str| Error::DockerResponseServerError {
            status_code: 404,
            message: message.into(),
        };
        let failure = not_pulled("nope", &error("pull access denied for nope")).0;
        assert!(
            !failure.retryable && failure.message.contains("nope"),
            "{}",
            failure.message
        );
        let away = Error::DockerStreamError {
            error: "dial tcp: lookup registry: no such host".into(),
        };
        assert!(not_pulled("app", &away).0.retryable);
    }
}
