//! The executor loses the connection to its agent.

use std::time::Duration;

use meson_mesos::types::TaskState;

use crate::agent::Agent;
use crate::support::{alive, pid_in, shell};

#[tokio::test]
async fn tasks_continue_while_the_agent_is_disconnected() {
    let mut agent = Agent::start().await;
    let short = agent.launch(&shell(
        "r-1.short.1",
        "until test -e go; do sleep 0.01; done",
    ));
    let long = agent.launch(&shell("r-1.long.1", "echo $$ > pid; sleep 600"));
    agent.until_state(&short, TaskState::Running).await;
    let pid = pid_in(&agent.sandbox.join("tasks/r-1.long.1/work/pid")).await;
    agent.until_state(&long, TaskState::Running).await;
    agent.disconnect().await;
    std::fs::write(agent.sandbox.join("tasks/r-1.short.1/work/go"), "").unwrap();
    let folder = agent.sandbox.join("tasks/r-1.short.1/work");
    crate::support::eventually("the end of the short task", || {
        (!folder.exists()).then_some(())
    })
    .await;
    assert!(alive(pid));
    agent.reconnect().await;
    agent
        .until("a second subscription", |received| {
            (received.subscriptions.len() >= 2).then_some(())
        })
        .await;
    assert_eq!(agent.end(&short).await.state, TaskState::Finished);
    let states = agent.received().states(&short);
    assert_eq!(states.iter().filter(|s| s.is_terminal()).count(), 1);
    // The executor still executes requests.
    agent.stop(&long, Duration::from_secs(1)).await;
    assert!(!alive(pid));
}

#[tokio::test]
async fn a_new_subscription_contains_unacknowledged_updates() {
    let mut agent = Agent::start().await;
    agent.received().silent = true;
    let done = agent.launch(&shell("r-1.done.1", "true"));
    agent.end(&done).await;
    agent.received().silent = false;
    let known = agent.launch(&shell("r-1.known.1", "sleep 600"));
    agent.until_state(&known, TaskState::Running).await;
    agent.disconnect().await;
    agent.reconnect().await;
    let subscription = agent
        .until("a second subscription", |received| {
            received.subscriptions.get(1).cloned()
        })
        .await;
    let states: Vec<_> = subscription
        .unacknowledged_updates
        .iter()
        .filter(|u| u.status.task_id.value == done)
        .map(|u| u.status.state.clone())
        .collect();
    assert_eq!(states.last(), Some(&TaskState::Finished));
    let tasks: Vec<_> = subscription
        .unacknowledged_tasks
        .iter()
        .map(|t| t.task_id.value.as_str())
        .collect();
    assert_eq!(tasks, ["r-1.done.1"]);
}

#[tokio::test]
async fn subscribing_is_repeated_until_the_agent_has_recovered() {
    let mut agent = Agent::with(&[("MESOS_SUBSCRIPTION_BACKOFF_MAX", "50ms")]).await;
    let task = agent.launch(&shell("r-1.a.1", "until test -e go; do sleep 0.01; done"));
    agent.until_state(&task, TaskState::Running).await;
    agent.disconnect().await;
    agent.received().refuse = 5;
    agent.reconnect().await;
    agent
        .until("a second subscription", |received| {
            (received.subscriptions.len() == 2).then_some(())
        })
        .await;
    assert_eq!(agent.received().refuse, 0);
    std::fs::write(agent.sandbox.join("tasks/r-1.a.1/work/go"), "").unwrap();
    assert_eq!(agent.end(&task).await.state, TaskState::Finished);
}

async fn assert_lost_agent_ends_tasks(variable: &str, value: &str) {
    let mut agent = Agent::with(&[(variable, value)]).await;
    let task = agent.launch(&shell("r-1.a.1", "echo $$ > pid; sleep 600"));
    let pid = pid_in(&agent.sandbox.join("tasks/r-1.a.1/work/pid")).await;
    agent.until_state(&task, TaskState::Running).await;
    agent.disconnect().await;
    assert_eq!(agent.exited().await, Some(1));
    assert!(!alive(pid));
}

#[tokio::test]
async fn without_checkpointing_a_lost_agent_ends_all_tasks() {
    assert_lost_agent_ends_tasks("MESOS_CHECKPOINT", "0").await;
}

#[tokio::test]
async fn after_the_recovery_timeout_all_tasks_end() {
    assert_lost_agent_ends_tasks("MESOS_RECOVERY_TIMEOUT", "1secs").await;
}
