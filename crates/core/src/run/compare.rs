//! Compares two runs of a workflow, to answer: what changed since it last worked?
//!
//! ```text
//!   failed run ──► failed_steps ──► facts ──┐
//!   earlier run ──────────────────► facts ──┴──► compare ──► Difference: `parameter month: "2026-11" → "2026-12"`
//! ```

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::key::{Family, Scan};
use super::launch::sized;
use super::plan::Plan;
use super::record::{Record, StepState};
use super::records::Records;
use super::scope::Scope;
use super::state::{State, header, summary};
use crate::definition::{Step, StepKind};
use crate::expression::typed;
use crate::expression::{ArtifactRef, Reference};
use crate::ids::{Instance, IterPath, NodeId};

/// Number of iterations that are searched for a failed one.
const SEARCHED: usize = 1_000;
/// Maximum length of a value in a [`Difference`], in characters.
const SHOWN: usize = 80;
/// Number of characters of a long value that are shown before its first difference.
const CONTEXT: usize = 20;

/// The subject of a fact. The most likely causes of a failure come first.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum FactKind {
    /// The version of the registered workflow.
    Version,
    /// A setting of a step.
    Setting,
    /// A file of the bundle. The value is its digest.
    File,
    Parameter,
    /// A loop variable, or an output of an earlier step that the step reads.
    Input,
    /// The request of the newest attempt.
    Resources,
    /// The host and the pool of the newest attempt.
    Place,
}

/// A value that can differ between two runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Fact {
    pub kind: FactKind,
    /// Empty: the fact belongs to the whole run.
    pub step: String,
    pub name: String,
    pub value: String,
}

/// A fact that is not the same in both runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Difference {
    pub kind: FactKind,
    /// `None`: the difference belongs to the whole run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    pub name: String,
    /// The value in the earlier run, at most 80 characters. `None`: it had no such value.
    pub before: Option<String>,
    /// The value in the later run.
    pub after: Option<String>,
    /// For users: `parameter month: "2026-11" → "2026-12"`.
    pub text: String,
}

/// A step, or one of its iterations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepAt {
    pub step: String,
    /// Empty outside of loops.
    pub path: IterPath,
}

/// Returns up to `limit` steps that failed, in the order of the definition. For a step in a loop,
/// returns its first failed iteration.
pub fn failed_steps(plan: &Plan, records: &dyn Records, limit: usize) -> Vec<StepAt> {
    let state = State::new(plan, records);
    let first_failed = |node: NodeId| {
        let scan = Scan::below(Family::Instance, node, IterPath::default());
        let instances = records.scan(&scan, None, SEARCHED).into_iter();
        let mut failed = instances.filter_map(|(key, record)| match record {
            Record::Step(step) if step.state.has_failed() => {
                Some((key.instance()?.clone(), step.generation))
            }
            _ => None,
        });
        let valid = failed.find(|(at, generation)| state.is_valid(at, *generation));
        valid.map(|(at, _)| at)
    };
    plan.definition()
        .steps()
        .filter(|(node, _)| succeeded(records, *node) == Some(false))
        .filter_map(|(node, step)| {
            Some(StepAt {
                step: step.name.clone(),
                path: first_failed(node)?.path,
            })
        })
        .take(limit)
        .collect()
}

/// Returns whether a step succeeded, with all its iterations. `None`: it did not run.
pub fn step_succeeded(plan: &Plan, records: &dyn Records, step: &str) -> Option<bool> {
    succeeded(records, plan.step_named(step)?)
}

fn succeeded(records: &dyn Records, node: NodeId) -> Option<bool> {
    let summary = summary(records, node);
    let failed = summary.count(StepState::Failed) + summary.count(StepState::TimedOut);
    if failed > 0 {
        return Some(false);
    }
    (summary.count(StepState::Succeeded) > 0).then_some(true)
}

