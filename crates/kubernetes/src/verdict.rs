//! Reads the state of an attempt from its Pod.
//!
//! The executor knows how the process ended, and Kubernetes knows why. For example, a process that gets SIGTERM because its
//! node is drained looks like a failed step to the executor. So a cause that Kubernetes names replaces a failure that the
//! executor reports. A success is never changed.

use bytes::Bytes;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod, PodStatus};
use meson_broker::manager::{TaskFailure, TaskReport, without_failure};
use meson_core::run::FailureClass;
use meson_protocol::pod::{EndState, PodEnd, PodResult};

use crate::template::{EXECUTOR, STEP};

/// The state of a Pod.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum State {
    /// No node was found yet. Contains the reason of the scheduler.
    Unscheduled(Option<String>),
    /// The images are pulled, and the containers are created. Contains the problem, if there is one.
    Starting(Option<Problem>),
    Running,
    /// The node has lost contact with Kubernetes.
    Unreachable,
    Ended(End),
}

/// Why a container does not start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) message: String,
    /// It does not go away by itself.
    pub(crate) permanent: bool,
    pub(crate) class: FailureClass,
}

/// The end of an attempt.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct End {
    state: EndState,
    pub(crate) result: PodResult,
    /// Why Kubernetes has ended the Pod.
    cause: Option<TaskFailure>,
}

impl End {
    /// Returns the report for the broker. `result` is the content of a stored result.
    pub(crate) fn report(&self, result: Bytes) -> TaskReport {
        let failure = |message: &str| match &self.cause {
            Some(cause) => TaskFailure {
                result: without_failure(&result).unwrap_or_default(),
                ..cause.clone()
            },
            None => TaskFailure::new(FailureClass::Step, message.to_owned(), result.clone()),
        };
        match self.state {
            EndState::Finished => TaskReport::Finished { result },
            EndState::Failed => TaskReport::Failed(failure("the step failed")),
            EndState::Killed => {
                let mut failure = failure("the Pod was deleted");
                if self.cause.is_none() {
                    failure.class = FailureClass::Infrastructure;
                }
                TaskReport::Killed(failure)
            }
        }
    }
}

/// Reads the state of a Pod.
pub(crate) fn state(pod: &Pod) -> State {
    let none = PodStatus::default();
    let status = pod.status.as_ref().unwrap_or(&none);
    let container = container(status);
    let terminated = container.and_then(|container| container.state.as_ref()?.terminated.as_ref());
    if let Some(terminated) = terminated {
        return State::Ended(container_end(status, terminated));
    }
    let phase = status.phase.as_deref().unwrap_or_default();
    // Kubernetes has confirmed that no container runs any more.
    let deleted = pod.metadata.deletion_timestamp.is_some()
        && (pod.metadata.deletion_grace_period_seconds == Some(0) || node(pod).is_none());
    if matches!(phase, "Failed" | "Succeeded") || deleted {
        let why = init_failure(status).unwrap_or_else(|| reason(status));
        let message = format!("the Pod ended before its step: {why}");
        return State::Ended(End {
            state: match deleted {
                true => EndState::Killed,
                false => end_without_result(status),
            },
            result: PodResult::Here(Vec::new()),
            cause: cause(status, None)
                .or_else(|| (!deleted).then(|| TaskFailure::infrastructure(message))),
        });
    }
    let current = container.and_then(|container| container.state.as_ref());
    if current.is_some_and(|state| state.running.is_some()) {
        // For a silent node, Kubernetes changes only `Ready`, and gives no reason. A closed readiness gate does the same.
        let is = |name: &str| condition(status, name).map(|(is_true, ..)| is_true);
        let gates = pod.spec.iter().flat_map(|it| &it.readiness_gates);
        let is_gated = gates
            .flatten()
            .any(|it| is(&it.condition_type) != Some(true));
        return match (is("ContainersReady"), is("Ready"), is_gated) {
            (Some(true), Some(false), false) => State::Unreachable,
            _ => State::Running,
        };
    }
    if node(pod).is_none() {
        let scheduled = condition(status, "PodScheduled");
        return State::Unscheduled(scheduled.map(|(_, _, message)| message.to_owned()));
    }
    State::Starting(problem(status))
}

/// Returns the name of the Pod's node.
pub(crate) fn node(pod: &Pod) -> Option<&str> {
    let name = pod.spec.as_ref()?.node_name.as_deref()?;
    (!name.is_empty()).then_some(name)
}

fn container(status: &PodStatus) -> Option<&ContainerStatus> {
    let mut all = status.container_statuses.iter().flatten();
    all.find(|container| container.name == STEP)
}

/// Returns status, reason and message of a condition.
fn condition<'a>(status: &'a PodStatus, name: &str) -> Option<(bool, &'a str, &'a str)> {
    let mut all = status.conditions.iter().flatten();
    let found = all.find(|condition| condition.type_ == name)?;
    Some((
        found.status == "True",
        found.reason.as_deref().unwrap_or_default(),
        found.message.as_deref().unwrap_or_default(),
    ))
}

