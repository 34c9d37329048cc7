//! Evaluates and stores the lists of a loop.

use serde_json::Value;

use super::Transition;
use crate::definition::{Items, NodeKind};
use crate::ids::{Instance, NodeId};
use crate::run::event::RunEvent;
use crate::run::key::RecordKey;
use crate::run::limits;
use crate::run::record::GroupProgress;
use crate::run::record::{ItemsList, Record};
use crate::run::records::Records;
use crate::run::scope::Scope;
use crate::run::state::{group, summary};
use crate::search::MAX_TRIALS;

/// The lists of a loop as records: an index, and chunks of values.
#[derive(Default)]
struct Lists {
    index: Vec<ItemsList>,
    chunks: Vec<Chunk>,
}

#[derive(Default)]
struct Chunk {
    bytes: usize,
    values: Vec<Value>,
}

impl Lists {
    /// Adds the list of a loop variable. It gets chunks of its own.
    fn add(&mut self, values: Vec<Value>) -> Result<(), String> {
        let mut list = ItemsList {
            len: length(&values)?,
            // Number 0 is the index.
            chunk: length(&self.chunks)?.saturating_add(1),
            starts: Vec::new(),
        };
        let mut bytes_left = 0;
        for (index, value) in (0u32..).zip(values) {
            let bytes = serde_json::to_vec(&value)
                .map_or(usize::MAX, |json| json.len())
                .saturating_add(8);
            if bytes > limits::CHUNK_BYTES {
                let most = limits::CHUNK_BYTES;
                return Err(format!(
                    "item {index} has {bytes} bytes, more than the limit of {most}"
                ));
            }
            if bytes > bytes_left {
                self.chunks.push(Chunk::default());
                list.starts.push(index);
                bytes_left = limits::CHUNK_BYTES;
            }
            bytes_left -= bytes;
            if let Some(chunk) = self.chunks.last_mut() {
                chunk.bytes += bytes;
                chunk.values.push(value);
            }
        }
        self.index.push(list);
        Ok(())
    }

    /// Returns the number of iterations. `over` has the names of the lists.
    fn iterations(&self, over: &[(String, Items)], zip: bool) -> Result<u32, String> {
        let lengths = self.index.iter().map(|list| u64::from(list.len));
        let total = if zip {
            let first = self.index.first().map_or(0, |list| list.len);
            if self.index.iter().any(|list| list.len != first) {
                let lists = over.iter().zip(&self.index);
                let lists = lists.map(|((name, _), list)| format!("{name} has {}", list.len));
                return Err(format!(
                    "zip needs lists of the same length, but {} values; correct the step that computes them, or `trials` of a search",
                    lists.collect::<Vec<_>>().join(" and ")
                ));
            }
            u64::from(first)
        } else {
            lengths.fold(1, u64::saturating_mul)
        };
        let most = limits::ITERATIONS;
        match u32::try_from(total) {
            Ok(total) if total <= most => Ok(total),
            _ => Err(format!(
                "{total} iterations are more than the limit of {most}; do more work in each"
            )),
        }
    }

    fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes).sum()
    }
}

