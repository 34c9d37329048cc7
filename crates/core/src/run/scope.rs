//! Collects the variables of an expression: parameters, loop variables and outputs of earlier
//! steps. Only the referenced values are read, so a wide loop adds no cost to expressions that do
//! not use it.

use std::borrow::Cow;
use std::convert::Infallible;

use serde_json::{Map, Value, json};

use super::gathered::Gathered;
use super::key::{Family, RecordKey, Scan};
use super::limits;
use super::output_cache::{Form, OutputCache};
use super::plan::{Plan, common_loops, is_round};
use super::record::{GroupProgress, ItemsList, Record, RunHeader, StepState};
use super::records::Records;
use super::result::digest;
use super::state::{State, header};
use crate::definition::{CALL, Carried, FORMAT_1, Items, NodeKind, Step, USED_AGAIN};
use crate::expression::{ArtifactRef, Compiled, EvalError, Reference};
use crate::ids::{Instance, IterPath, NodeId};

/// Iterations of a step that are searched for a skipped one.
const SEARCHED: usize = 200;

/// The variables for expressions of one instance.
pub(super) struct Scope<'a> {
    state: State<'a>,
    /// The instance with the expression. For a condition after a loop's body, this is the body.
    at: &'a Instance,
    /// Whether large results of a loop are [references](super::gathered).
    refers: bool,
}

impl<'a> Scope<'a> {
    pub(super) fn new(plan: &'a Plan, records: &'a dyn Records, at: &'a Instance) -> Self {
        Self {
            state: State::new(plan, records),
            at,
            refers: false,
        }
    }

    /// Returns the scope for values that a step or a loop only passes on. Coordinators of release 0.6 read no references.
    pub(super) fn with_references(&self) -> Self {
        let State { plan, records, .. } = self.state;
        Self {
            refers: plan.definition().format > FORMAT_1,
            ..Self::new(plan, records, self.at)
        }
    }

    /// Evaluates an expression with its types. Unless it calculates, large results of a loop stay references.
    pub(super) fn passed_on(&self, compiled: &Compiled) -> Result<Value, EvalError> {
        let (scope, references) = (self.with_references(), compiled.references());
        let lookup = |list: &Value, index: u32| {
            let list = Gathered::from_value(list)?;
            let (path, total) = scope.loop_at(list.step, list.path.clone())?;
            let item = (index < total).then(|| list.at(path.child(index)))?;
            scope.results(&item).ok()
        };
        let context = scope.context(references).ok();
        match context.and_then(|it| compiled.passed_on(&it, &lookup)) {
            Some(value) => Ok(value),
            None => self.evaluate(references, |context| compiled.with_types(context)),
        }
    }

    /// Evaluates the list of a loop.
    pub(super) fn list(&self, compiled: &Compiled) -> Result<Vec<Value>, EvalError> {
        let (list, scope) = (self.passed_on(compiled)?, self.with_references());
        let Some((of, (path, total))) = Gathered::from_value(&list)
            .and_then(|it| Some((it.clone(), self.loop_at(it.step, it.path)?)))
        else {
            return compiled.items_of(list);
        };
        let item = |index: u32| {
            let of = of.at(path.child(index));
            let item = scope.results(&of)?;
            let is_small = crate::json::memory(&item) <= limits::INLINE_ITEM_MEMORY;
            Ok(if is_small { item } else { of.to_value() })
        };
        (0..total).map(item).collect()
    }

    /// Returns the outputs that a reference means. In a scope with references, a large list stays one.
    pub(super) fn results(&self, of: &Gathered) -> Result<Value, EvalError> {
        self.output(of, &mut limits::GATHERED_BYTES.clone())
    }

    /// Replaces the references in a value by their [results](Self::results).
    fn resolve(&self, value: &mut Value) -> Result<(), EvalError> {
        Gathered::replace_in(value, &|of| self.results(of))
    }

    /// Returns what counts of a value for the key of a result. A digest of its results replaces each reference.
    pub(super) fn content(&self, value: &Value) -> Value {
        let mut content = content_of(value);
        let digest =
            |of: &Gathered| Ok::<_, Infallible>(json!({ Gathered::KEY: self.digest_of(of) }));
        let Ok(()) = Gathered::replace_in(&mut content, &digest);
        content
    }

