//! Killing tasks. No process may outlive its step.

use std::time::Duration;

use meson_mesos::types::TaskState;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::agent::Agent;
use crate::support::{TIME_LIMIT, alive, eventually, pid_in, shell};

/// Starts a background process in its own session, which ignores SIGTERM and writes its pid to a file.
const DAEMON: &str = "(setsid sh -c 'echo $$ > daemon; trap \"\" TERM HUP; while :; do sleep 0.1; done' </dev/null >/dev/null 2>&1 &) ;";
/// The same without the environment of the step.
const NAKED_DAEMON: &str = "(env -i PATH=$PATH setsid sh -c 'echo $$ > naked; while :; do sleep 0.1; done' </dev/null >/dev/null 2>&1 &) ;";

#[tokio::test]
async fn a_kill_sends_task_killing_and_task_killed() {
    let agent = Agent::start().await;
    let task = agent.launch(&shell("r-1.a.1", "sleep 600"));
    agent.until_state(&task, TaskState::Running).await;
    agent.stop(&task, Duration::from_secs(5)).await;
    let states = agent.received().states(&task);
    let expected = [TaskState::Running, TaskState::Killing, TaskState::Killed];
    assert_eq!(states[states.len() - 3..], expected);
}

#[tokio::test]
async fn a_step_that_exits_with_0_at_sigterm_is_killed() {
    let agent = Agent::start().await;
    let task = agent.launch(&shell(
        "r-1.a.1",
        "trap 'echo saved > saved; exit 0' TERM; echo $$ > pid; while :; do sleep 0.02; done",
    ));
    let work = agent.sandbox.join("tasks/r-1.a.1/work");
    pid_in(&work.join("pid")).await;
    agent.stop(&task, Duration::from_secs(10)).await;
    assert_eq!(
        std::fs::read_to_string(work.join("saved")).unwrap(),
        "saved\n"
    );
}

#[tokio::test]
async fn a_step_that_ignores_sigterm_gets_sigkill_later() {
    let agent = Agent::start().await;
    let script = "trap '' TERM; sh -c 'trap \"\" TERM; echo $$ > child; while :; do sleep 0.1; done' & \
                  while :; do sleep 0.1; done";
    let task = agent.launch(&shell("r-1.a.1", script));
    let child = pid_in(&agent.sandbox.join("tasks/r-1.a.1/work/child")).await;
    let asked = tokio::time::Instant::now();
    agent.stop(&task, Duration::from_millis(700)).await;
    assert!(asked.elapsed() >= Duration::from_millis(700));
    assert!(!alive(child));
}

#[tokio::test]
async fn a_kill_policy_also_limits_the_notice() {
    // A coordinator that does not answer leads to a notice.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let agent = Agent::start().await;
    let script = r#"trap '' TERM; echo $$ > pid; until test -e "$MESON_NOTICE"; do sleep 0.1; done; echo $$ > seen; sleep 100"#;
    let mut payload = shell("r-1.a.1", script);
    payload.spec.preemptible = true;
    payload.coordinators = vec![format!("http://{}", silent.local_addr().unwrap())];
    let task = agent.launch(&payload);
    pid_in(&agent.sandbox.join("tasks/r-1.a.1/work/pid")).await;
    let asked = tokio::time::Instant::now();
    agent.kill(&task, Duration::from_secs(600));
    pid_in(&agent.sandbox.join("tasks/r-1.a.1/work/seen")).await;
    drop(silent);
    agent.stop(&task, Duration::from_millis(300)).await;
    assert!(asked.elapsed() < Duration::from_secs(30));
}

#[tokio::test]
async fn a_second_kill_can_shorten_the_grace_period() {
    let agent = Agent::start().await;
    let task = agent.launch(&shell(
        "r-1.a.1",
        "trap '' TERM; echo $$ > pid; while :; do sleep 0.1; done",
    ));
    pid_in(&agent.sandbox.join("tasks/r-1.a.1/work/pid")).await;
    // Longer than the time limit of this test.
    agent.kill(&task, 2 * TIME_LIMIT);
    agent.until_state(&task, TaskState::Killing).await;
    agent.stop(&task, Duration::from_millis(100)).await;
}

