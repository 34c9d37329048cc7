//! Draws the graph of a workflow for a terminal.
//!
//! ```text
//! recommendations(cohort = "2026-11")
//! ├─ repeat until validate.stable, at most 3 rounds
//! │  ├─ get_users        hive    → users
//! │  ├─ in parallel
//! │  │  ╞═ in order
//! │  │  │  ├─ train_all  spark   → global_model
//! │  │  │  └─ check_all  python  → rmse
//! │  │  ╘═ for each region in wrangle.regions, 8 at a time
//! │  │     └─ train_one  r
//! │  └─ select           python  → winner
//! └─ publish             docker
//! ```
//!
//! Steps with `├─` run in order, branches with `╞═` at the same time. The steps of a graph have their edges:
//!
//! ```text
//! └─ as a graph
//!    ●    read   python
//!    │ ●  ask    python
//!    ├─●  fit    python  after read, ask
//!    ●    plot   python  after read
//! ```

mod lanes;

use meson_core::definition::{Definition, Graph, Items, Join, NodeKind, Step, StepKind};
use meson_core::ids::NodeId;

/// Number of predecessors that a child of a graph names.
const NAMED: usize = 6;

#[derive(Debug, Clone, Default)]
pub struct DrawOptions {
    /// Prints names in bold, with ANSI codes.
    pub color: bool,
    /// Longer lines are cut. 0: no limit.
    pub width: usize,
}

/// A line whose columns are not aligned yet.
enum Line {
    Text(String),
    Step {
        lead: String,
        name: String,
        kind: String,
        note: String,
    },
}

pub fn draw(definition: &Definition, options: &DrawOptions) -> String {
    let mut canvas = Canvas::default();
    canvas.lines.push(Line::Text(title(definition)));
    canvas.children(definition, definition.root, "");
    canvas.finish(options)
}

fn title(definition: &Definition) -> String {
    let params: Vec<String> = definition
        .params
        .iter()
        .map(|param| match &param.default {
            Some(default) => format!("{} = {default}", param.name),
            None => param.name.clone(),
        })
        .collect();
    if params.is_empty() {
        definition.name.clone()
    } else {
        format!("{}({})", definition.name, params.join(", "))
    }
}

#[derive(Default)]
struct Canvas {
    lines: Vec<Line>,
}

impl Canvas {
    /// Draws the elements of a sequence, or a single node, below a heading.
    fn children(&mut self, definition: &Definition, node: NodeId, indent: &str) {
        let nodes = match &definition.node(node).kind {
            NodeKind::Sequence(items) => items.as_slice(),
            _ => std::slice::from_ref(&node),
        };
        self.list(definition, nodes, indent, ["├─ ", "└─ "]);
    }

    /// Draws nodes below each other. The last one gets the second fork.
    fn list(&mut self, definition: &Definition, nodes: &[NodeId], indent: &str, forks: [&str; 2]) {
        for (n, node) in nodes.iter().enumerate() {
            let last = n + 1 == nodes.len();
            let lead = format!("{indent}{}", forks[usize::from(last)]);
            let below = format!("{indent}{}", if last { "   " } else { "│  " });
            self.part(definition, *node, lead, below);
        }
    }

    /// Draws a node. `lead` is the beginning of its first line, and `below` that of the others.
    fn part(&mut self, definition: &Definition, node: NodeId, lead: String, below: String) {
        match &definition.node(node).kind {
            NodeKind::Step(step) => self.step(step, lead, &below),
            NodeKind::Graph(graph) => {
                self.lines.push(Line::Text(format!("{lead}as a graph")));
                self.graph(definition, graph, &below);
            }
            NodeKind::Sequence(items) => {
                let text = if items.is_empty() {
                    "no steps"
                } else {
                    "in order"
                };
                self.lines.push(Line::Text(format!("{lead}{text}")));
                self.children(definition, node, &below);
            }
            NodeKind::Parallel { branches, join } => {
                if let [only] = branches[..]
                    && definition.function() == Some(only)
                {
                    let calls = format!("{below}└─ its calls appear during the run");
                    self.part(definition, only, lead, below);
                    self.lines.push(Line::Text(calls));
                    return;
                }
                let text = match join {
                    Join::All => "in parallel",
                    Join::Any => "in parallel, until the first succeeds",
                };
                self.lines.push(Line::Text(format!("{lead}{text}")));
                self.list(definition, branches, &below, ["╞═ ", "╘═ "]);
            }
            NodeKind::ForEach {
                over,
                zip,
                body,
                max_parallel,
                max_failures,
            } => {
                let over: Vec<String> = over
                    .iter()
                    .map(|(name, list)| format!("{name} in {}", items(list)))
                    .collect();
                let mut text = format!(
                    "for each {}",
                    over.join(if *zip { " with " } else { " × " })
                );
                if let Some(limit) = max_parallel {
                    text.push_str(&format!(", {limit} at a time"));
                }
                if *max_failures > 0.0 {
                    text.push_str(&format!(", {}% may fail", (max_failures * 100.0).round()));
                }
                self.lines.push(Line::Text(format!("{lead}{text}")));
                self.children(definition, *body, &below);
            }
            NodeKind::When {
                cond,
                then,
                otherwise,
            } => {
                self.lines
                    .push(Line::Text(format!("{lead}when {}", cond.0)));
                match otherwise {
                    None => self.children(definition, *then, &below),
                    Some(otherwise) => {
                        self.lines.push(Line::Text(format!("{below}├─ then")));
                        self.children(definition, *then, &format!("{below}│  "));
                        self.lines.push(Line::Text(format!("{below}└─ otherwise")));
                        self.children(definition, *otherwise, &format!("{below}   "));
                    }
                }
            }
            NodeKind::Repeat {
                body,
                until,
                max_rounds,
                carry,
            } => {
                let carry = carry
                    .iter()
                    .map(|it| format!(", {} = {} and then {}", it.name, it.first.0, it.next.0));
                let carry: String = carry.collect();
                self.lines.push(Line::Text(format!(
                    "{lead}repeat until {}, at most {max_rounds} rounds{carry}",
                    until.0
                )));
                self.children(definition, *body, &below);
            }
        }
    }