/// Returns the facts about a run and about these steps. A step that did not run has no inputs,
/// resources and place.
pub fn facts(plan: &Plan, records: &dyn Records, steps: &[StepAt]) -> Vec<Fact> {
    let mut facts = Vec::new();
    if let Some(header) = header(records) {
        let mut add = |kind, name: &str, value| {
            facts.push(Fact {
                kind,
                step: String::new(),
                name: name.to_owned(),
                value,
            });
        };
        if let Some(version) = header.version {
            add(FactKind::Version, "version", version.to_string());
        }
        for (name, value) in header.params.decoded().iter() {
            add(FactKind::Parameter, name, value_text(&typed::plain(value)));
        }
    }
    for at in steps {
        let Some((node, step)) = plan.definition().step_named(&at.step) else {
            continue;
        };
        let mut add = |kind, name: String, value| {
            facts.push(Fact {
                kind,
                step: at.step.clone(),
                name,
                value,
            });
        };
        for (name, value) in settings(step) {
            add(FactKind::Setting, name, value);
        }
        let instance = Instance::new(node, at.path.clone());
        if !plan.fits(&instance) {
            continue;
        }
        let Some(record) = State::new(plan, records).step(&instance) else {
            continue;
        };
        for (name, value) in inputs(plan, records, &instance, step) {
            add(FactKind::Input, name, value_text(&value));
        }
        let resources = sized(&step.resources, &record);
        for (name, value) in [
            ("cpus", (resources.cpus.0 as f64 / 1_000.0).to_string()),
            ("memory", resources.mem.to_string()),
            ("disk", resources.disk.to_string()),
            ("gpus", resources.gpus.to_string()),
        ] {
            add(FactKind::Resources, name.to_owned(), value);
        }
        if let Some(place) = record.place.as_deref().filter(|it| !it.agent.is_empty()) {
            add(FactKind::Place, "host".to_owned(), place.host.clone());
            add(FactKind::Place, "pool".to_owned(), place.pool.clone());
        }
    }
    facts
}

/// Returns what the author wrote for a step, except its resources.
fn settings(step: &Step) -> BTreeMap<String, String> {
    /// Fields without a meaning for the execution, and fields that are added below.
    const OTHERS: [&str; 10] = [
        "name",
        "title",
        "kind",
        "flavour",
        "env",
        "inputs",
        "produces",
        "resources",
        "image",
        "used_again",
    ];
    let templates = step
        .templates()
        .into_iter()
        .filter(|it| it.0 != "used_again");
    let mut settings: BTreeMap<String, String> = templates
        .map(|(name, template)| (name, value_text(&Value::String(template.0.clone()))))
        .collect();
    if let Ok(Value::Object(fields)) = serde_json::to_value(step) {
        for (name, value) in fields {
            let name = match name.as_str() {
                name if OTHERS.contains(&name) => continue,
                "sla" => "deadline".to_owned(),
                _ => name,
            };
            settings.insert(name, value_text(&value));
        }
    }
    settings.insert("kind".to_owned(), step.label().to_owned());
    match &step.kind {
        StepKind::Workflow { definition, .. } => {
            let definition = serde_json::to_string(definition).unwrap_or_default();
            settings.insert("workflow".to_owned(), definition);
        }
        StepKind::Spark {
            main_class,
            version,
            ..
        } => {
            for (name, value) in [("main_class", main_class), ("version", version)] {
                settings.extend(value.clone().map(|value| (name.to_owned(), value)));
            }
        }
        StepKind::Signal { condition, .. } => {
            let condition = condition
                .iter()
                .map(|it| ("where".to_owned(), it.0.clone()));
            settings.extend(condition);
        }
        StepKind::Approval { choices, .. } => {
            settings.insert("choices".to_owned(), choices.join(", "));
        }
        StepKind::Noop | StepKind::Builtin(_) | StepKind::Command(_) | StepKind::Docker { .. } => {}
    }
    settings
}

