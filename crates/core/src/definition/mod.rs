//! A workflow as data. The workflow language compiles to it, the cluster stores it, and a run
//! follows it.
//!
//! The flow is a tree of [`Node`]s, stored as one flat list. Leaves are steps. Inner nodes define
//! the order of their children, which can be any graph. Each step is in the tree once, so a node and the enclosing
//! iterations identify every execution of a step.
//!
//! Release 0.1 stored definitions, and clients read them from `GET /v1/runs/{run}/definition`. So
//! fields that were renamed since keep their old names in JSON. [`v1`] converts the format of earlier releases.

mod batches;
mod builtin;
mod cache;
mod callee;
mod command;
mod confine;
mod graph;
mod notify;
mod options;
mod packages;
mod param;
mod program;
mod templates;
pub(crate) mod v1;
mod workdir;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

pub use self::batches::Batching;
pub use self::builtin::Builtin;
pub use self::cache::Cache;
pub(crate) use self::callee::SCHEDULED_TIME;
pub use self::callee::{CALL, Callee, Dynamic, USED_AGAIN};
pub(crate) use self::command::CALL_FUNCTION;
pub use self::command::{CallOption, Command, Function, Passing, Script};
pub use self::graph::Graph;
pub use self::notify::NotifyOn;
pub use self::options::ProcessOptions;
pub use self::packages::{
    Install, Installation, PYTHON_ENVIRONMENT, PYTHON_PROBE, PackageFormat, Packages,
};
pub use self::param::{Declared, Form, Param, ParamType};
pub use self::program::Program;
pub use self::v1::FORMAT_1;
pub use self::workdir::{EARLIER_FILES, InPlace, KEPT_CHANGES, KEPT_FILES, WORKDIR, Workdir};
use crate::expression::{Expression, Template};
use crate::ids::NodeId;
use crate::matching::{Gang, Spread};
use crate::owner::Owner;
use crate::residency::Residency;
use crate::resources::Resources;
use crate::schedule::Schedule;
use crate::search::Search;
use crate::sizing::Auto;
use crate::trigger::Trigger;
use crate::units::Duration;

/// Version of the format. A coordinator refuses definitions with a newer format.
pub const FORMAT: u16 = 2;

/// Maximum number of slots of a limit. One stored value contains all holders.
pub const MAX_SLOTS: u32 = 1_000;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(remote = "Self")]
pub struct Definition {
    /// 2, or 1 for the form of release 0.6, which has some settings of a step in `env`.
    pub format: u16,
    pub name: String,
    /// Description: the doc string of the workflow file.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub doc: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<Param>,
    /// The owner for quotas and fair shares. Empty: the default owner.
    #[serde(default, skip_serializing_if = "Owner::is_default")]
    pub owner: Owner,
    /// The home region. Empty: the region of the coordinator that accepts the run.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub region: String,
    #[serde(default)]
    pub replication: Replication,
    /// The regions in which the data of runs must stay.
    #[serde(default, skip_serializing_if = "Residency::is_anywhere")]
    pub residency: Residency,
    /// How long runs are kept after their end. `None`: the retention time of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Duration>,
    /// How a registered workflow starts by itself.
    #[serde(default, skip_serializing_if = "Automation::is_default")]
    pub automation: Automation,
    /// All nodes. Children come after their parent.
    pub nodes: Vec<Node>,
    pub root: NodeId,
}

/// The settings of a workflow that only matter once it is registered. Runs of a file ignore them.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct Automation {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// A run is late if it has not ended this long after its nominal time, or after its start if it
    /// has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Duration>,
    /// The targets of notifications, with the events that each of them gets. An operator configures
    /// the addresses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub notify: BTreeMap<String, BTreeSet<NotifyOn>>,
    /// How many runs may be active at the same time. Further runs are queued. `None`: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_runs: Option<u32>,
    /// Events that start runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Trigger>,
}

