//! The connection to the leading master, over the protocol of [`link`](crate::link). Reconnects
//! after errors and when another master leads.

use std::time::Duration;

use futures::StreamExt;
use meson_backoff::Backoff;
use meson_mesos::client::{MasterFinder, leader_changed};
use meson_mesos::recordio::Decoder;
use meson_mesos::secret::Secret;
use meson_mesos::types::AgentId;
use meson_mesos::zookeeper::Detection;
use reqwest::{StatusCode, Url, header};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::{debug, info, warn};

use crate::link::{AgentCall, CALL_PATH, FromAgent, Hello, STREAM_HEADER, STREAM_PATH, ToAgent};

/// The first delay before a reconnect. It doubles each time.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// The longest delay, so that a restarted master is found quickly.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The limit for connecting, for a call and for the first message of the master.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Two masters could redirect to each other.
const MAX_REDIRECTS: usize = 5;
/// The connection is closed if this many calls wait.
const MAX_CALLS: usize = 16_384;

/// Sends requests to the master.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) http: reqwest::Client,
    pub(crate) token: Option<Secret>,
}

impl Client {
    fn post(&self, url: impl reqwest::IntoUrl) -> reqwest::RequestBuilder {
        match &self.token {
            Some(token) => self.http.post(url).bearer_auth(token.expose()),
            None => self.http.post(url),
        }
    }
}

/// Events of the connection.
#[derive(Debug)]
pub(crate) enum FromMaster {
    /// Requests the first message. The runner responds once the agent has recovered.
    Hello(oneshot::Sender<Hello>),
    /// The agent is registered. Calls can be sent through this channel while the connection exists.
    Registered(AgentId, mpsc::Sender<FromAgent>),
    Disconnected,
    Message(Box<ToAgent>),
    /// The master rejected the agent.
    Rejected(String),
}

