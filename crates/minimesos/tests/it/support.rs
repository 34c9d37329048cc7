//! A master, agent processes, and a scheduler that stores all events.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use meson_launcher::Process;
use meson_mesos::recordio::Decoder;
use meson_mesos::types::Data;
use serde_json::{Value, json};
use tokio::time::Instant;

/// The time limit for everything that a test waits for.
pub(crate) const DEADLINE: Duration = Duration::from_secs(300);

pub(crate) fn http() -> reqwest::Client {
    meson_http::client_builder().no_proxy().build().unwrap()
}

/// Waits until `look` returns a value.
pub(crate) async fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        if let Some(seen) = look() {
            return seen;
        }
        assert!(Instant::now() < deadline, "timeout: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Starts a master in this process, with short intervals between allocations.
pub(crate) async fn master() -> minimesos::master::MasterHandle {
    master_on(0).await
}

/// Like `master`, on this port.
pub(crate) async fn master_on(port: u16) -> minimesos::master::MasterHandle {
    let mut options = master_options();
    options.port = port;
    minimesos::master::start(options).await.unwrap()
}

#[expect(
    clippy::disallowed_methods,
    reason = "the master gets the time from its caller"
)]
pub(crate) fn master_options() -> minimesos::master::MasterOptions {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let mut options = minimesos::master::MasterOptions::new(now.unwrap());
    options.allocation_interval = Duration::from_millis(50);
    options
}

/// An agent process.
pub(crate) struct Agent {
    pub(crate) work_dir: PathBuf,
    arguments: Vec<String>,
    process: Option<Process>,
}

impl Agent {
    pub(crate) fn start(master: &str, work_dir: &Path, more: &[&str]) -> Self {
        let mut arguments: Vec<String> = ["agent", "--master", master, "--work-dir"]
            .map(str::to_owned)
            .to_vec();
        arguments.push(work_dir.display().to_string());
        arguments.extend(more.iter().map(|&text| text.to_owned()));
        let mut agent = Self {
            work_dir: work_dir.to_owned(),
            arguments,
            process: None,
        };
        agent.restart();
        agent
    }

    pub(crate) fn restart(&mut self) {
        self.kill();
        let mut agent = Command::new(env!("CARGO_BIN_EXE_minimesos"));
        agent.env("RUST_LOG", "minimesos=debug");
        let log = self.work_dir.with_extension("log");
        self.process = Some(Process::spawn(agent.args(&self.arguments), &log).unwrap());
    }

    /// Kills the agent like a crash.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn signal(&self, signal: nix::sys::signal::Signal) {
        self.process.as_ref().unwrap().signal(signal).unwrap();
    }

    /// Waits for the end of the process.
    pub(crate) async fn ended(&mut self) -> std::process::ExitStatus {
        let process = self.process.as_mut().unwrap();
        until("the agent's end", || process.status()).await
    }

    /// Returns the sandbox of an executor that was started once.
    pub(crate) fn sandbox(&self, executor: &str) -> PathBuf {
        fn find(folder: &Path, executor: &str) -> Option<PathBuf> {
            for entry in std::fs::read_dir(folder).ok()?.flatten() {
                let path = entry.path();
                if path.ends_with(format!("executors/{executor}")) {
                    return Some(path.join("runs/latest"));
                }
                if entry.file_type().ok()?.is_dir()
                    && let Some(found) = find(&path, executor)
                {
                    return Some(found);
                }
            }
            None
        }
        find(&self.work_dir.join("agents"), executor).unwrap()
    }

    /// Returns the live processes of all containers. They have the work directory of this agent in
    /// their environment.
    pub(crate) fn processes(&self) -> Vec<u32> {
        let needle = format!("MESOS_DIRECTORY={}", self.work_dir.display());
        let mut found: Vec<u32> = meson_procfs::snapshot()
            .iter()
            .map(|stat| stat.pid.cast_unsigned())
            .filter(|pid| {
                std::fs::read(format!("/proc/{pid}/environ")).is_ok_and(|environ| {
                    environ
                        .windows(needle.len())
                        .any(|window| window == needle.as_bytes())
                })
            })
            .collect();
        found.sort_unstable();
        found
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.kill();
        // Its executors would wait for a new agent.
        for pid in self.processes() {
            let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).unwrap());
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
        }
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.work_dir.with_extension("log"));
            eprintln!("--- the agent's log\n{}", log.unwrap_or_default());
        }
    }
}

