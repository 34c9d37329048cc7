//! Finds the days whose `external` data has changed since their runs read it.
//!
//! Only agents have the mounts and the keys for that data. So a short run repeats the steps `external`, and is deleted again.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use meson_core::automation::days::{Day, DayState};
use meson_core::definition::{
    Automation, Command, Definition, FORMAT, Items, Join, Node, NodeKind, Step, StepKind,
};
use meson_core::expression::{ArtifactRef, Template};
use meson_core::ids::{NodeId, RunId};
use meson_core::owner::Owner;
use meson_core::run::RunState;
use meson_core::run::facts::Data;
use meson_core::units::Timestamp;
use serde_json::json;

use super::Engine;
use crate::actors::submit::submit;
use crate::admission::Submission;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::runs::family::Family;
use crate::runs::summary::AwaitEnd;

const WORKFLOW: &str = "check_data";
/// The request fails if the agents need longer.
const PATIENCE: Duration = Duration::from_secs(300);
/// Deletes the run if its coordinator cannot.
const RETENTION: meson_core::units::Duration = meson_core::units::Duration::from_secs(3_600);
/// Number of runs that are read, and of URLs that one step checks, at a time.
const PARALLEL: u32 = 8;

/// Which data of a day has changed, or why it could not be checked.
pub(super) type Notes = BTreeMap<Timestamp, String>;

/// The steps that read versions, each with its URLs.
#[derive(Default)]
struct Checks(Vec<(Step, Vec<String>)>);

impl Checks {
    /// Returns the number of the step and of the iteration that read this data.
    fn add(&mut self, data: &Data) -> (usize, usize) {
        let download = matches!(
            data.step.command(),
            Some(Command::External { download: true, .. })
        );
        let own = Step::clone(&data.step);
        let command = Command::External {
            download,
            wait: None,
            marker: None,
        };
        let step = Step {
            inputs: [("url".to_owned(), Template("${{ url }}".to_owned()))].into(),
            outputs: own.outputs,
            retries: Some(0),
            env: own.env,
            secrets: own.secrets,
            require: own.require.filter(|it| {
                it.references()
                    .is_ok_and(|all| all.iter().all(|it| it.root != "params"))
            }),
            regions: own.regions,
            pool: own.pool,
            owner: own.owner,
            ..Step::new("", StepKind::Command(command))
        };
        let number = self
            .0
            .iter()
            .position(|(known, _)| *known == step)
            .unwrap_or(self.0.len());
        self.0
            .extend((number == self.0.len()).then(|| (step, Vec::new())));
        let urls = &mut self.0[number].1;
        let iteration = urls
            .iter()
            .position(|it| *it == data.url)
            .unwrap_or(urls.len());
        urls.extend((iteration == urls.len()).then(|| data.url.clone()));
        (number, iteration)
    }

    fn definition(&self, workflow: &Definition) -> Definition {
        let (root, loops) = (NodeId(0), (1..).step_by(2).take(self.0.len()));
        let kind = NodeKind::Parallel {
            branches: loops.clone().map(NodeId).collect(),
            join: Join::All,
        };
        let mut nodes = vec![Node { parent: None, kind }];
        for ((number, (step, urls)), id) in self.0.iter().enumerate().zip(loops) {
            let kind = NodeKind::ForEach {
                over: vec![(
                    "url".to_owned(),
                    Items::Literal(urls.iter().map(|it| json!(it)).collect()),
                )],
                zip: false,
                body: NodeId(id + 1),
                max_parallel: Some(PARALLEL),
                max_failures: 1.0,
            };
            nodes.push(Node {
                parent: Some(root),
                kind,
            });
            let step = Box::new(Step {
                name: step_name(number),
                ..step.clone()
            });
            nodes.push(Node {
                parent: Some(NodeId(id)),
                kind: NodeKind::Step(step),
            });
        }
        Definition {
            format: FORMAT,
            name: WORKFLOW.to_owned(),
            doc: format!(
                "Reads the present versions of the data of {}.",
                workflow.name
            ),
            params: Vec::new(),
            retention: Some(RETENTION),
            automation: Automation::default(),
            nodes,
            root,
            ..workflow.clone()
        }
    }
}

