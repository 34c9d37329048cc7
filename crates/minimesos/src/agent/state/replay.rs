//! Replays recorded executors of a Mesos agent. The same calls are made, and the master sends the
//! messages that caused the recorded events. The agent must return the same responses and send the
//! same events in the same order.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use meson_mesos::executor::Event;
use meson_mesos::types::TaskInfo;
use serde_json::Value as Json;

use super::records::{ProcessId, RunRecord, TaskRecord};
use super::tests::{from_master, ids};
use super::*;
use crate::agent::http;

/// The known differences: for each recording, the reason and the lines.
fn exceptions() -> BTreeMap<String, BTreeMap<String, Vec<u64>>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/agent/state/replay.json");
    serde_json::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../mesos/tests/transcripts")
}

fn recordings() -> Vec<String> {
    let names = fs::read_dir(folder()).unwrap();
    let names = names.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned());
    let mut names: Vec<String> = names
        .filter_map(|name| name.strip_suffix(".jsonl").map(str::to_owned))
        .filter(|name| name.contains(".executor"))
        .collect();
    names.sort();
    names
}

/// An agent with one recorded executor.
struct Replay {
    lines: Vec<Json>,
    state: AgentState,
    start: Moment,
    now: Moment,
    framework: FrameworkInfo,
    executor_id: ExecutorId,
    stream: Option<RequestId>,
    requests: u64,
    container: Option<ContainerId>,
    /// The saved records, for a restart of the agent.
    framework_record: Option<FrameworkRecord>,
    runs: BTreeMap<ContainerId, RunRecord>,
    tasks: BTreeMap<TaskId, TaskRecord>,
    /// Sent events that are not compared yet.
    sent: VecDeque<Event>,
    answers: BTreeMap<RequestId, Answer>,
    deviations: BTreeMap<u64, String>,
}

impl Replay {
    fn new(name: &str) -> Self {
        let text = fs::read_to_string(folder().join(format!("{name}.jsonl"))).unwrap();
        let lines: Vec<Json> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let subscribed = lines
            .iter()
            .map(|line| &line["record"]["subscribed"])
            .find(|body| body.is_object())
            .unwrap();
        let mut framework: FrameworkInfo =
            serde_json::from_value(subscribed["framework_info"].clone()).unwrap();
        framework.id.get_or_insert_with(|| FrameworkId::new("f"));
        let info = serde_json::from_value(subscribed["agent_info"].clone()).unwrap();
        let executor = &subscribed["executor_info"]["executor_id"];
        let start = Moment(Duration::from_secs(1_000_000));
        let (state, _) = AgentState::recover(settings(), info, Vec::new(), ids(1), start);
        let mut replay = Self {
            state,
            start,
            now: start,
            framework,
            executor_id: serde_json::from_value(executor.clone()).unwrap(),
            stream: None,
            requests: 0,
            container: None,
            framework_record: None,
            runs: BTreeMap::new(),
            tasks: BTreeMap::new(),
            sent: VecDeque::new(),
            answers: BTreeMap::new(),
            deviations: BTreeMap::new(),
            lines,
        };
        replay.registered();
        replay
    }

    fn registered(&mut self) {
        let id = self.state.info().id.clone().unwrap();
        self.input(Input::Registered(id));
    }

    fn differs(&mut self, line: &Json, what: impl Into<String>) {
        self.deviations
            .insert(line["n"].as_u64().unwrap(), what.into());
    }

    fn input(&mut self, input: Input) {
        let out = self.state.handle(input, self.now);
        self.execute(out);
    }

    fn execute(&mut self, out: Vec<Output>) {
        for output in out {
            match output {
                Output::Event(stream, event) if Some(stream) == self.stream => {
                    self.sent.push_back(*event);
                }
                Output::Answer(request, answer) => {
                    self.answers.insert(request, answer);
                }
                Output::Start { run, .. } => self.container = Some(run.container_id),
                Output::SaveFramework(record) => {
                    self.framework_record = Some((*record).clone());
                }
                Output::SaveRun(run) => {
                    self.runs.insert(run.container_id.clone(), run);
                }
                Output::SaveTask(task) => {
                    self.tasks.insert(task.task_id.clone(), task);
                }
                Output::RemoveTask(_, task_id) => {
                    self.tasks.remove(&task_id);
                }
                _ => {}
            }
        }
    }

