//! Steps with secrets.

use std::path::Path;

use meson_protocol::task::{ExecutorMessage, TaskPayload};

use crate::agent::Agent;
use crate::support::Coordinator;

const VALUE: &str = "hunter2-is-secret";

/// Creates an attempt that gets `VALUE` in the variable PASSWORD.
async fn attempt(task: &str, command: &str) -> (Coordinator, TaskPayload) {
    let coordinator = Coordinator::start().await;
    let secrets = [("PASSWORD".to_owned(), VALUE.to_owned())].into();
    coordinator.state().secrets = secrets;
    let mut payload = coordinator.shell(task, command);
    payload.spec.uses_secrets = true;
    (coordinator, payload)
}

/// Returns the files below a folder that contain `text`.
fn files_with(text: &str, folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    // The executor may delete files at the same time.
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let content = std::fs::read(&path).unwrap_or_default();
        if path.is_dir() {
            found.extend(files_with(text, &path));
        } else if String::from_utf8_lossy(&content).contains(text) {
            found.push(path.display().to_string());
        }
    }
    found
}

#[tokio::test]
async fn a_step_gets_its_secret_but_no_report_contains_it() {
    let agent = Agent::start().await;
    let (coordinator, mut payload) = attempt(
        "r-1.a.1",
        "echo length=${#PASSWORD} >> $MESON_OUTPUT; echo 50 as $PASSWORD >> $MESON_PROGRESS
         printf 'in two pieces: hunter2-'; sleep 0.2; echo is-secret; echo $PASSWORD >&2; env | grep PASSWORD
         until test -e go; do sleep 0.01; done",
    )
    .await;
    payload.spec.outputs = vec!["length".to_owned()];
    let task = agent.launch(&payload);
    let progress = agent
        .until("the progress", |received| {
            received.messages.iter().find_map(|message| match message {
                ExecutorMessage::Progress { message, .. } => Some(message.clone()),
                _ => None,
            })
        })
        .await;
    assert_eq!(progress, "as ***");
    std::fs::write(agent.sandbox.join("tasks/r-1.a.1/work/go"), "").unwrap();
    let result = crate::agent::result(&agent.end(&task).await);
    assert_eq!(result.outputs["length"], VALUE.len());
    let expected = "in two pieces: ***\nPASSWORD=***\n";
    coordinator.log_is(&task, "stdout", expected).await;
    assert_eq!(coordinator.log(&task, "stderr"), "***\n");
    // The step itself has written the progress file.
    let found = files_with(VALUE, &agent.sandbox);
    assert!(
        found.iter().all(|path| path.ends_with("/progress")),
        "{found:?}"
    );
}

#[tokio::test]
async fn a_failure_does_not_contain_the_secret() {
    let agent = Agent::start().await;
    let command = "echo cannot log in as $PASSWORD >&2; exit 3";
    let (_coordinator, payload) = attempt("r-1.a.1", command).await;
    let failure = agent.fail(&payload).await;
    assert_eq!(failure.message, "exit status 3\ncannot log in as ***");
    assert!(!agent.log().contains(VALUE));
}

#[tokio::test]
async fn an_output_with_a_secret_fails_the_step() {
    let agent = Agent::start().await;
    for (task, command) in [
        ("r-1.a.1", "echo \"url=\\\"db:$PASSWORD\\\"\""),
        (
            "r-1.b.1",
            "printf '%s\\n' 'url=\"hunter2\\u002dis-secret\"'",
        ),
        ("r-1.c.1", "echo $PASSWORD; echo 'url=1'"),
    ] {
        let command = format!("({command}) >> $MESON_OUTPUT");
        let (_coordinator, mut payload) = attempt(task, &command).await;
        payload.spec.outputs = vec!["url".to_owned()];
        let failure = agent.fail(&payload).await;
        assert!(!failure.retryable, "{failure:?}");
        assert!(failure.message.contains("value of a secret"), "{failure:?}");
    }
}

#[tokio::test]
async fn a_part_of_a_secret_is_hidden_but_fails_no_output() {
    let agent = Agent::start().await;
    let command = "part=${PASSWORD%t}; echo $part; echo hunter2%2Dis%2dsecret; echo part=\\\"$part\\\" >> $MESON_OUTPUT";
    let (coordinator, mut payload) = attempt("r-1.a.1", command).await;
    payload.spec.outputs = vec!["part".to_owned()];
    let task = agent.launch(&payload);
    let result = crate::agent::result(&agent.end(&task).await);
    assert_eq!(result.outputs["part"], "hunter2-is-secre");
    coordinator.log_is(&task, "stdout", "***\n***\n").await;
}

#[tokio::test]
async fn a_missing_secret_fails_the_step_without_retries() {
    let agent = Agent::start().await;
    let (coordinator, payload) = attempt("r-1.a.1", "echo it runs").await;
    coordinator.state().secrets.clear();
    let failure = agent.fail(&payload).await;
    let expected = "secret \"db\" does not exist; did you mean db2?";
    assert_eq!((&*failure.message, failure.retryable), (expected, false));
    assert_eq!(coordinator.log("r-1.a.1", "stdout"), "");
}
