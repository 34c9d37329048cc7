//! Warnings about probable mistakes in a workflow that compiles.
//!
//! A comment `# meson: allow(code)` within the call of a step, or on the line above it, disables a warning.
//!
//! * `unused-step`, `unused-param`: the file defines them, but the workflow does not use them.
//! * `resources-unstated`: a step gets the default resources, but similar steps request more, or its earlier runs used
//!   more.
//! * `repeated-trials`: a search runs the same settings more than once.
//! * `publish-unvalidated`: a step seems to publish a model (see [`PUBLISH`]) that was not checked. These count as a
//!   check:
//!   - a `when` around the publishing step,
//!   - a `repeat` before it, because the run fails if its condition never becomes true,
//!   - an `approval` before it,
//!   - a step before it that reads the model, directly or through other steps, and has a name like [`CHECK`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use meson_core::definition::{
    Batching, Command, Definition, Graph, Items, NodeKind, PYTHON_ENVIRONMENT, Step, StepKind,
};
use meson_core::ids::NodeId;
use meson_core::resources::Resources;
use meson_core::sizing::suggested_mem;
use starlark::codemap::FileSpan;

use crate::diagnostic::{Diagnostic, Warning};
use crate::fault::Focus;
use crate::flow::WorkflowDef;
use crate::locate::locate;
use crate::lower::Lowered;
use crate::scope::step_name;
use crate::session::Session;
use crate::source::CallSite;

/// Words in the name, title, image or script of a step that publishes a model.
const PUBLISH: [&str; 8] = [
    "publish", "deploy", "release", "promote", "rollout", "push", "serve", "ship",
];
/// Words in the name, title, image or script of a step that checks a model.
const CHECK: [&str; 9] = [
    "check", "valid", "test", "eval", "verif", "score", "compare", "assess", "gate",
];

pub(crate) fn warnings(
    session: &Session<'_>,
    entry: &Path,
    workflow: &WorkflowDef,
    lowered: &Lowered,
) -> Vec<Warning> {
    let mut found = Vec::new();
    unused_steps(session, entry, lowered, &mut found);
    unused_params(session, entry, workflow, &mut found);
    unstated_resources(session, lowered, &mut found);
    unvalidated_models(session, lowered, &mut found);
    repeated_trials(session, lowered, &mut found);
    found.sort_by(|a, b| (&a.file, a.offset, a.code).cmp(&(&b.file, b.offset, b.code)));
    found
}

/// Adds a warning, unless a comment disables it.
fn warn(
    session: &Session<'_>,
    site: &CallSite,
    code: &'static str,
    message: String,
    help: String,
    found: &mut Vec<Warning>,
) {
    let allows = |span: &FileSpan| {
        session
            .index(span.filename())
            .is_some_and(|index| index.allows(span, code))
    };
    if site.0.iter().any(allows) {
        return;
    }
    let place = locate(session, site, &Focus::Call);
    let help = format!("{help}; to disable this warning, add the comment `# meson: allow({code})`");
    found.push(Diagnostic::at(&place, code, message, Some(help)).warning());
}

fn repeated_trials(session: &Session<'_>, lowered: &Lowered, found: &mut Vec<Warning>) {
    let literal = |(_, items): &(String, Items)| match items {
        Items::Literal(values) => Some(values.clone()),
        Items::Computed(_) => None,
    };
    for node in &lowered.definition.nodes {
        if let NodeKind::ForEach { over, body, .. } = &node.kind
            && let Some(step) = lowered
                .definition
                .step(*body)
                .filter(|it| it.search.is_some())
            && let Some(site) = lowered.sites.get(&step.name)
            && let Some(lists) = over.iter().map(literal).collect::<Option<Vec<_>>>()
        {
            let trials = lists.iter().map(Vec::len).min().unwrap_or(0);
            let point = |trial: usize| Vec::from_iter(lists.iter().map(|it| it[trial].to_string()));
            let points = BTreeSet::from_iter((0..trials).map(point)).len();
            if points < trials {
                let message = format!(
                    "the {trials} trials of `{}` have only {points} different settings",
                    step.name
                );
                warn(
                    session,
                    site,
                    "repeated-trials",
                    message,
                    format!("write trials = {points}, or add values to the space"),
                    found,
                );
            }
        }
    }
}

fn unused_steps(session: &Session<'_>, entry: &Path, lowered: &Lowered, found: &mut Vec<Warning>) {
    for step in session.steps.borrow().iter() {
        if lowered.used.contains(&step.id) || !step.site.is_in(entry) {
            continue;
        }
        let (message, help) = match step.name() {
            Some(name) => (
                format!("step `{name}` is defined but not part of the flow"),
                format!("add it with … >> {name}, or delete it"),
            ),
            None => (
                format!("this {} step is not part of the flow", step.step.label()),
                "assign it to a variable and add it to the flow, or delete it".to_owned(),
            ),
        };
        warn(session, &step.site, "unused-step", message, help, found);
    }
}

