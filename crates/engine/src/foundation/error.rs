//! Errors of the engine. Each has a code for programs, a message for people, and a remedy.

use meson_core::automation;
use meson_core::definition::Definition;
use meson_core::ids::{RunId, is_name};
use meson_core::version::ClusterVersion;
use meson_protocol::api::ErrorDetail;
use serde::{Deserialize, Serialize};

const CLUSTER_VERSION: &str = "cluster_version";

/// The category of an error. The HTTP API derives the status code from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    NotFound,
    /// The request is invalid. Sending it again fails again.
    BadInput,
    /// The request conflicts with the current state.
    Conflict,
    TooLarge,
    /// The same request may succeed later or at another coordinator. If leadership was lost during a
    /// commit, the request may have been carried out.
    Unavailable,
    /// There was no reply in time. The request may have been carried out.
    Timeout,
    /// A bug or damaged data. The log has details.
    Internal,
}

/// Why new work is refused for now. Nothing was stored.
///
/// Its kind is [`ErrorKind::Unavailable`], and only its code differs. So a coordinator keeps the runs of
/// schedules and triggers for another try.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overload {
    /// A coordinator has too many runs and attempts.
    Load,
    /// Disks are below their reserve.
    Disk,
}

impl Overload {
    fn code(self) -> &'static str {
        match self {
            Self::Load => "overloaded",
            Self::Disk => "disk_full",
        }
    }

    fn remedy(self) -> &'static str {
        match self {
            Self::Load => {
                "try again later, cancel runs, or raise `max_load` in [runs]; see docs/operations/runbooks/overload.md"
            }
            Self::Disk => {
                "delete runs, or enlarge the disk; see docs/operations/runbooks/disk-full.md"
            }
        }
    }

    /// Returns the seconds that the sender should wait before it tries again.
    #[must_use]
    pub fn retry_after(self) -> u64 {
        match self {
            Self::Load => 5,
            Self::Disk => 30,
        }
    }
}

/// Why a request to the engine failed. `action` fields complete "cannot …".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    #[error("run {run} does not exist")]
    RunNotFound { run: String },
    #[error("workflow {workflow:?} is not registered")]
    WorkflowNotFound { workflow: String },
    #[error("workflow {workflow:?} has no version {version}")]
    VersionNotFound { workflow: String, version: u32 },
    #[error("limit {limit:?} does not exist")]
    LimitNotFound { limit: String },
    #[error("run {run} has no step {step:?}")]
    StepNotFound {
        run: RunId,
        step: String,
        /// Existing names with a similar spelling.
        similar: Vec<String>,
    },
    #[error("pool {pool:?} does not exist")]
    PoolNotFound {
        pool: String,
        /// Existing names with a similar spelling.
        similar: Vec<String>,
    },
    #[error("step {step:?} of run {run} has no iteration {iteration:?}")]
    IterationNotFound {
        run: RunId,
        step: String,
        iteration: String,
    },
    #[error("artifact {name} with id {id:?} does not exist")]
    ArtifactNotFound { name: String, id: String },
    /// The bundle was not uploaded, or not completely.
    #[error("bundle {digest} does not exist")]
    BundleNotFound { digest: String },
    /// The definition or the parameters are invalid.
    #[error("cannot accept workflow {workflow:?}: {}", first(problems))]
    Rejected {
        workflow: String,
        /// One sentence for each problem.
        problems: Vec<String>,
    },
    #[error("cannot {action}: {reason}")]
    BadInput {
        action: &'static str,
        reason: String,
        remedy: String,
    },
    #[error(
        "run {run} already exists with a different definition, different parameters or different options"
    )]
    RunExists { run: RunId },
    #[error("cannot {action} run {run}: it is {state}")]
    WrongState {
        action: &'static str,
        run: RunId,
        state: String,
        remedy: &'static str,
    },
    #[error("{what} of {bytes} bytes is above the limit of {limit} bytes")]
    TooLarge {
        what: &'static str,
        bytes: usize,
        limit: usize,
        remedy: &'static str,
    },
    #[error("the uploaded bytes have the digest {found}, not {expected}")]
    DigestMismatch { expected: String, found: String },
    #[error("cannot {action}: {reason}")]
    Unavailable {
        action: &'static str,
        reason: String,
    },
    #[error("cannot {action}: {reason}")]
    Overloaded {
        action: &'static str,
        cause: Overload,
        reason: String,
    },
    #[error("cannot {action}: no reply within {waited_ms} ms")]
    Timeout {
        action: &'static str,
        waited_ms: u64,
    },
    #[error("node number {node} is already used by another data directory")]
    NodeTaken { node: u64 },
    /// Some coordinators may run a release that cannot read the change.
    #[error(
        "cannot commit the change: it needs cluster version {needs}, and the cluster has version {has}"
    )]
    ClusterVersion {
        needs: ClusterVersion,
        has: ClusterVersion,
    },
    #[error("token {name:?} already exists")]
    TokenExists { name: String },
    #[error("token {name:?} does not exist")]
    TokenNotFound { name: String },
    #[error("secret {name:?} does not exist")]
    SecretNotFound {
        name: String,
        /// Existing names with a similar spelling.
        similar: Vec<String>,
    },
    /// An error of another coordinator.
    #[error("{}", detail.message)]
    Remote {
        kind: ErrorKind,
        detail: ErrorDetail,
    },
    #[error("cannot {action}: {reason}")]
    Internal {
        action: &'static str,
        reason: String,
    },
}