/// Returns the loop variables and the outputs of earlier steps that a step reads.
fn inputs(
    plan: &Plan,
    records: &dyn Records,
    instance: &Instance,
    step: &Step,
) -> BTreeMap<String, Value> {
    let references: Vec<Reference> = step
        .templates()
        .into_iter()
        .filter_map(|(_, template)| plan.template(template))
        .flat_map(|template| template.references())
        .filter(|reference| !matches!(reference.root.as_str(), "params" | "run"))
        .collect();
    let scope = Scope::new(plan, records, instance);
    let mut inputs: BTreeMap<String, Value> = typed::all_plain(scope.items().unwrap_or_default());
    let Ok(Value::Object(mut context)) = scope.context(&references) else {
        return inputs;
    };
    // `steps.prepare.table` is another form of `prepare.table`.
    if let Some(Value::Object(steps)) = context.remove("steps") {
        context.extend(steps);
    }
    for (root, value) in context {
        match value {
            Value::Object(outputs) if plan.step_named(&root).is_some() => {
                let outputs = outputs.into_iter();
                inputs.extend(outputs.map(|(name, value)| (format!("{root}.{name}"), value)));
            }
            value => {
                inputs.insert(root, value);
            }
        }
    }
    inputs
}

/// Returns a value as JSON, or the name and digest of an artifact.
fn value_text(value: &Value) -> String {
    match ArtifactRef::from_value(value) {
        Some(artifact) => {
            let digest = artifact.digest.trim_start_matches("sha256:");
            let digest: String = digest.chars().take(12).collect();
            // Such an artifact only describes the data of `external`.
            if let Some(name) = artifact.name.strip_suffix(".external.json") {
                return format!("{name} (version {digest})");
            }
            format!(
                "{} (sha256 {digest}, {} bytes)",
                artifact.name, artifact.bytes.0
            )
        }
        None => with_file_names(value).to_string(),
    }
}

/// Replaces the artifacts within a value by their texts.
fn with_file_names(value: &Value) -> Value {
    match value {
        _ if ArtifactRef::from_value(value).is_some() => value_text(value).into(),
        Value::Array(items) => items.iter().map(with_file_names).collect(),
        Value::Object(fields) => {
            let shown = |(key, it): (&String, _)| (key.clone(), with_file_names(it));
            Value::Object(fields.iter().map(shown).collect())
        }
        _ => value.clone(),
    }
}

/// Returns the facts that differ.
pub fn compare(before: Vec<Fact>, after: Vec<Fact>) -> Vec<Difference> {
    let by_subject = |facts: Vec<Fact>| -> BTreeMap<(FactKind, String, String), String> {
        facts
            .into_iter()
            .map(|fact| ((fact.kind, fact.step, fact.name), fact.value))
            .collect()
    };
    let (before, after) = (by_subject(before), by_subject(after));
    let subjects: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    subjects
        .into_iter()
        .filter_map(|subject| difference(subject, before.get(subject), after.get(subject)))
        .collect()
}

fn difference(
    (kind, step, name): &(FactKind, String, String),
    before: Option<&String>,
    after: Option<&String>,
) -> Option<Difference> {
    // If the step did not run, its other facts are unknown.
    let is_unknown = *kind >= FactKind::Input && (before.is_none() || after.is_none());
    if before == after || is_unknown {
        return None;
    }
    let (before, after) = match (before, after) {
        (Some(before), Some(after)) => {
            let (before, after) = excerpts(before, after);
            (Some(before), Some(after))
        }
        (before, after) => (before.map(|it| cut(it, 0)), after.map(|it| cut(it, 0))),
    };
    let step = Some(step.clone()).filter(|step| !step.is_empty());
    let subject = match (kind, &step) {
        (FactKind::File, _) => format!("file {name}"),
        (FactKind::Parameter, _) => format!("parameter {name}"),
        (FactKind::Input, Some(step)) => format!("step {step}: input {name}"),
        (_, Some(step)) => format!("step {step}: {name}"),
        (_, None) => name.clone(),
    };
    let change = match (kind, &before, &after) {
        (FactKind::File, Some(_), Some(_)) => "changed".to_owned(),
        (FactKind::File, None, _) => "added".to_owned(),
        (FactKind::File, _, None) => "removed".to_owned(),
        (_, Some(before), Some(after)) => format!("{before} → {after}"),
        (_, Some(before), None) => format!("{before} → not set"),
        (_, None, Some(after)) => format!("not set → {after}"),
        (_, None, None) => return None,
    };
    Some(Difference {
        kind: *kind,
        step,
        name: name.clone(),
        before,
        after,
        text: format!("{subject}: {change}"),
    })
}

