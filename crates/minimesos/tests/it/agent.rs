//! Tests with agent processes and real executors.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::support::{Agent, Scheduler, custom, scripted, until};

const SMALL: &[&str] = &[
    "--resources",
    "cpus:4;mem:1024;disk:1024;ports:[31000-31099]",
];

/// A master in this process, an agent process, and a scheduler.
struct TestCluster {
    master: String,
    handle: minimesos::master::MasterHandle,
    agent: Agent,
    scheduler: Scheduler,
    folder: tempfile::TempDir,
}

impl TestCluster {
    async fn new() -> Self {
        Self::with(&[], json!({})).await
    }

    async fn with(arguments: &[&str], framework: Value) -> Self {
        let handle = crate::support::master().await;
        let master = handle.url();
        let folder = tempfile::tempdir().unwrap();
        let arguments = [SMALL, arguments].concat();
        let agent = Agent::start(&master, &folder.path().join("agent"), &arguments);
        let scheduler = Scheduler::subscribe_as(&master, framework).await;
        Self {
            master,
            handle,
            agent,
            scheduler,
            folder,
        }
    }

    async fn launch(&self, tasks: &[Value]) {
        self.scheduler.launch(tasks).await;
    }

    fn read(&self, executor: &str, file: &str) -> String {
        std::fs::read_to_string(self.agent.sandbox(executor).join(file)).unwrap()
    }
}

#[actix_rt::test]
async fn executors_get_a_sandbox_and_the_variables_of_mesos() {
    let cluster = TestCluster::new().await;
    let task = scripted("t", "echo hello; pwd; env", "finish");
    cluster.launch(&[task]).await;
    let status = cluster.scheduler.status("t", "TASK_FINISHED").await;
    assert_eq!(status["source"], "SOURCE_EXECUTOR");
    assert_eq!(
        cluster.scheduler.states("t"),
        ["TASK_RUNNING", "TASK_FINISHED"]
    );
    let output = cluster.read("t", "stdout");
    let sandbox = cluster.agent.sandbox("t").canonicalize().unwrap();
    assert!(output.starts_with("hello\n"), "{output}");
    assert!(output.contains(&format!("\n{}\n", sandbox.display())));
    for variable in [
        "MESOS_CHECKPOINT=1",
        "MESOS_EXECUTOR_ID=t",
        "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD=5secs",
        "MESOS_RECOVERY_TIMEOUT=15mins",
        "MESOS_SUBSCRIPTION_BACKOFF_MAX=2secs",
        "LIBPROCESS_PORT=0",
    ] {
        assert!(output.contains(&format!("\n{variable}\n")), "{variable}");
    }
    // Executors get only PATH from the environment of the agent.
    assert!(!output.contains("RUST_LOG="), "{output}");
}

#[actix_rt::test]
async fn containers_above_their_memory_limit_are_killed() {
    let cluster = TestCluster::with(&["--isolation", "posix/mem"], json!({})).await;
    let hog = "head -c 200000000 /dev/zero | tail -c 200000000 | sleep 600";
    let modest = "head -c 1000000 /dev/zero | tail -c 1000000 | wc -c";
    let mut tasks = [
        scripted("greedy", hog, "finish"),
        scripted("modest", modest, "finish"),
    ];
    for task in &mut tasks {
        task["resources"] = json!([
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 64}},
        ]);
    }
    cluster.launch(&tasks).await;
    let status = cluster.scheduler.status("greedy", "TASK_FAILED").await;
    assert_eq!(status["reason"], "REASON_CONTAINER_LIMITATION_MEMORY");
    assert_eq!(status["source"], "SOURCE_AGENT");
    // 64 MB for the task and 16 MB for its executor.
    let limit = &status["limitation"]["resources"][0];
    assert_eq!(limit["name"], "mem");
    assert_eq!(limit["scalar"]["value"].as_f64(), Some(80.0));
    let message = status["message"].as_str().unwrap();
    assert!(
        message.starts_with("Memory limit exceeded: Requested: 80MB"),
        "{message}"
    );
    cluster.scheduler.status("modest", "TASK_FINISHED").await;
    until("the end of the killed container", || {
        (cluster.agent.processes().len() <= 1).then_some(())
    })
    .await;
}

