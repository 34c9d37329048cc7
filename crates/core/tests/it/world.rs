//! A run with everything that a test knows about it. Invariants are checked after each transition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meson_core::definition::{Definition, Graph, Join, NodeKind};
use meson_core::expression::EvalError;
use meson_core::ids::{Attempt, Instance, IterPath, NodeId};
use meson_core::params::bind;
use meson_core::run::backlog::{BacklogLimits, Backlogs};
use meson_core::run::record::{GroupProgress, GroupRecord, GroupState, StepRecord};
use meson_core::run::{
    Effect, Failure, FailureClass, Family, Input, LaunchKind, LaunchSpec, MemoryRecords, Outcome,
    Plan, Record, RecordKey, Records, RecordsMut, Rejected, RunEvent, RunHeader, RunState,
    RunStatus, Scan, apply, create, decide_at_pace, effects, launch_spec, recover,
};
use meson_core::sizing::Usage;
use meson_core::units::Timestamp;
use serde_json::{Value, json};

use crate::input;

pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) records: MemoryRecords,
    pub(crate) log: Vec<RunEvent>,
    pub(crate) now: Timestamp,
    pub(crate) ended: bool,
    /// Effects that were not executed yet.
    pub(crate) pending: Vec<Effect>,
    /// All attempts that were ever started.
    pub(crate) started: BTreeSet<(Instance, Attempt)>,
    pub(crate) backlogs: Backlogs,
    limits: (BacklogLimits, usize),
    first: MemoryRecords,
}

pub(crate) fn outputs(value: Value) -> BTreeMap<String, Value> {
    BTreeMap::from([("out".to_owned(), value)])
}

/// Returns a command's text with the values of its variables. This only works for values outside of
/// quotes.
pub(crate) fn shell_text(spec: &LaunchSpec) -> String {
    let LaunchKind::Shell(text) = &spec.kind else {
        panic!("{spec:?}")
    };
    let text = text.as_text().unwrap().to_owned();
    spec.env.iter().fold(text, |text, (name, value)| {
        text.replace(&format!("\"${{{name}}}\""), value.as_text().unwrap())
    })
}

pub(crate) fn at(node: u32, path: &[u32]) -> Instance {
    Instance {
        node: NodeId(node),
        path: IterPath(path.into()),
    }
}

impl World {
    pub(crate) fn new(definition: Definition) -> Self {
        Self::with(definition, |_| {})
    }

    pub(crate) fn with(definition: Definition, change: impl FnOnce(&mut RunHeader)) -> Self {
        let plan = Plan::new(Arc::new(definition)).unwrap();
        let params = bind(plan.definition(), BTreeMap::new()).unwrap();
        let id = "w-1".parse().unwrap();
        let mut header = RunHeader::new(id, plan.definition(), "digest", params, Timestamp(1_000));
        change(&mut header);
        let first: MemoryRecords = create(header).into_iter().collect();
        let limits = BacklogLimits {
            ordinary: u64::MAX,
            ..BacklogLimits::default()
        };
        Self {
            plan,
            backlogs: Backlogs::new(limits, usize::MAX),
            limits: (limits, usize::MAX),
            records: first.clone(),
            log: Vec::new(),
            now: Timestamp(1_000),
            ended: false,
            pending: Vec::new(),
            started: BTreeSet::new(),
            first,
        }
    }

    /// Creates a run and starts it.
    pub(crate) fn begin(definition: Definition) -> Self {
        let mut world = Self::new(definition);
        world.feed(Input::Start);
        world
    }

    pub(crate) fn begin_with_backlogs(
        definition: Definition,
        limits: BacklogLimits,
        max_attempts: usize,
    ) -> Self {
        let mut world = Self::new(definition);
        world.limits = (limits, max_attempts);
        world.backlogs = Backlogs::new(limits, max_attempts);
        world.feed(Input::Start);
        world
    }

