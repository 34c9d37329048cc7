//! Checks the settings of a step.

use std::collections::BTreeSet;

use super::{
    MAX_CHOICES, MAX_GANG, MAX_LIMITS, MAX_PORTS, MAX_REGIONS, MAX_RETRIES, MAX_SECRETS, MAX_SIZE,
    Problems, validate_nested,
};
use crate::definition::MAX_SLOTS;
use crate::definition::{
    APPROVAL_OUTPUTS, Command, Definition, NodeKind, ProducedArtifact, Step, StepKind,
};
use crate::expression::Template;
use crate::ids::{MAX_NAME_BYTES, NodeId};
use crate::suggest::hint;
use crate::units::Duration;

struct Checker<'p, 'a> {
    problems: &'p mut Problems<'a>,
    id: NodeId,
    step: &'a Step,
}

pub(super) fn check<'a>(problems: &mut Problems<'a>, id: NodeId, step: &'a Step, level: usize) {
    let mut checker = Checker { problems, id, step };
    checker.names();
    checker.secrets();
    checker.numbers();
    checker.regions();
    checker.gang();
    checker.limits();
    checker.reuse();
    checker.cleanup();
    if step.kind.has_task() {
        checker.resources();
    }
    checker.kind(level);
    super::training::check(problems, id, step);
}

impl Checker<'_, '_> {
    fn add(&mut self, field: &str, code: &str, message: impl Into<String>, remedy: &str) {
        self.problems
            .add(Some(self.id), field, code, message, remedy);
    }

    fn names(&mut self) {
        let step = self.step;
        let outputs = step.outputs.iter().map(|output| ("outputs", output));
        let produces = step.produces.iter().map(|it| ("produces", &it.name));
        let mut seen = BTreeSet::new();
        for (field, output) in outputs.chain(produces) {
            self.problems
                .check_name(Some(self.id), field, "output", output);
            if !seen.insert(output) {
                let message = format!("there are two outputs with the name {output:?}");
                self.problems.duplicate_name(Some(self.id), field, message);
            }
        }
        for input in step.inputs.keys() {
            self.problems
                .check_name(Some(self.id), "inputs", "input", input);
        }
        for variable in step.env.keys().chain(step.secrets.keys()) {
            if variable.is_empty() || variable.contains(['=', '\0']) {
                let message = format!("invalid name {variable:?} for an environment variable");
                self.add("env", "bad_name", message, "");
            }
        }
    }

    fn secrets(&mut self) {
        let step = self.step;
        for (variable, secret) in &step.secrets {
            self.problems
                .check_name(Some(self.id), "env", "secret", secret);
            if step.env.contains_key(variable) {
                let message = format!("the variable {variable:?} has two values");
                self.problems.duplicate_name(Some(self.id), "env", message);
            }
        }
        let count = step.secrets.len();
        if count > MAX_SECRETS {
            let message = format!("{count} secrets are more than the limit of {MAX_SECRETS}");
            self.add("env", "too_many", message, "");
        }
        if count > 0 && !step.kind.has_task() {
            let message = "this step has no process that can use a secret";
            let remedy = "use the secret in another step";
            self.add("env", "contradiction", message, remedy);
        }
    }

    fn numbers(&mut self) {
        let retries = self.step.retries.unwrap_or_default();
        if retries > MAX_RETRIES {
            let message = format!("{retries} retries are more than the limit of {MAX_RETRIES}");
            self.add("retries", "bad_number", message, "");
        }
        let (wait, marker) = match self.step.command() {
            Some(Command::External { wait, marker, .. }) => (*wait, marker.as_deref()),
            _ => (None, None),
        };
        if let Some(marker) =
            marker.filter(|it| it.split('/').any(|part| ["", ".", ".."].contains(&part)))
        {
            let message = format!("the marker {marker:?} is not a file in the data");
            self.add(
                "marker",
                "bad_name",
                message,
                "write a name like \"_SUCCESS\"",
            );
        }
        let durations = [
            ("wait", wait),
            ("retry_delay", self.step.retry_delay),
            ("timeout", self.step.timeout),
            ("max_silence", self.step.max_silence),
            ("deadline", self.step.deadline),
        ];
        for (field, duration) in durations {
            if duration == Some(Duration(0)) {
                let message = format!("`{field}` is zero");
                let remedy = "use a duration such as \"90s\", or leave it out";
                self.add(field, "bad_number", message, remedy);
            }
        }
    }

    fn regions(&mut self) {
        let Step { regions, pool, .. } = self.step;
        let mut seen = BTreeSet::new();
        for region in regions {
            if region.trim().is_empty() {
                let message = format!("invalid region name {region:?}");
                let remedy = "leave it out to use the region of the workflow";
                self.add("region", "bad_name", message, remedy);
            }
            if !seen.insert(region) {
                let message = format!("region {region:?} is listed twice");
                self.add("region", "duplicate_name", message, "remove one of them");
            }
        }
        let count = regions.len();
        if count > MAX_REGIONS {
            let message = format!("{count} regions are more than the limit of {MAX_REGIONS}");
            self.add("region", "too_many", message, "");
        }
        if count > 1 && !pool.is_empty() {
            let message = format!("pool {pool:?} is in one region, but the step lists {count}");
            let remedy = "leave out `pool` to use the default pool of each region";
            self.add("pool", "contradiction", message, remedy);
        }
    }