#[actix_rt::test]
async fn a_crashed_executor_fails_its_running_tasks() {
    let cluster = TestCluster::new().await;
    cluster
        .launch(&[custom("a", "e", "finish"), custom("b", "e", "hold")])
        .await;
    let status = cluster.scheduler.status("a", "TASK_FINISHED").await;
    assert_eq!(status["data"], "cmVzdWx0");
    assert!(status["container_status"]["executor_pid"].is_u64());
    let running = cluster.scheduler.status("b", "TASK_RUNNING").await;

    // The running executor gets another task.
    cluster.launch(&[custom("c", "e", "hold")]).await;
    let next = cluster.scheduler.status("c", "TASK_RUNNING").await;
    assert_eq!(
        next["container_status"]["container_id"],
        running["container_status"]["container_id"]
    );

    let pid = running["container_status"]["executor_pid"]
        .as_i64()
        .unwrap();
    let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).unwrap());
    nix::sys::signal::kill(pid, Signal::SIGKILL).unwrap();
    for task in ["b", "c"] {
        let status = cluster.scheduler.status(task, "TASK_FAILED").await;
        assert_eq!(status["source"], "SOURCE_AGENT");
        assert_eq!(status["reason"], "REASON_EXECUTOR_TERMINATED");
        assert_eq!(status["message"], "Executor terminated");
    }
    let events = cluster.scheduler.events();
    let failure = events
        .iter()
        .position(|event| event["type"] == "FAILURE")
        .unwrap();
    assert_eq!(events[failure]["failure"]["status"], 9);
    assert_eq!(events[failure]["failure"]["executor_id"]["value"], "e");
    let failed = events
        .iter()
        .position(|event| event["update"]["status"]["state"] == "TASK_FAILED")
        .unwrap();
    assert!(failure < failed);
    assert_eq!(
        cluster.scheduler.states("a"),
        ["TASK_RUNNING", "TASK_FINISHED"]
    );
}

#[actix_rt::test]
async fn messages_reach_the_executor_and_the_scheduler() {
    let cluster = TestCluster::new().await;
    cluster.launch(&[custom("t", "e", "hold")]).await;
    let running = cluster.scheduler.status("t", "TASK_RUNNING").await;
    cluster
        .scheduler
        .call(json!({
            "type": "MESSAGE",
            "message": {
                "agent_id": running["agent_id"], "executor_id": {"value": "e"},
                "data": "aGVsbG8gZXhlY3V0b3I=",
            },
        }))
        .await;
    let echo = cluster
        .scheduler
        .event("the echo", |event| event["type"] == "MESSAGE")
        .await;
    assert_eq!(echo["message"]["data"], "ZWNobzpoZWxsbyBleGVjdXRvcg==");
}