    pub(crate) fn try_feed(&mut self, input: Input) -> Result<Vec<RunEvent>, Rejected> {
        let pace = self.backlogs.pace();
        let events = decide_at_pace(&self.plan, &self.records, &input, self.now, pace)?;
        for event in &events {
            match event {
                RunEvent::AttemptStarted {
                    instance, attempt, ..
                } => {
                    let newest = self
                        .started
                        .iter()
                        .filter(|(i, _)| i == instance)
                        .map(|(_, a)| a.0)
                        .max();
                    assert_eq!(
                        attempt.0,
                        newest.unwrap_or(0) + 1,
                        "attempt numbers are consecutive: {instance:?}"
                    );
                    assert!(self.started.insert((instance.clone(), *attempt)));
                    let paused = self.status().paused;
                    assert_eq!(paused, None, "a paused run starts no attempt");
                }
                RunEvent::RunEnded { .. } => {
                    assert!(!self.ended, "a run ends once");
                    self.ended = true;
                }
                RunEvent::Retried { .. } => self.ended = false,
                _ => {}
            }
            apply(&mut self.records, event);
            if let RunEvent::AttemptStarted { instance, .. }
            | RunEvent::StepReady { instance, .. } = event
            {
                self.check_dependencies(instance);
            }
        }
        let (plan, records) = (&self.plan, &self.records);
        let all = effects(plan, records, &events);
        let due = self.backlogs.filter(plan, records, &events, all, self.now);
        self.pending.extend(due);
        self.log.extend(events.iter().cloned());
        Ok(events)
    }

    pub(crate) fn feed(&mut self, input: Input) -> Vec<RunEvent> {
        self.try_feed(input).unwrap()
    }