    fn advance(&mut self, rel: f64) {
        let goal = self.start + Duration::from_secs_f64(rel);
        while let Some(next) = self.state.next_deadline().filter(|next| *next <= goal) {
            self.now = self.now.max(next);
            self.input(Input::Tick);
        }
        self.now = self.now.max(goal);
    }

    /// Restarts the agent in time for its executor.
    fn restart(&mut self) {
        let recovered = Recovered {
            framework: self.framework_record.clone().unwrap(),
            runs: self.runs.values().map(|run| (run.clone(), true)).collect(),
            tasks: self.tasks.values().cloned().collect(),
        };
        let info = self.state.info().clone();
        let seed = u128::from(self.requests) + 2;
        let (state, out) =
            AgentState::recover(settings(), info, vec![recovered], ids(seed << 64), self.now);
        self.state = state;
        self.execute(out);
    }

    fn play(mut self) -> BTreeMap<u64, String> {
        // The executor is started for the first recorded task.
        let first = self
            .lines
            .iter()
            .position(|line| line["record"]["type"] == "LAUNCH");
        self.launch(first.unwrap());
        let container_id = self.container.clone().unwrap();
        self.input(Input::Started {
            container_id,
            process: ProcessId {
                pid: 4711,
                start_ticks: 1,
            },
        });
        for index in 0..self.lines.len() {
            let line = self.lines[index].clone();
            if line["kind"] == "stream_end" || line["kind"] == "env" {
                self.stream = None;
            }
            // A new stream means that the agent has restarted.
            let subscribes = line["body"]["type"] == "SUBSCRIBE";
            if subscribes && self.requests > 0 && line["conn"] == "exec-stream" {
                self.now = self
                    .now
                    .max(self.start + Duration::from_secs_f64(line["rel"].as_f64().unwrap()));
                self.restart();
            }
            self.advance(line["rel"].as_f64().unwrap());
            match line["kind"].as_str().unwrap() {
                "request" => self.request(index, &line),
                "record" => self.record(index, &line, first),
                _ => {}
            }
        }
        if !self.sent.is_empty() {
            let sent: Vec<&str> = self.sent.iter().map(|event| event.type_name()).collect();
            let last = self.lines.last().unwrap().clone();
            let what = format!("sent in addition: {sent:?}");
            self.differs(&last, what);
        }
        self.deviations
    }

    fn launch(&mut self, index: usize) {
        let task: TaskInfo =
            serde_json::from_value(self.lines[index]["record"]["launch"]["task"].clone()).unwrap();
        let framework = self.framework.clone();
        self.input(from_master(ToAgent::RunTask {
            framework,
            task: Box::new(task),
        }));
    }

    fn request(&mut self, index: usize, line: &Json) {
        let conn = &line["conn"];
        let earlier = self.lines[..index]
            .iter()
            .filter(|line| line["conn"] == *conn);
        let open = earlier.fold(0_usize, |open, line| match line["kind"].as_str() {
            Some("request") => open + 1,
            Some("response" | "error") => open.saturating_sub(1),
            _ => open,
        });
        let Some(answer) = self.lines[index + 1..]
            .iter()
            .filter(|line| line["kind"] == "response" && line["conn"] == *conn)
            .nth(open)
            .cloned()
        else {
            return;
        };
        let status = u16::try_from(answer["status"].as_u64().unwrap()).unwrap();
        let recorded_text = answer["body_raw"].as_str().unwrap_or_default().to_owned();
        if status == 415 {
            return self.differs(&answer, "checked before the call is decoded");
        }
        let body = match line["body_raw"].as_str() {
            Some(raw) => raw.to_owned(),
            None => line["body"].to_string(),
        };
        let (ours, our_text) = match http::parse(body.as_bytes()) {
            Err(why) => (400, why),
            Ok((framework_id, executor_id, call)) => {
                self.requests += 1;
                let request = RequestId(self.requests);
                if call.type_name() == "SUBSCRIBE" {
                    self.stream = Some(request);
                }
                self.input(Input::Call {
                    request,
                    framework_id,
                    executor_id,
                    call: Box::new(call),
                });
                match self.answers.remove(&request) {
                    Some(Answer::Streaming) => (200, String::new()),
                    Some(Answer::Accepted) => (202, String::new()),
                    Some(Answer::Refused(why)) => (400, why.to_owned()),
                    Some(Answer::Forbidden(why)) => (403, why.to_owned()),
                    None => (0, "no response".to_owned()),
                }
            }
        };
        if (ours, &our_text) != (status, &recorded_text) {
            self.differs(
                &answer,
                format!("{ours} {our_text}, not {status} {recorded_text}"),
            );
        }
    }