#[actix_rt::test]
async fn executors_survive_a_crash_of_the_agent() {
    let mut cluster = TestCluster::new().await;
    cluster
        .launch(&[
            custom("a", "e", "hold"),
            custom("b", "e", "late"),
            custom("c", "c", "late"),
            custom("d", "d", "hold"),
        ])
        .await;
    let mut before = Vec::new();
    for task in ["a", "b", "c", "d"] {
        before.push(cluster.scheduler.status(task, "TASK_RUNNING").await);
    }
    cluster.agent.kill();
    // Both end while the agent is down.
    for executor in ["e", "c"] {
        std::fs::write(cluster.agent.sandbox(executor).join("go"), "").unwrap();
    }
    cluster.agent.restart();
    let late = cluster.scheduler.status("b", "TASK_FINISHED").await;
    assert_eq!(late["message"], "late");
    assert_eq!(late["agent_id"], before[1]["agent_id"]);
    cluster.scheduler.status("c", "TASK_FINISHED").await;

    // The others continue in the same processes and can still be killed.
    for task in ["a", "d"] {
        cluster.scheduler.kill(task, json!({})).await;
    }
    for (task, before) in [("a", &before[0]), ("d", &before[3])] {
        let status = cluster.scheduler.status(task, "TASK_KILLED").await;
        assert_eq!(
            status["container_status"]["executor_pid"],
            before["container_status"]["executor_pid"]
        );
        assert!(
            cluster
                .scheduler
                .states(task)
                .iter()
                .all(|state| !matches!(state.as_str(), "TASK_LOST" | "TASK_FAILED")),
            "{task}: {:?}",
            cluster.scheduler.states(task)
        );
    }
    // The agent can run a new task.
    cluster.launch(&[custom("f", "f", "finish")]).await;
    let status = cluster.scheduler.status("f", "TASK_FINISHED").await;
    assert_eq!(status["agent_id"], before[0]["agent_id"]);
}

#[actix_rt::test]
async fn every_task_ends_despite_random_agent_crashes() {
    let mut cluster = TestCluster::new().await;
    let ended = |status: &Value| {
        matches!(
            status["state"].as_str(),
            Some("TASK_FINISHED" | "TASK_FAILED" | "TASK_LOST" | "TASK_KILLED")
        )
    };
    // An agent that is killed before it has saved its id gets a new one. Its old tasks are then
    // unknown until the master removes the old agent.
    let identity = cluster.agent.work_dir.join("meta/agent.json");
    until("an agent with an id", || identity.exists().then_some(())).await;
    let mut surely = Vec::new();
    let mut tasks = Vec::new();
    for (round, delay_ms) in [0, 3, 8, 15, 30, 60, 120, 250].into_iter().enumerate() {
        let (c, e) = (format!("c{round}"), format!("e{round}"));
        cluster
            .launch(&[custom(&c, &c, "finish"), custom(&e, "executor", "finish")])
            .await;
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        cluster.agent.kill();
        // Tasks that were running survive the crash.
        for task in [&c, &e] {
            if cluster
                .scheduler
                .states(task)
                .contains(&"TASK_RUNNING".to_owned())
            {
                surely.push(task.clone());
            }
        }
        tasks.extend([c, e]);
        cluster.agent.restart();
    }
    for task in &tasks {
        let event = cluster
            .scheduler
            .event(&format!("the end of {task}"), |event| {
                let status = &event["update"]["status"];
                status["task_id"]["value"] == *task && ended(status)
            })
            .await;
        if surely.contains(task) {
            let status = &event["update"]["status"];
            assert_eq!(status["state"], "TASK_FINISHED", "{status}");
        }
    }
}

#[actix_rt::test]
async fn agents_return_to_a_restarted_master() {
    let mut cluster = TestCluster::new().await;
    cluster.launch(&[custom("t", "e", "late")]).await;
    let running = cluster.scheduler.status("t", "TASK_RUNNING").await;
    let port = cluster.handle.addr.port();
    cluster.handle.stop().await;
    cluster.handle = crate::support::master_on(port).await;

    // The framework subscribes again with its id and gets the last update of its task.
    let id = json!({"id": {"value": cluster.scheduler.framework_id}});
    let scheduler = Scheduler::subscribe_as(&cluster.master, id).await;
    std::fs::write(cluster.agent.sandbox("e").join("go"), "").unwrap();
    let finished = scheduler.status("t", "TASK_FINISHED").await;
    assert_eq!(finished["agent_id"], running["agent_id"]);
    assert!(
        scheduler
            .states("t")
            .iter()
            .all(|state| matches!(state.as_str(), "TASK_RUNNING" | "TASK_FINISHED")),
        "{:?}",
        scheduler.states("t")
    );
}