    pub(crate) fn status(&self) -> RunStatus {
        match self
            .records
            .get(&RecordKey::Status)
            .map(|record| record.into_owned())
        {
            Some(Record::Status(status)) => *status,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn state(&self) -> RunState {
        self.status().state
    }

    /// Returns the error of a run that has one.
    pub(crate) fn error(&self) -> String {
        self.status().error.unwrap()
    }

    pub(crate) fn launch_spec(
        &self,
        instance: &Instance,
        attempt: Attempt,
    ) -> Result<LaunchSpec, EvalError> {
        launch_spec(&self.plan, &self.records, instance, attempt)
    }

    pub(crate) fn step_record(&self, instance: &Instance) -> Option<StepRecord> {
        match self
            .records
            .get(&RecordKey::Instance(instance.clone()))?
            .into_owned()
        {
            Record::Step(step) => Some(step),
            _ => None,
        }
    }

    pub(crate) fn group_record(&self, instance: &Instance) -> Option<GroupRecord> {
        match self
            .records
            .get(&RecordKey::Instance(instance.clone()))?
            .into_owned()
        {
            Record::Group(group) => Some(group),
            _ => None,
        }
    }

    pub(crate) fn node(&self, step: &str) -> NodeId {
        self.plan.step_named(step).unwrap()
    }

    /// Returns the active attempts with the names of their steps and their iterations.
    pub(crate) fn live(&self) -> Vec<(String, String, Attempt)> {
        self.records
            .scan(&Scan::all(Family::Live), None, usize::MAX)
            .into_iter()
            .map(|(key, _)| {
                let instance = key.instance().unwrap().clone();
                let name = self.plan.step(instance.node).unwrap().name.clone();
                (
                    name,
                    instance.path.to_string(),
                    self.step_record(&instance).unwrap().attempt,
                )
            })
            .collect()
    }

    pub(crate) fn live_names(&self) -> Vec<String> {
        self.live()
            .into_iter()
            .map(|(name, path, _)| {
                if path.is_empty() {
                    name
                } else {
                    format!("{name}:{path}")
                }
            })
            .collect()
    }

    fn find(&self, place: &str) -> (Instance, Attempt) {
        let (name, path) = place.split_once(':').unwrap_or((place, ""));
        let instance = Instance {
            node: self.node(name),
            path: path.parse().unwrap(),
        };
        let attempt = self
            .step_record(&instance)
            .map_or(Attempt(0), |record| record.attempt);
        (instance, attempt)
    }

    pub(crate) fn instance(&self, place: &str) -> Instance {
        self.find(place).0
    }

    pub(crate) fn succeed(&mut self, place: &str) -> Vec<RunEvent> {
        self.succeed_with(place, json!(1))
    }

    pub(crate) fn succeed_with(&mut self, place: &str, out: Value) -> Vec<RunEvent> {
        let outputs = outputs(out);
        self.end(place, Outcome::Succeeded { outputs })
    }

    pub(crate) fn end(&mut self, place: &str, outcome: Outcome) -> Vec<RunEvent> {
        let (instance, attempt) = self.find(place);
        self.feed(input::ended(instance, attempt, outcome))
    }

    /// Ends an attempt with this peak memory.
    pub(crate) fn end_using(&mut self, place: &str, outcome: Outcome, mib: u64) -> Vec<RunEvent> {
        let (instance, attempt) = self.find(place);
        self.feed(Input::Ended {
            instance,
            attempt,
            outcome,
            usage: Some(Usage {
                peak_rss_bytes: mib << 20,
                cpu_ms: 900,
                wall_ms: 1_000,
                start_ms: None,
                gpu: None,
            }),
            reads: None,
        })
    }

    pub(crate) fn fail(&mut self, place: &str, class: FailureClass) -> Vec<RunEvent> {
        let failure = Failure::new(class, "exit code 1");
        self.end(place, Outcome::Failed(failure))
    }

    pub(crate) fn fail_with(&mut self, place: &str, message: &str) {
        let failure = Failure::new(FailureClass::Step, message);
        self.end(place, Outcome::Failed(failure));
    }

    pub(crate) fn run_on(&mut self, place: &str) {
        let (instance, attempt) = self.find(place);
        self.feed(input::running(instance, attempt));
    }

    pub(crate) fn fire(&mut self, place: &str) -> Vec<RunEvent> {
        let (instance, attempt) = self.find(place);
        self.now = self
            .step_record(&instance)
            .and_then(|record| record.timer)
            .expect("a timer")
            .max(self.now);
        self.feed(Input::Timer { instance, attempt })
    }

    /// Returns whether a node is done. It reads the steps and the chosen branches, not the
    /// counters.
    pub(crate) fn is_done(&self, node: NodeId, path: &IterPath) -> bool {
        let instance = Instance {
            node,
            path: path.clone(),
        };
        match &self.plan.definition().node(node).kind {
            NodeKind::Step(step) => self.step_record(&instance).is_some_and(|record| {
                record.state.is_success() || (step.cleanup && record.state.has_failed())
            }),
            NodeKind::Sequence(children) => children.iter().all(|child| self.is_done(*child, path)),
            NodeKind::Parallel {
                branches,
                join: Join::All,
            } => branches.iter().all(|b| self.is_done(*b, path)),
            NodeKind::Parallel {
                branches,
                join: Join::Any,
            } => branches.iter().any(|b| self.is_done(*b, path)),
            NodeKind::Graph(graph) => graph.children.iter().all(|it| self.is_done(*it, path)),
            NodeKind::When {
                then, otherwise, ..
            } => match self.group_record(&instance).map(|group| group.kind) {
                Some(GroupProgress::When { taken: Some(true) }) => self.is_done(*then, path),
                Some(GroupProgress::When { taken: Some(false) }) => {
                    otherwise.is_none_or(|other| self.is_done(other, path))
                }
                _ => false,
            },
            NodeKind::ForEach {
                body, max_failures, ..
            } => match self.group_record(&instance).map(|group| group.kind) {
                Some(GroupProgress::ForEach(progress)) => progress.total.is_some_and(|total| {
                    let undone = (0..total)
                        .filter(|index| !self.is_done(*body, &path.child(*index)))
                        .count();
                    undone as f64 <= max_failures * f64::from(total) + 1e-9
                }),
                _ => false,
            },
            NodeKind::Repeat { body, .. } => {
                match self.group_record(&instance).map(|group| group.kind) {
                    Some(GroupProgress::Repeat { round, .. }) => {
                        self.is_done(*body, &path.child(round))
                    }
                    _ => false,
                }
            }
        }
    }

    /// Checks that all earlier nodes of the enclosing sequences and graphs are done, apart from those of a cleanup step.
    fn check_dependencies(&self, instance: &Instance) {
        let definition = self.plan.definition();
        let (mut below, mut path) = (instance.node, instance.path.clone());
        while let Some(above) = definition.node(below).parent {
            let kind = &definition.node(above).kind;
            if kind.is_loop() {
                path = path.prefix(path.0.len() - 1);
            }
            let is_cleanup = self.plan.step(below).is_some_and(|step| step.cleanup);
            if let (NodeKind::Sequence(children), false) = (kind, is_cleanup) {
                for before in children.iter().take_while(|child| **child != below) {
                    assert!(
                        self.is_done(*before, &path),
                        "{instance:?} began before {before:?} was done"
                    );
                }
            }
            if let NodeKind::Graph(graph) = kind {
                let own = graph.children.iter().position(|it| *it == below).unwrap();
                let earlier = graph.children.iter().zip(graph.earlier(own));
                for (before, _) in earlier.filter(|(_, is_earlier)| *is_earlier) {
                    let is_active = self.step_record(&at(before.0, &path.0));
                    let is_active = is_active.is_some_and(|it| !it.state.is_ended());
                    assert!(
                        !is_active && (is_cleanup || self.is_done(*before, &path)),
                        "{instance:?} began before {before:?} was done"
                    );
                }
            }
            below = above;
        }
    }

    /// Checks that each step of an active graph has started if all children before it have succeeded.
    fn check_nothing_waits(&self, instance: &Instance, graph: &Graph) {
        let is_step_done = |node: NodeId| {
            let step = instance.at(node);
            // If a user skips a step that has failed, the run continues behind it only after a retry.
            let is_failure = |event: &RunEvent| matches!(event, RunEvent::StepEnded { instance, state, .. } if *instance == step && state.has_failed());
            self.step_record(&step).is_some_and(|it| {
                it.state.is_success()
                    && (it.skipped_by.is_none() || !self.log.iter().any(is_failure))
            })
        };
        for (position, child) in graph.children.iter().enumerate() {
            let mut earlier = graph.children.iter().zip(graph.earlier(position));
            if self.plan.step(*child).is_some()
                && earlier.all(|(it, is_earlier)| !is_earlier || is_step_done(*it))
            {
                let child = instance.at(*child);
                assert!(self.step_record(&child).is_some(), "{child:?} still waits");
            }
        }
    }

    fn is_in_a_race(&self, node: NodeId) -> bool {
        let definition = self.plan.definition();
        let mut around = std::iter::successors(Some(node), |it| definition.node(*it).parent);
        around.any(|it| {
            matches!(
                definition.node(it).kind,
                NodeKind::Parallel {
                    join: Join::Any,
                    ..
                }
            )
        })
    }

    /// Checks the invariants.
    pub(crate) fn check(&self) {
        let status = self.status();
        let live = self
            .records
            .scan(&Scan::all(Family::Live), None, usize::MAX);
        assert_eq!(live.len(), status.live as usize);
        assert_eq!(
            self.records
                .scan(&Scan::all(Family::Todo), None, usize::MAX)
                .len(),
            status.todo as usize
        );
        for (key, record) in self.records.iter() {
            let (RecordKey::Instance(instance), Record::Group(group)) = (key, record) else {
                continue;
            };
            if let NodeKind::Graph(graph) = &self.plan.definition().node(instance.node).kind
                && status.generation == 0
                && !status.is_ending()
                && !self.is_in_a_race(instance.node)
            {
                self.check_nothing_waits(instance, graph);
            }
            let NodeKind::ForEach {
                max_parallel: Some(most),
                ..
            } = &self.plan.definition().node(instance.node).kind
            else {
                continue;
            };
            if let GroupProgress::ForEach(progress) = group.kind {
                assert!(progress.running <= *most);
            }
            let level = instance.path.0.len();
            let busy: BTreeSet<u32> = live
                .iter()
                .filter_map(|(key, _)| key.instance())
                // An iteration may be over while a killed attempt of another branch is still
                // running.
                .filter(|i| {
                    self.step_record(i)
                        .is_some_and(|record| record.kill.is_none())
                })
                .filter(|i| {
                    self.plan.loops(i.node).get(level) == Some(&instance.node)
                        && i.path.prefix(level) == instance.path
                })
                .map(|i| i.path.0[level])
                .collect();
            assert!(
                busy.len() <= *most as usize,
                "{} iterations at once, at most {most}",
                busy.len()
            );
        }
        if self.ended {
            let root = self.plan.definition().root;
            let done = self.is_done(root, &IterPath::default());
            match status.state {
                RunState::Succeeded => assert!(done),
                RunState::Failed => {
                    let group = self.group_record(&at(root.0, &[]));
                    assert!(
                        !done || group.is_some_and(|g| matches!(g.state, GroupState::Failed(_)))
                    );
                }
                RunState::Cancelled => {}
                RunState::Running => panic!("it ended"),
            }
            assert_eq!(status.live, 0);
        }
    }

    /// Encodes and decodes all events, and applies them to the first records.
    pub(crate) fn replayed(&self) -> MemoryRecords {
        let mut records = self.first.clone();
        for event in &self.log {
            apply(
                &mut records,
                &RunEvent::decode(&event.encode().unwrap()).unwrap(),
            );
        }
        let mut again = MemoryRecords::new();
        for (key, record) in records.all() {
            again.put(
                RecordKey::decode(&key.encode()).unwrap(),
                Record::decode(&record.encode().unwrap()).unwrap(),
            );
        }
        again
    }

    /// Simulates a crash of the coordinator: pending effects are lost, and derived from the records
    /// again.
    pub(crate) fn crash(&mut self) {
        let (plan, records) = (&self.plan, &self.records);
        let all = recover(plan, records);
        self.backlogs = Backlogs::new(self.limits.0, self.limits.1);
        self.pending = self.backlogs.filter(plan, records, &[], all, self.now);
    }
}