impl Automation {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// How widely the state of a run is replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Replication {
    /// To several nodes of one region. Runs survive the loss of a node.
    #[default]
    Regional,
    /// To several regions. Runs survive the loss of a region.
    Global,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// `None` for the root.
    pub parent: Option<NodeId>,
    pub kind: NodeKind,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum NodeKind {
    /// A leaf: runs a step.
    Step(Box<Step>),
    /// Runs the children one after the other. An empty sequence succeeds at once.
    Sequence(Vec<NodeId>),
    /// Runs all branches at the same time.
    Parallel { branches: Vec<NodeId>, join: Join },
    /// Runs each child when the children that it waits for have succeeded.
    Graph(Graph),
    /// Runs the body once for each combination of the values of the loop variables, or with `zip` once
    /// for each position in their lists.
    ForEach {
        /// Loop variables and their values. The last variable changes fastest. Empty: each iteration is a call of a dynamic
        /// function, and the variable `call` has its arguments.
        over: Vec<(String, Items)>,
        /// Whether iteration `n` gets the value `n` of each list. The lists then have the same length.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        zip: bool,
        body: NodeId,
        /// Maximum number of iterations that run at the same time. `None`: no limit.
        max_parallel: Option<u32>,
        /// Share of iterations, from 0 to 1, that may fail without failing the loop.
        #[serde(rename = "tolerate")]
        max_failures: f64,
    },
    /// Runs one of two branches, or none.
    When {
        /// Evaluated once, when the run reaches the node.
        cond: Expression,
        then: NodeId,
        /// Runs if the condition is false. `None`: nothing runs then.
        otherwise: Option<NodeId>,
    },
    /// Repeats the body until a condition is true.
    Repeat {
        body: NodeId,
        /// Evaluated after each round.
        until: Expression,
        /// The loop fails if the condition is still false after this many rounds.
        max_rounds: u32,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        carry: Vec<Carried>,
    },
}

/// A variable that a `repeat` passes from round to round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Carried {
    pub name: String,
    /// The value in the first round. Evaluated before the loop.
    pub first: Expression,
    /// The value in the following round. Evaluated after the body, without the variables of this loop.
    pub next: Expression,
}