#[tokio::test]
async fn daemons_are_killed_before_the_end_is_reported() {
    let agent = Agent::start().await;
    // The processes of another task must not be killed.
    let other = agent.launch(&shell("r-1.b.1", &format!("{DAEMON} sleep 600")));
    let bystander = pid_in(&agent.sandbox.join("tasks/r-1.b.1/work/daemon")).await;
    let script = format!("{DAEMON} until test -s daemon; do sleep 0.01; done; cp daemon ..");
    let task = agent.launch(&shell("r-1.a.1", &script));
    assert_eq!(agent.end(&task).await.state, TaskState::Finished);
    let pid = pid_in(&agent.sandbox.join("tasks/r-1.a.1/daemon")).await;
    assert!(!alive(pid));
    assert!(alive(bystander));
    agent.stop(&other, Duration::ZERO).await;
    assert!(!alive(bystander));
}

#[tokio::test]
async fn a_daemon_without_environment_is_killed() {
    let agent = Agent::start().await;
    let script = format!("{NAKED_DAEMON} until test -s naked; do sleep 0.01; done; cp naked ..");
    let task = agent.launch(&shell("r-1.a.1", &script));
    assert_eq!(agent.end(&task).await.state, TaskState::Finished);
    let pid = pid_in(&agent.sandbox.join("tasks/r-1.a.1/naked")).await;
    assert!(!alive(pid));
}

#[tokio::test]
async fn killing_a_task_kills_its_daemons() {
    let agent = Agent::start().await;
    let task = agent.launch(&shell(
        "r-1.a.1",
        &format!("{DAEMON} {NAKED_DAEMON} sleep 600"),
    ));
    let work = agent.sandbox.join("tasks/r-1.a.1/work");
    let (daemon, naked) = (
        pid_in(&work.join("daemon")).await,
        pid_in(&work.join("naked")).await,
    );
    agent.stop(&task, Duration::from_millis(300)).await;
    assert!(!alive(daemon) && !alive(naked));
}

#[tokio::test]
async fn a_task_can_be_killed_while_it_downloads_its_files() {
    let agent = Agent::start().await;
    let mut payload = shell("r-1.a.1", "true");
    payload.bundle = Some(format!("sha256:{}", "0".repeat(64)));
    payload.coordinators = vec!["http://127.0.0.1:9".to_owned()];
    let task = agent.launch(&payload);
    agent.until_state(&task, TaskState::Starting).await;
    agent.stop(&task, Duration::from_secs(5)).await;
}

async fn with_daemons(agent: &Agent) -> [i32; 3] {
    agent.launch(&shell(
        "r-1.a.1",
        &format!("{DAEMON} {NAKED_DAEMON} echo $$ > pid; sleep 600"),
    ));
    let work = agent.sandbox.join("tasks/r-1.a.1/work");
    [
        pid_in(&work.join("pid")).await,
        pid_in(&work.join("daemon")).await,
        pid_in(&work.join("naked")).await,
    ]
}

#[tokio::test]
async fn no_process_survives_a_killed_executor() {
    let mut agent = Agent::start().await;
    let pids = with_daemons(&agent).await;
    kill(Pid::from_raw(agent.executor_pid()), Signal::SIGKILL).unwrap();
    assert_eq!(agent.exited().await, Some(128 + 9));
    assert_eq!(pids.map(alive), [false; 3]);
}

#[tokio::test]
async fn no_process_survives_a_killed_guard() {
    let mut agent = Agent::start().await;
    let pids = with_daemons(&agent).await;
    let executor = agent.executor_pid();
    kill(Pid::from_raw(agent.guard_pid()), Signal::SIGKILL).unwrap();
    assert_eq!(agent.exited().await, None);
    eventually("the end of the executor", || {
        (!alive(executor)).then_some(())
    })
    .await;
    assert_eq!(pids.map(alive), [false; 3]);
}

#[tokio::test]
async fn sigterm_shuts_the_executor_down() {
    let mut agent = Agent::start().await;
    let pids = with_daemons(&agent).await;
    kill(Pid::from_raw(agent.guard_pid()), Signal::SIGTERM).unwrap();
    assert_eq!(agent.exited().await, Some(0));
    assert_eq!(agent.end("r-1.a.1").await.state, TaskState::Killed);
    assert_eq!(pids.map(alive), [false; 3]);
}
