//! Reads the data from before release 0.1 (commit 150cd22d), and translates it to cluster version 1.
//!
//! That release stored the records and events of runs, and the entries of the log, as MessagePack
//! without field names. All other values have their names already. The tables here give each
//! position its name. They describe a past format, so they never change with the types of `core`.

use meson_consensus::Conversion;
use meson_core::run::{Record, RunEvent};
use meson_core::version::ClusterVersion;
use rmpv::Value;

use self::Shape::{Enum, Items, Plain, Struct, Values};
use crate::machine::command::{self, Command};

/// The first byte of each record.
const FORMAT: u8 = 1;

/// The [`Conversion`] of positional records.
#[derive(Debug, Clone, Copy, Default)]
pub struct Positional;

impl Conversion for Positional {
    fn recognizes(&self, vote: &[u8]) -> bool {
        matches!(read(vote), Ok(Value::Array(_)))
    }

    fn value(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let Some(run) = key.strip_prefix(b"run/") else {
            return Ok(None);
        };
        let kind = run.iter().skip_while(|byte| **byte != 0).nth(1);
        match kind {
            Some(b'r') => record(value).map(Some),
            Some(b'e') => {
                let (time, rest) = value.split_at_checked(8).ok_or("it has no time")?;
                Ok(Some([time, &event(rest)?].concat()))
            }
            _ => Ok(None),
        }
    }

    fn entry(&self, entry: &[u8]) -> Result<(u64, Vec<Vec<u8>>), String> {
        let entry = ENTRY.name(read(entry)?)?;
        let term = entry["log_id"]["term"].as_u64().ok_or("it has no term")?;
        let commands = entry["payload"]["Normal"].as_array().into_iter().flatten();
        // A command of a deposed leader has no effect.
        let commands = commands.filter(|it| it["fence"].as_u64() == Some(term));
        let commands = commands.map(|it| command(it["body"].as_slice().unwrap_or_default()));
        Ok((term, commands.collect::<Result<_, _>>()?))
    }

    fn last_command(&self) -> Result<Vec<u8>, String> {
        let to = ClusterVersion::V1;
        command::written(&Command::RaiseVersion { to }).map_err(text)
    }
}

fn record(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let record = Record::decode(&RECORD.translate(bytes)?);
    record.and_then(|record| record.encode()).map_err(text)
}

fn event(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let event = RunEvent::decode(&EVENT.translate(bytes)?);
    event.and_then(|event| event.encode()).map_err(text)
}

/// Translates a command. Only the events in it have no field names.
pub(in crate::machine) fn command(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let mut command: Command = command::decode(bytes).map_err(text)?;
    if let Command::RunEvents { events, .. } = &mut command {
        for stored in events {
            *stored = event(stored)?.into();
        }
    }
    command::written(&command).map_err(text)
}