/// Shortens two different values to the part around their first difference.
fn excerpts(before: &str, after: &str) -> (String, String) {
    let is_short = |text: &str| text.chars().count() <= SHOWN;
    if is_short(before) && is_short(after) {
        return (before.to_owned(), after.to_owned());
    }
    let pairs = before.chars().zip(after.chars());
    let same = pairs.take_while(|(a, b)| a == b).count();
    let from = same.saturating_sub(CONTEXT);
    (cut(before, from), cut(after, from))
}

/// Returns at most [`SHOWN`] characters from a position on.
fn cut(text: &str, from: usize) -> String {
    let mut rest = text.chars().skip(from);
    let mut shown: String = rest.by_ref().take(SHOWN - 2).collect();
    if from > 0 {
        shown.insert(0, '…');
    }
    if rest.next().is_some() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fact(kind: FactKind, step: &str, name: &str, value: &str) -> Fact {
        Fact {
            kind,
            step: step.to_owned(),
            name: name.to_owned(),
            value: value.to_owned(),
        }
    }

    fn texts(before: &[Fact], after: &[Fact]) -> Vec<String> {
        let differences = compare(before.to_vec(), after.to_vec());
        differences.into_iter().map(|it| it.text).collect()
    }

    #[test]
    fn only_differences_are_listed_likely_causes_first() {
        use FactKind::{File, Input, Parameter, Place, Version};
        let before = [
            fact(Place, "train", "host", "agent-7"),
            fact(Parameter, "", "month", "\"2026-11\""),
            fact(Parameter, "", "region", "\"eu\""),
            fact(Version, "", "version", "3"),
            fact(File, "", "old.py", "1a"),
            fact(File, "", "train.py", "2b"),
            fact(Input, "train", "prepare.rows", "70"),
        ];
        let after = [
            fact(Place, "train", "host", "agent-3"),
            fact(Parameter, "", "month", "\"2026-12\""),
            fact(Parameter, "", "region", "\"eu\""),
            fact(Parameter, "", "fast", "true"),
            fact(Version, "", "version", "4"),
            fact(File, "", "train.py", "3c"),
            fact(Input, "train", "prepare.rows", "0"),
        ];
        assert_eq!(
            texts(&before, &after),
            [
                "version: 3 → 4",
                "file old.py: removed",
                "file train.py: changed",
                "parameter fast: not set → true",
                "parameter month: \"2026-11\" → \"2026-12\"",
                "step train: input prepare.rows: 70 → 0",
                "step train: host: agent-7 → agent-3",
            ]
        );
        assert!(compare(after.to_vec(), after.to_vec()).is_empty());
    }

    #[test]
    fn step_that_did_not_run_has_no_unknown_differences() {
        let before = [fact(FactKind::Setting, "train", "retries", "2")];
        let after = [
            fact(FactKind::Setting, "train", "retries", "0"),
            fact(FactKind::Resources, "train", "memory", "1g"),
            fact(FactKind::Place, "train", "host", "agent-3"),
        ];
        assert_eq!(texts(&before, &after), ["step train: retries: 2 → 0"]);
    }

    #[test]
    fn files_within_a_value_have_their_names() {
        let file = ArtifactRef {
            name: "x.parquet".to_owned(),
            digest: format!("sha256:{}", "a".repeat(64)),
            bytes: crate::units::Bytes(7),
            directory: false,
        };
        assert_eq!(
            value_text(&serde_json::json!([{"x": file.to_value()}, true])),
            r#"[{"x":"x.parquet (sha256 aaaaaaaaaaaa, 7 bytes)"},true]"#
        );
    }

    #[test]
    fn long_values_are_shown_around_their_difference() {
        let script = |rate: &str| format!("{}--rate {rate}{}", "é".repeat(500), " -v".repeat(90));
        let before = [fact(FactKind::Setting, "train", "run", &script("0.1"))];
        let after = [fact(FactKind::Setting, "train", "run", &script("0.2"))];
        let [difference] = &compare(before.to_vec(), after.to_vec())[..] else {
            panic!("one difference")
        };
        let shown = difference.after.as_deref().unwrap();
        assert!(shown.contains("--rate 0.2"), "{shown}");
        assert!(shown.chars().count() <= SHOWN, "{shown}");
    }
}
