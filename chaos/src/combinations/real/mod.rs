//! A cluster of real processes for the referee. It uses only `mesonctl` and the HTTP API, so it can be of an earlier release.

mod puppets;
mod site;

use std::cell::{Cell, RefCell};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use meson_protocol::api::ErrorBody;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::timeout;

use self::puppets::Puppets;
use self::site::{Site, output};
use super::cluster::{Cluster, Order, Puppet, Refusal, Request, RunRequest};
use super::dynamic::source::SCRIPT;
use super::source::{Files, LIMIT, MAIN};

pub struct RealCluster {
    /// `None` during a restore.
    site: RefCell<Option<Site>>,
    node: Cell<u32>,
    puppets: Puppets,
    http: reqwest::Client,
    programs: PathBuf,
    patience: Duration,
    home: TempDir,
}

impl RealCluster {
    /// Starts the programs in this folder. Needs a `LocalSet`.
    ///
    /// # Errors
    /// A program does not start.
    pub async fn start(programs: &Path, patience: Duration) -> Result<Self> {
        let home = TempDir::with_prefix("meson-games-")?;
        let secret = home.path().join("secret");
        fs::write(&secret, hex::encode(rand::random::<[u8; 32]>()))?;
        fs::set_permissions(secret, fs::Permissions::from_mode(0o600))?;
        Ok(Self {
            site: Some(Site::start(programs, home.path(), 1, None).await?).into(),
            node: 1.into(),
            puppets: Puppets::listen(&home.path().join("puppet.sh")).await?,
            http: meson_launcher::http::plain().build()?,
            programs: programs.to_owned(),
            patience,
            home,
        })
    }

    /// Keeps the data and the logs, and returns their folder.
    pub fn keep(&mut self) -> &Path {
        self.home.disable_cleanup(true);
        self.home.path()
    }

    /// # Errors
    /// A process has outlasted its game.
    pub async fn check_nothing_runs(&self) -> Result<()> {
        timeout(self.patience, self.puppets.ended())
            .await
            .ok()
            .context("extra process: it outlasts its run")
    }

    fn url(&self) -> String {
        self.site
            .borrow()
            .as_ref()
            .map(|it| it.url.clone())
            .unwrap_or_default()
    }

    pub(super) async fn mesonctl(&self, files: &Files, line: &str) -> Result<String> {
        let folder = self.home.path().join("files");
        fs::create_dir_all(&folder)?;
        for (name, text) in files {
            fs::write(folder.join(name), text)?;
        }
        let mut command = Command::new(self.programs.join("mesonctl"));
        output(
            command
                .args(line.split(' '))
                .env("MESON_URL", self.url())
                .current_dir(folder),
        )
        .await
    }

    /// Returns an empty text if there is nothing to read.
    async fn call(&self, method: Method, path: &str, body: Value) -> Result<String> {
        let request = self
            .http
            .request(method.clone(), format!("{}/v1/{path}", self.url()));
        let response = if body.is_null() {
            request
        } else {
            request.json(&body)
        }
        .send()
        .await?;
        let (status, text) = (response.status(), response.text().await?);
        if method == Method::GET && status == StatusCode::NOT_FOUND {
            return Ok(String::new());
        }
        if !status.is_success() {
            let body = serde_json::from_str::<ErrorBody>(&text);
            bail!(Refusal {
                code: body.map(|it| it.error.code).unwrap_or_default(),
                text: format!("{method} {path} gives {text}"),
            });
        }
        Ok(text)
    }

    async fn restore(&self, backup: &Path) -> Result<String> {
        self.site.take();
        self.node.update(|it| it + 1);
        let site = Site::start(
            &self.programs,
            self.home.path(),
            self.node.get(),
            Some(backup),
        )
        .await?;
        self.site.replace(Some(site));
        Ok(String::new())
    }
}

/// Returns the method, the path below the run, and the body.
pub fn route(request: RunRequest) -> (Method, String, Value) {
    let get = |path: &str| (Method::GET, path.to_owned(), Value::Null);
    let post = |path: &str, body| (Method::POST, path.to_owned(), body);
    match request {
        RunRequest::Read => get(""),
        RunRequest::Events(after) => get(&format!("/events?after={after}&limit=1000")),
        RunRequest::Cost => get("/cost"),
        RunRequest::Pause => post("/pause", json!({})),
        RunRequest::Resume => post("/resume", json!({})),
        RunRequest::Cancel { force: false } => post("/cancel", json!({})),
        RunRequest::Cancel { force } => post("/cancel", json!({ "force": force })),
        RunRequest::Retry { from, condition } => {
            post("/retry", json!({ "from": from, "where": condition }))
        }
        RunRequest::Skip(key) => post(
            &format!("/steps/{}/skip", key.step()),
            json!({ "iteration": key.iteration() }),
        ),
        RunRequest::Decide { step, approves } => {
            let verdict = if approves { "approve" } else { "reject" };
            post(
                &format!("/steps/{}/decision", step.step()),
                json!({ "verdict": verdict, "iteration": step.iteration() }),
            )
        }
        RunRequest::Delete => (Method::DELETE, String::new(), Value::Null),
    }
}

impl Cluster for RealCluster {
    const HAS_FAULTS: bool = false;

    fn patience(&self) -> Duration {
        self.patience
    }

    fn script(&self) -> String {
        self.home.path().join("puppet.sh").display().to_string()
    }

    async fn request(&self, request: Request) -> Result<Value> {
        let backup = self.home.path().join("backup");
        let get = async |path: String| self.call(Method::GET, &path, Value::Null).await;
        let mesonctl = async |line: String| self.mesonctl(&Files::new(), &line).await;
        let text = match request {
            Request::Submit(files, key, force) => {
                let main = if files.contains_key(SCRIPT) {
                    SCRIPT
                } else {
                    MAIN
                };
                let line = format!(
                    "run {main} --key {key}{}",
                    if force { " --force" } else { "" }
                );
                return Ok(json!({ "id": self.mesonctl(&files, &line).await? }));
            }
            Request::Log(task) => {
                return Ok(get(format!("tasks/{task}/logs/stdout")).await?.into());
            }
            Request::Deploy(files) => self.mesonctl(&files, &format!("deploy {MAIN}")).await,
            Request::Run(run, request) => {
                let (method, path, body) = route(request);
                self.call(method, &format!("runs/{run}{path}"), body).await
            }
            Request::Runs(workflow) => get(format!("runs?workflow={workflow}")).await,
            Request::Signal(name) => {
                self.call(Method::POST, &format!("signals/{name}"), json!({}))
                    .await
            }
            Request::SetLimit => {
                self.call(
                    Method::PUT,
                    &format!("limits/{LIMIT}"),
                    json!({ "slots": 50 }),
                )
                .await
            }
            Request::Champion(name) => get(format!("artifacts/{name}/@best/content")).await,
            Request::SetAlias(name) => mesonctl(format!("alias set {name}@best only")).await,
            Request::AliasBack(name) => mesonctl(format!("alias back {name}@best")).await,
            Request::HideAlias(name) => {
                mesonctl(format!("artifacts put {name} @best {MAIN}")).await
            }
            Request::Backup => {
                let _ = fs::remove_dir_all(&backup);
                mesonctl("backup ../backup".to_owned()).await
            }
            Request::Restore => self.restore(&backup).await,
        };
        Ok(text?.parse().unwrap_or_default())
    }

    fn started(&self) -> Vec<Puppet> {
        self.puppets.started()
    }

    async fn order(&self, puppet: &Puppet, order: Order) -> bool {
        self.puppets.order(puppet, order).await.unwrap_or_default()
    }
}
