//! Removes a framework without a subscription, as operators do.

use reqwest::{StatusCode, Url, header};

use super::error::TeardownError;
use super::subscribe::{MAX_REDIRECTS, redirect_target, with_path};
use super::{PATH, SchedulerClient};
use crate::client::connection::{chain, text_of};
use crate::types::FrameworkId;

/// See <https://github.com/apache/mesos/blob/master/docs/endpoints/master/teardown.md>. The
/// TEARDOWN call of the scheduler API requires a subscription.
const TEARDOWN: &str = "/master/teardown";

impl SchedulerClient {
    /// Removes a framework. The master kills its tasks and never accepts its id again.
    pub async fn teardown(&self, framework_id: &FrameworkId) -> Result<(), TeardownError> {
        let failed = |reason: String| TeardownError {
            framework_id: framework_id.clone(),
            reason,
        };
        let masters = self.0.finder.candidates().await.map_err(failed)?;
        let mut reasons = Vec::new();
        for master in masters {
            match self.teardown_at(endpoint(master), framework_id).await {
                Ok(()) => return Ok(()),
                Err(reason) => reasons.push(reason),
            }
        }
        Err(failed(reasons.join("; ")))
    }

    /// Checks that a master answers, and accepts the credential.
    ///
    /// # Errors
    /// The reason for each master.
    pub async fn reach(&self) -> Result<(), String> {
        let mut reasons = Vec::new();
        for master in self.0.finder.candidates().await? {
            // A master authenticates an empty call, and then refuses or redirects it.
            let request = self
                .0
                .authenticated(self.0.http.post(with_path(master.clone())).body(""));
            let reason = match request.timeout(self.0.options.call_timeout).send().await {
                Ok(response) => match response.status().as_u16() {
                    307 | 400 => return Ok(()),
                    401 | 403 => "the credential is missing or wrong".to_owned(),
                    500.. => response.status().to_string(),
                    _ => "another kind of server answers".to_owned(),
                },
                Err(error) => chain(&error),
            };
            reasons.push(format!("{master}: {reason}"));
        }
        Err(reasons.join("; "))
    }

    async fn teardown_at(&self, mut url: Url, framework_id: &FrameworkId) -> Result<(), String> {
        let client = &*self.0;
        let body = format!("frameworkId={}", framework_id.value);
        for _ in 0..=MAX_REDIRECTS {
            let request = client.http.post(url.clone()).body(body.clone());
            let request = request
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
                .timeout(client.options.call_timeout);
            let response = client.authenticated(request).send().await;
            let response = response.map_err(|error| format!("{url}: {}", chain(&error)))?;
            match response.status() {
                StatusCode::OK => return Ok(()),
                StatusCode::TEMPORARY_REDIRECT => url = redirect_target(&url, &response)?,
                status => return Err(format!("{url}: {status}: {}", text_of(response).await)),
            }
        }
        Err(format!("{url}: too many redirects"))
    }
}

/// Returns the endpoint for the address of a master or of its scheduler API.
fn endpoint(mut master: Url) -> Url {
    let path = master.path();
    let prefix = path.strip_suffix(PATH).unwrap_or(path);
    let path = format!("{}{TEARDOWN}", prefix.trim_end_matches('/'));
    master.set_path(&path);
    master
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_is_next_to_the_scheduler_api() {
        for (master, expected) in [
            ("http://m:5050", "http://m:5050/master/teardown"),
            (
                "http://m:5050/api/v1/scheduler",
                "http://m:5050/master/teardown",
            ),
            (
                "https://p/mesos/api/v1/scheduler",
                "https://p/mesos/master/teardown",
            ),
        ] {
            let master = Url::parse(master).unwrap();
            assert_eq!(endpoint(master).as_str(), expected);
        }
    }
}