impl Transition<'_> {
    /// Evaluates the lists of a loop and stores the parts that are missing. Returns the number of
    /// iterations. `None`: there is more to store than this transition may.
    pub(super) fn list_items(&mut self, instance: &Instance) -> Result<Option<u32>, Box<str>> {
        if self.list_bytes == 0 {
            return Ok(None);
        }
        let NodeKind::ForEach {
            over, zip, body, ..
        } = self.plan.kind(instance.node)
        else {
            return Ok(Some(0));
        };
        let lists = self.evaluate_lists(instance, over)?;
        if lists.bytes() > limits::ITEMS_BYTES {
            let most = limits::ITEMS_BYTES;
            return Err(format!("for_each: all lists together have more than {most} bytes").into());
        }
        let iterations = lists
            .iterations(over, *zip)
            .map_err(|error| format!("for_each: {error}"))?;
        let all = self.with_outer_loops(instance, *body, iterations);
        if all > u64::from(limits::ITERATIONS) {
            let most = limits::ITERATIONS;
            return Err(format!(
                "for_each: with the loops around it, {all} iterations are more than the limit of {most}; do more work in each"
            )
            .into());
        }
        if iterations > MAX_TRIALS && self.plan.step(*body).is_some_and(|it| it.search.is_some()) {
            return Err(format!(
                "search: {iterations} trials are more than the limit of {MAX_TRIALS}"
            )
            .into());
        }
        Ok(self.store_lists(instance, lists).then_some(iterations))
    }

    /// Returns the least number of iterations that a loop has in the whole run.
    fn with_outer_loops(&self, instance: &Instance, body: NodeId, iterations: u32) -> u64 {
        let outer = self.plan.loops(instance.node);
        if outer.is_empty() {
            return iterations.into();
        }
        // The iterations of these loops have the same lists. A condition in between may skip some.
        let same = outer
            .iter()
            .enumerate()
            .skip(self.plan.lists_of(instance).path.0.len());
        let ancestors = Vec::from_iter(self.plan.definition().ancestors(instance.node));
        let is_certain = |around: &NodeId| {
            let mut between = ancestors.iter().take_while(|it| *it != around);
            between.all(|it| !matches!(self.plan.kind(*it), NodeKind::When { .. }))
        };
        let totals = same
            .filter(|it| is_certain(it.1))
            .filter_map(|(level, around)| {
                let around = Instance::new(*around, instance.path.prefix(level));
                match group(&self.records, &around)?.kind {
                    GroupProgress::ForEach(progress) => progress.total,
                    _ => None,
                }
            });
        let planned = totals.fold(u64::from(iterations), |all, it| {
            all.saturating_mul(it.into())
        });
        let mut steps = self.plan.subtree(body).into_iter();
        let first = steps.find(|it| self.plan.step(*it).is_some());
        let counts = first.map(|it| summary(&self.records, it).counts);
        planned.max(counts.into_iter().flatten().map(u64::from).sum())
    }

    fn evaluate_lists(
        &self,
        instance: &Instance,
        over: &[(String, Items)],
    ) -> Result<Lists, String> {
        let mut lists = Lists::default();
        for (name, items) in over {
            let in_variable = |error: String| format!("for_each over {name}: {error}");
            match items {
                // The values are in the definition.
                Items::Literal(values) => lists.index.push(ItemsList {
                    len: length(values).map_err(in_variable)?,
                    chunk: 0,
                    starts: Vec::new(),
                }),
                Items::Computed(expression) => {
                    let scope = Scope::new(self.plan, &self.records, instance);
                    let values = self
                        .plan
                        .expression(expression)
                        .and_then(|it| scope.list(it));
                    let values = values.map_err(|error| in_variable(error.to_string()))?;
                    lists.add(values).map_err(in_variable)?;
                }
            }
        }
        Ok(lists)
    }

    /// Stores the missing parts. Returns false if some are left for the next transition.
    fn store_lists(&mut self, instance: &Instance, lists: Lists) -> bool {
        let instance = self.plan.lists_of(instance);
        let Lists { index, chunks } = lists;
        let is_index = |stored: &Record| matches!(stored, Record::ItemsIndex(it) if *it == index);
        if !self.is_stored(&instance, 0, is_index) {
            self.emit(RunEvent::ItemsListed {
                instance: instance.clone(),
                lists: index,
            });
        }
        for (chunk, Chunk { bytes, values }) in (1u32..).zip(chunks) {
            let is_chunk = |stored: &Record| matches!(stored, Record::Items(it) if *it == values);
            if self.is_stored(&instance, chunk, is_chunk) {
                continue;
            }
            if self.list_bytes == 0 {
                return false;
            }
            self.list_bytes = self.list_bytes.saturating_sub(bytes);
            self.emit(RunEvent::ItemsStored {
                instance: instance.clone(),
                chunk,
                values,
            });
        }
        true
    }

    /// Returns whether a part of the lists is stored with the right content.
    fn is_stored(&self, of: &Instance, chunk: u32, is_right: impl FnOnce(&Record) -> bool) -> bool {
        let stored = self.records.get(&RecordKey::Items(of.clone(), chunk));
        stored.as_deref().is_some_and(is_right)
    }
}

fn length<T>(items: &[T]) -> Result<u32, String> {
    u32::try_from(items.len()).map_err(|_| "the list is too long".to_owned())
}
