//! Steps with GPUs. A script stands in for `nvidia-smi`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use meson_core::sizing::GpuUsage;
use meson_protocol::task::TaskPayload;

use crate::agent::Agent;
use crate::support::{eventually, shell};

/// Starts an executor on a machine with two GPUs. `machine` has their locks.
async fn agent(machine: &Path, visible: &str) -> Agent {
    let program = machine.join("nvidia-smi");
    if !program.exists() {
        let script = "#!/bin/sh\necho '0, GPU-aa, 10, 100'; echo '1, GPU-bb, 80, 2048'; echo >> $TMPDIR/calls\n";
        fs::write(&program, script).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let machine = machine.display().to_string();
    let path = format!("{machine}:/usr/bin:/bin");
    Agent::with(&[
        ("PATH", &path),
        ("TMPDIR", &machine),
        ("CUDA_VISIBLE_DEVICES", visible),
    ])
    .await
}

fn with_gpus(task: &str, script: &str, gpus: u32) -> TaskPayload {
    let mut payload = shell(task, script);
    payload.spec.resources.gpus = gpus;
    payload
}

/// Starts a step that keeps its GPUs, and returns them.
async fn hold(agent: &Agent, task: &str, gpus: u32) -> String {
    agent.launch(&with_gpus(
        task,
        "echo $CUDA_DEVICE_ORDER $CUDA_VISIBLE_DEVICES > gpus; sleep 600",
        gpus,
    ));
    let file = agent.sandbox.join("tasks").join(task).join("work/gpus");
    let read = || {
        Some(
            fs::read_to_string(&file)
                .ok()?
                .strip_suffix('\n')?
                .to_owned(),
        )
    };
    eventually("the GPUs of the step", read).await
}

#[tokio::test]
async fn steps_of_two_executors_get_different_gpus() {
    let machine = tempfile::tempdir().unwrap();
    let (one, two) = (
        agent(machine.path(), "0,1").await,
        agent(machine.path(), "0,1").await,
    );
    assert_eq!(hold(&one, "r-1.a.1", 1).await, "PCI_BUS_ID 0");
    assert_eq!(hold(&two, "r-1.b.1", 1).await, "PCI_BUS_ID 1");
    for (agent, task) in [(&one, "r-1.a.1"), (&two, "r-1.b.1")] {
        agent.stop(task, Duration::ZERO).await;
    }
    assert_eq!(hold(&two, "r-1.c.1", 2).await, "PCI_BUS_ID 0,1");
}

#[tokio::test]
async fn only_the_gpus_of_the_step_are_measured() {
    let machine = tempfile::tempdir().unwrap();
    let agent = agent(machine.path(), "1").await;
    // The first call lists the GPUs. The third begins after the second has been counted.
    let script = "until [ $(wc -l < $TMPDIR/calls) -ge 3 ]; do sleep 0.1; done";
    let used = agent.succeed(&with_gpus("r-1.a.1", script, 1)).await.usage;
    let expected = GpuUsage {
        busy_percent: 80,
        peak_bytes: 2 << 30,
    };
    assert_eq!(used.gpu, Some(expected));
    assert_eq!(
        agent.succeed(&shell("r-1.b.1", "true")).await.usage.gpu,
        None
    );
}

#[tokio::test]
async fn log_warns_if_the_gpus_cannot_be_chosen() {
    let machine = tempfile::tempdir().unwrap();
    let agent = agent(machine.path(), "1").await;
    agent.succeed(&with_gpus("r-1.a.1", "true", 2)).await;
    let log = fs::read_to_string(agent.sandbox.join("logs/r-1.a.1/stderr")).unwrap();
    assert!(log.contains("cannot choose the GPUs"), "{log}");
}