    fn digest_of(&self, of: &Gathered) -> Value {
        let memory = self.memory(of);
        let wanted = (self.state.generation(), of.clone(), Form::Digest);
        if let Some((digest, _)) = memory.and_then(|it| it.get(&wanted)) {
            return digest;
        }
        let found = match self.loop_at(of.step, of.path.clone()) {
            Some((path, total)) => (0..total).fold(String::new(), |earlier, index| {
                digest(&(earlier, self.digest_of(&of.at(path.child(index)))))
            }),
            None => digest(&self.results(of).ok().as_ref().map(content_of)),
        };
        let found = Value::from(found);
        if let Some(memory) = memory {
            memory.put(wanted, &found, crate::json::memory(&found));
        }
        found
    }

    /// Returns the cache if these are the outputs of an ended loop. Only they no longer change.
    fn memory(&self, of: &Gathered) -> Option<&'a OutputCache> {
        let around = self.state.plan.loops(of.step).get(of.path.0.len())?;
        let has_ended = self.state.is_done(&Instance::new(*around, of.path.clone()));
        self.state.records.output_cache().filter(|_| has_ended)
    }

    pub(super) fn header(&self) -> Option<Cow<'a, RunHeader>> {
        header(self.state.records)
    }

    /// Evaluates something with the values of these references. An error names the steps among them
    /// that a user has skipped, because their outputs are null.
    pub(super) fn evaluate<T>(
        &self,
        references: &[Reference],
        evaluate: impl FnOnce(&Value) -> Result<T, EvalError>,
    ) -> Result<T, EvalError> {
        evaluate(&self.context(references)?).map_err(|error| {
            let skipped = references.iter().filter_map(|it| self.skipped_step(it));
            let skipped: Vec<String> = skipped.collect();
            if skipped.is_empty() {
                return error;
            }
            EvalError::State(format!("{error}; {}", skipped.join("; ")))
        })
    }

    /// Describes that a user has skipped the step of a reference. `None`: no user did.
    fn skipped_step(&self, reference: &Reference) -> Option<String> {
        let name = reference.step()?;
        let plan = self.state.plan;
        let node = plan.step_named(name)?;
        let path = self.at.path.prefix(common_loops(plan, node, self.at.node));
        let scan = Scan::below(Family::Instance, node, path);
        let found = self.state.records.scan(&scan, None, SEARCHED);
        let by = found.iter().find_map(|(key, _)| {
            let step = self.state.step(key.instance()?)?;
            let is_skipped = step.state == StepState::Skipped;
            step.skipped_by.clone().filter(|_| is_skipped)
        })?;
        let by = if by.is_empty() {
            String::new()
        } else {
            format!(" by {by}")
        };
        Some(format!(
            "step {name} was skipped{by}, so its outputs are null"
        ))
    }

    /// Returns a step that has not succeeded, if an expression reads it and is null.
    pub(super) fn missing_step<'c>(&self, expression: &'c Compiled) -> Option<&'c str> {
        let plan = self.state.plan;
        let is_missing = |name: &&str| {
            plan.step_named(name).is_some_and(|node| {
                let common = common_loops(plan, node, self.at.node);
                let node = plan.loops(node).get(common).copied().unwrap_or(node);
                let instance = Instance::new(node, self.at.path.prefix(common));
                !self.state.is_done(&instance)
                    || self
                        .state
                        .step(&instance)
                        .is_some_and(|it| it.state == StepState::Skipped)
            })
        };
        let name = expression
            .references()
            .iter()
            .filter_map(Reference::step)
            .find(is_missing)?;
        let value = self.evaluate(expression.references(), |context| {
            expression.evaluate(context)
        });
        value.is_ok_and(|it| it.is_null()).then_some(name)
    }

    /// Returns an object with the values of these references.
    pub(super) fn context<'r>(
        &self,
        references: impl IntoIterator<Item = &'r Reference>,
    ) -> Result<Value, EvalError> {
        let mut context = Map::new();
        let mut bytes_left = limits::GATHERED_BYTES;
        for reference in references {
            let root = reference.root.as_str();
            match root {
                "params" => self.params(&mut context, reference),
                "run" => self.run(&mut context),
                "steps" => {
                    if let Some((name, rest)) = reference.path.split_first()
                        && let Some(node) = self.state.plan.step_named(name)
                    {
                        let steps = context.entry("steps").or_insert_with(|| json!({}));
                        if let Value::Object(steps) = steps {
                            let entry = steps.entry(name.as_str()).or_insert_with(|| json!({}));
                            self.outputs(entry, node, rest.first(), &mut bytes_left)?;
                        }
                    }
                }
                _ => {
                    let round = self.round().filter(|_| is_round(reference));
                    if let Some(mut value) = self.item(root)? {
                        self.resolve(&mut value)?;
                        context.insert(root.to_owned(), value);
                    } else if let Some(round) = round {
                        context.insert(root.to_owned(), json!(round));
                    } else if let Some(node) = self.state.plan.step_named(root)
                        && !reference.is_type()
                    {
                        let output = reference.path.first();
                        if let (Some(name), Some(output)) = (reference.variable_of_output(), output)
                        {
                            let mut outputs = json!({});
                            self.outputs(&mut outputs, node, Some(output), &mut bytes_left)?;
                            context.insert(name, outputs[output].take());
                            continue;
                        }
                        let entry = context.entry(root).or_insert_with(|| json!({}));
                        self.outputs(entry, node, output, &mut bytes_left)?;
                    }
                }
            }
        }
        Ok(Value::Object(context))
    }

    fn params(&self, context: &mut Map<String, Value>, reference: &Reference) {
        let Some(header) = header(self.state.records) else {
            return;
        };
        let Value::Object(params) = context.entry("params").or_insert_with(|| json!({})) else {
            return;
        };
        for (name, value) in header.params.decoded().iter() {
            if reference.path.first().is_none_or(|wanted| wanted == name) {
                let below = reference.path.get(1..).unwrap_or_default();
                add_field(params.entry(name).or_insert(Value::Null), value, below);
            }
        }
    }

    fn run(&self, context: &mut Map<String, Value>) {
        if let Some(header) = header(self.state.records) {
            context.insert(
                "run".to_owned(),
                json!({
                    "id": header.id,
                    "workflow": header.workflow,
                    "scheduled_at": header.time().to_string(),
                    "day": header.time().day(),
                }),
            );
        }
    }

    /// Returns an object with all outputs of a step, or references to them.
    pub(super) fn all_outputs(&self, node: NodeId) -> Result<Value, EvalError> {
        let (mut outputs, mut bytes_left) = (json!({}), limits::GATHERED_BYTES);
        self.with_references()
            .outputs(&mut outputs, node, None, &mut bytes_left)?;
        Ok(outputs)
    }

    /// Adds one output of a step, or all of them, to the object of the step.
    fn outputs(
        &self,
        entry: &mut Value,
        node: NodeId,
        output: Option<&String>,
        bytes_left: &mut usize,
    ) -> Result<(), EvalError> {
        let (Value::Object(fields), Some(step)) = (entry, self.state.plan.step(node)) else {
            return Ok(());
        };
        for name in outputs_of(step).filter(|name| output.is_none_or(|wanted| wanted == name)) {
            if !fields.contains_key(name) {
                let common = common_loops(self.state.plan, node, self.at.node);
                let of = Gathered {
                    step: node,
                    output: name.to_owned(),
                    path: self.at.path.prefix(common),
                };
                fields.insert(name.to_owned(), self.output(&of, bytes_left)?);
            }
        }
        Ok(())
    }

    fn output(&self, of: &Gathered, bytes_left: &mut usize) -> Result<Value, EvalError> {
        let memory = self.memory(of);
        let (form, room) = match self.refers {
            true => (Form::ListOrReference, limits::INLINE_BYTES),
            false => (Form::List, *bytes_left),
        };
        let wanted = (self.state.generation(), of.clone(), form);
        let known = memory.and_then(|it| it.get(&wanted));
        let (value, bytes) = if let Some(known) = known.filter(|it| it.1 <= room) {
            known
        } else {
            let (level, mut left) = (of.path.0.len(), room);
            let value = match self.gather(of.step, &of.output, level, of.path.clone(), &mut left) {
                Some(value) => value,
                None if self.refers => of.to_value(),
                None => return Err(self.too_large(of)),
            };
            if let Some(memory) = memory {
                memory.put(wanted, &value, room - left);
            }
            (value, room - left)
        };
        *bytes_left = bytes_left.saturating_sub(bytes);
        Ok(value)
    }

    fn too_large(&self, of: &Gathered) -> EvalError {
        let step = self.state.plan.step(of.step).map_or("", |it| &it.name);
        EvalError::State(format!(
            "cannot read {step}.{} of all iterations: the outputs have more than {} bytes; pass them to a step as an input, and calculate there",
            of.output,
            limits::GATHERED_BYTES
        ))
    }

    /// Returns the path and the number of iterations of the `for_each` that makes a list of the outputs of a step. `None`:
    /// there is none, or it has not run.
    pub(super) fn loop_around(&self, node: NodeId) -> Option<(IterPath, u32)> {
        let common = common_loops(self.state.plan, node, self.at.node);
        self.loop_at(node, self.at.path.prefix(common))
    }

    /// Does the same for the outputs below a path.
    pub(super) fn loop_at(&self, node: NodeId, mut path: IterPath) -> Option<(IterPath, u32)> {
        self.state.plan.step(node)?;
        for &around in self.state.plan.loops(node).get(path.0.len()..)? {
            let instance = Instance::new(around, path.clone());
            match self.state.group(&instance)?.kind {
                GroupProgress::Repeat { round, .. } => path = path.child(round),
                GroupProgress::ForEach(progress) => return Some((path, progress.total?)),
                _ => return None,
            }
        }
        None
    }

    /// Returns the output of a step in one iteration of a loop around it.
    pub(super) fn output_below(
        &self,
        node: NodeId,
        output: &str,
        path: IterPath,
    ) -> Result<Value, EvalError> {
        let (level, mut bytes_left) = (path.0.len(), limits::GATHERED_BYTES);
        let gathered = self.gather(node, output, level, path, &mut bytes_left);
        gathered.ok_or_else(|| {
            EvalError::State(format!(
                "cannot read {output} of an inner loop: the outputs have more than {} bytes; use concat after that loop too",
                limits::GATHERED_BYTES
            ))
        })
    }

    /// Returns the records, and the instance with the expression.
    pub(super) fn place(&self) -> (&'a dyn Records, &'a Instance) {
        (self.state.records, self.at)
    }

    /// Returns the output for all iterations below `path`. `None`: the result is too large.
    fn gather(
        &self,
        node: NodeId,
        output: &str,
        level: usize,
        path: IterPath,
        bytes_left: &mut usize,
    ) -> Option<Value> {
        let Some(&around) = self.state.plan.loops(node).get(level) else {
            let value = self.own_output(&Instance { node, path }, output);
            return fits(&value, bytes_left).then_some(value);
        };
        let group = self
            .state
            .group(&Instance::new(around, path.clone()))
            .map(|group| group.kind.clone());
        match group {
            Some(GroupProgress::Repeat { round, .. }) => {
                self.gather(node, output, level + 1, path.child(round), bytes_left)
            }
            Some(GroupProgress::ForEach(progress)) => {
                let item =
                    |index| self.gather(node, output, level + 1, path.child(index), bytes_left);
                (0..progress.total.unwrap_or(0)).map(item).collect()
            }
            _ => Some(Value::Null),
        }
    }

    fn own_output(&self, instance: &Instance, output: &str) -> Value {
        if !self.state.is_done(instance) {
            return Value::Null;
        }
        match self
            .state
            .records
            .get(&RecordKey::Outputs(instance.clone()))
            .as_deref()
        {
            Some(Record::Outputs(outputs)) => outputs.get(output).cloned().unwrap_or(Value::Null),
            _ => Value::Null,
        }
    }

    /// Returns the round of the innermost enclosing `repeat`, from 1.
    fn round(&self) -> Option<u64> {
        let loops = self.state.plan.loops(self.at.node);
        let (level, _) = loops.iter().enumerate().rev().find(|(_, around)| {
            matches!(self.state.plan.kind(**around), NodeKind::Repeat { .. })
        })?;
        self.at.path.0.get(level).map(|round| u64::from(*round) + 1)
    }

    /// Returns the rounds of all enclosing `repeat`, from 0.
    pub(super) fn rounds(&self) -> Vec<u32> {
        let loops = self.state.plan.loops(self.at.node).iter();
        let numbered = loops.zip(&self.at.path.0);
        numbered
            .filter(|(around, _)| matches!(self.state.plan.kind(**around), NodeKind::Repeat { .. }))
            .map(|(_, round)| *round)
            .collect()
    }

    /// Returns the value of a loop variable. `None`: no enclosing loop has this variable.
    fn item(&self, name: &str) -> Result<Option<Value>, EvalError> {
        if name == CALL
            && let Some(arguments) = self.arguments()
        {
            return Ok(Some(arguments));
        }
        let loops = self.state.plan.loops(self.at.node);
        for (level, around) in loops.iter().enumerate().rev() {
            if let NodeKind::ForEach { over, .. } = self.state.plan.kind(*around)
                && let Some(variable) = over.iter().position(|(variable, _)| variable == name)
            {
                let index = self.at.path.0.get(level).copied().unwrap_or(0);
                let instance = Instance::new(*around, self.at.path.prefix(level));
                return item(&self.state, &instance, over, variable, index).map(Some);
            }
            if let NodeKind::Repeat { carry, body, .. } = self.state.plan.kind(*around)
                && let Some(carried) = carry.iter().find(|carried| carried.name == name)
            {
                return self.carried(carried, level, *around, *body).map(Some);
            }
        }
        Ok(None)
    }

    /// Returns the value of a variable of the `repeat` at this level.
    fn carried(
        &self,
        carried: &Carried,
        level: usize,
        repeat: NodeId,
        body: NodeId,
    ) -> Result<Value, EvalError> {
        let State { plan, records, .. } = self.state;
        let path = self.at.path.prefix(level);
        let round = self.at.path.0.get(level).copied().unwrap_or(0);
        let (expression, at, state) = match round.checked_sub(1) {
            None => {
                let at = Instance { node: repeat, path };
                (&carried.first, at, State::new(plan, records))
            }
            Some(previous) => {
                let path = path.child(previous);
                let at = Instance { node: body, path };
                let state = State::after_round(plan, records, &at);
                (&carried.next, at, state)
            }
        };
        let compiled = plan.expression(expression)?;
        let scope = Scope {
            state,
            at: &at,
            refers: false,
        };
        scope.evaluate(compiled.references(), |context| {
            compiled.with_types(context)
        })
    }

    /// Returns the arguments of the dynamic call around the instance.
    fn arguments(&self) -> Option<Value> {
        let plan = self.state.plan;
        let calls = plan
            .loops(self.at.node)
            .first()
            .filter(|it| plan.kind(**it).is_calls())?;
        let key = RecordKey::Items(
            plan.root().at(*calls),
            self.at.path.0.first()?.checked_add(1)?,
        );
        match self.state.records.get(&key)?.into_owned() {
            Record::Items(mut values) => values.pop(),
            _ => None,
        }
    }

    /// Returns what distinguishes the iterations of a step: its loop variables, or else the arguments of its dynamic call.
    pub(super) fn labels(&self) -> Result<Vec<(String, Value)>, EvalError> {
        let items = self.items()?;
        Ok(match items.is_empty().then(|| self.arguments()).flatten() {
            Some(Value::Object(arguments)) => arguments
                .into_iter()
                .filter(|it| it.0 != USED_AGAIN)
                .collect(),
            _ => items,
        })
    }

    /// Returns the variables of all enclosing `for_each`, with their values. Large results of an inner loop stay a reference.
    pub(super) fn items(&self) -> Result<Vec<(String, Value)>, EvalError> {
        let mut items = Vec::new();
        for (level, around) in self.state.plan.loops(self.at.node).iter().enumerate() {
            if let NodeKind::ForEach { over, .. } = self.state.plan.kind(*around) {
                let index = self.at.path.0.get(level).copied().unwrap_or(0);
                let instance = Instance::new(*around, self.at.path.prefix(level));
                for (variable, (name, _)) in over.iter().enumerate() {
                    let mut item = item(&self.state, &instance, over, variable, index)?;
                    self.with_references().resolve(&mut item)?;
                    items.push((name.clone(), item));
                }
            }
        }
        Ok(items)
    }
}