fn container_end(status: &PodStatus, terminated: &ContainerStateTerminated) -> End {
    let message = terminated.message.as_deref().unwrap_or_default();
    let cause = cause(status, Some(terminated));
    match PodEnd::from_message(message) {
        Some(end) => End {
            state: end.state,
            result: end.result,
            cause,
        },
        None => End {
            state: end_without_result(status),
            result: PodResult::Here(Vec::new()),
            cause: cause.or_else(|| Some(without_result(terminated.exit_code, message))),
        },
    }
}

/// A disruption, like the loss of a spot node, is no failed launch: it shows nothing about the next Pod.
fn end_without_result(status: &PodStatus) -> EndState {
    match condition(status, "DisruptionTarget") {
        Some((true, ..)) => EndState::Killed,
        _ => EndState::Failed,
    }
}

fn without_result(code: i32, message: &str) -> TaskFailure {
    if PodEnd::is_cut(message) {
        let message = "cannot read the result of the step: Kubernetes has cut the termination message; \
                       add at most six containers to the Pods of steps";
        // The step has run, and free retries would repeat it in vain.
        return TaskFailure::new(FailureClass::Step, message.to_owned(), Bytes::new());
    }
    let last: String = message.chars().take(500).collect();
    TaskFailure::infrastructure(format!(
        "the executor ended without a result: exit code {code} {last}"
    ))
}

/// Returns why Kubernetes ended the Pod. `None`: it ended by itself.
fn cause(status: &PodStatus, terminated: Option<&ContainerStateTerminated>) -> Option<TaskFailure> {
    let failure = |class, message| TaskFailure::new(class, message, Bytes::new());
    // Preemption, drain, a lost node, and pressure on a node.
    if let Some((true, reason, message)) = condition(status, "DisruptionTarget") {
        return Some(TaskFailure::infrastructure(format!(
            "Kubernetes ended the Pod ({reason}): {message}"
        )));
    }
    let why = format!("Kubernetes ended the Pod ({})", reason(status));
    match status.reason.as_deref().unwrap_or_default() {
        "DeadlineExceeded" => return Some(failure(FailureClass::Timeout, why)),
        // Kubernetes before 1.26 gives the same reason for pressure on the node.
        "Evicted" if why.contains("exceed") => return Some(failure(FailureClass::Step, why)),
        "" => {}
        _ => return Some(TaskFailure::infrastructure(why)),
    }
    let killed = terminated.is_some_and(|end| end.reason.as_deref() == Some("OOMKilled"));
    killed.then(|| {
        let message = "out of memory: Kubernetes killed the container of the step".to_owned();
        failure(FailureClass::OutOfMemory, message)
    })
}

/// Describes the init container that has failed. The Pod itself has no reason then.
fn init_failure(status: &PodStatus) -> Option<String> {
    let mut all = status.init_container_statuses.iter().flatten();
    all.find_map(|container| {
        let end = container.state.as_ref()?.terminated.as_ref()?;
        let (name, code) = (&container.name, end.exit_code);
        let details = end.message.as_deref().unwrap_or_default();
        (code != 0).then(|| format!("container {name} failed: exit code {code} {details:.500}"))
    })
}

fn reason(status: &PodStatus) -> String {
    let reason = status.reason.as_deref().unwrap_or("no reason given");
    match status.message.as_deref() {
        Some(message) => format!("{reason}: {message}"),
        None => reason.to_owned(),
    }
}

/// Returns why no container starts.
fn problem(status: &PodStatus) -> Option<Problem> {
    let init = status.init_container_statuses.iter().flatten();
    let mut all = init.chain(status.container_statuses.iter().flatten());
    all.find_map(|container| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.as_deref()?;
        // Each container runtime has reasons of its own, so only the harmless ones are listed.
        let permanent = match reason {
            "" | "ContainerCreating" | "PodInitializing" => return None,
            reason => reason == "InvalidImageName",
        };
        let details = waiting.message.as_deref().unwrap_or_default();
        Some(Problem {
            message: format!("{reason}: {} {details}", container.image),
            permanent,
            // A step has no influence on the container that installs the executor.
            class: match container.name == EXECUTOR && !permanent {
                true => FailureClass::Infrastructure,
                false => FailureClass::Step,
            },
        })
    })
}

#[cfg(test)]
mod tests {
    use meson_core::run::Failure;
    use meson_protocol::task::TaskResult;

    use super::*;
    use crate::recorded::{recorded, with_message};

    /// Returns the termination message of an executor that got SIGTERM.
    fn message(state: EndState) -> String {
        let failure = (state == EndState::Failed)
            .then(|| Failure::new(FailureClass::Step, "killed by SIGTERM"));
        let result = TaskResult {
            failure,
            ..TaskResult::default()
        };
        let end = PodEnd {
            state,
            result: PodResult::Here(result.encode().unwrap()),
        };
        end.to_message().unwrap()
    }