#[actix_rt::test]
async fn executors_ended_during_an_agent_restart_are_noticed() {
    let mut cluster = TestCluster::new().await;
    cluster.launch(&[custom("t", "e", "hold")]).await;
    let running = cluster.scheduler.status("t", "TASK_RUNNING").await;
    cluster.agent.kill();
    let pid = running["container_status"]["executor_pid"]
        .as_i64()
        .unwrap();
    let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).unwrap());
    nix::sys::signal::kill(pid, Signal::SIGKILL).unwrap();
    cluster.agent.restart();
    let status = cluster.scheduler.status("t", "TASK_FAILED").await;
    assert_eq!(status["source"], "SOURCE_AGENT");
    assert_eq!(status["reason"], "REASON_EXECUTOR_TERMINATED");
}

#[actix_rt::test]
async fn executors_end_with_the_agent_without_checkpointing() {
    let mut cluster = TestCluster::with(&[], json!({"checkpoint": false})).await;
    cluster
        .launch(&[custom("t", "t", "hold"), custom("u", "e", "hold")])
        .await;
    cluster.scheduler.status("t", "TASK_RUNNING").await;
    cluster.scheduler.status("u", "TASK_RUNNING").await;
    assert!(cluster.read("t", "stdout").is_empty());
    cluster.agent.kill();
    cluster.scheduler.status("t", "TASK_LOST").await;
    cluster.agent.restart();
    let agent = &cluster.agent;
    until("the end of all processes", || {
        agent.processes().is_empty().then_some(())
    })
    .await;
    cluster.launch(&[custom("v", "v", "finish")]).await;
    cluster.scheduler.status("v", "TASK_FINISHED").await;
}

#[actix_rt::test]
async fn executors_that_never_subscribe_are_killed() {
    let cluster = TestCluster::with(&["--executor-registration-timeout", "1"], json!({})).await;
    let mut task = custom("t", "e", "hold");
    task["executor"]["command"]["environment"] =
        json!({"variables": [{"name": "MUTE", "value": "1", "type": "VALUE"}]});
    cluster.launch(&[task]).await;
    let status = cluster.scheduler.status("t", "TASK_FAILED").await;
    assert_eq!(status["reason"], "REASON_EXECUTOR_REGISTRATION_TIMEOUT");
    assert_eq!(status["message"], "Executor did not register within 1secs");
    let failure = cluster
        .scheduler
        .event("the failure", |event| event["type"] == "FAILURE")
        .await;
    assert_eq!(failure["failure"]["status"], 9);
    assert!(cluster.agent.processes().is_empty());
}

#[actix_rt::test]
async fn executors_are_killed_after_their_grace_period() {
    let cluster = TestCluster::new().await;
    let mut task = custom("t", "e", "hold");
    task["executor"]["shutdown_grace_period"] = json!({"nanoseconds": 500_000_000});
    task["executor"]["command"]["environment"] =
        json!({"variables": [{"name": "DEAF", "value": "1", "type": "VALUE"}]});
    cluster.launch(&[task]).await;
    let running = cluster.scheduler.status("t", "TASK_RUNNING").await;
    let begun = Instant::now();
    cluster
        .scheduler
        .call(json!({
            "type": "SHUTDOWN",
            "shutdown": {"executor_id": {"value": "e"}, "agent_id": running["agent_id"]},
        }))
        .await;
    let status = cluster.scheduler.status("t", "TASK_FAILED").await;
    assert_eq!(status["reason"], "REASON_EXECUTOR_TERMINATED");
    assert!(begun.elapsed() >= Duration::from_millis(500));
}

