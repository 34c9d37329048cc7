//! The logs of steps.

use meson_mesos::types::TaskState;

use crate::agent::Agent;
use crate::support::{Coordinator, eventually, shell};

#[tokio::test]
async fn logs_are_uploaded_while_the_step_runs() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let payload = coordinator.shell(
        "r-1.a.1",
        "echo early; echo oops >&2; until test -e go; do sleep 0.01; done; echo late",
    );
    let task = agent.launch(&payload);
    coordinator.log_is(&task, "stdout", "early\n").await;
    coordinator.log_is(&task, "stderr", "oops\n").await;
    std::fs::write(agent.sandbox.join("tasks/r-1.a.1/work/go"), "").unwrap();
    assert_eq!(agent.end(&task).await.state, TaskState::Finished);
    assert_eq!(coordinator.log(&task, "stdout"), "early\nlate\n");
    assert_eq!(
        std::fs::read_to_string(agent.sandbox.join("logs/r-1.a.1/stdout")).unwrap(),
        "early\nlate\n"
    );
}

#[tokio::test]
async fn a_long_log_is_rotated_and_uploaded_completely() {
    let agent = Agent::with(&[("MESON_EXECUTOR_LOG_BYTES", "400000")]).await;
    let coordinator = Coordinator::start().await;
    let payload = coordinator.shell(
        "r-1.a.1",
        "i=0; while [ $i -lt 40 ]; do seq $((i*1000)) $((i*1000+999)); sleep 0.05; i=$((i+1)); done",
    );
    agent.succeed(&payload).await;
    let expected: String = (0..40_000).map(|n| format!("{n}\n")).collect();
    coordinator.log_is("r-1.a.1", "stdout", &expected).await;
    assert!(coordinator.state().longest <= 256 << 10);
    let folder = agent.sandbox.join("logs/r-1.a.1");
    let size = |name: &str| std::fs::metadata(folder.join(name)).map_or(0, |meta| meta.len());
    assert!(size("stdout") <= 400_000 || size("stdout.1") == 0);
    let mut payload = shell("r-1.b.1", "seq 1 500000");
    payload.coordinators = Vec::new();
    agent.succeed(&payload).await;
    let folder = agent.sandbox.join("logs/r-1.b.1");
    let size = |name: &str| std::fs::metadata(folder.join(name)).map_or(0, |meta| meta.len());
    assert!(size("stdout") <= 400_000 && size("stdout.1") <= 400_000 && size("stdout.1") > 300_000);
    assert!(
        std::fs::read_to_string(folder.join("stdout"))
            .unwrap()
            .ends_with("500000\n")
    );
}

#[tokio::test]
async fn a_log_waits_for_the_end_of_an_outage_but_its_step_does_not() {
    let agent = Agent::with(&[("MESON_EXECUTOR_LOG_BYTES", "100000")]).await;
    let coordinator = Coordinator::start().await;
    coordinator.state().error = Some(503);
    let payload = coordinator.shell("r-1.a.1", "seq 0 199999");
    agent.succeed(&payload).await;
    coordinator.state().error = None;
    let expected: String = (0..200_000).map(|n| format!("{n}\n")).collect();
    coordinator.log_is("r-1.a.1", "stdout", &expected).await;
}

#[tokio::test]
async fn a_fast_log_is_complete_when_its_step_ends() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let payload = coordinator.shell("r-1.a.1", "yes | head -c 40000000");
    agent.succeed(&payload).await;
    assert!(coordinator.log("r-1.a.1", "stdout") == "y\n".repeat(20_000_000));
}

#[tokio::test]
async fn logs_are_sent_to_another_coordinator_after_an_error() {
    let agent = Agent::start().await;
    let (broken, other) = (Coordinator::start().await, Coordinator::start().await);
    broken.state().error = Some(503);
    other.state().error = Some(500);
    let mut payload = shell(
        "r-1.a.1",
        "echo one; until test -e go; do sleep 0.01; done; echo two",
    );
    payload.coordinators = vec![broken.server.url(), other.server.url()];
    let task = agent.launch(&payload);
    agent.until_state(&task, TaskState::Running).await;
    other.state().error = None;
    other.log_is(&task, "stdout", "one\n").await;
    std::fs::write(agent.sandbox.join("tasks/r-1.a.1/work/go"), "").unwrap();
    agent.end(&task).await;
    other.log_is(&task, "stdout", "one\ntwo\n").await;
    assert_eq!(broken.log(&task, "stdout"), "");
}

#[tokio::test]
async fn a_refused_token_does_not_fail_the_step() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let mut payload = coordinator.shell("r-1.a.1", "echo hidden");
    payload.token = "forged".into();
    agent.succeed(&payload).await;
    assert_eq!(coordinator.log("r-1.a.1", "stdout"), "");
    eventually("the warning in the log of the executor", || {
        agent.log().contains("401").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_report_is_uploaded_while_the_step_runs() {
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let payload = coordinator.shell(
        "r-1.a.1",
        "cd $(dirname $MESON_REPORT); printf png > loss.png; ln -s /etc/passwd users.png; \
         echo '![](loss.png)' > report.md; until test -e ../work/go; do sleep 0.01; done; echo end > report.md",
    );
    let task = agent.launch(&payload);
    let read = |file: &str| coordinator.log(&task, &format!("report/{file}"));
    let first = "![](loss.png)\n";
    coordinator.log_is(&task, "report/report.md", first).await;
    assert_eq!(read("loss.png"), "png");
    std::fs::write(agent.sandbox.join("tasks/r-1.a.1/work/go"), "").unwrap();
    assert_eq!(agent.end(&task).await.state, TaskState::Finished);
    assert_eq!(read("report.md"), "end\n");
    assert_eq!(read("users.png"), "", "a link is no image");
}