fn first(problems: &[String]) -> String {
    match problems {
        [] => "it is invalid".to_owned(),
        [one] => one.clone(),
        [one, rest @ ..] => format!("{one} (and {} more)", rest.len()),
    }
}

impl From<automation::Error> for EngineError {
    fn from(error: automation::Error) -> Self {
        let action = "read or write a stored value";
        match error {
            automation::Error::Store(reason) => Self::Unavailable { action, reason },
            automation::Error::Codec(error) => Self::Internal {
                action,
                reason: error.to_string(),
            },
            automation::Error::UnknownWorkflow(workflow) => Self::WorkflowNotFound { workflow },
            automation::Error::Refused {
                action,
                reason,
                remedy,
            } => Self::BadInput {
                action,
                reason,
                remedy: remedy.to_owned(),
            },
        }
    }
}

impl EngineError {
    /// Returns the error for an unknown step, with similar names from the run's definition.
    pub(crate) fn unknown_step(run: &RunId, step: &str, definition: &Definition) -> Self {
        let names = definition.steps().map(|(_, step)| step.name.as_str());
        Self::StepNotFound {
            run: run.clone(),
            step: step.to_owned(),
            similar: similar(step, names),
        }
    }

    /// Returns the error for a workflow with one problem.
    pub(crate) fn rejected(workflow: &str, problem: String) -> Self {
        Self::Rejected {
            workflow: workflow.to_owned(),
            problems: vec![problem],
        }
    }

    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind_and_code().0
    }

    /// Returns whether the same request can succeed later.
    #[must_use]
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.kind(), ErrorKind::Unavailable | ErrorKind::Timeout)
    }

    /// Returns whether a start that has no caller is refused for good: its workflow or the settings for it are at fault.
    ///
    /// After any other error, the start is tried again. A repair, an upgrade or the end of a change can cure it.
    pub(crate) fn refuses_start(&self) -> bool {
        match self.kind() {
            ErrorKind::BadInput | ErrorKind::NotFound | ErrorKind::TooLarge => true,
            // The shards of a cluster get a new version one after the other.
            ErrorKind::Conflict => self.code() != CLUSTER_VERSION,
            ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::Internal => false,
        }
    }

    /// Returns why this or another coordinator has refused new work. `None`: it is another error.
    #[must_use]
    pub fn overload(&self) -> Option<Overload> {
        [Overload::Load, Overload::Disk]
            .into_iter()
            .find(|it| it.code() == self.code())
    }

    /// Returns whether a call to a leader should be repeated at once.
    pub(crate) fn is_brief(&self) -> bool {
        self.kind() == ErrorKind::Unavailable && self.overload().is_none()
    }

    /// A stable code for programs.
    #[must_use]
    pub fn code(&self) -> &str {
        self.kind_and_code().1
    }

    fn kind_and_code(&self) -> (ErrorKind, &str) {
        match self {
            Self::RunNotFound { .. } => (ErrorKind::NotFound, "run_not_found"),
            Self::WorkflowNotFound { .. } => (ErrorKind::NotFound, "workflow_not_found"),
            Self::VersionNotFound { .. } => (ErrorKind::NotFound, "version_not_found"),
            Self::LimitNotFound { .. } => (ErrorKind::NotFound, "limit_not_found"),
            Self::StepNotFound { .. } => (ErrorKind::NotFound, "step_not_found"),
            Self::PoolNotFound { .. } => (ErrorKind::NotFound, "pool_not_found"),
            Self::IterationNotFound { .. } => (ErrorKind::NotFound, "iteration_not_found"),
            Self::ArtifactNotFound { .. } => (ErrorKind::NotFound, "artifact_not_found"),
            Self::BundleNotFound { .. } => (ErrorKind::NotFound, "bundle_not_found"),
            Self::Rejected { .. } => (ErrorKind::BadInput, "workflow_rejected"),
            Self::BadInput { .. } => (ErrorKind::BadInput, "bad_input"),
            Self::RunExists { .. } => (ErrorKind::Conflict, "run_exists"),
            Self::WrongState { .. } => (ErrorKind::Conflict, "wrong_state"),
            Self::TooLarge { .. } => (ErrorKind::TooLarge, "too_large"),
            Self::DigestMismatch { .. } => (ErrorKind::BadInput, "digest_mismatch"),
            Self::Unavailable { .. } => (ErrorKind::Unavailable, "unavailable"),
            Self::Overloaded { cause, .. } => (ErrorKind::Unavailable, cause.code()),
            Self::Timeout { .. } => (ErrorKind::Timeout, "timeout"),
            Self::NodeTaken { .. } => (ErrorKind::Conflict, "node_taken"),
            Self::ClusterVersion { .. } => (ErrorKind::Conflict, CLUSTER_VERSION),
            Self::TokenExists { .. } => (ErrorKind::Conflict, "token_exists"),
            Self::TokenNotFound { .. } => (ErrorKind::NotFound, "token_not_found"),
            Self::SecretNotFound { .. } => (ErrorKind::NotFound, "secret_not_found"),
            Self::Remote { kind, detail } => (*kind, detail.code.as_str()),
            Self::Internal { .. } => (ErrorKind::Internal, "internal"),
        }
    }

    /// Tells the user how to solve the problem.
    #[must_use]
    pub fn remedy(&self) -> String {
        match self {
            Self::RunNotFound { .. } => "list the runs with `mesonctl runs`".to_owned(),
            Self::WorkflowNotFound { .. } => {
                "list the workflows with `mesonctl workflows`, or register one with `mesonctl deploy FILE`".to_owned()
            }
            Self::VersionNotFound { workflow, .. } => {
                format!("list its versions with `mesonctl workflow versions {workflow}`")
            }
            Self::LimitNotFound { .. } => "list the limits with `mesonctl limit list`".to_owned(),
            Self::StepNotFound { similar, .. } if similar.is_empty() => {
                "list the steps with `mesonctl status RUN`".to_owned()
            }
            Self::PoolNotFound { similar, .. } if similar.is_empty() => {
                "list the pools with `mesonctl pool`".to_owned()
            }
            Self::SecretNotFound { name, similar } if similar.is_empty() => {
                format!("set it with `mesonctl secret set {name}`")
            }
            Self::StepNotFound { similar, .. }
            | Self::PoolNotFound { similar, .. }
            | Self::SecretNotFound { similar, .. } => {
                format!("did you mean {}?", similar.join(" or "))
            }
            Self::IterationNotFound { .. } => {
                "iterations are numbered from 0; in nested loops write `2-17`".to_owned()
            }
            Self::ArtifactNotFound { .. } => {
                "list the artifacts with `mesonctl artifacts`".to_owned()
            }
            Self::BundleNotFound { .. } => {
                "upload the bundle before you submit the run".to_owned()
            }
            Self::Rejected { .. } => "correct the file, and run or deploy it again; `mesonctl check` finds the problems that do not depend on the cluster".to_owned(),
            Self::RunExists { .. } => {
                "choose another key or id, or submit the run without one".to_owned()
            }
            Self::BadInput { remedy, .. } => remedy.clone(),
            Self::WrongState { remedy, .. } | Self::TooLarge { remedy, .. } => (*remedy).to_owned(),
            Self::DigestMismatch { .. } => "upload the bundle again".to_owned(),
            Self::Unavailable { .. } => {
                "try again in a moment, or use another coordinator".to_owned()
            }
            Self::Overloaded { cause, .. } => cause.remedy().to_owned(),
            Self::Timeout { .. } => {
                "the request may have been carried out: check the result before you repeat it"
                    .to_owned()
            }
            Self::NodeTaken { .. } => {
                "configure a number that was never used; if this is the right node with the wrong data, move its data folder away, and it is repaired".to_owned()
            }
            Self::ClusterVersion { needs, .. } => format!(
                "install release {} or later on all coordinators, then run `mesonctl cluster upgrade`",
                needs.release().unwrap_or("with this version")
            ),
            Self::TokenExists { .. } => {
                "choose another name, or revoke the existing token first".to_owned()
            }
            Self::TokenNotFound { .. } => {
                "list the tokens with `mesonctl token list`".to_owned()
            }
            Self::Remote { detail, .. } => detail.remedy.clone(),
            Self::Internal { .. } => "see the coordinator's log for details".to_owned(),
        }
    }

    /// The error as the HTTP API returns it.
    #[must_use]
    pub fn detail(&self) -> ErrorDetail {
        ErrorDetail {
            code: self.code().to_owned(),
            message: self.to_string(),
            remedy: self.remedy(),
            problems: match self {
                Self::Rejected { problems, .. } => problems.clone(),
                Self::Remote { detail, .. } => detail.problems.clone(),
                _ => Vec::new(),
            },
        }
    }
}