fn unused_params(
    session: &Session<'_>,
    entry: &Path,
    workflow: &WorkflowDef,
    found: &mut Vec<Warning>,
) {
    for param in session.params.borrow().iter() {
        if workflow.params.iter().any(|listed| listed.id == param.id) || !param.site.is_in(entry) {
            continue;
        }
        let name = param.name.get().map_or("this parameter", String::as_str);
        let message = format!(
            "parameter `{name}` is not in the `params` of the workflow, so a run cannot set it"
        );
        warn(
            session,
            &param.site,
            "unused-param",
            message,
            format!("write workflow(…, params = [{name}])"),
            found,
        );
    }
}

fn unstated_resources(session: &Session<'_>, lowered: &Lowered, found: &mut Vec<Warning>) {
    let steps: Vec<&Step> = lowered
        .definition
        .steps()
        .map(|(_, step)| step)
        .filter(|step| step.kind.has_task())
        .collect();
    // For each kind, the step with the largest request.
    let mut largest: BTreeMap<&str, &Step> = BTreeMap::new();
    let size = |step: &Step| (step.resources.mem, step.resources.cpus);
    // The step that installs packages says nothing about the others.
    let is_example =
        |step: &&Step| step.resources.stated && !step.name.starts_with(PYTHON_ENVIRONMENT);
    for step in steps.iter().copied().filter(is_example) {
        let entry = largest.entry(step.label()).or_insert(step);
        if size(step) > size(entry) {
            *entry = step;
        }
    }
    let default = Resources::DEFAULT;
    for step in steps.into_iter().filter(|step| !step.resources.stated) {
        let Some(site) = lowered.sites.get(&step.name) else {
            continue;
        };
        let (name, kind) = (&step.name, step.label());
        let peak = session
            .options
            .history
            .peak_mem
            .get(name)
            .filter(|peak| **peak > default.mem);
        let (reason, processors, mem) = if let Some(peak) = peak {
            let mib = peak.to_mib_ceil();
            (
                format!("its earlier runs used up to {mib}m"),
                1.0,
                suggested_mem(*peak),
            )
        } else if let Some(sibling) = largest
            .get(kind)
            .filter(|sibling| !sibling.resources.fits_in(&default))
        {
            let request = &sibling.resources;
            (
                format!(
                    "`{}`, another {kind} step, requests {} of memory and {} cpus",
                    sibling.name,
                    request.mem,
                    cpus(request)
                ),
                cpus(request),
                request.mem,
            )
        } else {
            continue;
        };
        let message = format!(
            "step `{name}` does not state its resources and gets {} of memory and {} cpus, but {reason}",
            default.mem,
            cpus(&default)
        );
        let help = format!("add resources = {{\"cpus\": {processors}, \"mem\": \"{mem}\"}}");
        warn(session, site, "resources-unstated", message, help, found);
    }
}

fn cpus(resources: &Resources) -> f64 {
    resources.cpus.0 as f64 / 1000.0
}

fn has_word(text: &str, words: &[&str]) -> bool {
    let text = text.to_lowercase();
    words.iter().any(|word| {
        text.match_indices(word).any(|(at, _)| {
            !text[..at]
                .chars()
                .next_back()
                .is_some_and(char::is_alphanumeric)
        })
    })
}

/// Returns the texts that describe the purpose of a step.
fn labels(step: &Step) -> Vec<&str> {
    let mut labels = vec![step.name.as_str(), step.title.as_str()];
    match &step.kind {
        StepKind::Docker { image, .. } => labels.push(&image.0),
        StepKind::Command(Command::Shell(text)) => {
            labels.push(text.0.split_whitespace().next().unwrap_or_default())
        }
        // Includes the script of `python3 publish.py` and `Rscript --vanilla publish.R`, but not the shell text of hive().
        StepKind::Command(Command::Argv(argv))
            if argv.first().is_some_and(|program| program.0 != "sh") =>
        {
            labels.extend(argv.iter().take(3).map(|word| word.0.as_str()));
        }
        StepKind::Spark { app, .. } => labels.push(&app.0),
        StepKind::Command(_)
        | StepKind::Noop
        | StepKind::Builtin(_)
        | StepKind::Workflow { .. }
        | StepKind::Signal { .. }
        | StepKind::Approval { .. } => {}
    }
    labels
}

/// Returns the names of the steps whose outputs a step uses.
fn sources(step: &Step) -> BTreeSet<String> {
    let mut roots = BTreeSet::new();
    for (_, template) in step.templates() {
        let references = template.references().unwrap_or_default();
        roots.extend(references.iter().filter_map(step_name).map(str::to_owned));
    }
    roots
}

struct DataFlow<'d> {
    definition: &'d Definition,
    sources: BTreeMap<&'d str, BTreeSet<String>>,
}

