//! Client of the HTTP API. Any coordinator can answer, so a request is sent to the next one if one fails.
//! The time limit covers all attempts of a request together.

mod send;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::Stream;
use meson_http::silence::{Silences, Watch};
use meson_protocol::api::{ClusterView, MissingShard, Page};
use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

pub(crate) use self::send::IN_DOUBT;
use self::send::{Failed, TimedResponse, send_once};
use crate::api::connection::{self, Target, reason};
use crate::api::members::Members;
use crate::api::patience::{self, LATE_LOGS, OUTAGE, PAUSE};
use crate::failure::Failure;

/// What the requests of one command have found out about the coordinators.
#[derive(Default)]
pub(crate) struct Contact {
    /// Index of the coordinator that answered last, modulo the number of URLs.
    current: usize,
    silences: Silences,
    /// Before the first answer, the URLs may be wrong, so the command does not wait.
    has_answered: bool,
    /// When a coordinator last failed, after the first answer.
    missed_at: Option<Instant>,
}

pub(crate) type SharedContact = Arc<Mutex<Contact>>;

#[derive(Clone)]
pub(crate) struct Client {
    http: reqwest::Client,
    target: Target,
    /// URLs of coordinators, without a slash at the end.
    urls: Arc<[String]>,
    /// Time limit of a request. A streamed response may take longer while data arrives.
    timeout: Duration,
    /// Whether the first coordinator may use the whole time limit, instead of half of it.
    is_slow_request: bool,
    contact: SharedContact,
    /// The message about the work that continues if the client gives up. `None`: reads do not outlast an outage.
    continues: Option<String>,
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
            urls: urls.into(),
            timeout,
            is_slow_request: false,
            contact: SharedContact::default(),
            continues: None,
        })
    }

    /// Joins the other clients of a command, so that only one of them loses time at a frozen coordinator.
    pub(crate) fn sharing(mut self, contact: &SharedContact) -> Self {
        self.contact = Arc::clone(contact);
        self
    }

    fn contact(&self) -> MutexGuard<'_, Contact> {
        self.contact.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a client whose reads outlast an outage. If it gives up, its error ends with `continues`.
    pub(crate) fn patient(&self, continues: String) -> Self {
        Self {
            continues: Some(continues),
            ..self.clone()
        }
    }

    /// Returns the first view of a coordinator that has a majority, or else the last one. Later requests go to that coordinator.
    pub(crate) async fn cluster(&self) -> Result<ClusterView, Failure> {
        let mut asked = Vec::new();
        loop {
            let view: ClusterView = self.get("/v1/cluster", &[]).await?;
            let url = self.current_url();
            if !view.is_cut_off || asked.contains(&url) || asked.len() + 1 >= self.urls.len() {
                return Ok(view);
            }
            asked.push(url);
            self.contact().current += 1;
        }
    }

    /// Returns a patient client for a command that waits for a run.
    pub(crate) fn waiting_for(&self, run: &str) -> Self {
        self.patient(patience::run_continues(run))
    }

    /// Pauses after an outage, because the end of a task can arrive before its last lines.
    pub(crate) async fn wait_for_late_logs(&self) {
        let missed_at = self.contact().missed_at;
        if let Some(time) = missed_at {
            sleep_until(time + LATE_LOGS).await;
        }
    }

    /// Returns the cluster for the client in Python. The coordinator that answered last comes first.
    pub(crate) fn for_python(&self) -> serde_json::Value {
        let (mut urls, target) = (self.urls.to_vec(), &self.target);
        urls.rotate_left(self.contact().current % self.urls.len().max(1));
        serde_json::json!({
            "urls": urls, "ca": target.ca, "token": target.token,
            "is_default": target.is_default, "timeout": self.timeout.as_secs(),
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
        let index = self.contact().current % self.urls.len().max(1);
        self.urls.get(index).map(String::as_str)
    }

    /// Returns a client for requests that are slow by design. Its time limit is at least `timeout`, and one
    /// coordinator may use all of it.
    pub(crate) fn for_slow_requests(&self, timeout: Duration) -> Result<Self, Failure> {
        let mut client = Self::new(&self.target, self.timeout.max(timeout))?;
        client.is_slow_request = true;
        Ok(client.sharing(&self.contact))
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
        let (_, body) = self.get_whole(path, query, self.timeout).await?;
        serde_json::from_slice(&body).map_err(|error| {
            let url = format!("{}{path}", self.current_url().unwrap_or_default());
            unreadable(&url, &error.to_string())
        })
    }

    /// Sends a `GET`, and returns the headers and the whole body, which must arrive within `limit`.
    pub(crate) async fn get_whole(
        &self,
        path: &str,
        query: &[(&str, String)],
        limit: Duration,
    ) -> Result<(HeaderMap, bytes::Bytes), Failure> {
        let (start, mut is_first) = (Instant::now(), true);
        loop {
            let failed = match self.get_whole_once(path, query, limit).await {
                Ok(found) => return Ok(found),
                Err(failed) => failed,
            };
            let may_wait =
                self.contact().has_answered && matches!(failed.failure, Failure::Unreachable(_));
            let Some(continues) = self.continues.as_ref().filter(|_| may_wait) else {
                return Err(failed.failure);
            };
            let pause = patience::with_jitter(failed.retry_after.unwrap_or(PAUSE));
            if !failed.is_temporary || start.elapsed() + pause > OUTAGE {
                return Err(failed.failure.and(continues));
            }
            if std::mem::take(&mut is_first) {
                let summary = continues.lines().next().unwrap_or_default();
                eprintln!(
                    "waiting up to {} s: {}\n{summary}",
                    OUTAGE.as_secs(),
                    failed.failure
                );
            }
            sleep(pause).await;
        }
    }

    async fn get_whole_once(
        &self,
        path: &str,
        query: &[(&str, String)],
        limit: Duration,
    ) -> Result<(HeaderMap, bytes::Bytes), Failed> {
        let TimedResponse { response, deadline } = self
            .send(Method::GET, path, |request| request.query(query))
            .await?;
        let (url, headers) = (response.url().to_string(), response.headers().clone());
        let deadline = deadline + limit.saturating_sub(self.timeout);
        let failure = match timeout_at(deadline, response.bytes()).await {
            Ok(Ok(body)) => return Ok((headers, body)),
            Ok(Err(error)) => Failure::unreachable(format!(
                "cannot read the response of {url}: {}; try again",
                reason(&error)
            )),
            Err(_) => late(&url),
        };
        self.contact().current += 1;
        Err(Failed::temporary(failure, None))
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
        let request = self.http.get(url).timeout(timeout);
        let response = send_once(&self.target, request, Watch::default()).await;
        response.ok()?.json().await.ok()
    }

    /// Sends a JSON body by `POST`. [`patience::Kind`] decides whether the request may be sent several times.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        self.write(Method::POST, path, |it| it.json(body)).await
    }

    pub(crate) async fn put_json<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        self.write(Method::PUT, path, |it| it.json(body)).await
    }

    pub(crate) async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.write(Method::DELETE, path, |it| it).await
    }

    /// Sends a write, and reads its response.
    async fn write<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        build: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<T, Failure> {
        let TimedResponse { response, deadline } = self.send(method, path, build).await?;
        let url = response.url().to_string();
        match timeout_at(deadline, response.json()).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(error)) => Err(unreadable(&url, &reason(&error)).and(IN_DOUBT)),
            Err(_) => Err(late(&url).and(IN_DOUBT)),
        }
    }

    /// Uploads bytes by `PUT`. A slow connection may use the whole time limit.
    pub(crate) async fn put(
        &self,
        path: &str,
        query: &[(&str, String)],
        body: bytes::Bytes,
    ) -> Result<(), Failure> {
        self.for_slow_requests(self.timeout)?
            .send(Method::PUT, path, |request| {
                request.query(query).body(body.clone())
            })
            .await?;
        Ok(())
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
            timeout: limit,
            is_slow_request: limit > self.timeout,
            ..self.clone()
        };
        Ok(slow.send(method, path, build).await?.response)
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
}

