//! Client of the HTTP API. Any coordinator can answer, so a request is sent to the next one if one fails.
//! The time limit covers all attempts of a request together.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::Stream;
use meson_protocol::api::{ErrorBody, MissingShard, Page};
use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout, timeout_at};

use crate::api::connection::{self, Target, reason};
use crate::api::members::Members;
use crate::api::replies::{self, Reply};
use crate::failure::Failure;

/// Rounds over all coordinators, and the pause between them. A leader election can take that long.
const ROUNDS: u32 = 4;
const PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct Client {
    http: reqwest::Client,
    target: Target,
    /// URLs of coordinators, without a slash at the end.
    urls: Vec<String>,
    /// Time limit of a request. A streamed response may take longer while data arrives.
    timeout: Duration,
    /// Whether the first coordinator may use the whole time limit, instead of half of it.
    is_slow_request: bool,
    /// Index of the coordinator that answered last, modulo the number of URLs.
    current: AtomicUsize,
}

impl Client {
    pub(crate) fn new(target: &Target, timeout: Duration) -> Result<Self, Failure> {
        let mut urls = Vec::new();
        for url in &target.urls {
            let parsed = reqwest::Url::parse(url).map_err(|error| {
                Failure::input(format!(
                    "invalid URL {url:?}: {error}; write it like https://host:7070"
                ))
            })?;
            if !matches!(parsed.scheme(), "http" | "https") {
                return Err(Failure::input(format!(
                    "invalid URL {url:?}: it must start with http:// or https://"
                )));
            }
            urls.push(url.trim_end_matches('/').to_owned());
        }
        for member in target.members.iter().flat_map(Members::read) {
            let member = member.trim_end_matches('/').to_owned();
            urls.extend((!urls.contains(&member)).then_some(member));
        }
        Ok(Self {
            http: connection::http(target, timeout)?,
            target: target.clone(),
            urls,
            timeout,
            is_slow_request: false,
            current: AtomicUsize::new(0),
        })
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the address of a run's page in the web interface.
    pub(crate) fn page(&self, run: &str) -> String {
        format!("{}/runs/{run}", self.current_url().unwrap_or_default())
    }

    /// Returns the URL of the coordinator that answered last.
    fn current_url(&self) -> Option<&str> {
        let index = self.current.load(Ordering::Relaxed) % self.urls.len().max(1);
        self.urls.get(index).map(String::as_str)
    }

    /// Returns a client for requests that are slow by design. Its time limit is at least `timeout`, and one
    /// coordinator may use all of it.
    pub(crate) fn for_slow_requests(&self, timeout: Duration) -> Result<Self, Failure> {
        let mut client = Self::new(&self.target, self.timeout.max(timeout))?;
        client.is_slow_request = true;
        client.current = AtomicUsize::new(self.current.load(Ordering::Relaxed));
        Ok(client)
    }

    /// Returns a client whose [transfers](Self::transfer) have only their own time limits. Nothing arrives while a body
    /// is sent, so the usual limit for a silent connection would end a slow upload.
    pub(crate) fn for_uploads(&self) -> Result<Self, Failure> {
        const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
        Ok(Self {
            timeout: self.timeout,
            is_slow_request: false,
            ..self.for_slow_requests(YEAR)?
        })
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, String)],
    ) -> Result<T, Failure> {
        let response = self
            .send(Method::GET, path, |request| request.query(query))
            .await?;
        decode(response).await
    }

    /// Reads pages of at most `page` items until it has `limit` items. A page can have few items although
    /// there are more.
    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        filter: &[(&str, String)],
        page: usize,
        limit: usize,
    ) -> Result<Page<T>, Failure> {
        let mut all = Page {
            items: Vec::new(),
            next: None,
            missing: Vec::<MissingShard>::new(),
        };
        loop {
            let left = limit.saturating_sub(all.items.len());
            let mut query = filter.to_vec();
            query.push(("limit", left.min(page).to_string()));
            query.extend(all.next.take().map(|next| ("after", next)));
            let found: Page<T> = self.get(path, &query).await?;
            all.items.extend(found.items);
            for missing in found.missing {
                if !all.missing.iter().any(|known| known.shard == missing.shard) {
                    all.missing.push(missing);
                }
            }
            all.next = found.next;
            if all.next.is_none() || all.items.len() >= limit {
                return Ok(all);
            }
        }
    }

    /// Sends one `GET` to one coordinator. Returns `None` on any error: the result is optional.
    pub(crate) async fn try_get<T: DeserializeOwned>(
        &self,
        path: &str,
        timeout: Duration,
    ) -> Option<T> {
        let url = format!("{}{path}", self.current_url()?);
        let response = send_once(&self.target, self.http.get(url).timeout(timeout)).await;
        response.ok()?.json().await.ok()
    }

    /// Sends a JSON body by `POST`. The request may be sent several times, so it must be idempotent.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        let response = self
            .send(Method::POST, path, |request| request.json(body))
            .await?;
        decode(response).await
    }

    pub(crate) async fn put_json<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        let response = self
            .send(Method::PUT, path, |request| request.json(body))
            .await?;
        decode(response).await
    }

    pub(crate) async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        let response = self.send(Method::DELETE, path, |request| request).await?;
        decode(response).await
    }

    /// Uploads bytes by `PUT`. A slow connection may use the whole time limit.
    pub(crate) async fn put(
        &self,
        path: &str,
        query: &[(&str, String)],
        body: Vec<u8>,
    ) -> Result<(), Failure> {
        let body = bytes::Bytes::from(body);
        self.for_slow_requests(self.timeout)?
            .send(Method::PUT, path, |request| {
                request.query(query).body(body.clone())
            })
            .await
            .map(drop)
    }

    /// Sends a request with a large body, or for one. The caller limits the time for the body of the response.
    pub(crate) async fn transfer(
        &self,
        method: Method,
        path: &str,
        limit: Duration,
        build: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        let slow = Self {
            http: self.http.clone(),
            target: self.target.clone(),
            urls: self.urls.clone(),
            timeout: limit,
            is_slow_request: limit > self.timeout,
            current: AtomicUsize::new(self.current.load(Ordering::Relaxed)),
        };
        let sent = slow.send(method, path, build).await;
        self.current
            .store(slow.current.into_inner(), Ordering::Relaxed);
        Ok(sent?.response)
    }

    /// Sends a `GET` and returns the body.
    pub(crate) async fn read(&self, path: &str) -> Result<Vec<u8>, Failure> {
        let TimedResponse { response, deadline } = self.send(Method::GET, path, |it| it).await?;
        match timeout_at(deadline, response.bytes()).await {
            Ok(Ok(bytes)) => Ok(bytes.to_vec()),
            Ok(Err(error)) => Err(Failure::unreachable(reason(&error))),
            Err(_) => Err(Failure::unreachable(
                "the response did not arrive in time; try again with a longer --timeout",
            )),
        }
    }

    /// Sends a `GET` and returns the headers and the body as a stream.
    pub(crate) async fn bytes(
        &self,
        path: &str,
        query: &[(&str, String)],
    ) -> Result<
        (
            HeaderMap,
            impl Stream<Item = reqwest::Result<bytes::Bytes>> + use<>,
        ),
        Failure,
    > {
        let TimedResponse { response, .. } = self
            .send(Method::GET, path, |request| request.query(query))
            .await?;
        Ok((response.headers().clone(), response.bytes_stream()))
    }

    /// Sends the request to each coordinator in turn, for several rounds, until one answers.
    async fn send(
        &self,
        method: Method,
        path: &str,
        build: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<TimedResponse, Failure> {
        let deadline = Instant::now() + self.timeout;
        let left = || deadline.saturating_duration_since(Instant::now());
        let mut replies: BTreeMap<usize, Reply> = BTreeMap::new();
        'rounds: for round in 0..ROUNDS {
            if round > 0 {
                tokio::time::sleep((PAUSE * round).min(left())).await;
            }
            for turn in 1..=self.urls.len() {
                if left().is_zero() {
                    break 'rounds;
                }
                let others = if self.is_slow_request {
                    0
                } else {
                    self.urls.len() - turn
                };
                let limit = time_for_one(left(), others);
                let index = self.current.load(Ordering::Relaxed) % self.urls.len();
                let url = format!("{}{path}", self.urls[index]);
                let request =
                    send_once(&self.target, build(self.http.request(method.clone(), &url)));
                let reply = match timeout(limit, request).await {
                    Ok(Ok(response)) => {
                        if let Some(members) = &self.target.members {
                            members.learn(&response);
                        }
                        return Ok(TimedResponse { response, deadline });
                    }
                    Ok(Err(SendError::Final(failure))) => return Err(failure),
                    Ok(Err(SendError::TryNext(reply))) => reply,
                    Err(_) => {
                        Reply::NoResponse(format!("no response in {:.1} s", limit.as_secs_f64()))
                    }
                };
                let reply = match replies.remove(&index) {
                    Some(earlier) => earlier.or_later(reply),
                    None => reply,
                };
                replies.insert(index, reply);
                self.current.fetch_add(1, Ordering::Relaxed);
            }
            if replies.values().all(Reply::is_not_meson) {
                break;
            }
        }
        let replies: Vec<(&str, Reply)> = replies
            .into_iter()
            .map(|(index, reply)| (self.urls[index].as_str(), reply))
            .collect();
        Err(replies::failure(&replies))
    }
}