impl<'d> DataFlow<'d> {
    /// Returns whether `step` uses outputs of `source`, directly or through other steps.
    fn depends(&self, step: &str, source: &str) -> bool {
        let mut seen = BTreeSet::new();
        let mut next = vec![step];
        while let Some(step) = next.pop() {
            for root in self.sources.get(step).into_iter().flatten() {
                if root == source {
                    return true;
                }
                if seen.insert(root.as_str()) {
                    next.push(root);
                }
            }
        }
        false
    }

    fn steps_below(&self, node: NodeId, into: &mut Vec<&'d Step>) {
        into.extend(self.definition.step(node));
        for child in self.definition.node(node).kind.children() {
            self.steps_below(child, into);
        }
    }

    fn has_repeat(&self, node: NodeId) -> bool {
        match &self.definition.node(node).kind {
            // The rounds of `concat` check nothing.
            NodeKind::Repeat { body, .. } => {
                self.definition.step(*body).and_then(Batching::of).is_none()
            }
            // These can finish without the repeat in one of their branches.
            NodeKind::Step(_)
            | NodeKind::When { .. }
            | NodeKind::Parallel { .. }
            | NodeKind::ForEach { .. } => false,
            NodeKind::Sequence(children) | NodeKind::Graph(Graph { children, .. }) => {
                children.iter().any(|child| self.has_repeat(*child))
            }
        }
    }

    /// Returns the steps that run before the node, and whether a `when` or `repeat` protects it.
    fn before(&self, id: NodeId) -> (Vec<&'d Step>, bool) {
        let (mut steps, mut protected) = (Vec::new(), false);
        let mut child = id;
        while let Some(parent) = self.definition.node(child).parent {
            match &self.definition.node(parent).kind {
                NodeKind::Sequence(children) => {
                    for earlier in children.iter().take_while(|other| **other != child) {
                        protected |= self.has_repeat(*earlier);
                        self.steps_below(*earlier, &mut steps);
                    }
                }
                NodeKind::Graph(graph) => {
                    let own = graph.children.iter().position(|other| *other == child);
                    let all = graph.children.iter().zip(graph.earlier(own.unwrap_or(0)));
                    for (earlier, _) in all.filter(|(_, is_earlier)| *is_earlier) {
                        protected |= self.has_repeat(*earlier);
                        self.steps_below(*earlier, &mut steps);
                    }
                }
                NodeKind::When { .. } => protected = true,
                NodeKind::Parallel { .. }
                | NodeKind::ForEach { .. }
                | NodeKind::Repeat { .. }
                | NodeKind::Step(_) => {}
            }
            child = parent;
        }
        (steps, protected)
    }
}

fn unvalidated_models(session: &Session<'_>, lowered: &Lowered, found: &mut Vec<Warning>) {
    let definition = &lowered.definition;
    let sources = definition
        .steps()
        .map(|(_, step)| (step.name.as_str(), sources(step)))
        .collect();
    let flow = DataFlow {
        definition,
        sources,
    };
    for (id, publisher) in definition.steps() {
        if !labels(publisher)
            .iter()
            .any(|label| has_word(label, &PUBLISH))
            || matches!(
                publisher.kind,
                StepKind::Noop
                    | StepKind::Builtin(_)
                    | StepKind::Signal { .. }
                    | StepKind::Approval { .. }
            )
        {
            continue;
        }
        let Some(site) = lowered.sites.get(&publisher.name) else {
            continue;
        };
        let (mut before, protected) = flow.before(id);
        // Packages are no model.
        before.retain(|step| step.program() != meson_core::definition::Program::Install);
        let model = before
            .iter()
            .rev()
            .find(|step| !step.produces.is_empty() && flow.depends(&publisher.name, &step.name))
            .or_else(|| {
                before
                    .iter()
                    .rev()
                    .find(|step| flow.sources[publisher.name.as_str()].contains(&step.name))
            })
            .or_else(|| before.iter().rev().find(|step| !step.produces.is_empty()));
        let Some(model) = model else { continue };
        let checked = before.iter().any(|step| {
            step.name != model.name
                && flow.depends(&step.name, &model.name)
                && labels(step).iter().any(|label| has_word(label, &CHECK))
        });
        let approved = before
            .iter()
            .any(|step| matches!(step.kind, StepKind::Approval { .. }));
        if protected || checked || approved {
            continue;
        }
        let message = format!(
            "`{}` publishes the model of `{}`, but no step before it checks the model",
            publisher.name, model.name
        );
        let output = model
            .produces
            .first()
            .map_or("output", |produces| produces.name.as_str());
        let help = format!(
            "add a check: validate = python(script = \"validate.py\", inputs = {{\"model\": {}.{output}}}, outputs = [\"ok\"]), and use it: {} >> validate >> when(validate.ok, then = {})",
            model.name, model.name, publisher.name
        );
        warn(session, site, "publish-unvalidated", message, help, found);
    }
}
