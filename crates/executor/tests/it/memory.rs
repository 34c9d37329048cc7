//! The memory of steps is measured and limited.

use std::time::Duration;

use meson_core::run::FailureClass;
use meson_core::units::Bytes;
use meson_mesos::types::{StatusReason, TaskState};
use meson_protocol::task::{ExecutorMessage, TaskPayload};

use crate::agent::{Agent, result};
use crate::support::{alive, pid_in, shell};

/// Creates a step that uses `mib` of memory until it is killed.
fn uses_memory(task: &str, mib: u64, requested_mib: u64) -> TaskPayload {
    let script = format!(
        "exec python3 -c 'import time; x = bytearray({mib} << 20); x[::4096] = x[::4096].replace(b\"\\0\", b\"x\"); open(\"full\", \"w\").write(\"1\"); time.sleep(600)'"
    );
    let mut payload = shell(task, &script);
    payload.spec.resources.mem = Bytes::from_mib(requested_mib);
    payload
}

async fn assert_out_of_memory(policy: &str, message: &str) {
    let agent = Agent::with(&[("MESON_EXECUTOR_MEMORY", policy)]).await;
    let neighbor = agent.launch(&shell("r-1.neighbor.1", "echo $$ > pid; sleep 600"));
    let pid = pid_in(&agent.sandbox.join("tasks/r-1.neighbor.1/work/pid")).await;
    let task = agent.launch(&uses_memory("r-1.large.1", 200, 64));
    let end = agent.end(&task).await;
    assert_eq!(end.state, TaskState::Failed, "{}", agent.log());
    assert_eq!(end.reason, Some(StatusReason::ContainerLimitationMemory));
    let ended = result(&end);
    let failure = ended.failure.unwrap();
    assert_eq!(
        (failure.class, failure.retryable),
        (FailureClass::OutOfMemory, true),
        "{failure:?}"
    );
    assert!(
        failure.message.starts_with("out of memory") && failure.message.contains(message),
        "{}",
        failure.message
    );
    assert!(ended.usage.wall_ms > 0, "{:?}", ended.usage);
    assert!(alive(pid), "the other step still runs");
    agent.stop(&neighbor, Duration::ZERO).await;
}

#[tokio::test]
async fn the_kernel_kills_a_step_above_its_memory() {
    assert_out_of_memory("enforce", "64m").await;
}

#[tokio::test]
async fn the_executor_kills_a_step_above_its_memory() {
    assert_out_of_memory("watch", "processes used").await;
}

#[tokio::test]
async fn a_step_below_its_memory_is_not_killed() {
    let agent = Agent::with(&[("MESON_EXECUTOR_MEMORY", "enforce")]).await;
    let task = agent.launch(&uses_memory("r-1.fits.1", 100, 256));
    let full = agent.sandbox.join("tasks/r-1.fits.1/work/full");
    crate::support::eventually("the full memory", || full.exists().then_some(())).await;
    agent.kill(&task, Duration::ZERO);
    let end = agent.end(&task).await;
    assert_eq!(end.state, TaskState::Killed);
    let used = result(&end).usage;
    assert!(used.peak_rss_bytes >= 100 << 20, "{used:?}");
    assert!(used.peak_rss_bytes < 256 << 20, "{used:?}");
}

#[tokio::test]
async fn without_limits_the_memory_is_only_measured() {
    let agent = Agent::with(&[("MESON_EXECUTOR_MEMORY", "measure")]).await;
    let mut payload = shell(
        "r-1.large.1",
        "exec python3 -c 'import time; x = bytearray(150 << 20); x[::4096] = x[::4096].replace(b\"\\0\", b\"x\"); time.sleep(0.7)'",
    );
    payload.spec.resources.mem = Bytes::from_mib(32);
    let used = agent.succeed(&payload).await.usage;
    assert!(used.peak_rss_bytes >= 150 << 20, "{used:?}");
}

#[tokio::test]
async fn a_peak_between_two_samples_is_measured() {
    let agent = Agent::start().await;
    // It starts after the early samples, and can end before the next regular one.
    let script = "sleep 0.1; python3 -c 'x = bytearray(300 << 20); x[::4096] = x[::4096].replace(b\"\\0\", b\"x\")'";
    let used = agent.succeed(&shell("r-1.short.1", script)).await.usage;
    assert!(used.peak_rss_bytes >= 300 << 20, "{used:?}");
}

async fn until_peak(agent: &Agent, bytes: u64) {
    agent
        .until("the usage of all processes", |received| {
            received.messages.iter().find(|message| {
                matches!(message, ExecutorMessage::Usage { usage, .. } if usage.peak_rss_bytes >= bytes)
            })?;
            Some(())
        })
        .await;
}

#[tokio::test]
async fn mapped_files_and_forked_workers_do_not_multiply_the_memory() {
    let agent = Agent::with(&[("MESON_EXECUTOR_MEMORY", "watch")]).await;
    let script = r#"python3 - <<END
import mmap, os, time
shared = b"x" * (40 << 20)
with open("large", "wb+") as file:
    file.truncate(300 << 20)
    mapped = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    mapped[::4096]
os.fork(), os.fork()
own = b"y" * (5 << 20)
while not os.path.exists("GATE"):
    time.sleep(0.02)
END"#;
    let gate = agent.sandbox.join("gate");
    let script = script.replace("GATE", gate.to_str().unwrap());
    let mut payload = shell("r-1.maps.1", &script);
    payload.spec.resources.mem = Bytes::from_mib(128);
    let open = async {
        // On a busy machine, samples are seconds apart. Only one after the forks has this much.
        until_peak(&agent, 60 << 20).await;
        std::fs::write(&gate, "").unwrap();
    };
    let used = tokio::join!(agent.succeed(&payload), open).0.usage;
    assert!(
        (40 << 20..128 << 20).contains(&used.peak_rss_bytes),
        "{used:?}"
    );
}

#[tokio::test]
async fn the_memory_of_all_processes_is_added() {
    let agent = Agent::start().await;
    let one = "python3 -c 'import time; x = bytearray(60 << 20); x[::4096] = x[::4096].replace(b\"\\0\", b\"x\"); time.sleep(600)'";
    let script = format!("{one} & {one} & {one} & wait");
    let task = agent.launch(&shell("r-1.three.1", &script));
    until_peak(&agent, 180 << 20).await;
    agent.kill(&task, Duration::ZERO);
    let used = result(&agent.end(&task).await).usage;
    assert!(used.peak_rss_bytes >= 180 << 20, "{used:?}");
    assert!(used.cpu_ms > 0 && used.wall_ms > 0, "{used:?}");
}

#[tokio::test]
async fn usage_is_reported_while_the_step_runs() {
    let agent = Agent::start().await;
    let task = agent.launch(&uses_memory("r-1.long.1", 100, 256));
    let usage = agent
        .until("a usage message", |received| {
            received.messages.iter().find_map(|message| match message {
                ExecutorMessage::Usage {
                    task: of,
                    usage,
                    sequence,
                } if of.to_string() == task && *sequence > 0 => Some(*usage),
                _ => None,
            })
        })
        .await;
    assert!(usage.peak_rss_bytes >= 100 << 20, "{usage:?}");
    agent.stop(&task, Duration::ZERO).await;
}
