//! Credentials for image registries, from the Docker configuration of the executor's user. The engine keeps no logins.

use std::time::Duration;

use bollard::auth::DockerCredentials;
use docker_credential::{CredentialRetrievalError, DockerCredential};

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

/// Returns the credentials for a registry, or why there are none. A public image needs none.
pub(super) async fn find(registry: &str) -> Result<DockerCredentials, String> {
    let server = registry.to_owned();
    let found = tokio::task::spawn_blocking(move || docker_credential::get_credential(&server));
    let Ok(Ok(found)) = tokio::time::timeout(HELPER_WITHIN, found).await else {
        return Err("the credential helper does not answer".to_owned());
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
        Err(CredentialRetrievalError::HelperFailure { helper, .. }) => {
            return Err(format!(
                "the credential helper {helper} failed, or has no login"
            ));
        }
        Err(CredentialRetrievalError::HelperCommunicationError) => {
            return Err("the credential helper cannot be started".to_owned());
        }
        Err(_) => return Err("the agent has no login for it".to_owned()),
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
