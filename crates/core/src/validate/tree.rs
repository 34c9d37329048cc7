//! Checks that the nodes form a tree: there is one root, every node is reached once, parents and
//! children match, children come after parents, and the depth is limited. Checks the edges of graphs.

use super::{MAX_DEPTH, MAX_EDGES, MAX_LOOPS, MAX_NODES, Problems};
use crate::definition::{Definition, Graph, Node, NodeKind};
use crate::ids::NodeId;

const SMALLER: &str =
    "use a loop for steps that do the same, or move a part into a workflow of its own";

pub(super) fn check(problems: &mut Problems<'_>) -> bool {
    let definition = problems.definition;
    let nodes = &definition.nodes;
    if nodes.len() > MAX_NODES {
        let count = nodes.len();
        let message = format!("{count} nodes are more than the limit of {MAX_NODES}");
        problems.add(None, "nodes", "no_tree", message, SMALLER);
        return false;
    }
    let mut broken = |message: String| {
        problems.add(
            None,
            "nodes",
            "no_tree",
            message,
            "compile the definition from a workflow file",
        );
        false
    };
    match nodes.get(definition.root.0 as usize) {
        None => {
            return broken(format!(
                "the root node {} does not exist",
                definition.root.0
            ));
        }
        Some(Node {
            parent: Some(_), ..
        }) => return broken("the root has a parent".to_owned()),
        Some(_) => {}
    }
    // Nodes to visit, with their depth and number of enclosing loops. Each node is visited at most
    // once, so this ends.
    let mut seen = vec![false; nodes.len()];
    let mut ahead = vec![(definition.root, 1usize, 0usize)];
    seen[definition.root.0 as usize] = true;
    while let Some((id, depth, loops)) = ahead.pop() {
        let kind = &nodes[id.0 as usize].kind;
        if depth > MAX_DEPTH {
            return broken(format!("nodes are nested deeper than {MAX_DEPTH} levels"));
        }
        let loops = loops + usize::from(kind.is_loop());
        if loops > MAX_LOOPS {
            return broken(format!("loops are nested deeper than {MAX_LOOPS} levels"));
        }
        for child in kind.children() {
            let Some(node) = nodes.get(child.0 as usize) else {
                return broken(format!(
                    "child {1} of node {0} does not exist",
                    id.0, child.0
                ));
            };
            if child <= id {
                return broken(format!("node {} comes before its parent {}", child.0, id.0));
            }
            if node.parent != Some(id) {
                return broken(format!("node {} has another parent than {}", child.0, id.0));
            }
            if std::mem::replace(&mut seen[child.0 as usize], true) {
                return broken(format!("node {} is listed twice as a child", child.0));
            }
            ahead.push((child, depth + 1, loops));
        }
    }
    match seen.iter().position(|seen| !seen) {
        Some(orphan) => broken(format!("node {orphan} has no parent")),
        None => check_graphs(problems),
    }
}

fn check_graphs(problems: &mut Problems<'_>) -> bool {
    let definition = problems.definition;
    let mut edges = 0;
    for node in &definition.nodes {
        let NodeKind::Graph(graph) = &node.kind else {
            continue;
        };
        edges += graph.edges();
        if let Err((message, remedy)) = check_edges(definition, graph) {
            problems.add(None, "graph", "bad_graph", message, remedy);
            return false;
        }
    }
    if edges > MAX_EDGES {
        let message = format!("{edges} edges are more than the limit of {MAX_EDGES}");
        problems.add(None, "graph", "too_many", message, SMALLER);
    }
    edges <= MAX_EDGES
}

/// Returns the problem of a graph, with its remedy.
fn check_edges(definition: &Definition, graph: &Graph) -> Result<(), (String, &'static str)> {
    let (children, lists) = (graph.children.len(), graph.after.len());
    if children == 0 || children != lists {
        let message = format!("the graph has {children} children and {lists} lists in `after`");
        return Err((message, "give it at least one child, and one list for each"));
    }
    let name = |id: NodeId| match definition.step(id) {
        Some(step) => format!("step {}", step.name),
        None => format!("node {}", id.0),
    };
    for (position, (child, after)) in graph.children.iter().zip(&graph.after).enumerate() {
        let (wrong, remedy) = match after.iter().find(|it| **it >= position) {
            Some(later) if *later < children => (
                format!("{}, which is not before it", name(graph.children[*later])),
                "remove each cycle, and list each child after those that it waits for",
            ),
            Some(later) => (
                format!("position {later} of {children} children"),
                "count the children of the graph from 0",
            ),
            None if after.is_sorted_by(|a, b| a < b) => continue,
            None => (
                "positions that do not ascend".to_owned(),
                "sort them, and list each once",
            ),
        };
        return Err((format!("{} waits for {wrong}", name(*child)), remedy));
    }
    Ok(())
}
