//! The connection of an executor to its agent.
//!
//! An agent starts an executor with the variables of [`ExecutorEnvironment`]. The executor
//! subscribes at once with [`ExecutorClient::subscribe`]. After a restart of the agent it
//! subscribes with [`ExecutorClient::resubscribe`] and sends all tasks and updates without
//! acknowledgement. See <https://github.com/apache/mesos/blob/master/docs/executor-http-api.md>.

mod environment;

use std::sync::Arc;
use std::time::Duration;

use meson_backoff::Backoff;
use reqwest::{StatusCode, Url};
use tokio::time::{Instant, sleep, timeout};

pub use environment::{AgentTls, EnvironmentError, ExecutorEnvironment};

use super::connection::{
    HttpClientError, Tls, chain, http_client, post, text_of, trusting_http_client,
};
use super::stream::{Events, StreamError};
use crate::encoding::Encoding;
use crate::executor::{Call, Envelope, Event, Subscribe, Subscribed, Update};
use crate::recordio::DEFAULT_MAX_RECORD_BYTES;
use crate::types::TaskInfo;

/// Executors make few and small calls, so readable JSON is better here.
const ENCODING: Encoding = Encoding::Json;
const PATH: &str = "/api/v1/executor";
/// The limit for the first subscription without checkpointing. If the agent restarts, it ends such
/// executors anyway.
const FIRST_SUBSCRIPTION: Duration = Duration::from_secs(10);
const FIRST_BACKOFF: Duration = Duration::from_millis(50);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

impl AgentTls {
    fn client(&self, connect_timeout: Duration) -> Result<reqwest::Client, ExecutorError> {
        let read = |file: &String| {
            std::fs::read(file).map_err(|error| ExecutorError::TlsFile {
                file: file.clone(),
                reason: error.to_string(),
            })
        };
        let authority = self.authority_file.as_ref().filter(|_| self.verify);
        let authority = authority.map(read).transpose()?;
        let identity = match &self.identity_files {
            Some((certificate, key)) => Some([read(certificate)?, read(key)?].join(&b'\n')),
            None => None,
        };
        let tls = Tls {
            authority,
            identity,
        };
        Ok(if self.verify {
            http_client(connect_timeout, Some(&tls))?
        } else {
            trusting_http_client(connect_timeout, Some(&tls))?
        })
    }
}

/// The executor cannot use its agent.
#[derive(Debug, thiserror::Error)]
pub enum ExecutorError {
    #[error(transparent)]
    Http(#[from] HttpClientError),
    #[error("cannot read {file}, named by a LIBPROCESS_SSL_ variable: {reason}")]
    TlsFile { file: String, reason: String },
    #[error("invalid address '{endpoint}' in MESOS_AGENT_ENDPOINT: {reason}")]
    BadEndpoint { endpoint: String, reason: String },
    /// The executor must end: the agent was unreachable for too long, or the framework does not
    /// checkpoint.
    #[error("cannot subscribe to agent {agent} within {waited:?}: {last}")]
    AgentLost {
        agent: String,
        waited: Duration,
        last: String,
    },
    /// The agent does not know this executor, or rejects the call.
    #[error("agent {agent} rejected {call}: {status}: {message}")]
    Rejected {
        call: String,
        agent: String,
        status: StatusCode,
        message: String,
    },
    /// The agent did not respond, or has just started. The next subscription sends the updates
    /// again.
    #[error("agent {agent} did not respond to {call}: {reason}")]
    Unavailable {
        call: String,
        agent: String,
        reason: String,
    },
    #[error("cannot encode {call}: {source}")]
    Encode {
        call: String,
        source: serde_json::Error,
    },
}

/// A client for the agent that started this executor. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ExecutorClient(Arc<ClientInner>);

#[derive(Debug)]
struct ClientInner {
    http: reqwest::Client,
    url: Url,
    environment: ExecutorEnvironment,
    seed: u64,
}

impl ExecutorClient {
    /// `seed` determines the jitter of retries.
    pub fn new(environment: ExecutorEnvironment, seed: u64) -> Result<Self, ExecutorError> {
        let endpoint = &environment.agent_endpoint;
        let tls = environment.tls.as_ref();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = Url::parse(&format!("{scheme}://{endpoint}{PATH}")).map_err(|error| {
            ExecutorError::BadEndpoint {
                endpoint: endpoint.clone(),
                reason: error.to_string(),
            }
        })?;
        let http = match tls {
            Some(tls) => tls.client(CONNECT_TIMEOUT)?,
            None => http_client(CONNECT_TIMEOUT, None)?,
        };
        Ok(Self(Arc::new(ClientInner {
            http,
            url,
            environment,
            seed,
        })))
    }

    /// Returns the environment that the agent has set.
    pub fn environment(&self) -> &ExecutorEnvironment {
        &self.0.environment
    }

    /// Subscribes for the first time. With checkpointing it retries for the recovery timeout,
    /// because the agent may be restarting. Without checkpointing it retries for ten seconds.
    pub async fn subscribe(&self) -> Result<(Subscribed, ExecutorEvents), ExecutorError> {
        let environment = &self.0.environment;
        let limit = if environment.checkpoint {
            environment.recovery_timeout
        } else {
            FIRST_SUBSCRIPTION
        };
        self.subscribe_within(Subscribe::default(), limit).await
    }