/// A scheduler that uses JSON directly. It acknowledges all updates.
pub(crate) struct Scheduler {
    http: reqwest::Client,
    url: String,
    stream_id: String,
    pub(crate) framework_id: String,
    events: Arc<Mutex<Vec<Value>>>,
    reading: tokio::task::JoinHandle<()>,
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        self.reading.abort();
    }
}

impl Scheduler {
    /// Subscribes with additional fields in FrameworkInfo.
    pub(crate) async fn subscribe_as(master: &str, more: Value) -> Self {
        let http = http();
        let url = format!("{master}/api/v1/scheduler");
        let mut info = json!({
            "user": "root", "name": "test", "roles": ["*"], "failover_timeout": 60.0,
            "checkpoint": true, "capabilities": [{"type": "MULTI_ROLE"}],
        });
        for (name, value) in more.as_object().unwrap() {
            info[name] = value.clone();
        }
        let mut call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
        if let Some(id) = info.get("id") {
            call["framework_id"] = id.clone();
        }
        let answer = http.post(&url).json(&call).send().await.unwrap();
        assert_eq!(answer.status(), 200);
        let stream_id = answer.headers()["Mesos-Stream-Id"]
            .to_str()
            .unwrap()
            .to_owned();
        let events: Arc<Mutex<Vec<Value>>> = Arc::default();
        let heard = Arc::clone(&events);
        let (client, to, stream) = (http.clone(), url.clone(), stream_id.clone());
        let reading = tokio::spawn(async move {
            let mut body = answer.bytes_stream();
            let mut decoder = Decoder::default();
            let mut framework = Value::Null;
            while let Some(Ok(bytes)) = body.next().await {
                decoder.push(&bytes);
                while let Some(record) = decoder.next_record().unwrap() {
                    let event: Value = serde_json::from_slice(&record).unwrap();
                    if event["type"] == "SUBSCRIBED" {
                        framework = event["subscribed"]["framework_id"].clone();
                    }
                    let status = &event["update"]["status"];
                    if status.get("uuid").is_some() {
                        let call = json!({
                            "type": "ACKNOWLEDGE", "framework_id": framework,
                            "acknowledge": {
                                "agent_id": status["agent_id"], "task_id": status["task_id"],
                                "uuid": status["uuid"],
                            },
                        });
                        heard.lock().unwrap().push(event.clone());
                        post(&client, &to, &stream, &call).await;
                        continue;
                    }
                    heard.lock().unwrap().push(event);
                }
            }
        });
        let mut scheduler = Self {
            http,
            url,
            stream_id,
            framework_id: String::new(),
            events,
            reading,
        };
        let subscribed = scheduler
            .event("SUBSCRIBED", |event| event["type"] == "SUBSCRIBED")
            .await;
        let id = subscribed["subscribed"]["framework_id"]["value"].as_str();
        scheduler.framework_id = id.unwrap().to_owned();
        scheduler
    }

    pub(crate) async fn call(&self, mut call: Value) {
        call["framework_id"] = json!({"value": self.framework_id});
        post(&self.http, &self.url, &self.stream_id, &call).await;
    }

    /// Returns all events so far.
    pub(crate) fn events(&self) -> Vec<Value> {
        self.events.lock().unwrap().clone()
    }

