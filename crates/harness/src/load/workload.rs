//! Compiles the workflows of the load once.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, OnceLock},
};

use anyhow::{Context, Result, anyhow, ensure};
use meson_core::definition::Definition;
use meson_dsl::{Memory, Options, compile};
use meson_protocol::api::RunAccepted;

use crate::cluster::{Directory, Http};
use crate::names::variant_name;

/// This workflow is large. It is only submitted if its name is given.
pub(crate) const SWEEP: &str = "sweep";

/// The workflow whose runs only take disk space.
pub(crate) const BALLAST: &str = "ballast";

/// The same holds for this workflow with large files.
pub(crate) const DATA: &str = "data";

/// And for this one, which fills the windows of workers.
pub(crate) const BURST: &str = "burst";

/// And for this one, which fills a pool.
pub(crate) const CROWD: &str = "crowd";

/// The trainings with their numbers of tasks. Each has one run, whose id is its name.
pub(crate) const TRAININGS: [(&str, u32); 2] = [("training", 1), ("team", 2)];

/// The name of the search, and the id of its run.
pub(crate) const SEARCH: &str = "search";

/// The number of trials for each round.
pub(crate) const BATCH: u32 = 50;

const FILES: [(&str, &str); 20] = [
    ("burst.star", include_str!("workflows/burst.star")),
    ("crowd.star", include_str!("workflows/crowd.star")),
    ("data.star", include_str!("workflows/data.star")),
    ("traced.star", include_str!("workflows/traced.star")),
    ("pair.star", include_str!("workflows/pair.star")),
    ("chain.star", include_str!("workflows/chain.star")),
    ("diamond.star", include_str!("workflows/diamond.star")),
    ("lanes.star", include_str!("workflows/lanes.star")),
    ("race.star", include_str!("workflows/race.star")),
    ("fan.star", include_str!("workflows/fan.star")),
    ("computed.star", include_str!("workflows/computed.star")),
    ("choice.star", include_str!("workflows/choice.star")),
    ("rounds.star", include_str!("workflows/rounds.star")),
    ("nested.star", include_str!("workflows/nested.star")),
    ("flaky.star", include_str!("workflows/flaky.star")),
    ("gang.star", include_str!("workflows/gang.star")),
    ("quick.star", include_str!("workflows/quick.star")),
    ("model.star", include_str!("workflows/model.star")),
    ("ballast.star", include_str!("workflows/ballast.star")),
    ("sweep.star", include_str!("workflows/sweep.star")),
];

/// Workflows that exist once for each region. `REGION` in them is its name, `REGIONS` this name and all
/// others.
const REGIONAL: [&str; 2] = [
    include_str!("workflows/regional.star"),
    include_str!("workflows/global.star"),
];

/// All workflows of the load. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Workload {
    definitions: Arc<BTreeMap<String, Definition>>,
    /// Last characters of run ids, for workflows that belong to a group of shards.
    signs: Arc<BTreeMap<String, char>>,
    /// Names of the submitted workflows.
    chosen: Vec<String>,
}

impl Workload {
    /// Compiles all workflows.
    ///
    /// # Errors
    /// A workflow is invalid, which is a defect of the harness.
    pub fn compile() -> Result<Self> {
        // Compiling takes a moment, and the result is the same for all scenarios.
        static COMPILED: OnceLock<Arc<BTreeMap<String, Definition>>> = OnceLock::new();
        let definitions = match COMPILED.get() {
            Some(definitions) => definitions.clone(),
            None => {
                let compiled = Arc::new(compile_all()?);
                COMPILED.get_or_init(|| compiled).clone()
            }
        };
        Ok(Self {
            chosen: definitions
                .keys()
                .filter(|name| ![SWEEP, DATA, BURST, CROWD, BALLAST].contains(&name.as_str()))
                .cloned()
                .collect(),
            definitions,
            signs: Arc::default(),
        })
    }