/// Returns a value without [`ArtifactRef::ORDER`].
pub(super) fn content_of(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(content_of).collect(),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, it)| (key.clone(), content_of(it)));
            let mut content = Value::Object(fields.collect());
            if let Some(Value::Object(artifact)) = content.get_mut(ArtifactRef::KEY) {
                artifact.retain(|key, _| key != ArtifactRef::ORDER);
            }
            content
        }
        other => other.clone(),
    }
}

/// Returns the names of a step's outputs and artifacts.
pub(super) fn outputs_of(step: &Step) -> impl Iterator<Item = &str> {
    step.outputs
        .iter()
        .map(String::as_str)
        .chain(step.produces.iter().map(|produces| produces.name.as_str()))
}

/// Copies the field of `value` at `path` to the same place in `target`. Copies a whole object if it lacks the field, because
/// the error lists its keys, or if it has a special meaning, like `{"$artifact": …}`.
fn add_field(target: &mut Value, value: &Value, path: &[String]) {
    if let (Some(fields), [key, below @ ..]) = (value.as_object(), path)
        && let Some(field) = fields.get(key)
        && !fields
            .keys()
            .take(1)
            .chain([key])
            .any(|it| it.starts_with('$'))
    {
        add_field(&mut target[key], field, below);
    } else {
        value.clone_into(target);
    }
}