    /// Returns the report about a recorded Pod whose executor has left this termination message.
    fn ended(name: &str, message: Option<String>) -> TaskReport {
        let pod = message.into_iter().fold(recorded(name), with_message);
        let State::Ended(end) = state(&pod) else {
            panic!("expected an end")
        };
        match end.result.clone() {
            PodResult::Here(result) => end.report(result.into()),
            PodResult::Stored(_) => panic!("expected a short result"),
        }
    }

    fn class(report: TaskReport) -> (FailureClass, String) {
        match report {
            TaskReport::Failed(failure) | TaskReport::Killed(failure) => {
                let own = TaskResult::decode(&failure.result).ok();
                let own = own.and_then(|result| result.failure);
                (own.map_or(failure.class, |own| own.class), failure.message)
            }
            other => panic!("expected a failure, got {other:?}"),
        }
    }

    #[test]
    fn cut_result_names_its_cause_and_gets_no_free_retry() {
        let cut = message(EndState::Finished)[..40].to_owned();
        let (class, message) = class(ended("failed", Some(cut)));
        assert_eq!(class, FailureClass::Step);
        assert!(message.contains("at most six containers"), "{message}");
    }

    #[test]
    fn causes_of_kubernetes_decide_which_retries_are_used() {
        use FailureClass::{Infrastructure, OutOfMemory, Step, Timeout};
        for (name, expected) in [
            ("drained", Infrastructure),
            ("out-of-memory", OutOfMemory),
            ("past-deadline", Timeout),
            ("disk-limit", Step),
        ] {
            for state in [None, Some(EndState::Failed), Some(EndState::Killed)] {
                let report = ended(name, state.map(message));
                assert_eq!(class(report).0, expected, "{name} {state:?}");
            }
        }
        let without_cause = |state| class(ended("failed", Some(message(state)))).0;
        assert_eq!(without_cause(EndState::Failed), Step);
        // A deletion by somebody else is not the step's failure.
        assert_eq!(without_cause(EndState::Killed), Infrastructure);
    }

    #[test]
    fn disruption_is_no_failed_launch() {
        let report = ended("drained", None);
        assert!(matches!(report, TaskReport::Killed(_)), "{report:?}");
    }

    #[test]
    fn failed_init_container_is_named() {
        let mut pod: Pod = recorded("initializing");
        let status = pod.status.as_mut().unwrap();
        status.phase = Some("Failed".to_owned());
        let failed = r#"{"terminated": {"exitCode": 128, "message": "no such file"}}"#;
        status.init_container_statuses.as_mut().unwrap()[0].state =
            serde_json::from_str(failed).unwrap();
        let State::Ended(end) = state(&pod) else {
            panic!("expected an end")
        };
        let (_, message) = class(end.report(Bytes::new()));
        assert!(message.ends_with("executor failed: exit code 128 no such file"));
    }

    #[test]
    fn success_is_never_changed() {
        let report = ended("out-of-memory", Some(message(EndState::Finished)));
        assert!(matches!(report, TaskReport::Finished { .. }), "{report:?}");
    }

    #[test]
    fn missing_result_is_an_infrastructure_failure() {
        let (found, message) = class(ended("failed", Some("cannot read the task".to_owned())));
        assert_eq!(found, FailureClass::Infrastructure);
        assert!(message.contains("exit code 3 cannot read"), "{message}");
    }

    #[test]
    fn state_shows_why_a_pod_does_not_run() {
        let State::Unscheduled(Some(reason)) = state(&recorded("unschedulable")) else {
            panic!("expected a reason")
        };
        assert!(reason.contains("Insufficient cpu"), "{reason}");
        assert_eq!(state(&recorded("initializing")), State::Starting(None));
        for (name, start, permanent) in [
            ("missing-image", "ImagePullBackOff: localhost:1/", false),
            ("invalid-image", "InvalidImageName: Not An Image", true),
        ] {
            let State::Starting(Some(problem)) = state(&recorded(name)) else {
                panic!("expected a problem of {name}")
            };
            assert!(problem.message.starts_with(start), "{problem:?}");
            assert_eq!(problem.permanent, permanent, "{name}");
        }
    }

    #[test]
    fn unknown_reason_to_wait_is_a_problem() {
        let text = serde_json::to_string(&recorded::<Pod>("missing-image")).unwrap();
        let pod = serde_json::from_str(&text.replace("ImagePullBackOff", "ImageInspectError"));
        let State::Starting(Some(problem)) = state(&pod.unwrap()) else {
            panic!("expected a problem")
        };
        assert!(
            problem
                .message
                .starts_with("ImageInspectError: localhost:1/")
                && !problem.permanent,
            "{problem:?}"
        );
    }

    #[test]
    fn frozen_node_differs_from_a_closed_readiness_gate() {
        assert_eq!(state(&recorded("running")), State::Running);
        assert_eq!(state(&recorded("frozen")), State::Unreachable);
        assert_eq!(state(&recorded("gated")), State::Running);
    }

    #[test]
    fn deleted_pod_has_ended_when_kubernetes_confirms_it() {
        assert_eq!(state(&recorded("deleted")), State::Starting(None));
        let forced = state(&recorded("deleted-by-force"));
        assert!(matches!(forced, State::Ended(_)), "{forced:?}");
    }
}