/// Fails if a name that a user has chosen is invalid.
pub(crate) fn check_name(action: &'static str, name: &str) -> Result<(), EngineError> {
    if is_name(name) {
        return Ok(());
    }
    Err(EngineError::BadInput {
        action,
        reason: format!("invalid name {name:?}"),
        remedy: "use 1 to 64 letters, digits, `_` or `-`, starting with a letter or `_`".to_owned(),
    })
}

/// Returns up to three of `names` with a spelling similar to `text`, the most similar first.
pub(crate) fn similar<'a>(text: &str, names: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut close: Vec<(usize, &str)> = names
        .map(|name| (distance(text, name), name))
        .filter(|(distance, name)| *distance <= 2 + name.len() / 4)
        .collect();
    close.sort_unstable();
    close
        .into_iter()
        .take(3)
        .map(|(_, name)| name.to_owned())
        .collect()
}

/// Returns the items with commas between them.
pub fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(", ")
}

/// Returns the Levenshtein distance, ignoring case.
fn distance(a: &str, b: &str) -> usize {
    let (a, b) = (a.to_ascii_lowercase(), b.to_ascii_lowercase());
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, left) in a.bytes().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, right) in b.bytes().enumerate() {
            let replaced = diagonal + usize::from(left != right);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_step_suggests_similar_names() {
        let names = ["wrangle", "train_all", "train_one", "publish"];
        assert_eq!(similar("train_al", names.into_iter())[0], "train_all");
        assert!(similar("zzzzzzzzzz", names.into_iter()).is_empty());
        let error = EngineError::StepNotFound {
            run: "recs-1".parse().unwrap(),
            step: "publsh".to_owned(),
            similar: similar("publsh", names.into_iter()),
        };
        assert_eq!(error.remedy(), "did you mean publish?");
        assert_eq!(error.kind(), ErrorKind::NotFound);
    }

    #[test]
    fn only_a_fault_of_the_workflow_refuses_a_start() {
        let (action, reason, name) = ("start", String::new, String::new);
        let (needs, has) = (ClusterVersion::NEWEST, ClusterVersion::FLOOR);
        for (error, refuses) in [
            (
                EngineError::SecretNotFound {
                    name: name(),
                    similar: vec![],
                },
                true,
            ),
            (
                EngineError::Rejected {
                    workflow: name(),
                    problems: vec![],
                },
                true,
            ),
            (
                EngineError::RunExists {
                    run: "w-1".parse().unwrap(),
                },
                true,
            ),
            (
                EngineError::Internal {
                    action,
                    reason: reason(),
                },
                false,
            ),
            (
                EngineError::Unavailable {
                    action,
                    reason: reason(),
                },
                false,
            ),
            (EngineError::ClusterVersion { needs, has }, false),
        ] {
            let (kind, detail) = (error.kind(), error.detail());
            assert_eq!(error.refuses_start(), refuses, "{error}");
            let remote = EngineError::Remote { kind, detail };
            assert_eq!(remote.refuses_start(), refuses, "{error}");
        }
    }

    #[test]
    fn rejected_definition_lists_every_problem() {
        let error = EngineError::Rejected {
            workflow: "w".to_owned(),
            problems: vec!["no root".to_owned(), "no steps".to_owned()],
        };
        assert_eq!(
            error.to_string(),
            "cannot accept workflow \"w\": no root (and 1 more)"
        );
        assert_eq!(error.detail().problems.len(), 2);
    }
}
