//! Helpers for several tests: attempts, a simulated coordinator, waiting.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use meson_artifacts::bundle::{self, Packing};
use meson_core::expression::{Piece, ResolvedText};
use meson_core::run::{LaunchKind, ResolvedArtifact};
use meson_protocol::task::TaskPayload;

use crate::http::{Handler, Request, Response, Server};

/// The time limit for everything that a test waits for.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(300);

/// Waits until `look` finds something.
pub(crate) async fn eventually<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = tokio::time::Instant::now() + TIME_LIMIT;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(
            tokio::time::Instant::now() < deadline,
            "timed out waiting for {what}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) fn text(text: &str) -> ResolvedText {
    ResolvedText(vec![Piece::Text(text.to_owned())])
}

/// Creates an attempt with a shell command.
pub(crate) fn shell(task: &str, command: &str) -> TaskPayload {
    TaskPayload {
        token: "secret".into(),
        ..TaskPayload::of(task.parse().unwrap(), LaunchKind::Shell(text(command)))
    }
}

pub(crate) fn produces(name: &str) -> ResolvedArtifact {
    ResolvedArtifact {
        name: name.to_owned(),
        id: format!("id-of-{name}"),
    }
}

/// The data of a simulated coordinator, and its behavior.
#[derive(Default)]
pub(crate) struct CoordinatorState {
    /// The logs by `task/stream`.
    pub(crate) logs: BTreeMap<String, Vec<u8>>,
    /// The size of the longest log request.
    pub(crate) longest: usize,
    pub(crate) bundles: BTreeMap<String, Vec<u8>>,
    /// The artifacts by digest.
    pub(crate) artifacts: BTreeMap<String, Vec<u8>>,
    /// The secrets of every attempt, by environment variable.
    pub(crate) secrets: BTreeMap<String, String>,
    /// Close the connection of the next download after this number of bytes.
    pub(crate) cut_after: Option<usize>,
    /// The number of signed requests that were refused. `Some`: each upload gets one that has expired.
    pub(crate) expired: Option<usize>,
    pub(crate) bundle_requests: usize,
    /// Return this status for every request.
    pub(crate) error: Option<u16>,
}

/// A simulated coordinator.
pub(crate) struct Coordinator {
    state: Arc<Mutex<CoordinatorState>>,
    pub(crate) server: Server,
}

impl Coordinator {
    pub(crate) async fn start() -> Self {
        let state = Arc::<Mutex<CoordinatorState>>::default();
        let server = Server::start(0, handler(state.clone())).await;
        Self { state, server }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, CoordinatorState> {
        self.state.lock().unwrap()
    }

    /// Creates an attempt with a shell command that uses this coordinator.
    pub(crate) fn shell(&self, task: &str, command: &str) -> TaskPayload {
        TaskPayload {
            coordinators: vec![self.server.url()],
            ..shell(task, command)
        }
    }

    /// Stores a bundle with one file, and returns its digest.
    pub(crate) fn add_bundle(&self, file: &str, content: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(file), content).unwrap();
        let files = [PathBuf::from(file)];
        let (digest, bytes) = bundle::pack(folder.path(), &files, Packing::Gzip).unwrap();
        let digest = digest.to_string();
        self.state().bundles.insert(digest.clone(), bytes.to_vec());
        digest
    }

    /// Waits until a log has exactly this text.
    pub(crate) async fn log_is(&self, task: &str, stream: &str, text: &str) {
        let what = format!("{stream} of {task} to be `{text:.100}`");
        eventually(&what, || (self.log(task, stream) == text).then_some(())).await;
    }

    pub(crate) fn log(&self, task: &str, stream: &str) -> String {
        let state = self.state();
        String::from_utf8_lossy(
            state
                .logs
                .get(&format!("{task}/{stream}"))
                .map_or(&[][..], Vec::as_slice),
        )
        .into_owned()
    }
}