    /// Sends the workflows in the format that coordinators of the previous release read.
    #[must_use]
    pub fn in_format_1(mut self) -> Self {
        let definitions = Arc::make_mut(&mut self.definitions).values_mut();
        definitions.for_each(|it| it.set_format(meson_core::definition::FORMAT_1));
        self
    }

    /// Compiles one workflow, which is much faster.
    #[cfg(test)]
    pub(crate) fn only(name: &str) -> Definition {
        compile_one(&format!("{name}.star"), &files()).unwrap()
    }

    /// Adds workflows with a home in each of these regions.
    ///
    /// # Errors
    /// A workflow is invalid, because of a defect of the harness or an unusual name of a region.
    pub fn of_regions(mut self, regions: &[String]) -> Result<Self> {
        let mut definitions = (*self.definitions).clone();
        for (index, region) in regions.iter().enumerate() {
            let list: Vec<&String> = regions[index..].iter().chain(&regions[..index]).collect();
            for text in REGIONAL {
                let text = text
                    .replace("REGIONS", &format!("{list:?}"))
                    .replace("REGION_NAME", &word(region))
                    .replace("REGION", &format!("{region:?}"));
                let definition =
                    compile_one("regional.star", &files().with("regional.star", text))?;
                self.chosen.push(definition.name.clone());
                definitions.insert(definition.name.clone(), definition);
            }
        }
        self.definitions = Arc::new(definitions);
        Ok(self)
    }

    /// Adds the trainings, and a search for this number of rounds. The stream of runs leaves them out.
    pub(crate) fn with_trainings(mut self, rounds: u32) -> Result<Self> {
        let trainings = TRAININGS.map(|(name, tasks)| {
            include_str!("workflows/training.star")
                .replace("NAME", name)
                .replace("TASKS", &tasks.to_string())
        });
        let search = include_str!("workflows/search.star")
            .replace("BATCH", &BATCH.to_string())
            .replace("TRIALS", &rounds.saturating_mul(BATCH).to_string());
        let mut definitions = (*self.definitions).clone();
        for text in trainings.into_iter().chain([search]) {
            let files = files().with("saving.star", include_str!("workflows/saving.star"));
            let definition = compile_one("long.star", &files.with("long.star", text))?;
            definitions.insert(definition.name.clone(), definition);
        }
        self.definitions = Arc::new(definitions);
        Ok(self)
    }

    /// Asks the cluster for the last character of run ids in each group of shards.
    ///
    /// # Errors
    /// No node answers.
    pub(crate) async fn placed(mut self, http: &Http, directory: &Directory) -> Result<Self> {
        let mut signs = BTreeMap::new();
        for definition in self.definitions.values() {
            if definition.region.is_empty() {
                continue;
            }
            let reach = variant_name(definition.replication);
            let (name, region) = (&definition.name, &definition.region);
            let path = format!("/v1/run-id?workflow={name}&region={region}&replication={reach}");
            let mut id = None;
            for url in directory.nodes.values() {
                let answer = http.get(&format!("{url}{path}")).await;
                id = answer.and_then(|answer| answer.json::<RunAccepted>());
                if id.is_some() {
                    break;
                }
            }
            let id = id
                .with_context(|| format!("no node returns an id for {name}"))?
                .id;
            signs.extend(id.as_str().chars().last().map(|sign| (name.clone(), sign)));
        }
        self.signs = Arc::new(signs);
        Ok(self)
    }

    /// Returns a run id for this workflow, in the group of shards to which it belongs.
    pub(crate) fn run_id(&self, workflow: &str, number: &str) -> String {
        let sign = self
            .signs
            .get(workflow)
            .map_or(String::new(), char::to_string);
        format!("{workflow}-{number}{sign}")
    }