/// A response whose body must arrive before the request's deadline.
struct TimedResponse {
    response: Response,
    deadline: Instant,
}

enum SendError {
    /// Every coordinator would return this error.
    Final(Failure),
    /// Another coordinator may be able to answer.
    TryNext(Reply),
}

/// Returns the time limit for one coordinator while `others` are still to be tried. A coordinator that
/// hangs must not use up all the time.
fn time_for_one(left: Duration, others: usize) -> Duration {
    if others == 0 { left } else { left / 2 }
}

async fn send_once(target: &Target, request: RequestBuilder) -> Result<Response, SendError> {
    // The port can change its user while a command waits for a run.
    if let Some(error) = target.check_listener().map_err(SendError::Final)? {
        return Err(SendError::TryNext(Reply::NoResponse(error.to_string())));
    }
    let response = match request.send().await {
        Ok(response) if response.status().is_success() => return Ok(response),
        Ok(response) => response,
        Err(error) => return Err(SendError::TryNext(Reply::NoResponse(reason(&error)))),
    };
    let status = response.status();
    let text = response.text().await.unwrap_or_default();
    // All errors of coordinators have this JSON form.
    match serde_json::from_str::<ErrorBody>(&text) {
        Ok(body) if is_temporary(status) => {
            Err(SendError::TryNext(Reply::Unavailable(status, body.error)))
        }
        Ok(body) => Err(SendError::Final(Failure::from_response(status, body.error))),
        Err(_) => Err(SendError::TryNext(Reply::NotMeson(status.to_string()))),
    }
}