fn handler(state: Arc<Mutex<CoordinatorState>>) -> Handler {
    Arc::new(move |request: Request| {
        let mut state = state.lock().unwrap();
        if let Some(status) = state.error {
            return Response::Full(status, b"not today".to_vec());
        }
        if request.path == "/expired" {
            state.expired = state.expired.map(|count| count + 1);
            return Response::Full(403, b"Request has expired".to_vec());
        }
        if request.headers.get("authorization").map(String::as_str) != Some("Bearer secret") {
            return Response::Full(401, b"invalid token".to_vec());
        }
        let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
        let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
        match (request.method.as_str(), &parts[..]) {
            ("GET", ["v1", "bundles", digest]) => {
                state.bundle_requests += 1;
                assert!(request.headers.contains_key("x-meson-task"));
                match state.bundles.get(*digest) {
                    Some(bundle) => Response::Full(200, bundle.clone()),
                    None => Response::Full(404, b"no such bundle".to_vec()),
                }
            }
            ("GET", ["v1", "tasks", _, "secrets"]) => {
                if state.secrets.is_empty() {
                    let error = r#"{"error":{"code":"secret_not_found","message":"secret \"db\" does not exist","remedy":"did you mean db2?"}}"#;
                    return Response::Full(404, error.into());
                }
                let secrets = serde_json::json!({ "variables": state.secrets });
                Response::Full(200, secrets.to_string().into())
            }
            ("GET", ["v1", "tasks", _, "inputs", digest]) => {
                let Some(artifact) = state.artifacts.get(*digest) else {
                    return Response::Full(410, b"no such artifact".to_vec());
                };
                let range = request.headers["range"].strip_prefix("bytes=").unwrap();
                let (first, last) = range.split_once('-').unwrap();
                let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
                let part = artifact[first..=last].to_vec();
                match state.cut_after.take() {
                    Some(bytes) => Response::Cut(206, part, bytes),
                    None => Response::Full(206, part),
                }
            }
            ("POST", ["v1", "tasks", _, "outputs", _]) => {
                let url = state
                    .expired
                    .map(|_| format!("http://{}/expired", request.headers["host"]));
                Response::Full(200, serde_json::json!({ "url": url }).to_string().into())
            }
            ("PUT", ["v1", "tasks", _, "outputs", digest]) => {
                assert_eq!(query, format!("bytes={}", request.body.len()));
                assert_eq!(
                    meson_artifacts::Digest::of(&request.body).to_string(),
                    *digest
                );
                state.artifacts.insert((*digest).to_owned(), request.body);
                Response::Full(204, Vec::new())
            }
            ("PUT", ["v1", "tasks", task, "report", file]) => {
                let file = format!("{task}/report/{file}");
                state.logs.insert(file, request.body);
                Response::Full(204, Vec::new())
            }
            ("POST", ["v1", "tasks", task, "logs", stream]) => {
                let offset: usize = query["offset=".len()..]
                    .split('&')
                    .next()
                    .unwrap()
                    .parse()
                    .unwrap();
                state.longest = state.longest.max(request.body.len());
                let log = state.logs.entry(format!("{task}/{stream}")).or_default();
                log.resize(log.len().max(offset + request.body.len()), b'?');
                log[offset..offset + request.body.len()].copy_from_slice(&request.body);
                Response::Full(204, Vec::new())
            }
            _ => Response::Full(404, b"no such place".to_vec()),
        }
    })
}

/// Returns whether a process runs. A zombie does not.
pub(crate) fn alive(pid: i32) -> bool {
    meson_procfs::Stat::of(pid).is_some_and(|stat| !stat.dead)
}

pub(crate) fn children_of(pid: i32) -> Vec<i32> {
    let list = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    // The process may have ended since the list of its parent.
    assert!(list.is_ok() || !alive(pid), "{list:?}");
    let list = list.unwrap_or_default();
    Vec::from_iter(list.split_whitespace().map(|it| it.parse().unwrap()))
}

/// Waits for a pid that a process writes to a file.
pub(crate) async fn pid_in(file: &Path) -> i32 {
    eventually(&format!("a pid in {}", file.display()), || {
        std::fs::read_to_string(file)
            .ok()?
            .strip_suffix('\n')?
            .trim()
            .parse()
            .ok()
    })
    .await
}

/// Returns the command of an executor that inherits only these variables. No pool passes on a whole environment.
pub(crate) fn executor(inherited: &[&str]) -> std::process::Command {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_meson-executor"));
    let variables = inherited
        .iter()
        .filter_map(|name| Some((name, std::env::var_os(name)?)));
    command.env_clear().envs(variables);
    command
}