    /// Submits only these workflows. An empty list means all but the large ones.
    ///
    /// # Errors
    /// There is no such workflow.
    pub fn choose(mut self, names: &[String]) -> Result<Self> {
        for name in names {
            ensure!(
                self.definitions.contains_key(name),
                "unknown workflow {name:?}; choose from {:?}",
                self.chosen
            );
        }
        if !names.is_empty() {
            self.chosen = names.to_vec();
        }
        Ok(self)
    }

    /// Returns the definitions by name.
    #[must_use]
    pub fn definitions(&self) -> &BTreeMap<String, Definition> {
        &self.definitions
    }

    /// Returns the names of the submitted workflows.
    #[must_use]
    pub fn chosen(&self) -> &[String] {
        &self.chosen
    }
}

/// Returns the name of the workflow of this kind with a home in this region.
pub(crate) fn at_home(kind: &str, region: &str) -> String {
    format!("{kind}_{}", word(region))
}

/// Converts a region to a part of a name.
fn word(region: &str) -> String {
    let plain = |sign: char| {
        if sign.is_ascii_alphanumeric() {
            sign
        } else {
            '_'
        }
    };
    region.chars().map(plain).collect()
}

fn files() -> Memory {
    FILES.iter().fold(Memory::new(), |files, (name, text)| {
        files.with(*name, *text)
    })
}

fn compile_one(file: &str, files: &Memory) -> Result<Definition> {
    let compiled = compile(Path::new(file), files, &Options::default())
        .map_err(|error| anyhow!("{}", error.render(false, 100)))
        .with_context(|| format!("compile {file}"))?;
    Ok(compiled.definition)
}

fn compile_all() -> Result<BTreeMap<String, Definition>> {
    let files = files();
    FILES
        .iter()
        .filter(|(file, _)| *file != "traced.star")
        .map(|(file, _)| {
            let definition = compile_one(file, &files)?;
            Ok((definition.name.clone(), definition))
        })
        .collect()
}

/// Compiles a workflow that the harness has generated. It can load `child.star`, which has no task.
///
/// # Errors
/// The workflow is invalid.
pub fn compile_text(text: &str) -> Result<Definition> {
    let child = "nothing = noop()\nchild = workflow(name = \"chaos_child\", flow = nothing)\n";
    compile_one(
        "main.star",
        &Memory::new()
            .with("child.star", child)
            .with("main.star", text),
    )
}

#[cfg(test)]
mod tests {
    use meson_core::definition::Replication;

    use super::*;

    #[test]
    fn all_workflows_compile_and_are_named_like_their_files() {
        let workload = Workload::compile().unwrap();
        let mut files: Vec<&str> = FILES
            .iter()
            .map(|(file, _)| file.trim_end_matches(".star"))
            .filter(|name| *name != "traced")
            .collect();
        files.sort_unstable();
        let compiled: Vec<&String> = workload.definitions().keys().collect();
        assert_eq!(compiled, files);
        files.retain(|name| ![SWEEP, DATA, BURST, CROWD, BALLAST].contains(name));
        assert_eq!(workload.chosen(), files);
    }

    #[test]
    fn each_region_gets_its_own_workflows() {
        let regions = ["eu".to_owned(), "us-east".to_owned()];
        let workload = Workload::compile().unwrap().of_regions(&regions).unwrap();
        let global = &workload.definitions()[&at_home("global", "us-east")];
        assert_eq!(
            (global.region.as_str(), global.replication),
            ("us-east", Replication::Global)
        );
        let (_, step) = global.steps().next().unwrap();
        assert_eq!(step.regions, ["us-east", "eu"]);
        let regional = &workload.definitions()[&at_home("regional", "eu")];
        assert_eq!(regional.replication, Replication::Regional);
    }

    #[test]
    fn unknown_workflow_is_refused() {
        let workload = Workload::compile().unwrap();
        assert!(workload.clone().choose(&["nothing".to_owned()]).is_err());
        let chosen = workload.choose(&["pair".to_owned()]).unwrap();
        assert_eq!(chosen.chosen(), ["pair"]);
    }
}