fn step_name(number: usize) -> String {
    format!("external_{number}")
}

impl Engine {
    /// Marks the days that have succeeded with other data than there is now.
    pub(super) async fn mark_stale(
        &self,
        workflow: &Definition,
        owner: &Owner,
        days: &mut [Day],
    ) -> Result<Notes, EngineError> {
        let mut days = Vec::from_iter(days.iter_mut().filter(|it| it.state == DayState::Succeeded));
        let runs = Vec::from_iter(
            days.iter()
                .filter_map(|it| Some(it.runs.last()?.id.clone())),
        );
        let read = |run: RunId| async move { Family::read(&self.node, &run, None).await };
        let families: Vec<Family> = stream::iter(runs)
            .map(read)
            .buffered(PARALLEL as usize)
            .try_collect()
            .await?;
        let mut checks = Checks::default();
        let all_data = |family| Family::facts(family).flat_map(|it| &it.data);
        let places = Vec::from_iter(
            families
                .iter()
                .map(|it| Vec::from_iter(all_data(it).map(|it| checks.add(it)))),
        );
        let newest = families
            .iter()
            .rev()
            .find_map(|it| Some(it.members.first()?.header.id.clone()));
        let present = match checks.0.is_empty() {
            true => Vec::new(),
            false => {
                let submission = Submission {
                    owner: Some(owner.clone()),
                    variables_of: newest,
                    ..Submission::new(checks.definition(workflow))
                };
                self.read_versions(submission, checks.0.len()).await?
            }
        };
        let mut notes = Notes::new();
        for ((day, family), places) in days.iter_mut().zip(&families).zip(places) {
            let mut note = match (family.members.is_empty(), family.cut.first()) {
                (true, _) => Some("not checked: its run has expired".to_owned()),
                (_, step) => {
                    step.map(|it| format!("not all checked: step {it} has too many iterations"))
                }
            };
            for (data, (step, iteration)) in all_data(family).zip(places) {
                match present[step].get(iteration) {
                    Some(Ok(version)) if *version == data.version => {}
                    Some(Ok(_)) => {
                        (day.state, note) =
                            (DayState::Stale, Some(format!("{} has changed", data.url)));
                        break;
                    }
                    Some(Err(problem)) => note = Some(format!("not checked: {problem}")),
                    None => note = Some(format!("not checked: no step has read {}", data.url)),
                }
            }
            notes.extend(note.map(|it| (day.time, it)));
        }
        Ok(notes)
    }

    /// Runs the checks. Returns the version or the error of each iteration, by step.
    async fn read_versions(
        &self,
        checks: Submission,
        steps: usize,
    ) -> Result<Vec<Vec<Result<String, String>>>, EngineError> {
        let run = submit(&self.node, checks).await?;
        let call = AwaitEnd {
            run: run.clone(),
            wait: self.node.timing().long_poll,
            outputs_of: None,
        };
        let ended = async {
            while self
                .node
                .call(&ShardKey::run(&run), call.clone())
                .await?
                .state
                == RunState::Running
            {}
            Ok::<_, EngineError>(())
        };
        let Ok(ended) = tokio::time::timeout(PATIENCE, ended).await else {
            self.cancel(&run, "the check of the data has taken too long")
                .await?;
            return Err(EngineError::BadInput {
                action: "check the data",
                reason: format!("run {run} has not ended within {} s", PATIENCE.as_secs()),
                remedy: "choose a shorter period, or try again when the pool has room".to_owned(),
            });
        };
        ended?;
        let mut all = Vec::new();
        for name in (0..steps).map(step_name) {
            let (mut versions, mut after) = (Vec::new(), None);
            loop {
                let page = self
                    .iterations(&run, &name, after.as_deref(), usize::MAX)
                    .await?;
                versions.extend(page.items.into_iter().map(|it| {
                    let found = it.outputs.get("data").and_then(ArtifactRef::from_value);
                    found
                        .map(|it| it.digest)
                        .ok_or(it.error.unwrap_or(it.state))
                }));
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
            all.push(versions);
        }
        self.delete(&run).await?;
        Ok(all)
    }
}