    /// Waits for a matching event.
    pub(crate) async fn event(&self, what: &str, fits: impl Fn(&Value) -> bool) -> Value {
        let look = || self.events().into_iter().find(&fits);
        let deadline = Instant::now() + DEADLINE;
        while look().is_none() {
            let events = self.events();
            assert!(
                Instant::now() < deadline,
                "no event: {what}; received: {events:#?}"
            );
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        look().unwrap()
    }

    /// Waits until a task is in a state.
    pub(crate) async fn status(&self, task: &str, state: &str) -> Value {
        let event = self
            .event(&format!("{task} {state}"), |event| {
                let status = &event["update"]["status"];
                status["task_id"]["value"] == task && status["state"] == state
            })
            .await;
        event["update"]["status"].clone()
    }

    /// Returns the states of a task in order, without repetitions.
    pub(crate) fn states(&self, task: &str) -> Vec<String> {
        let mut states: Vec<String> = self
            .events()
            .iter()
            .map(|event| &event["update"]["status"])
            .filter(|status| status["task_id"]["value"] == task)
            .map(|status| status["state"].as_str().unwrap().to_owned())
            .collect();
        states.dedup();
        states
    }

    /// Launches tasks on one agent, with the next offer.
    pub(crate) async fn launch(&self, tasks: &[Value]) {
        let offer = self
            .event("an offer", |event| {
                event["type"] == "OFFERS" && !self.is_spent(event)
            })
            .await["offers"]["offers"][0]
            .clone();
        // This is not an event of Mesos. It marks the offer as used.
        self.events
            .lock()
            .unwrap()
            .push(json!({"type": "ACCEPTED", "id": offer["id"]}));
        let tasks: Vec<Value> = tasks
            .iter()
            .map(|task| {
                let mut task = task.clone();
                task["agent_id"] = offer["agent_id"].clone();
                if task.get("resources").is_none() {
                    task["resources"] = resources(0.1, 16.0);
                }
                if task.get("executor").is_some() {
                    task["executor"]["framework_id"] = json!({"value": self.framework_id});
                }
                task
            })
            .collect();
        self.call(json!({
            "type": "ACCEPT",
            "accept": {
                "offer_ids": [offer["id"]],
                "operations": [{"type": "LAUNCH", "launch": {"task_infos": tasks}}],
                "filters": {"refuse_seconds": 0},
            },
        }))
        .await;
    }

    fn is_spent(&self, offers: &Value) -> bool {
        let id = &offers["offers"]["offers"][0]["id"];
        self.events().iter().any(|event| {
            (event["type"] == "ACCEPTED" && event["id"] == *id)
                || (event["type"] == "RESCIND" && event["rescind"]["offer_id"] == *id)
        })
    }

    pub(crate) async fn kill(&self, task: &str, more: Value) {
        let mut kill = json!({"task_id": {"value": task}});
        for (name, value) in more.as_object().unwrap() {
            kill[name] = value.clone();
        }
        self.call(json!({"type": "KILL", "kill": kill})).await;
    }
}

async fn post(http: &reqwest::Client, url: &str, stream_id: &str, call: &Value) {
    let answer = http
        .post(url)
        .header("Mesos-Stream-Id", stream_id)
        .json(call)
        .send()
        .await
        .unwrap();
    let status = answer.status();
    assert!(
        status.is_success(),
        "{call}: {status} {}",
        answer.text().await.unwrap()
    );
}

pub(crate) fn resources(cpus: f64, mem: f64) -> Value {
    json!([
        {"name": "cpus", "type": "SCALAR", "scalar": {"value": cpus}},
        {"name": "mem", "type": "SCALAR", "scalar": {"value": mem}},
    ])
}

/// Returns a task whose executor runs a shell script in its sandbox before it subscribes.
pub(crate) fn scripted(task: &str, script: &str, mode: &str) -> Value {
    let mut value = custom(task, task, mode);
    let command = value["executor"]["command"]["value"].as_str().unwrap();
    value["executor"]["command"]["value"] = json!(format!("{script}\n{command}"));
    value
}

/// Returns a task for the executor in `executor.py`.
pub(crate) fn custom(task: &str, executor: &str, mode: &str) -> Value {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/executor.py");
    json!({
        "name": task, "task_id": {"value": task},
        "data": Data::from(mode).to_base64(),
        "executor": {
            "type": "CUSTOM", "executor_id": {"value": executor}, "name": "custom",
            "command": {"shell": true, "value": format!("exec python3 {script}")},
            "resources": resources(0.1, 16.0),
        },
    })
}

pub(crate) async fn master_state(url: &str) -> Value {
    let response = http().get(format!("{url}/state")).send().await;
    response.unwrap().json().await.unwrap()
}