/// When a parallel node succeeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Join {
    /// When all branches have succeeded.
    #[default]
    All,
    /// When the first branch has succeeded. The other branches are then killed.
    Any,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Items {
    /// Values that the workflow file contains.
    Literal(#[serde(with = "crate::json")] Vec<Value>),
    /// An expression, evaluated when the run reaches the loop. Its result must be a list.
    Computed(Expression),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Step {
    /// Unique within the workflow.
    pub name: String,
    /// A display name. Empty: use `name`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub title: String,
    pub kind: StepKind,
    /// Only for display, like `python` or `r`. Empty: use the name of `kind`.
    #[serde(default, rename = "flavour", skip_serializing_if = "String::is_empty")]
    pub label: String,
    /// The environment variables of the user.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, Template>,
    #[serde(default, skip_serializing_if = "ProcessOptions::is_default")]
    pub options: ProcessOptions,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workdir: Option<Workdir>,
    /// The container image in which a command line runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<Template>,
    /// A coordinator replaces them by steps that install them, and by the input `python_environment`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packages: Option<Packages>,
    /// Set if the process is the function of a dynamic workflow, and can call steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dynamic: Option<Dynamic>,
    /// JSON with the arguments of a function that its workflow uses again. It only decides about a warning, so no key contains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_again: Option<Template>,
    /// Environment variables with the values of secrets: the name of the secret, by variable. A
    /// definition never contains the value.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
    /// Values that the step reads as files. `MESON_INPUT_<NAME>` has the path.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inputs: BTreeMap<String, Template>,
    /// Names of the outputs that the step must write to `MESON_OUTPUT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<String>,
    /// Artifacts that the step writes. If all of them exist already, the step is memoized: it
    /// succeeds without running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub produces: Vec<ProducedArtifact>,
    /// Lets later runs reuse the result of the step. `None`: only its artifacts can be reused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<Cache>,
    #[serde(default)]
    pub resources: Resources,
    /// Allows Meson to adapt the request to the usage of earlier attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto: Option<Auto>,
    /// A condition that the agent must meet (CEL over `attributes`, `region`, `zone`, `hostname`).
    #[serde(default, rename = "where", skip_serializing_if = "Option::is_none")]
    pub require: Option<Expression>,
    /// A condition for preferred agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefer: Option<Expression>,
    /// Whether the resource manager may end the step to free resources for others. This does not
    /// use a retry. Only such steps use revocable resources.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preemptible: bool,
    /// Steps of one owner with a higher priority are placed first. If there is no room, a step displaces
    /// preemptible steps with a lower priority.
    #[serde(default, skip_serializing_if = "crate::matching::is_usual")]
    pub priority: i32,
    /// Set if the iterations of the step are the trials of a search. The step is then the whole body of its loop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<Search>,
    /// Whether the step also runs if the earlier nodes of its sequence or graph fail or are cancelled. Its own failure
    /// does not fail the flow.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cleanup: bool,
    /// How to distribute the iterations of the step, if there is a choice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<Spread>,
    /// How many tasks an attempt has. They are placed together or not at all.
    #[serde(default, skip_serializing_if = "Gang::is_single")]
    pub gang: Gang,
    /// The slots that each attempt needs, by the name of the limit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, u32>,
    /// How many times a failed step is started again. Infrastructure failures do not count. `None`: never after its own
    /// error, and twice after other failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retries: Option<u32>,
    /// The pause before each retry, and between two looks for data. `None`: it grows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_delay: Option<Duration>,
    /// An attempt that runs longer is killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Duration>,
    /// An attempt without a line, metric or checkpoint for this time fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_silence: Option<Duration>,
    /// The reaction to an unreachable agent.
    #[serde(default, skip_serializing_if = "UnreachablePolicy::is_default")]
    pub unreachable: UnreachablePolicy,
    /// When the step should be finished, as a time after the start of the run. Steps of one owner
    /// with earlier deadlines are placed first.
    #[serde(default, rename = "sla", skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Duration>,
    /// Regions to use instead of the workflow's region, in order of preference. The step goes to
    /// the first one with a reachable pool.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// Empty: the default pool of the region.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pool: String,
    /// Empty: the owner of the workflow.
    #[serde(default, skip_serializing_if = "Owner::is_default")]
    pub owner: Owner,
}

impl Step {
    /// Returns whether the cache or the ids of its artifacts decide about its result.
    pub(crate) fn has_own_key(&self) -> bool {
        self.cache.is_some() || !self.produces.is_empty()
    }

    /// Returns the names of its outputs and artifacts.
    pub fn output_names(&self) -> impl Iterator<Item = &str> {
        let artifacts = self.produces.iter().map(|it| &it.name);
        self.outputs.iter().chain(artifacts).map(String::as_str)
    }

    /// Returns the label to show, like `python`.
    pub fn label(&self) -> &str {
        if self.label.is_empty() {
            self.kind.name()
        } else {
            &self.label
        }
    }

    /// Creates a step with default settings.
    #[must_use]
    pub fn new(name: impl Into<String>, kind: StepKind) -> Self {
        Self {
            name: name.into(),
            title: String::new(),
            kind,
            label: String::new(),
            env: BTreeMap::new(),
            options: ProcessOptions::default(),
            workdir: None,
            image: None,
            packages: None,
            dynamic: None,
            used_again: None,
            secrets: BTreeMap::new(),
            inputs: BTreeMap::new(),
            outputs: Vec::new(),
            produces: Vec::new(),
            cache: None,
            resources: Resources::DEFAULT,
            auto: None,
            require: None,
            prefer: None,
            preemptible: false,
            priority: 0,
            search: None,
            cleanup: false,
            spread: None,
            gang: Gang::default(),
            limits: BTreeMap::new(),
            retries: None,
            retry_delay: None,
            timeout: None,
            max_silence: None,
            unreachable: UnreachablePolicy::default(),
            deadline: None,
            regions: Vec::new(),
            pool: String::new(),
            owner: "".into(),
        }
    }
}

/// The reaction to an unreachable agent. The attempt may still run there, and the agent may
/// reconnect.
///
/// If the attempt was replaced and its agent reconnects, the old attempt is killed and its result
/// is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnreachablePolicy {
    /// Wait until the agent reconnects. Use it for steps that must never run twice at the same
    /// time. Only the step's timeout or the end of the run stops the wait.
    Wait,
    /// Start a new attempt after this time. This does not use a retry.
    ReplaceAfter(Duration),
}

impl UnreachablePolicy {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Default for UnreachablePolicy {
    /// Returns five minutes: enough for a reboot.
    fn default() -> Self {
        Self::ReplaceAfter(Duration::from_secs(300))
    }
}

impl std::str::FromStr for UnreachablePolicy {
    type Err = crate::units::UnitError;

    /// Parses `wait`, or the time after which the attempt is replaced.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.trim() == "wait" {
            return Ok(Self::Wait);
        }
        text.parse().map(Self::ReplaceAfter)
    }
}

/// An artifact that a step writes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ProducedArtifact {
    /// Other steps refer to the artifact as `step.name`. The process writes it to the path in
    /// `MESON_ARTIFACT_<NAME>`.
    pub name: String,
    /// Identifies the content. A step is not run again if its workflow has an artifact with this id.
    /// Empty: the id is derived from everything that decides the result of the step. This needs
    /// `cache`.
    pub id: Template,
    /// Whether all workflows of the owner share the artifact.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
}