/// The reason why a connection ended.
#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error("cannot reach the master: {0}")]
    Http(#[from] reqwest::Error),
    #[error("cannot find the master: {0}")]
    NoMaster(String),
    #[error("{0} responded with {1}")]
    Status(String, StatusCode),
    #[error("another master leads")]
    NotLeading,
    #[error("the response of the master has no header {STREAM_HEADER}")]
    NoStreamId,
    #[error("cannot decode the stream of the master: {0}")]
    Record(#[from] meson_mesos::recordio::FramingError),
    #[error("cannot decode a message of the master: {0}")]
    Json(#[from] serde_json::Error),
    #[error("no message from the master for {0:?}")]
    TimedOut(Duration),
    #[error("the master closed the connection")]
    Closed,
    #[error("the first message of the master does not register the agent")]
    NotRegistered,
    #[error("the master rejected a call: {0}")]
    Call(String),
    #[error("too many calls wait for the master")]
    QueueFull,
    #[error("the agent is ending")]
    Ending,
    #[error("rejected: {0}")]
    Rejected(String),
}

/// Keeps the agent connected until it ends or is rejected.
pub(crate) async fn run(http: Client, finder: MasterFinder, events: mpsc::Sender<FromMaster>) {
    let masters = finder.masters().describe();
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    loop {
        let mut registered = false;
        let Err(error) = connect(&http, &finder, &events, &mut registered).await;
        match error {
            SessionError::Ending => return,
            SessionError::Rejected(message) => {
                let _ = events.send(FromMaster::Rejected(message)).await;
                return;
            }
            error if registered => {
                warn!(%error, masters, "lost the connection to the master");
                backoff.reset();
                if events.send(FromMaster::Disconnected).await.is_err() {
                    return;
                }
            }
            error => debug!(%error, masters, "cannot register with the master yet"),
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Runs one connection until it ends.
async fn connect(
    http: &Client,
    finder: &MasterFinder,
    events: &mpsc::Sender<FromMaster>,
    registered: &mut bool,
) -> Result<!, SessionError> {
    let masters = finder.candidates().await.map_err(SessionError::NoMaster)?;
    let mut detection = finder.detection();
    let leader = detection
        .as_ref()
        .map(|detection| match &*detection.borrow() {
            Detection::Leader(leader) => leader.info.id.clone(),
            _ => String::new(),
        });
    let leader = leader.unwrap_or_default();
    let (ask, hello) = oneshot::channel();
    events
        .send(FromMaster::Hello(ask))
        .await
        .map_err(|_| SessionError::Ending)?;
    let hello = hello.await.map_err(|_| SessionError::Ending)?;
    let (base, answer) = open_stream(http, masters, &hello).await?;
    let master_url = base.as_str();
    let stream_id = answer
        .headers()
        .get(STREAM_HEADER)
        .and_then(|value| value.to_str().ok())
        .ok_or(SessionError::NoStreamId)?
        .to_owned();
    let mut body = answer.bytes_stream();
    let mut decoder = Decoder::default();
    let mut silence_limit = CALL_TIMEOUT;
    let mut calls: Option<(mpsc::WeakSender<FromAgent>, JoinHandle<SessionError>)> = None;
    loop {
        let message = loop {
            if let Some(record) = decoder.next_record()? {
                break serde_json::from_slice::<ToAgent>(&record)?;
            }
            let failed = async {
                match &mut calls {
                    Some((_, failed)) => failed.await.unwrap_or(SessionError::QueueFull),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                bytes = timeout(silence_limit, body.next()) => match bytes {
                    Err(_) => return Err(SessionError::TimedOut(silence_limit)),
                    Ok(None) => return Err(SessionError::Closed),
                    Ok(Some(bytes)) => decoder.push(&bytes?),
                },
                error = failed => return Err(error),
                () = leader_changed(detection.as_mut(), &leader) => {
                    return Err(SessionError::NotLeading);
                }
            }
        };
        match (message, &calls) {
            (
                ToAgent::Registered {
                    agent_id,
                    master_timeout_ms,
                }
                | ToAgent::Reregistered {
                    agent_id,
                    master_timeout_ms,
                },
                _,
            ) => {
                info!(agent = %agent_id, master = master_url, "registered with the master");
                silence_limit = Duration::from_millis(master_timeout_ms);
                let (sender, receiver) = mpsc::channel(MAX_CALLS);
                let url = at(&base, CALL_PATH).to_string();
                let failed = tokio::spawn(make_calls(
                    http.clone(),
                    url,
                    agent_id.clone(),
                    stream_id.clone(),
                    receiver,
                ));
                // The runner drops the sender to close the connection.
                calls = Some((sender.downgrade(), failed));
                *registered = true;
                events
                    .send(FromMaster::Registered(agent_id, sender))
                    .await
                    .map_err(|_| SessionError::Ending)?;
            }
            (ToAgent::Refused { message }, _) => return Err(SessionError::Rejected(message)),
            (_, None) => return Err(SessionError::NotRegistered),
            (ToAgent::Ping { sequence }, Some((sender, _))) => {
                // If the queue is full, the master processes no calls. It will mark the agent as
                // unreachable, which is correct.
                let sender = sender.upgrade().ok_or(SessionError::QueueFull)?;
                let _ = sender.try_send(FromAgent::Pong { sequence });
            }
            (message, Some(_)) => events
                .send(FromMaster::Message(Box::new(message)))
                .await
                .map_err(|_| SessionError::Ending)?,
        }
    }
}

/// Opens a stream with the first master that accepts the agent, or the one that it redirects to.
async fn open_stream(
    http: &Client,
    masters: Vec<Url>,
    hello: &Hello,
) -> Result<(Url, reqwest::Response), SessionError> {
    let mut error = SessionError::NoMaster("no master is configured".to_owned());
    for master in masters {
        let mut base = master;
        for _ in 0..MAX_REDIRECTS {
            let opening = http.post(at(&base, STREAM_PATH)).json(hello).send();
            let answer = match timeout(CALL_TIMEOUT, opening).await {
                Ok(Ok(answer)) if answer.status().is_success() => return Ok((base, answer)),
                Ok(Ok(answer)) => answer,
                Ok(Err(failed)) => {
                    error = failed.into();
                    break;
                }
                Err(_) => {
                    error = SessionError::TimedOut(CALL_TIMEOUT);
                    break;
                }
            };
            let location = answer.headers().get(header::LOCATION);
            let location = location.and_then(|location| base.join(location.to_str().ok()?).ok());
            error = SessionError::Status(base.to_string(), answer.status());
            match location {
                Some(leader) if answer.status() == StatusCode::TEMPORARY_REDIRECT => base = leader,
                _ => break,
            }
        }
    }
    Err(error)
}

fn at(master: &Url, path: &str) -> Url {
    let mut url = master.clone();
    url.set_path(path);
    url
}

/// Sends the agent's calls one after the other, until one fails. If the runner has dropped the
/// sender, the remaining calls are dropped.
async fn make_calls(
    http: Client,
    url: String,
    agent_id: AgentId,
    stream_id: String,
    mut calls: mpsc::Receiver<FromAgent>,
) -> SessionError {
    while let Some(call) = calls.recv().await {
        if calls.sender_strong_count() == 0 {
            break;
        }
        let call = AgentCall {
            agent_id: agent_id.clone(),
            stream_id: stream_id.clone(),
            call,
        };
        let answer = http
            .post(&url)
            .timeout(CALL_TIMEOUT)
            .json(&call)
            .send()
            .await;
        // The session reconnects, and all important calls are repeated.
        return match answer {
            Ok(answer) if answer.status().is_success() => continue,
            Ok(answer) => {
                let status = answer.status();
                let text = answer.text().await.unwrap_or_default();
                SessionError::Call(format!("{status} {text}"))
            }
            Err(error) => SessionError::Http(error),
        };
    }
    SessionError::QueueFull
}

#[cfg(test)]
mod tests {
    use meson_mesos::recordio::encode_json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// A master that registers every agent and never responds to its calls.
    async fn unresponsive_master(mut stream: TcpStream) {
        let mut head = vec![0; 1 << 16];
        let _ = stream.read(&mut head).await;
        if !head.starts_with(format!("POST {STREAM_PATH} ").as_bytes()) {
            return std::future::pending().await;
        }
        let welcome = encode_json(&ToAgent::Registered {
            agent_id: AgentId::new("S0"),
            master_timeout_ms: 600_000,
        });
        let welcome = welcome.expect("it has a JSON form");
        let response = format!(
            "HTTP/1.1 200 OK\r\n{STREAM_HEADER}: s\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n",
            welcome.len()
        );
        for part in [response.as_bytes(), &welcome, b"\r\n"] {
            stream.write_all(part).await.expect("the agent listens");
        }
        std::future::pending().await
    }

    async fn registered(events: &mut mpsc::Receiver<FromMaster>) -> mpsc::Sender<FromAgent> {
        loop {
            match events.recv().await.expect("the session goes on") {
                FromMaster::Hello(ask) => ask.send(Hello::default()).expect("it asked"),
                FromMaster::Registered(_, sender) => return sender,
                _ => {}
            }
        }
    }

    #[tokio::test]
    async fn a_full_queue_of_calls_causes_a_reconnect() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let master = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(unresponsive_master(stream));
            }
        });
        let finder = MasterFinder::new(master.parse().unwrap(), false, 1);
        let (sender, mut events) = mpsc::channel(8);
        let http = meson_mesos::client::http_client(CALL_TIMEOUT, None).unwrap();
        let session = tokio::spawn(run(Client { http, token: None }, finder, sender));
        let agents = registered(&mut events).await;
        while agents.try_send(FromAgent::Pong { sequence: 1 }).is_ok() {}
        drop(agents);
        let again = timeout(Duration::from_secs(300), registered(&mut events)).await;
        assert!(again.is_ok(), "the agent did not reconnect");
        session.abort();
    }
}
