//! The processes of steps. They are only a duration and a result, which follow from the step.

use meson_core::{
    expression::ArtifactRef,
    ids::TaskId,
    run::{Failure, FailureClass, LaunchKind, LaunchSpec, Reads, reads::Extent},
    units::Bytes,
};
use meson_protocol::task::{TaskPayload, TaskResult, Usage};
use meson_protocol::token::Secret;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use meson_harness::history::{Effect, Moment};

/// The plan for the process of a step.
#[derive(Clone)]
pub(super) struct Process {
    pub(super) task: TaskId,
    pub(super) ms: u64,
    pub(super) result: TaskResult,
}

/// A process that an executor has started.
#[derive(Clone)]
pub(super) struct Execution {
    pub(super) spec: LaunchSpec,
    /// It differs between executions with the same task id.
    pub(super) token: Secret,
    /// The processes of steps with the same name at this moment, on all agents. Includes this one.
    pub(super) concurrent: Vec<TaskId>,
}

/// The value that a process with secrets reports to have got.
pub(super) const PASSWORD: &str = "a password";

/// Returns the record of an attempt. Some iterations share one, and some have none.
fn reads(payload: &TaskPayload) -> Option<Reads> {
    let (task, uses_secrets) = (&payload.spec.task, payload.spec.uses_secrets);
    let key = payload.name_key.iter().filter(|_| uses_secrets);
    let kind = task.to_string().bytes().map(usize::from).sum::<usize>() % 4;
    let mut reads = Reads {
        extent: Extent::Whole,
        secrets: key.map(|it| it.digest(PASSWORD)).collect(),
        ..Reads::default()
    };
    reads.files.add(&format!("{kind}.csv"));
    (kind > 0 || uses_secrets).then_some(reads)
}

impl Process {
    /// Returns the plan for a step of `load/workflows` or of `automation`.
    ///
    /// * It lasts as long as the `sleep` in its command.
    /// * It fails if the parameter `fails` is true, and uses as many MiB as the parameter `mib`.
    /// * The output `by` is the id of its task, and `large` repeats it. Its artifacts have the [`digest`] of its run.
    pub(super) fn of(payload: &TaskPayload) -> Self {
        let spec = &payload.spec;
        let task = spec.task.clone();
        let ms = 1 + sleep_ms(&spec.kind).unwrap_or_default();
        let fails = spec.params.get("fails") == Some(&json!(true))
            || (task.step == "shaky" && task.attempt.0 == 1);
        let outputs = spec.outputs.iter();
        let outputs = outputs.map(|name| (name.clone(), output(name, &task)));
        let artifacts = spec.produces.iter().map(|artifact| {
            let blob = ArtifactRef {
                name: artifact.name.clone(),
                digest: digest(task.run.as_str()),
                bytes: Bytes(1),
                directory: false,
            };
            (artifact.name.clone(), blob.to_value())
        });
        let mib = spec.params.get("mib").and_then(Value::as_u64);
        let result = TaskResult {
            late_log: None,
            reads: reads(payload).map(Box::new),
            entered_at: None,
            attempt: None,
            outputs: outputs.chain(artifacts).collect(),
            failure: fails.then(|| Failure::new(FailureClass::Step, "exit code 1")),
            usage: Usage {
                peak_rss_bytes: mib.unwrap_or(8) << 20,
                cpu_ms: 1,
                wall_ms: ms,
                start_ms: Some(ms.min(5)),
                gpu: None,
            },
        };
        let ms = if is_puppet(spec) { 10_000_000 } else { ms };
        Self { task, ms, result }
    }

    /// Returns the line that a real process would write. Of a gang, only the first task writes one.
    pub(super) fn effect(&self, moment: Moment, at: u64) -> Option<Effect> {
        let task = &self.task;
        (task.rank == 0).then(|| Effect {
            moment,
            at,
            run: task.run.to_string(),
            step: task.step.clone(),
            iteration: (!task.path.0.is_empty()).then(|| task.path.to_string()),
            attempt: task.attempt.0,
        })
    }
}

/// Returns whether a process waits for the referee of [`crate::combinations`].
pub(super) fn is_puppet(spec: &LaunchSpec) -> bool {
    spec.params.contains_key("at")
}

/// Returns the digest of the artifacts of a run.
pub(super) fn digest(run: &str) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(run)))
}

fn sleep_ms(kind: &LaunchKind) -> Option<u64> {
    let LaunchKind::Shell(text) = kind else {
        return None;
    };
    let text = format!("{text:?}");
    let (_, rest) = text.split_once("sleep ")?;
    let mut words = rest.split(|sign: char| !sign.is_ascii_digit() && sign != '.');
    let seconds: f64 = words.next()?.parse().ok()?;
    Some((seconds * 1_000.0) as u64)
}

fn output(name: &str, task: &TaskId) -> Value {
    match name {
        "large" => json!(task.to_string().repeat(100)),
        "heads" => json!(false),
        "parts" => json!(["a", "b", "c", "d"]),
        "own" => json!(task.path.0.last()),
        "size" => json!(7),
        "enough" => json!(task.path.0.last().is_some_and(|round| *round >= 2)),
        _ => json!(task.to_string()),
    }
}
