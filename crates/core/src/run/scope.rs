//! Collects the variables of an expression: parameters, loop variables and outputs of earlier
//! steps. Only the referenced values are read, so a wide loop adds no cost to expressions that do
//! not use it.

use std::borrow::Cow;

use serde_json::{Map, Value, json};

use super::key::{Family, RecordKey, Scan};
use super::limits;
use super::plan::{Plan, common_loops, is_round};
use super::record::{GroupProgress, ItemsList, Record, RunHeader, StepState};
use super::records::Records;
use super::state::{State, header};
use crate::definition::{CALL, Carried, Items, NodeKind, Step, USED_AGAIN};
use crate::expression::{Compiled, EvalError, Reference};
use crate::ids::{Instance, IterPath, NodeId};

/// Iterations of a step that are searched for a skipped one.
const SEARCHED: usize = 200;

/// The variables for expressions of one instance.
pub(super) struct Scope<'a> {
    state: State<'a>,
    /// The instance with the expression. For a condition after a loop's body, this is the body.
    at: &'a Instance,
}

impl<'a> Scope<'a> {
    pub(super) fn new(plan: &'a Plan, records: &'a dyn Records, at: &'a Instance) -> Self {
        Self {
            state: State::new(plan, records),
            at,
        }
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
                    if let Some(value) = self.item(root)? {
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
        for (name, value) in header.params.iter() {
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
                    "scheduled_at": header.nominal_time().to_rfc3339(),
                }),
            );
        }
    }

    /// Returns an object with all outputs of a step.
    pub(super) fn all_outputs(&self, node: NodeId) -> Result<Value, EvalError> {
        let (mut outputs, mut bytes_left) = (json!({}), limits::GATHERED_BYTES);
        self.outputs(&mut outputs, node, None, &mut bytes_left)?;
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
                fields.insert(name.to_owned(), self.output(node, step, name, bytes_left)?);
            }
        }
        Ok(())
    }

    fn output(
        &self,
        node: NodeId,
        step: &Step,
        output: &str,
        bytes_left: &mut usize,
    ) -> Result<Value, EvalError> {
        let plan = self.state.plan;
        let step_loops = plan.loops(node);
        let common = common_loops(plan, node, self.at.node);
        let path = self.at.path.prefix(common);
        // Only outputs of ended loops are cached, because they no longer change.
        let ended = step_loops
            .get(common)
            .is_some_and(|around| self.state.is_done(&Instance::new(*around, path.clone())));
        let memory = self.state.records.output_cache().filter(|_| ended);
        let of = Instance::new(node, path.clone());
        let wanted = (self.state.generation(), of, output.to_owned());
        if let Some((value, bytes)) = memory.and_then(|memory| memory.get(&wanted))
            && let Some(left) = bytes_left.checked_sub(bytes)
        {
            *bytes_left = left;
            return Ok(value);
        }
        let before = *bytes_left;
        let gathered = self.gather(node, output, common, path, bytes_left)?;
        if let (Some(memory), Some(value)) = (memory, &gathered) {
            memory.put(wanted, value, before - *bytes_left);
        }
        gathered.ok_or_else(|| {
            EvalError::State(format!(
                "cannot read {}.{output} of all iterations: the outputs have more than {} bytes; use artifacts for large data",
                step.name,
                limits::GATHERED_BYTES
            ))
        })
    }

    /// Returns the path and the number of iterations of the `for_each` that makes a list of the outputs of a step. `None`:
    /// there is none, or it has not run.
    pub(super) fn loop_around(&self, node: NodeId) -> Option<(IterPath, u32)> {
        let plan = self.state.plan;
        let common = common_loops(plan, node, self.at.node);
        let mut path = self.at.path.prefix(common);
        for &around in plan.loops(node).get(common..)? {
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
        let gathered = self.gather(node, output, level, path, &mut bytes_left)?;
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
    ) -> Result<Option<Value>, EvalError> {
        let Some(&around) = self.state.plan.loops(node).get(level) else {
            let value = self.own_output(&Instance { node, path }, output);
            return Ok(fits(&value, bytes_left).then_some(value));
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
                let mut values = Vec::new();
                for index in 0..progress.total.unwrap_or(0) {
                    match self.gather(node, output, level + 1, path.child(index), bytes_left)? {
                        Some(value) => values.push(value),
                        None => return Ok(None),
                    }
                }
                Ok(Some(Value::Array(values)))
            }
            _ => Ok(Some(Value::Null)),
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
        let scope = Scope { state, at: &at };
        scope.evaluate(compiled.references(), |context| compiled.evaluate(context))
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

    /// Returns the variables of all enclosing `for_each`, with their values.
    pub(super) fn items(&self) -> Result<Vec<(String, Value)>, EvalError> {
        let mut items = Vec::new();
        for (level, around) in self.state.plan.loops(self.at.node).iter().enumerate() {
            if let NodeKind::ForEach { over, .. } = self.state.plan.kind(*around) {
                let index = self.at.path.0.get(level).copied().unwrap_or(0);
                let instance = Instance::new(*around, self.at.path.prefix(level));
                for (variable, (name, _)) in over.iter().enumerate() {
                    items.push((
                        name.clone(),
                        item(&self.state, &instance, over, variable, index)?,
                    ));
                }
            }
        }
        Ok(items)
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