fn read(bytes: &[u8]) -> Result<Value, String> {
    let Some((&FORMAT, mut rest)) = bytes.split_first() else {
        return Err(format!("it does not begin with the format {FORMAT}"));
    };
    let value = rmpv::decode::read_value(&mut rest).map_err(text)?;
    if !rest.is_empty() {
        return Err(format!("{} bytes follow its end", rest.len()));
    }
    Ok(value)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// The structure of a value. Each value may also be nil.
#[derive(Clone, Copy)]
enum Shape {
    /// A value without fields. An instance is one too: it is a pair in every release.
    Plain,
    /// The names of the fields in their order, and the shapes of those that are not plain.
    Struct(&'static str, &'static [(&'static str, Shape)]),
    /// The variants whose content is not plain.
    Enum(&'static [(&'static str, Shape)]),
    /// A list.
    Items(&'static Shape),
    /// A map.
    Values(&'static Shape),
}

impl Shape {
    /// Returns a stored value with its field names.
    fn translate(self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let mut named = vec![FORMAT];
        rmpv::encode::write_value(&mut named, &self.name(read(bytes)?)?).map_err(text)?;
        Ok(named)
    }

    /// Turns each array of fields into a map.
    fn name(self, value: Value) -> Result<Value, String> {
        let entries: Result<Vec<_>, String> = match (self, value) {
            (Plain, value) | (_, value @ Value::Nil) | (Enum(_), value @ Value::String(_)) => {
                return Ok(value);
            }
            (Items(shape), Value::Array(items)) => {
                let items = items.into_iter().map(|item| shape.name(item));
                return items.collect::<Result<_, _>>().map(Value::Array);
            }
            (Struct(names, shapes), Value::Array(fields)) => {
                if fields.len() != names.split(' ').count() {
                    return Err(format!("it has {} values for {names}", fields.len()));
                }
                let fields = names.split(' ').map(Value::from).zip(fields);
                fields.map(|field| name_part(shapes, field)).collect()
            }
            (Enum(shapes), Value::Map(variant)) => {
                let variant = variant.into_iter();
                variant.map(|variant| name_part(shapes, variant)).collect()
            }
            (Values(shape), Value::Map(entries)) => {
                let entries = entries.into_iter();
                entries
                    .map(|(key, it)| Ok((key, shape.name(it)?)))
                    .collect()
            }
            _ => return Err("it has a value of another type".to_owned()),
        };
        entries.map(Value::Map)
    }
}

/// Names the content of a field or a variant.
fn name_part(
    shapes: &[(&str, Shape)],
    (name, value): (Value, Value),
) -> Result<(Value, Value), String> {
    let shape = shapes.iter().find(|(it, _)| Some(*it) == name.as_str());
    Ok((name, shape.map_or(Plain, |it| it.1).name(value)?))
}

/// Returns a structure whose fields are all plain.
const fn flat(names: &'static str) -> Shape {
    Struct(names, &[])
}

#[rustfmt::skip]
const ENTRY: Shape = Struct("log_id payload", &[
    ("log_id", flat("term index")),
    ("payload", Enum(&[("Normal", Items(&flat("fence body")))])),
]);

#[rustfmt::skip]
const RECORD: Shape = Enum(&[
    ("Header", Struct("id workflow definition bundle params owner force created_at parent learned", &[
        ("learned", Values(&flat("samples mem_p95 mem_max cpus_p95 starved starved_at"))),
    ])),
    ("Status", flat("state started_at finished_at generation live todo cancelling flow error")),
    ("Resets", Values(&flat("fresh_below reopen_below"))),
    ("Summary", flat("counts attempts expected")),
    ("Step", Struct(
        "generation state attempt spent kill phase entered_at started_at ended_at timer place failure asked usage",
        &[
            ("place", Struct("pool agent host url mates", &[MATES])),
            FAILURE, ASKED, USAGE,
        ],
    )),
    ("Group", Struct("generation state kind", &[("kind", GROUP)])),
    ("ItemsIndex", LISTS),
    ("Todo", TODO),
    ("Samples", Struct("memory cpu cpus wall starved starved_at", &[
        ("memory", HISTOGRAM), ("cpu", HISTOGRAM), ("cpus", HISTOGRAM), ("wall", HISTOGRAM),
    ])),
]);

#[rustfmt::skip]
const EVENT: Shape = Enum(&[
    ("RunStarted", flat("at")),
    ("Entered", Struct("instance group", &[("group", GROUP)])),
    ("ItemsListed", Struct("instance lists", &[("lists", LISTS)])),
    ("ItemsStored", flat("instance chunk values")),
    ("LoopMoved", Struct("instance progress", &[("progress", LOOP)])),
    ("BranchEnded", flat("instance succeeded failed")),
    ("RoundStarted", flat("instance round base recount")),
    ("GroupEnded", flat("instance error")),
    ("StepReady", flat("instance at")),
    ("AttemptStarted", flat("instance attempt at")),
    ("AttemptSized", Struct("instance attempt asked", &[ASKED])),
    ("AttemptRequested", flat("instance attempt at")),
    ("AttemptSpilled", flat("instance attempt from to reason at")),
    ("AttemptLaunching", Struct("instance attempt pool agent host mates at", &[MATES])),
    ("AttemptRunning", flat("instance attempt url timer at")),
    ("AttemptUnreachable", flat("instance attempt reason timer at")),
    ("AttemptMeasured", Struct("instance attempt step asked_cpus asked_mem usage end", &[USAGE])),
    ("AttemptFailed", Struct("instance attempt failure given_up retry_at at", &[FAILURE])),
    ("TimerMoved", flat("instance attempt timer")),
    ("KillRequested", flat("instance attempt reason at")),
    ("StepEnded", Struct("instance state failure outputs at", &[FAILURE])),
    ("LateUpdate", flat("instance attempt update at")),
    ("TodoSet", Struct("instance todo", &[("todo", TODO)])),
    ("TodoDone", flat("instance")),
    ("CancelRequested", flat("reason at")),
    ("FlowEnded", flat("error")),
    ("Retried", flat("from fresh reopened at")),
    ("RunEnded", flat("state error at")),
]);

#[rustfmt::skip]
const GROUP: Shape = Enum(&[
    ("Parallel", flat("succeeded failed")),
    ("ForEach", LOOP),
    ("When", flat("taken")),
    ("Repeat", flat("round base")),
]);

#[rustfmt::skip]
const TODO: Shape = Struct("generation work", &[("work", Enum(&[("Kill", flat("reason spare after"))]))]);

#[rustfmt::skip]
const ASKED: (&str, Shape) = ("asked", Struct("cpus mem why", &[("why", Enum(&[
    ("out_of_memory", flat("before")),
    ("this_run", flat("samples")),
    ("earlier_runs", flat("samples")),
]))]));

const LOOP: Shape = flat("total next running succeeded failed");
const LISTS: Shape = Items(&flat("len chunk starts"));
const HISTOGRAM: Shape = flat("count min max buckets");
const MATES: (&str, Shape) = ("mates", Items(&flat("agent host")));
const FAILURE: (&str, Shape) = ("failure", flat("class message retryable"));
const USAGE: (&str, Shape) = ("usage", flat("peak_rss_bytes cpu_ms wall_ms"));