    fn gang(&mut self) {
        let tasks = self.step.gang.tasks;
        if !(1..=MAX_GANG).contains(&tasks) {
            let message = format!("a gang of {tasks} tasks is not allowed");
            let remedy = format!("use 1 to {MAX_GANG} tasks, or a for_each with one task each");
            self.add("gang", "bad_number", message, &remedy);
        }
        let reason = match &self.step.kind {
            StepKind::Spark { .. } => "Spark distributes its work itself",
            StepKind::Noop => "a noop step runs nothing",
            StepKind::Workflow { .. } => "a workflow step uses no resources itself",
            StepKind::Signal { .. } | StepKind::Approval { .. } | StepKind::Builtin(_) => {
                "the step runs nothing"
            }
            StepKind::Command(_) | StepKind::Docker { .. } => return,
        };
        if tasks > 1 {
            let message = format!("a gang of {tasks} tasks: {reason}");
            self.add("gang", "contradiction", message, "leave `gang` out");
        }
    }

    fn limits(&mut self) {
        let limits = &self.step.limits;
        for (limit, slots) in limits {
            self.problems
                .check_name(Some(self.id), "limits", "limit", limit);
            if !(1..=MAX_SLOTS).contains(slots) {
                let message = format!("{slots} slots of limit {limit} are not possible");
                let remedy = format!("use 1 to {MAX_SLOTS}");
                self.add("limits", "bad_number", message, &remedy);
            }
        }
        let count = limits.len();
        if count > MAX_LIMITS {
            let message = format!("{count} limits are more than {MAX_LIMITS}");
            self.add("limits", "too_many", message, "");
        }
        let (reason, remedy) = match &self.step.kind {
            StepKind::Noop => ("a noop step runs nothing", "leave `limits` out"),
            StepKind::Signal { .. } | StepKind::Approval { .. } | StepKind::Builtin(_) => {
                ("the step runs nothing", "leave `limits` out")
            }
            // The outer step would hold its slots while an inner one waits.
            StepKind::Workflow { definition, .. } if definition.uses_limits() => (
                "steps of its workflow have limits too",
                "set `limits` in one of the two workflows",
            ),
            _ => return,
        };
        if count > 0 {
            let message = format!("the step cannot have limits: {reason}");
            self.add("limits", "contradiction", message, remedy);
        }
    }

    fn resources(&mut self) {
        let mut add = |field: &str, message: String, remedy: &str| {
            let field = format!("resources.{field}");
            self.problems.add(
                Some(self.id),
                &field,
                "impossible_resources",
                message,
                remedy,
            );
        };
        let requested = &self.step.resources;
        let cores = requested.cpus.0 / 1000;
        // A dynamic function mostly waits, and its steps may need all cores.
        if requested.cpus.0 == 0 && self.step.dynamic.is_none() {
            let message = "the step requests no processors".to_owned();
            add("cpus", message, "request at least 0.1");
        }
        if requested.mem.0 == 0 {
            let message = "the step requests no memory".to_owned();
            add("mem", message, "request at least \"32m\"");
        }
        for (field, count, most) in [
            ("cpus", cores, 1_000_000),
            ("gpus", requested.gpus.into(), 10_000),
            ("ports", requested.ports.into(), MAX_PORTS.into()),
        ] {
            if count > most {
                let message = format!("{count} {field} are more than the limit of {most}");
                add(field, message, "");
            }
        }
        for (field, size) in [("mem", requested.mem), ("disk", requested.disk)] {
            if size > MAX_SIZE {
                let message = format!("{size} is more than the limit of {MAX_SIZE}");
                add(field, message, "");
            }
        }
    }

    fn reuse(&mut self) {
        let step = self.step;
        if step.cache.is_some() && !step.kind.has_task() {
            let message = "the step runs no process, so it has no result to reuse";
            self.add("cache", "contradiction", message, "remove `cache`");
        }
        let has_id = |artifact: &ProducedArtifact| !artifact.id.0.trim().is_empty();
        if let Some(artifact) = step.produces.iter().find(|artifact| !has_id(artifact))
            && step.cache.is_none()
        {
            let message = format!("the artifact {:?} has no id", artifact.name);
            let remedy = "add an `id` with every value that changes its content, or add cache = True to the step";
            self.add("produces", "empty", message, remedy);
        }
    }

