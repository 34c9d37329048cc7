//! Builders for workflow definitions.

use std::collections::BTreeMap;

use meson_core::definition::{
    Automation, Command, Definition, FORMAT, Items, Join, Node, NodeKind, Param, ProducedArtifact,
    Replication, Step, StepKind,
};
use meson_core::expression::{ArtifactRef, Expression, Template};
use meson_core::ids::NodeId;
use meson_core::units::Bytes;

/// A node with its children.
pub(crate) enum Flow {
    Step(Box<Step>),
    Sequence(Vec<Flow>),
    Parallel(Vec<Flow>),
    ForEach {
        items: Items,
        max_parallel: Option<u32>,
        body: Box<Flow>,
    },
}

/// A step that needs resources from a broker.
pub(crate) fn task(name: &str) -> Step {
    Step::new(
        name,
        StepKind::Command(Command::Shell(Template("true".to_owned()))),
    )
}

/// A step without a task.
pub(crate) fn noop(name: &str) -> Step {
    Step::new(name, StepKind::Noop)
}

/// A step that runs another workflow.
pub(crate) fn child(name: &str, definition: Definition) -> Step {
    let definition = Box::new(definition);
    Step::new(
        name,
        StepKind::Workflow {
            definition,
            bundle: None,
            params: BTreeMap::new(),
        },
    )
}

/// A step that produces an artifact.
pub(crate) fn producer(name: &str, artifact: &str, id: &str) -> Step {
    let produces = ProducedArtifact {
        shared: false,
        name: artifact.to_owned(),
        id: Template(id.to_owned()),
    };
    Step {
        produces: vec![produces],
        ..task(name)
    }
}

impl From<Step> for Flow {
    fn from(step: Step) -> Self {
        Self::Step(Box::new(step))
    }
}

pub(crate) fn sequence(children: impl IntoIterator<Item = Flow>) -> Flow {
    Flow::Sequence(children.into_iter().collect())
}

pub(crate) fn parallel(children: impl IntoIterator<Item = Flow>) -> Flow {
    Flow::Parallel(children.into_iter().collect())
}

/// A loop over the numbers from 0 to `count` - 1.
pub(crate) fn for_each(count: u32, max_parallel: Option<u32>, body: impl Into<Flow>) -> Flow {
    let items = Items::Literal((0..count).map(Into::into).collect());
    Flow::ForEach {
        items,
        max_parallel,
        body: Box::new(body.into()),
    }
}

/// A loop over a list in the output of a step.
pub(crate) fn for_each_of(list: &str, body: impl Into<Flow>) -> Flow {
    let items = Items::Computed(Expression(list.to_owned()));
    Flow::ForEach {
        items,
        max_parallel: None,
        body: Box::new(body.into()),
    }
}

pub(crate) fn workflow(name: &str, flow: impl Into<Flow>) -> Definition {
    let mut nodes = Vec::new();
    let root = place(flow.into(), None, &mut nodes);
    Definition {
        format: FORMAT,
        name: name.to_owned(),
        doc: String::new(),
        params: Vec::<Param>::new(),
        owner: "".into(),
        region: String::new(),
        replication: Replication::Regional,
        residency: Default::default(),
        retention: None,
        automation: Automation::default(),
        nodes,
        root,
    }
}

fn place(flow: Flow, parent: Option<NodeId>, nodes: &mut Vec<Node>) -> NodeId {
    let id = NodeId(u32::try_from(nodes.len()).unwrap());
    nodes.push(Node {
        parent,
        kind: NodeKind::Sequence(Vec::new()),
    });
    let mut below = |flow: Flow| place(flow, Some(id), nodes);
    let kind = match flow {
        Flow::Step(step) => NodeKind::Step(step),
        Flow::Sequence(children) => {
            NodeKind::Sequence(children.into_iter().map(&mut below).collect())
        }
        Flow::Parallel(children) => NodeKind::Parallel {
            branches: children.into_iter().map(&mut below).collect(),
            join: Join::All,
        },
        Flow::ForEach {
            items,
            max_parallel,
            body,
        } => NodeKind::ForEach {
            over: vec![("item".to_owned(), items)],
            zip: false,
            body: below(*body),
            max_parallel,
            max_failures: 0.0,
        },
    };
    nodes[id.0 as usize].kind = kind;
    id
}

/// Returns a reference to a file that is in no store.
pub(crate) fn artifact_ref(name: &str, bytes: u64) -> ArtifactRef {
    ArtifactRef {
        name: name.to_owned(),
        digest: format!("sha256:{}", "0".repeat(64)),
        bytes: Bytes(bytes),
        directory: false,
    }
}