fn is_temporary(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT
    )
}

async fn decode<T: DeserializeOwned>(response: TimedResponse) -> Result<T, Failure> {
    let TimedResponse { response, deadline } = response;
    let url = response.url().clone();
    match timeout_at(deadline, response.json()).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(error)) => Err(Failure::unreachable(format!(
            "cannot read the response of {url}: {}; check --url or MESON_URL, and that mesonctl and \
             the coordinator have the same release",
            reason(&error)
        ))),
        Err(_) => Err(Failure::unreachable(format!(
            "the response of {url} did not arrive in time; try again with a longer --timeout"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(2);

    /// Starts an HTTP server that sends the same response to every request.
    fn server(status: &'static str, body: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let _ = stream.read(&mut [0; 4096]);
                let _ = write!(
                    stream,
                    "HTTP/1.1 {status}\r\nconnection: close\r\n\r\n{body}"
                );
            }
        });
        url
    }

    async fn get(urls: &[String], limit: Duration) -> Result<serde_json::Value, Failure> {
        let target = Target {
            urls: urls.to_vec(),
            ..Target::default()
        };
        let client = Client::new(&target, limit).unwrap_or_else(|_| panic!("{urls:?}"));
        client.get("/v1/cluster", &[]).await
    }

    #[test]
    fn coordinators_get_half_of_the_time_and_the_last_all_of_it() {
        let seconds = Duration::from_secs;
        assert_eq!(time_for_one(seconds(8), 2), seconds(4));
        assert_eq!(time_for_one(seconds(4), 1), seconds(2));
        assert_eq!(time_for_one(seconds(2), 0), seconds(2));
    }

    #[tokio::test]
    async fn next_coordinator_answers_if_the_first_one_hangs() {
        // Accepts connections and never answers, like a stopped process.
        let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", frozen.local_addr().unwrap());
        let healthy = server("200 OK", "{}");
        let answer = get(&[url.clone(), healthy], 5 * LIMIT).await;
        assert!(answer.is_ok(), "{answer:?}");
        match get(&[url.clone(), url], LIMIT).await {
            Err(Failure::Unreachable(text)) => assert!(text.contains("no response in"), "{text}"),
            other => panic!("expected Unreachable, got {other:?}"),
        }
    }

    #[tokio::test]
    async fn other_http_server_is_not_retried() {
        match get(&[server("404 Not Found", "nginx")], 60 * LIMIT).await {
            Err(Failure::Unreachable(text)) => {
                assert!(text.contains("not a Meson coordinator"), "{text}");
            }
            other => panic!("expected Unreachable, got {other:?}"),
        }
    }
}