#[actix_rt::test]
async fn local_files_are_copied_before_the_executor_starts() {
    let cluster = TestCluster::new().await;
    let www = cluster.folder.path().join("www");
    std::fs::create_dir(&www).unwrap();
    std::fs::write(www.join("plain.txt"), "plain text\n").unwrap();
    std::fs::write(www.join("run.sh"), "#!/bin/sh\necho ran\n").unwrap();
    let path = |name: &str| www.join(name).display().to_string();
    let script = "./run.sh; cat plain.txt dir/renamed.txt";
    let mut good = scripted("good", script, "finish");
    good["executor"]["command"]["uris"] = json!([
        {"value": format!("file://{}", path("plain.txt"))},
        {"value": path("run.sh"), "executable": true},
        {"value": path("plain.txt"), "output_file": "dir/renamed.txt"},
    ]);
    let mut escaping = custom("escaping", "escaping", "finish");
    escaping["executor"]["command"]["uris"] =
        json!([{"value": path("plain.txt"), "output_file": "../escape"}]);
    let mut missing = custom("missing", "e", "finish");
    missing["executor"]["command"]["uris"] = json!([{"value": path("nope")}]);
    cluster.launch(&[good, escaping, missing]).await;
    cluster.scheduler.status("good", "TASK_FINISHED").await;
    assert_eq!(
        cluster.read("good", "stdout"),
        "ran\nplain text\nplain text\n"
    );
    for (task, cause) in [
        ("escaping", "out of the sandbox"),
        ("missing", "No such file"),
    ] {
        let status = cluster.scheduler.status(task, "TASK_FAILED").await;
        assert_eq!(status["reason"], "REASON_CONTAINER_LAUNCH_FAILED");
        assert_eq!(status["source"], "SOURCE_AGENT");
        let message = status["message"].as_str().unwrap();
        assert!(
            message.starts_with("Failed to launch container: Failed to fetch all URIs"),
            "{message}"
        );
        assert!(message.contains(cause), "{message}");
    }
    let runs = cluster.agent.sandbox("escaping");
    assert!(!runs.parent().unwrap().join("escape").exists());
    let failure = cluster
        .scheduler
        .event("the failure", |event| event["type"] == "FAILURE")
        .await;
    assert_eq!(failure["failure"]["status"], 256);
}

#[actix_rt::test]
async fn unknown_users_lose_the_task() {
    if !meson_tests::needs::as_root() {
        return;
    }
    let cluster = TestCluster::new().await;
    let mut unknown = custom("unknown", "unknown", "finish");
    unknown["executor"]["command"]["user"] = json!("no-such-user");
    let mut other = custom("other", "other", "finish");
    other["executor"]["command"]["value"] = json!("id -un; touch mine");
    other["executor"]["command"]["user"] = json!("nobody");
    // The folder of the test belongs to root, so the other user needs permissions.
    let open = |path: &std::path::Path| {
        use std::os::unix::fs::PermissionsExt;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    };
    open(cluster.folder.path());
    cluster.launch(&[unknown, other]).await;
    let status = cluster.scheduler.status("unknown", "TASK_LOST").await;
    assert_eq!(status["reason"], "REASON_EXECUTOR_TERMINATED");
    assert!(status["message"].as_str().unwrap().contains("no-such-user"));
    // The executor ends without subscribing.
    cluster.scheduler.status("other", "TASK_FAILED").await;
    assert_eq!(cluster.read("other", "stdout"), "nobody\n");
}

#[actix_rt::test]
async fn agents_get_a_new_id_after_leaving_the_cluster() {
    let mut cluster = TestCluster::new().await;
    cluster
        .launch(&[custom("t", "t", "hold"), custom("u", "e", "hold")])
        .await;
    let running = cluster.scheduler.status("t", "TASK_RUNNING").await;
    cluster.scheduler.status("u", "TASK_RUNNING").await;
    cluster.agent.signal(Signal::SIGUSR1);
    let lost = cluster.scheduler.status("t", "TASK_LOST").await;
    assert_eq!(lost["source"], "SOURCE_MASTER");
    assert_eq!(lost["reason"], "REASON_AGENT_REMOVED");
    assert!(cluster.agent.ended().await.success());
    assert!(cluster.agent.processes().is_empty());
    cluster.agent.restart();
    cluster.launch(&[custom("v", "v", "finish")]).await;
    let finished = cluster.scheduler.status("v", "TASK_FINISHED").await;
    assert_ne!(finished["agent_id"], running["agent_id"]);
}