    fn record(&mut self, index: usize, line: &Json, first: Option<usize>) {
        let recorded: Event = serde_json::from_value(line["record"].clone()).unwrap();
        let framework_id = self.framework.id.clone().unwrap();
        let executor_id = self.executor_id.clone();
        // Send the message of the master that caused this event.
        match &recorded {
            Event::Launch(_) if Some(index) != first => self.launch(index),
            Event::Acknowledged(acknowledged) if self.sent.is_empty() => {
                self.input(from_master(ToAgent::AcknowledgeUpdate {
                    framework_id,
                    task_id: acknowledged.task_id.clone(),
                    uuid: acknowledged.uuid.clone(),
                }));
            }
            Event::Kill(kill) => self.input(from_master(ToAgent::KillTask {
                framework_id,
                task_id: kill.task_id.clone(),
                kill_policy: kill.kill_policy,
            })),
            Event::Message(message) => self.input(from_master(ToAgent::FrameworkMessage {
                framework_id,
                executor_id,
                data: message.data.clone(),
            })),
            Event::Shutdown => self.input(from_master(ToAgent::ShutdownExecutor {
                framework_id,
                executor_id,
            })),
            _ => {}
        }
        let Some(sent) = self.sent.pop_front() else {
            return self.differs(line, format!("not sent: {}", recorded.type_name()));
        };
        let same = match (&sent, &recorded) {
            // The container id is random.
            (Event::Subscribed(ours), Event::Subscribed(theirs)) => {
                ours.executor_info == theirs.executor_info
                    && ours.framework_info == theirs.framework_info
                    && ours.container_id.is_some()
            }
            (ours, theirs) => ours == theirs,
        };
        if !same {
            self.differs(line, format!("{sent:?}, not {recorded:?}"));
        }
    }
}

fn settings() -> Settings {
    Settings {
        work_dir: PathBuf::from("/w"),
        timeouts: Timeouts {
            // The time until the restarted agent is back does not count.
            executor_reregistration: Duration::from_secs(3600),
            ..Timeouts::default()
        },
        limit_memory: false,
    }
}

#[test]
fn executors_get_the_recorded_events_and_responses() {
    let names = recordings();
    assert!(names.len() >= 10, "{names:?}");
    let mut found = Vec::new();
    for name in &names {
        for (line, what) in Replay::new(name).play() {
            found.push((name.clone(), line, what));
        }
    }
    let listed: Vec<(String, u64, String)> = exceptions()
        .into_iter()
        .flat_map(|(name, reasons)| {
            reasons.into_iter().flat_map(move |(why, lines)| {
                let name = name.clone();
                lines
                    .into_iter()
                    .map(move |line| (name.clone(), line, why.clone()))
            })
        })
        .collect();
    let is_listed = |name: &str, line: u64| {
        listed
            .iter()
            .any(|(recording, at, _)| recording == name && *at == line)
    };
    let unexpected: Vec<_> = found
        .iter()
        .filter(|(name, line, _)| !is_listed(name, *line))
        .collect();
    assert!(unexpected.is_empty(), "{unexpected:#?}");
    for (name, line, why) in &listed {
        let differs = found.iter().any(|(at, n, _)| at == name && n == line);
        assert!(
            differs,
            "{name} line {line} has no difference: remove it from replay.json ({why})"
        );
    }
}
