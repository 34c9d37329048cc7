//! Credentials for image registries, from the Docker configuration of the executor's user. The engine keeps no logins.

use std::time::Duration;

use bollard::auth::DockerCredentials;
use docker_credential::{CredentialRetrievalError, DockerCredential};
use nix::unistd::{Uid, User};

/// The name under which `docker login` stores Docker Hub.
const HUB: &str = "https://index.docker.io/v1/";
/// The time limit for a credential helper.
const HELPER_WITHIN: Duration = Duration::from_secs(60);

/// Returns the registry of an image. Only a first part that looks like a host is one.
pub(super) fn registry(image: &str) -> &str {
    match image.split_once('/') {
        Some(("docker.io" | "index.docker.io", _)) => HUB,
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
        _ => HUB,
    }
}

#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum NoLogin {
    #[error("the agent has no login for it")]
    Missing,
    /// A later attempt may get the login.
    #[error("{0}")]
    HelperFailed(String),
}

fn read(server: &str) -> Result<DockerCredential, CredentialRetrievalError> {
    if ["DOCKER_CONFIG", "HOME"]
        .iter()
        .any(|it| std::env::var_os(it).is_some())
    {
        return docker_credential::get_credential(server);
    }
    // A Mesos agent sets neither.
    let user = User::from_uid(Uid::effective()).ok().flatten();
    let file = user.and_then(|it| std::fs::File::open(it.dir.join(".docker/config.json")).ok());
    docker_credential::get_credential_from_reader(
        file.ok_or(CredentialRetrievalError::ConfigNotFound)?,
        server,
    )
}

/// Returns the credentials for a registry, or why there are none. A public image needs none.
pub(super) async fn find(registry: &str) -> Result<DockerCredentials, NoLogin> {
    let server = registry.to_owned();
    let found = tokio::task::spawn_blocking(move || read(&server));
    let Ok(Ok(found)) = tokio::time::timeout(HELPER_WITHIN, found).await else {
        return Err(NoLogin::HelperFailed(
            "the credential helper does not answer".to_owned(),
        ));
    };
    let mut credentials = DockerCredentials {
        serveraddress: Some(registry.to_owned()),
        ..DockerCredentials::default()
    };
    match found {
        Ok(DockerCredential::IdentityToken(token)) => credentials.identitytoken = Some(token),
        Ok(DockerCredential::UsernamePassword(name, password)) => {
            (credentials.username, credentials.password) = (Some(name), Some(password));
        }
        // Its output may contain a secret.
        Err(CredentialRetrievalError::HelperFailure { helper, stdout, .. })
            if !stdout.contains("credentials not found") =>
        {
            return Err(NoLogin::HelperFailed(format!(
                "the credential helper {helper} failed"
            )));
        }
        Err(CredentialRetrievalError::HelperCommunicationError) => {
            return Err(NoLogin::HelperFailed(
                "the credential helper cannot be started".to_owned(),
            ));
        }
        Err(_) => return Err(NoLogin::Missing),
    }
    Ok(credentials)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_is_a_first_part_that_looks_like_a_host() {
        for (image, expected) in [
            ("busybox:1.2", HUB),
            ("team/app", HUB),
            ("docker.io/team/app", HUB),
            ("localhost/app", "localhost"),
            ("host:5000/app", "host:5000"),
            ("ghcr.io/team/app", "ghcr.io"),
        ] {
            assert_eq!(registry(image), expected);
        }
    }
}