    fn cleanup(&mut self) {
        let definition = self.problems.definition;
        let parent = definition.node(self.id).parent;
        let follows = |parent: NodeId| match &definition.node(parent).kind {
            NodeKind::Sequence(all) => all.first() != Some(&self.id),
            NodeKind::Graph(graph) => {
                let mut all = graph.children.iter().zip(&graph.after);
                all.any(|(child, after)| *child == self.id && !after.is_empty())
            }
            _ => false,
        };
        if self.step.cleanup && !parent.is_some_and(follows) {
            let message = "a cleanup step must directly follow other steps";
            let remedy = "put it behind them in a sequence, outside of their parallel branches, loops and conditions";
            self.add("cleanup", "contradiction", message, remedy);
        }
    }

    fn kind(&mut self, level: usize) {
        let step = self.step;
        let blank = |template: &Template| template.0.trim().is_empty();
        let writes = !step.outputs.is_empty() || !step.produces.is_empty();
        let argv = step.command().and_then(Command::argv);
        if step.image.is_some() && argv.is_none() {
            let message = "only a step with a command line can run in an `image`";
            self.add(
                "image",
                "contradiction",
                message,
                "remove it, or use docker()",
            );
        }
        match &step.kind {
            StepKind::Noop if writes => {
                let message = "a noop step cannot write outputs";
                self.add("outputs", "impossible_output", message, "use command()");
            }
            StepKind::Command(Command::Shell(text)) if blank(text) => {
                self.add("run", "empty", "the command is empty", "");
            }
            _ if argv.is_some_and(|it| it.first().is_none_or(blank)) => {
                let remedy = "write argv = [\"program\", \"argument\"]";
                self.add("argv", "empty", "the command is empty", remedy);
            }
            StepKind::Docker { image, .. } if blank(image) => {
                self.add("image", "empty", "the name of the image is empty", "");
            }
            StepKind::Spark { app, .. } if blank(app) => {
                self.add("app", "empty", "the application is missing", "");
            }
            StepKind::Workflow {
                definition, params, ..
            } => {
                let last = definition.last_step().map(|(_, last)| last);
                let has = |name: &String| last.is_some_and(|it| it.outputs.contains(name));
                if !step.produces.is_empty() || !step.outputs.iter().all(has) {
                    let message =
                        "a workflow step has only the outputs of its workflow's last step";
                    let remedy = "end that workflow with a single step that has these `outputs`";
                    self.add("outputs", "impossible_output", message, remedy);
                }
                let given = params.keys().map(String::as_str).collect();
                self.workflow(definition, &given, level);
            }
            StepKind::Signal { .. } | StepKind::Approval { .. } if !step.produces.is_empty() => {
                let message = "the step runs nothing, so it cannot produce artifacts";
                self.add("produces", "impossible_output", message, "use command()");
            }
            StepKind::Signal { name, .. } if !name.0.contains("${{") => {
                let (id, name) = (Some(self.id), &name.0);
                self.problems.check_name(id, "signal", "signal", name);
            }
            StepKind::Approval { choices, .. } => self.approval(choices),
            _ => {}
        }
    }

    fn approval(&mut self, choices: &[String]) {
        let fits = |choice: &String| !choice.trim().is_empty() && choice.len() <= MAX_NAME_BYTES;
        let unique: BTreeSet<_> = choices.iter().collect();
        if !choices.iter().all(fits) || !(1..=MAX_CHOICES).contains(&unique.len()) {
            let message = "invalid choices of an approval";
            let remedy = format!("use 1 to {MAX_CHOICES} texts of up to {MAX_NAME_BYTES} bytes");
            self.add("choices", "bad_choices", message, &remedy);
        }
        if unique.len() < choices.len() {
            let message = "two choices are equal";
            self.add("choices", "duplicate_name", message, "remove one of them");
        }
        let unknown = |output: &&String| !APPROVAL_OUTPUTS.contains(&output.as_str());
        if let Some(output) = self.step.outputs.iter().find(unknown) {
            let message = format!("an approval has no output {output:?}");
            let remedy = format!("its outputs are {}", APPROVAL_OUTPUTS.join(", "));
            self.add("outputs", "impossible_output", message, &remedy);
        }
    }

    fn workflow(&mut self, definition: &Definition, given: &BTreeSet<&str>, level: usize) {
        let workflow = &definition.name;
        let params = || definition.params.iter().map(|param| param.name.as_str());
        for name in given {
            if params().all(|param| param != *name) {
                let hint = hint(name, params());
                let message = format!("workflow {workflow} has no parameter {name:?}{hint}");
                self.add("params", "unknown_param", message, "");
            }
        }
        for param in &definition.params {
            if param.is_required() && !given.contains(param.name.as_str()) {
                let message = format!("workflow {workflow} needs the parameter {:?}", param.name);
                let remedy = "pass it with params = {…}";
                self.add("params", "missing_param", message, remedy);
            }
        }
        for problem in validate_nested(definition, level + 1)
            .err()
            .unwrap_or_default()
        {
            let message = format!("{}{}", problem.place(), problem.message);
            self.add("workflow", &problem.code, message, &problem.remedy);
        }
    }
}