fn fits(value: &Value, bytes_left: &mut usize) -> bool {
    let bytes = match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => 8,
        Value::String(text) => text.len() + 8,
        other => serde_json::to_vec(other).map_or(usize::MAX, |json| json.len()),
    };
    match bytes_left.checked_sub(bytes) {
        Some(left) => {
            *bytes_left = left;
            true
        }
        None => false,
    }
}

/// Returns the lists of a loop, with the instance that stores their chunks. `None`: there are none yet.
pub(super) fn stored_lists<'a>(
    state: &State<'a>,
    instance: &Instance,
) -> Option<(Instance, Cow<'a, [ItemsList]>)> {
    let read = |at: Instance| {
        let lists = match state.records.get(&RecordKey::Items(at.clone(), 0))? {
            Cow::Borrowed(Record::ItemsIndex(lists)) => Cow::Borrowed(&lists[..]),
            Cow::Owned(Record::ItemsIndex(lists)) => Cow::Owned(lists),
            _ => return None,
        };
        Some((at, lists))
    };
    // Release 0.1 stored a copy for each instance.
    read(state.plan.lists_of(instance)).or_else(|| read(instance.clone()))
}

/// Returns the value of a loop variable in one iteration. The last variable changes fastest.
fn item(
    state: &State<'_>,
    instance: &Instance,
    over: &[(String, Items)],
    variable: usize,
    index: u32,
) -> Result<Value, EvalError> {
    let missing = || {
        EvalError::State(format!(
            "cannot find the lists of the loop at node {}",
            instance.node.0
        ))
    };
    let (at, lists) = stored_lists(state, instance).ok_or_else(missing)?;
    let list = lists
        .get(variable)
        .filter(|list| list.len > 0)
        .ok_or_else(missing)?;
    let faster = lists.iter().skip(variable + 1);
    let faster: u64 = match state.plan.kind(instance.node) {
        NodeKind::ForEach { zip: true, .. } => 1,
        _ => faster.map(|list| u64::from(list.len)).product(),
    };
    let position =
        usize::try_from(u64::from(index) / faster.max(1) % u64::from(list.len)).unwrap_or(0);
    if list.chunk == 0 {
        return match over.get(variable) {
            Some((_, Items::Literal(values))) => values.get(position).cloned().ok_or_else(missing),
            _ => Err(missing()),
        };
    }
    let place = list
        .starts
        .partition_point(|&start| start as usize <= position)
        .saturating_sub(1);
    let start = list.starts.get(place).copied().unwrap_or(0) as usize;
    let chunk = list
        .chunk
        .saturating_add(u32::try_from(place).unwrap_or(u32::MAX));
    match state.records.get(&RecordKey::Items(at, chunk)).as_deref() {
        Some(Record::Items(values)) => values
            .get(position - start.min(position))
            .cloned()
            .ok_or_else(missing),
        _ => Err(missing()),
    }
}