    /// Subscribes again after the stream was lost. With checkpointing it retries for the recovery
    /// timeout. Without checkpointing it fails at once, and the executor has to end.
    pub async fn resubscribe(
        &self,
        unacknowledged_tasks: Vec<TaskInfo>,
        unacknowledged_updates: Vec<Update>,
    ) -> Result<(Subscribed, ExecutorEvents), ExecutorError> {
        let environment = &self.0.environment;
        if !environment.checkpoint {
            let last = "the stream was lost, and the framework does not checkpoint".to_owned();
            return Err(ExecutorError::AgentLost {
                agent: self.agent(),
                waited: Duration::ZERO,
                last,
            });
        }
        let subscribe = Subscribe {
            unacknowledged_tasks,
            unacknowledged_updates,
        };
        self.subscribe_within(subscribe, environment.recovery_timeout)
            .await
    }

    async fn subscribe_within(
        &self,
        subscribe: Subscribe,
        limit: Duration,
    ) -> Result<(Subscribed, ExecutorEvents), ExecutorError> {
        let inner = &self.0;
        let body = self.encode(Call::Subscribe(subscribe))?;
        let started = Instant::now();
        // Retries must be frequent: a restarted agent waits only 2 s for its executors.
        let limit_between = inner
            .environment
            .subscription_backoff_max
            .min(Duration::from_millis(500));
        let mut backoff =
            Backoff::with_jitter(FIRST_BACKOFF, limit_between.max(FIRST_BACKOFF), inner.seed);
        loop {
            let last = match self.try_subscribe(&body).await? {
                Ok(subscribed) => return Ok(subscribed),
                Err(why) => why,
            };
            tracing::debug!(agent = %inner.url, why = %last, "not subscribed yet");
            let (delay, waited) = (backoff.next_delay(), started.elapsed());
            if waited + delay > limit {
                return Err(ExecutorError::AgentLost {
                    agent: self.agent(),
                    waited,
                    last,
                });
            }
            sleep(delay).await;
        }
    }

    /// Errors in the inner result are temporary, errors in the outer one are final.
    async fn try_subscribe(
        &self,
        body: &[u8],
    ) -> Result<Result<(Subscribed, ExecutorEvents), String>, ExecutorError> {
        let request = self.request(body.to_vec());
        let response = match timeout(ANSWER_TIMEOUT, request.send()).await {
            Err(_) => return Ok(Err("no response in time".to_owned())),
            Ok(Err(error)) => return Ok(Err(chain(&error))),
            Ok(Ok(response)) => response,
        };
        match response.status() {
            StatusCode::OK => {}
            status @ (StatusCode::NOT_FOUND | StatusCode::SERVICE_UNAVAILABLE) => {
                return Ok(Err(format!("{status}: {}", text_of(response).await)));
            }
            status => {
                let message = text_of(response).await;
                return Err(ExecutorError::Rejected {
                    call: "SUBSCRIBE".into(),
                    agent: self.agent(),
                    status,
                    message,
                });
            }
        }
        let decode = Box::new(|record: &[u8]| Ok(serde_json::from_slice(record)?));
        let mut events = Events::new(
            response,
            decode,
            DEFAULT_MAX_RECORD_BYTES,
            Some(ANSWER_TIMEOUT),
        );
        match events.next().await {
            Ok(Event::Subscribed(subscribed)) => {
                // The heartbeats of an agent are half an hour apart, so a timeout would be useless.
                events.set_timeout(None);
                Ok(Ok((
                    subscribed,
                    ExecutorEvents {
                        events: Some(events),
                    },
                )))
            }
            Ok(Event::Error(error)) => Err(ExecutorError::Rejected {
                call: "SUBSCRIBE".into(),
                agent: self.agent(),
                status: StatusCode::OK,
                message: error.message,
            }),
            Ok(other) => Ok(Err(format!("the first event is {}", other.type_name()))),
            Err(error) => Ok(Err(error.to_string())),
        }
    }

    /// Sends UPDATE, MESSAGE or HEARTBEAT once. To keep the order of calls, await each of them.
    pub async fn call(&self, call: Call) -> Result<(), ExecutorError> {
        let name = call.type_name().to_owned();
        let body = self.encode(call)?;
        let response = match self.request(body).timeout(ANSWER_TIMEOUT).send().await {
            Ok(response) => response,
            Err(error) => {
                return Err(ExecutorError::Unavailable {
                    call: name,
                    agent: self.agent(),
                    reason: chain(&error),
                });
            }
        };
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let message = text_of(response).await;
        let agent = self.agent();
        Err(match status {
            StatusCode::NOT_FOUND | StatusCode::SERVICE_UNAVAILABLE => ExecutorError::Unavailable {
                call: name,
                agent,
                reason: format!("{status}: {message}"),
            },
            _ => ExecutorError::Rejected {
                call: name,
                agent,
                status,
                message,
            },
        })
    }