fn unreadable(url: &str, cause: &str) -> Failure {
    Failure::unreachable(format!(
        "cannot read the response of {url}: {cause}; check --url or MESON_URL, and that mesonctl and \
         the coordinator have the same release"
    ))
}

fn late(url: &str) -> Failure {
    Failure::unreachable(format!(
        "the response of {url} did not arrive in time; try again with a longer --timeout"
    ))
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

    #[tokio::test(start_paused = true)]
    async fn wait_outlasts_an_outage_only_after_a_first_answer() {
        let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
        let target = Target {
            urls: vec![format!("http://{}", frozen.local_addr().unwrap())],
            ..Target::default()
        };
        let limit = Duration::from_secs(30);
        let client = Client::new(&target, limit).unwrap().waiting_for("a");
        for (has_answered, expected) in [(false, Duration::ZERO), (true, OUTAGE - LIMIT)] {
            client.contact().has_answered = has_answered;
            let start = Instant::now();
            let Err(Failure::Unreachable(text)) =
                client.get_whole("/v1/runs/a", &[], client.timeout()).await
            else {
                panic!("expected Unreachable");
            };
            assert_eq!(text.contains("run a continues"), has_answered, "{text}");
            assert!((expected..expected + 2 * limit).contains(&start.elapsed()));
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