#[actix_rt::test]
async fn agents_cannot_change_while_executors_run() {
    let mut cluster = TestCluster::new().await;
    cluster.launch(&[custom("t", "t", "late")]).await;
    let running = cluster.scheduler.status("t", "TASK_RUNNING").await;
    cluster.agent.kill();
    let changed = [SMALL, &["--attributes", "disk:ssd"]].concat();
    let folder = cluster.agent.work_dir.clone();
    let mut other = Agent::start(&cluster.master, &folder, &changed);
    assert!(!other.ended().await.success());
    let log = std::fs::read_to_string(folder.with_extension("log")).unwrap();
    assert!(
        log.contains("the attributes changed while executors"),
        "{log}"
    );
    // With the old attributes, the agent starts. Without live executors, it can start with new
    // ones.
    cluster.agent.restart();
    std::fs::write(cluster.agent.sandbox("t").join("go"), "").unwrap();
    cluster.scheduler.status("t", "TASK_FINISHED").await;
    let shutdown = json!({"executor_id": {"value": "t"}, "agent_id": running["agent_id"]});
    cluster
        .scheduler
        .call(json!({"type": "SHUTDOWN", "shutdown": shutdown}))
        .await;
    let agent = &cluster.agent;
    until("the end of the executor", || {
        agent.processes().is_empty().then_some(())
    })
    .await;
    cluster.agent.kill();
    other.restart();
    let offer = cluster
        .scheduler
        .event("an offer of the new agent", |event| {
            event["offers"]["offers"][0]["attributes"][0]["text"]["value"] == "ssd"
        })
        .await;
    assert_ne!(
        offer["offers"]["offers"][0]["agent_id"],
        running["agent_id"]
    );
}

#[actix_rt::test]
async fn agents_cannot_share_a_work_directory() {
    let cluster = TestCluster::new().await;
    cluster.launch(&[custom("t", "t", "finish")]).await;
    cluster.scheduler.status("t", "TASK_FINISHED").await;
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_minimesos"))
        .args(["agent", "--master", &cluster.master, "--work-dir"])
        .arg(&cluster.agent.work_dir)
        .output()
        .unwrap();
    assert!(!output.status.success());
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(words.contains("another agent uses it"), "{words}");
}

#[actix_rt::test]
async fn executors_survive_sigterm_of_the_agent() {
    let mut cluster = TestCluster::new().await;
    cluster.launch(&[custom("t", "t", "late")]).await;
    let running = cluster.scheduler.status("t", "TASK_RUNNING").await;
    cluster.agent.signal(Signal::SIGTERM);
    assert!(cluster.agent.ended().await.success());
    cluster.agent.restart();
    std::fs::write(cluster.agent.sandbox("t").join("go"), "").unwrap();
    let finished = cluster.scheduler.status("t", "TASK_FINISHED").await;
    assert_eq!(finished["agent_id"], running["agent_id"]);
}

#[actix_rt::test]
async fn tasks_of_one_executor_share_its_process() {
    let cluster = TestCluster::new().await;
    cluster.launch(&[custom("first", "e", "hold")]).await;
    cluster.scheduler.status("first", "TASK_RUNNING").await;
    let mut processes = std::collections::BTreeSet::new();
    for round in 0..10 {
        let task = format!("t{round}");
        cluster.launch(&[custom(&task, "e", "finish")]).await;
        let status = cluster.scheduler.status(&task, "TASK_FINISHED").await;
        processes.insert(status["container_status"]["executor_pid"].to_string());
    }
    assert!(
        processes.len() == 1 && !processes.contains("null"),
        "{processes:?}"
    );
}