/// The program of a step. Other step functions of the workflow language, such as `python`, compile
/// to these.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepKind {
    /// Succeeds at once and uses no resources.
    Noop,
    Command(Command),
    /// A container.
    Docker {
        image: Template,
        args: Vec<Template>,
        /// Replaces the entry point of the image.
        entrypoint: Option<Vec<Template>>,
        /// Each is `host:container[:ro]`.
        mounts: Vec<Template>,
    },
    /// An application for `spark-submit`.
    Spark {
        /// A file of the bundle: `.py`, `.jar` or `.R`.
        app: Template,
        args: Vec<Template>,
        /// For a `.jar` only.
        main_class: Option<String>,
        /// Prefix of the required Spark version: `3.5` accepts `3.5.8`.
        version: Option<String>,
        /// `--master`. `None`: `local[cpus]`.
        master: Option<Template>,
        /// `--conf` options.
        conf: BTreeMap<String, Template>,
    },
    /// A run of another workflow. The definition contains that workflow. The outputs are those of its last step.
    Workflow {
        #[schema(no_recursion)]
        definition: Box<Definition>,
        params: BTreeMap<String, Template>,
        /// The files of a registered workflow. `None`: it has those of its caller.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bundle: Option<String>,
    },
    /// Waits for a signal. The values of the signal become the outputs of the step.
    Signal {
        name: Template,
        /// A condition for the signal. The variable [`SIGNAL`] has its values.
        #[serde(default, rename = "where", skip_serializing_if = "Option::is_none")]
        condition: Option<Expression>,
    },
    /// Waits for the decision of a person. The outputs are [`APPROVAL_OUTPUTS`].
    Approval {
        /// The question.
        message: Template,
        /// The possible answers, apart from a rejection.
        choices: Vec<String>,
    },
    /// Needs no task, and does not wait.
    Builtin(Builtin),
}

/// The variable of a step with further options for `sbatch`.
pub const SBATCH: &str = "MESON_SBATCH";
/// The variable with the values of a signal.
pub const SIGNAL: &str = "signal";
/// The outputs of an approval: the answer, the name of the token, a note, and the time.
pub const APPROVAL_OUTPUTS: [&str; 4] = ["choice", "by", "note", "at"];

impl Node {
    pub fn step(&self) -> Option<&Step> {
        match &self.kind {
            NodeKind::Step(step) => Some(step),
            _ => None,
        }
    }

    pub fn step_mut(&mut self) -> Option<&mut Step> {
        match &mut self.kind {
            NodeKind::Step(step) => Some(step),
            _ => None,
        }
    }
}

impl NodeKind {
    /// Returns the direct children, in order.
    pub fn children(&self) -> Vec<NodeId> {
        match self {
            Self::Step(_) => Vec::new(),
            Self::Sequence(children) => children.clone(),
            Self::Parallel { branches, .. } => branches.clone(),
            Self::Graph(graph) => graph.children.clone(),
            Self::ForEach { body, .. } | Self::Repeat { body, .. } => vec![*body],
            Self::When {
                then, otherwise, ..
            } => std::iter::once(*then).chain(*otherwise).collect(),
        }
    }