    fn encode(&self, call: Call) -> Result<Vec<u8>, ExecutorError> {
        let environment = &self.0.environment;
        let name = call.type_name().to_owned();
        let envelope = Envelope {
            executor_id: Some(environment.executor_id.clone()),
            framework_id: Some(environment.framework_id.clone()),
            body: call,
        };
        serde_json::to_vec(&envelope).map_err(|source| ExecutorError::Encode { call: name, source })
    }

    fn request(&self, body: Vec<u8>) -> reqwest::RequestBuilder {
        let request = post(&self.0.http, self.0.url.clone(), ENCODING, body);
        match &self.0.environment.authentication_token {
            Some(token) => request.bearer_auth(token),
            None => request,
        }
    }

    fn agent(&self) -> String {
        self.0.environment.agent_endpoint.clone()
    }
}

/// The events after SUBSCRIBED. The stream ends with one error, then `None`.
#[derive(Debug)]
pub struct ExecutorEvents {
    events: Option<Events<Event>>,
}

impl ExecutorEvents {
    /// Returns the next event, or the reason why the stream ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Event, StreamError>> {
        let next = match self.events.as_mut()?.next().await {
            Ok(Event::Error(error)) => Err(StreamError::Ended(error.message)),
            next => next,
        };
        if next.is_err() {
            self.events = None;
        }
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(extra: &[(&str, &str)]) -> Result<ExecutorEnvironment, EnvironmentError> {
        let base = [
            ("MESOS_FRAMEWORK_ID", "f"),
            ("MESOS_EXECUTOR_ID", "e"),
            ("MESOS_AGENT_ENDPOINT", "127.0.0.1:5051"),
        ];
        ExecutorEnvironment::from_variables(|name| {
            let pairs = extra.iter().chain(&base);
            pairs
                .into_iter()
                .find(|(key, _)| *key == name)
                .map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn environment_of_a_checkpointing_framework_is_read() {
        let environment = variables(&[
            ("MESOS_CHECKPOINT", "1"),
            ("MESOS_RECOVERY_TIMEOUT", "15mins"),
            ("MESOS_SUBSCRIPTION_BACKOFF_MAX", "2secs"),
            ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "3secs"),
        ])
        .unwrap();
        assert!(environment.checkpoint);
        assert_eq!(environment.recovery_timeout, Duration::from_secs(900));
        assert_eq!(environment.shutdown_grace_period, Duration::from_secs(3));
        assert!(!variables(&[("MESOS_CHECKPOINT", "0")]).unwrap().checkpoint);
    }

    #[test]
    fn tls_variables_select_https_and_certificates() {
        assert_eq!(
            variables(&[("LIBPROCESS_SSL_ENABLED", "0")]).unwrap().tls,
            None
        );
        let variables_of_agent = [
            ("LIBPROCESS_SSL_ENABLED", "1"),
            ("LIBPROCESS_SSL_VERIFY_SERVER_CERT", "true"),
            ("LIBPROCESS_SSL_CA_FILE", "/no/such/ca.pem"),
            ("LIBPROCESS_SSL_CERT_FILE", "/no/such/cert.pem"),
        ];
        let environment = variables(&variables_of_agent).unwrap();
        let tls = environment.tls.clone().unwrap();
        assert!(tls.verify && tls.identity_files.is_none());
        let error = ExecutorClient::new(environment, 1).unwrap_err().to_string();
        assert!(error.contains("/no/such/ca.pem"), "{error}");
        let environment = variables(&variables_of_agent[..1]).unwrap();
        let client = ExecutorClient::new(environment, 1).unwrap();
        assert_eq!(
            client.0.url.as_str(),
            "https://127.0.0.1:5051/api/v1/executor"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn first_subscription_retries_for_the_recovery_timeout() {
        // Nothing listens on this port: the agent is restarting.
        let agent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = agent.local_addr().unwrap().to_string();
        drop(agent);
        let waited = async |checkpoint: &str| {
            let environment = variables(&[
                ("MESOS_AGENT_ENDPOINT", endpoint.as_str()),
                ("MESOS_CHECKPOINT", checkpoint),
                ("MESOS_RECOVERY_TIMEOUT", "15mins"),
            ]);
            let client = ExecutorClient::new(environment.unwrap(), 1).unwrap();
            match client.subscribe().await {
                Err(ExecutorError::AgentLost { waited, .. }) => waited,
                other => panic!("{other:?}"),
            }
        };
        assert!(waited("1").await > Duration::from_secs(14 * 60));
        assert!(waited("0").await <= FIRST_SUBSCRIPTION);
    }

    #[test]
    fn errors_name_the_invalid_variable() {
        assert_eq!(
            variables(&[("MESOS_FRAMEWORK_ID", "")]).unwrap_err(),
            EnvironmentError::Missing("MESOS_FRAMEWORK_ID")
        );
        let error = variables(&[("MESOS_RECOVERY_TIMEOUT", "soon")])
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("MESOS_RECOVERY_TIMEOUT") && error.contains("soon"),
            "{error}"
        );
    }
}
