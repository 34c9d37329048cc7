//! The logs of the attempts in a window. The test is the broker, so a busy machine gets a window too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use meson_core::ids::TaskId;
use meson_core::units::Duration;
use meson_protocol::logs::WholeLogs;
use meson_protocol::task::{TaskPayload, TaskResult, WorkerTerms};
use meson_protocol::worker::{WindowAnswer, WorkerAnswer, WorkerRequest};

use crate::agent::Agent;
use crate::http::{Request, Response, Server};
use crate::support::{eventually, shell};

#[derive(Default)]
struct Cluster {
    url: String,
    tickets: u64,
    refuses_batches: bool,
    /// The stdout of each task, and whether it has come in a batch.
    logs: BTreeMap<TaskId, (String, bool)>,
    /// The stdout that each success had at its first report, and its `late_log`.
    reported: BTreeMap<TaskId, (Option<String>, Option<u64>)>,
}

impl Cluster {
    fn attempt(&self, number: u64) -> TaskPayload {
        let mut payload = shell(&format!("r-1.each.{number}.1"), "echo $MESON_TASK");
        payload.coordinators = vec![self.url.clone()];
        payload.worker = Some(WorkerTerms {
            pool: "default".to_owned(),
            life: Duration::from_secs(3_600),
            allows_window: true,
            allows_whole_logs: true,
        });
        payload
    }

    fn answer(&mut self, request: &Request) -> Response {
        let parts = Vec::from_iter(request.path.split(['/', '?']).skip(3));
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        match parts[..] {
            [_, "worker"] => {
                let answer = self.work(WorkerRequest::decode(&request.body).unwrap());
                return Response::Full(200, WorkerAnswer::Window(answer).encode().unwrap());
            }
            [_, "logs"] if self.refuses_batches => return Response::Full(503, Vec::new()),
            [_, "logs"] => {
                let WholeLogs(logs) = WholeLogs::decode(&request.body).unwrap();
                let logs = logs
                    .into_iter()
                    .map(|it| (it.task, (text(&it.streams["stdout"]), true)));
                self.logs.extend(logs);
            }
            [task, "logs", "stdout", _] => {
                self.logs
                    .insert(task.parse().unwrap(), (text(&request.body), false));
            }
            _ => {}
        }
        Response::Full(204, Vec::new())
    }

    /// Commits all successes, and adds two attempts if none waits.
    fn work(&mut self, request: WorkerRequest) -> WindowAnswer {
        let Some(report) = request.window else {
            return WindowAnswer::default();
        };
        for success in &report.successes {
            let log = self.logs.get(&success.task).map(|it| it.0.clone());
            let late_log = TaskResult::decode(&success.result).unwrap().late_log;
            self.reported
                .entry(success.task.clone())
                .or_insert((log, late_log));
        }
        let first = self.tickets + 1;
        if report.first_waiting.is_none() && !report.is_closed {
            self.tickets += 2;
        }
        let encoded = |ticket| (ticket, self.attempt(ticket).encode().unwrap().into());
        WindowAnswer {
            sequence: report.sequence,
            attempts: (first..=self.tickets).map(encoded).collect(),
            committed: report.successes.iter().map(|it| it.ticket).collect(),
            closes: false,
            is_empty: report.is_closed,
        }
    }
}

async fn start(refuses_batches: bool) -> (Arc<Mutex<Cluster>>, Server, Agent) {
    let cluster = Arc::new(Mutex::new(Cluster {
        refuses_batches,
        ..Cluster::default()
    }));
    let shared = Arc::clone(&cluster);
    let server = Server::start(0, Arc::new(move |it| shared.lock().unwrap().answer(&it))).await;
    cluster.lock().unwrap().url = server.url();
    let agent = Agent::start().await;
    agent.launch(&cluster.lock().unwrap().attempt(0));
    (cluster, server, agent)
}

#[tokio::test]
async fn batch_is_stored_before_its_results_are_reported() {
    let (cluster, _server, _agent) = start(false).await;
    let reported = eventually("ten results whose logs were in batches", || {
        let cluster = cluster.lock().unwrap();
        let is_batched = |task: &&TaskId| cluster.logs.get(*task).is_some_and(|it| it.1);
        (cluster.reported.keys().filter(is_batched).count() >= 10).then(|| cluster.reported.clone())
    });
    for (task, found) in reported.await {
        assert_eq!(found, (Some(format!("{task}\n")), None));
    }
}

#[tokio::test]
async fn result_names_its_late_log_and_the_batch_follows() {
    let (cluster, _server, _agent) = start(true).await;
    let late = eventually("a result without its log", || {
        let cluster = cluster.lock().unwrap();
        let late = cluster.reported.iter().find(|it| it.1.0.is_none());
        late.map(|(task, it)| (task.clone(), it.1))
    });
    let (task, bytes) = late.await;
    let expected = format!("{task}\n");
    assert_eq!(bytes, Some(expected.len() as u64));
    cluster.lock().unwrap().refuses_batches = false;
    let log = eventually("the log", || {
        cluster.lock().unwrap().logs.get(&task).cloned()
    });
    assert_eq!(log.await, (expected, true));
}