    /// Returns the variables that a loop defines for its body.
    pub fn variables(&self) -> Vec<&str> {
        match self {
            _ if self.is_calls() => vec![CALL],
            Self::ForEach { over, .. } => over.iter().map(|(name, _)| name.as_str()).collect(),
            Self::Repeat { carry, .. } => carry.iter().map(|it| it.name.as_str()).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the expressions that a loop or a condition evaluates before its children.
    pub fn expressions_before(&self) -> Vec<&Expression> {
        match self {
            Self::ForEach { over, .. } => {
                let lists = over.iter().filter_map(|(_, items)| match items {
                    Items::Computed(list) => Some(list),
                    Items::Literal(_) => None,
                });
                lists.collect()
            }
            Self::When { cond, .. } => vec![cond],
            Self::Repeat { carry, .. } => carry.iter().map(|it| &it.first).collect(),
            Self::Step(_) | Self::Sequence(_) | Self::Parallel { .. } | Self::Graph(_) => {
                Vec::new()
            }
        }
    }

    /// Returns the expressions that a `repeat` evaluates after each round.
    pub fn expressions_after(&self) -> Vec<&Expression> {
        match self {
            Self::Repeat { until, carry, .. } => {
                carry.iter().map(|it| &it.next).chain([until]).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns whether the node adds a level to the paths of its children.
    pub fn is_loop(&self) -> bool {
        matches!(self, Self::ForEach { .. } | Self::Repeat { .. })
    }
}

impl Definition {
    /// Returns a node by its id. Panics if the id comes from another definition.
    pub fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id.0 as usize]
    }

    /// Returns the nodes around a node, from its parent to the root. The nodes must form a tree.
    pub(crate) fn ancestors(&self, id: NodeId) -> impl Iterator<Item = NodeId> {
        std::iter::successors(self.node(id).parent, |it| self.node(*it).parent)
    }

    /// Returns the step at this node. `None`: the node is not a leaf.
    pub fn step(&self, id: NodeId) -> Option<&Step> {
        self.nodes.get(id.0 as usize)?.step()
    }

    /// Finds a step by its name.
    pub fn step_named(&self, name: &str) -> Option<(NodeId, &Step)> {
        self.steps().find(|(_, step)| step.name == name)
    }

    /// Returns the step with which each successful run ends, apart from cleanup steps. `None`: the flow ends with a loop, a
    /// condition or parallel branches.
    pub fn last_step(&self) -> Option<(NodeId, &Step)> {
        let mut node = self.function().unwrap_or(self.root);
        loop {
            let is_work = |child: &NodeId| !self.is_cleanup(*child);
            let last = match &self.nodes.get(node.0 as usize)?.kind {
                NodeKind::Sequence(children) => children.iter().copied().rfind(is_work),
                NodeKind::Graph(graph) => {
                    let last = graph.children.iter().rposition(is_work)?;
                    let mut others = graph.children[..last].iter().zip(graph.earlier(last));
                    let waits = others.all(|(child, is_earlier)| is_earlier || !is_work(child));
                    waits.then_some(graph.children[last])
                }
                _ => return Some((node, self.step(node)?)),
            };
            node = last.filter(|last| *last > node)?;
        }
    }

    pub fn is_cleanup(&self, id: NodeId) -> bool {
        self.step(id).is_some_and(|step| step.cleanup)
    }

    /// Returns the step with the trials that a [`Builtin::BestTrial`] chooses from.
    pub fn trials_of(&self, best: &Step) -> Option<(NodeId, &Step, &Search)> {
        let references = best.inputs.get(Builtin::INPUT)?.references().ok()?;
        let (node, step) = self.step_named(&references.first()?.root)?;
        Some((node, step, step.search.as_ref()?))
    }

    /// Returns whether a step of this workflow, or of a workflow inside it, takes slots of a limit.
    pub fn uses_limits(&self) -> bool {
        self.all_steps().iter().any(|it| !it.limits.is_empty())
    }

    /// Returns all steps, in the order of [`nodes`](Self::nodes).
    pub fn steps(&self) -> impl Iterator<Item = (NodeId, &Step)> {
        let nodes = (0u32..).zip(&self.nodes);
        nodes.filter_map(|(id, node)| Some((NodeId(id), node.step()?)))
    }

    /// Returns the steps of this workflow, and of the workflows inside it.
    pub fn all_steps(&self) -> Vec<&Step> {
        let mut all = Vec::new();
        for (_, step) in self.steps() {
            all.push(step);
            if let StepKind::Workflow { definition, .. } = &step.kind {
                all.extend(definition.all_steps());
            }
        }
        all
    }

    /// Returns the words of its script, if it has exactly one.
    pub(crate) fn only_script(&self) -> Option<&[Template]> {
        let mut scripts = self.steps().filter(|it| it.1.is_script());
        match (scripts.next()?.1.command()?, scripts.next()) {
            (Command::Script(script), None) => Some(&script.argv),
            _ => None,
        }
    }
}

impl StepKind {
    /// Returns the name of the step function in the workflow language.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Noop => "noop",
            Self::Command(_) => "command",
            Self::Docker { .. } => "docker",
            Self::Spark { .. } => "spark",
            Self::Workflow { .. } => "workflow",
            Self::Signal { .. } => "wait_for",
            Self::Approval { .. } => "approval",
            Self::Builtin(builtin) => builtin.name(),
        }
    }

    /// Returns whether a resource manager runs the attempts of the step.
    #[must_use]
    pub fn has_task(&self) -> bool {
        match self {
            Self::Command(_) | Self::Docker { .. } | Self::Spark { .. } => true,
            Self::Noop
            | Self::Builtin(_)
            | Self::Workflow { .. }
            | Self::Signal { .. }
            | Self::Approval { .. } => false,
        }
    }
}