    fn graph(&mut self, definition: &Definition, graph: &Graph, indent: &str) {
        let rows = lanes::rows(&graph.after);
        for (position, (child, row)) in graph.children.iter().zip(rows).enumerate() {
            let first = self.lines.len();
            let [lead, below] = row.map(|edges| format!("{indent}{edges}"));
            self.part(definition, *child, lead, below);
            let earlier = graph.waits_of(position).take(NAMED);
            let mut names: Vec<String> = earlier.map(|it| name(definition, it)).collect();
            match graph.after[position].len() {
                0 => continue,
                all if all > NAMED => names.push(format!("and {} more", all - NAMED)),
                _ => {}
            }
            let after = format!("after {}", names.join(", "));
            match &mut self.lines[first] {
                Line::Step { note, .. } if note.is_empty() => *note = after,
                Line::Text(text) | Line::Step { note: text, .. } => {
                    *text = format!("{text}  {after}");
                }
            }
        }
    }

    fn step(&mut self, step: &Step, lead: String, below: &str) {
        let made: Vec<&str> = step.output_names().collect();
        let outputs = (!made.is_empty()).then(|| format!("→ {}", made.join(", ")));
        let regions =
            (!step.regions.is_empty()).then(|| format!("in {}", step.regions.join(", else ")));
        let cleanup = step.cleanup.then(|| "cleanup".to_owned());
        let note: Vec<String> = [outputs, regions, cleanup].into_iter().flatten().collect();
        self.lines.push(Line::Step {
            lead,
            name: step.name.clone(),
            kind: step.label().to_owned(),
            note: note.join("  "),
        });
        if let StepKind::Workflow { definition, .. } = &step.kind {
            self.children(definition, definition.root, below);
        }
    }

    fn finish(self, options: &DrawOptions) -> String {
        let columns = |text: &str| text.chars().count();
        let steps = self.lines.iter().filter_map(|line| match line {
            Line::Step {
                lead, name, kind, ..
            } => Some((columns(lead) + columns(name), columns(kind))),
            Line::Text(_) => None,
        });
        let (name_end, kind_width) = steps.fold((0, 0), |(a, b), (c, d)| (a.max(c), b.max(d)));
        let mut out = String::new();
        for line in &self.lines {
            match line {
                Line::Text(text) => out.push_str(&cut(text, options.width)),
                Line::Step {
                    lead,
                    name,
                    kind,
                    note,
                } => {
                    let gap = " ".repeat(name_end - columns(lead) - columns(name) + 2);
                    let text = format!("{lead}{name}{gap}{kind:kind_width$}  {note}");
                    let text = cut(text.trim_end(), options.width);
                    // ANSI codes are added last, because they have no width.
                    match text.strip_prefix(&format!("{lead}{name}")) {
                        Some(rest) if options.color => {
                            out.push_str(&format!("{lead}\u{1b}[1m{name}\u{1b}[0m{rest}"));
                        }
                        _ => out.push_str(&text),
                    }
                }
            }
            out.push('\n');
        }
        out
    }
}

/// Names a child of a graph, with its first step if it has several.
fn name(definition: &Definition, node: NodeId) -> String {
    let first = |node: &NodeId| definition.node(*node).kind.children().first().copied();
    let step = std::iter::successors(Some(node), first).find_map(|it| definition.step(it));
    match (&definition.node(node).kind, step) {
        (_, None) => "the join".to_owned(),
        (NodeKind::Step(_), Some(step)) => step.name.clone(),
        (kind, Some(step)) if kind.is_loop() => format!("the loop with {}", step.name),
        (_, Some(step)) => format!("the branches with {}", step.name),
    }
}

fn items(items: &Items) -> String {
    match items {
        Items::Computed(expression) => expression.0.clone(),
        Items::Literal(values) if values.len() <= 6 => {
            let values: Vec<String> = values.iter().map(ToString::to_string).collect();
            format!("[{}]", values.join(", "))
        }
        Items::Literal(values) => format!("{} values", values.len()),
    }
}

fn cut(text: &str, width: usize) -> String {
    if width == 0 || text.chars().count() <= width {
        return text.to_owned();
    }
    let mut short: String = text.chars().take(width.saturating_sub(1)).collect();
    short.push('…');
    short
}
