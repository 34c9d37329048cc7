//! Forked and warm processes. `sdk/python/tests/test_reuse.py` checks what a step sees in them.

use std::path::PathBuf;
use std::time::Duration;

use meson_core::run::{FailureClass, LaunchKind};
use meson_core::units::Bytes;
use meson_protocol::task::{TaskPayload, TaskResult};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::agent::Agent;
use crate::support::{Coordinator, alive, children_of, eventually, pid_in, shell, text};

const STEPS: &str = r#"
import os, sys, time, email

kept = []

def step(action):
    print("out", action)
    print("err", action, file=sys.stderr)
    kept.append(b"x" * (40 << 20) if action == "leak" else action)
    if action == "peak":
        end = time.process_time() + 0.2
        while time.process_time() < end:
            b"x" * (80 << 20)
    if action == "crash":
        os.abort()
    if action == "hang":
        with open(os.environ["PID_FILE"], "w") as file:
            file.write(f"{os.getpid()}\n")
        time.sleep(600)
    # A module has the same address in all forks of a template.
    return {"start": os.environ["MESON_START"], "pid": os.getpid(), "calls": len(kept), "template": id(email),
            "secret": os.environ.get("PASSWORD", "")[::-1]}
"#;

struct Steps {
    agent: Agent,
    coordinator: Coordinator,
    bundle: String,
    is_warm: bool,
    count: u32,
}

impl Steps {
    async fn start(is_warm: bool, variables: &[(&str, &str)]) -> Self {
        let coordinator = Coordinator::start().await;
        let bundle = coordinator.add_bundle("steps.py", STEPS);
        Self {
            agent: Agent::with(variables).await,
            coordinator,
            bundle,
            is_warm,
            count: 0,
        }
    }

    fn pid_file(&self) -> PathBuf {
        self.agent.sandbox.join("pid")
    }

    fn attempt(&mut self, action: &str) -> TaskPayload {
        self.count += 1;
        let mut payload = shell(&format!("r-1.step.{}.1", self.count), "");
        let argv = ["python3", "-m", "meson.call", "steps.py:step"];
        payload.bundle = Some(self.bundle.clone());
        payload.coordinators = vec![self.coordinator.server.url()];
        let spec = &mut payload.spec;
        spec.kind = LaunchKind::Argv(argv.map(text).into());
        spec.items = [("action".to_owned(), json!(action))].into();
        spec.outputs = vec!["result".to_owned()];
        spec.resources.mem = Bytes::from_mib(128);
        let pid_file = text(&self.pid_file().to_string_lossy());
        spec.env.insert("PID_FILE".to_owned(), pid_file);
        spec.options.warm = self.is_warm;
        payload
    }

    async fn succeed(&mut self, action: &str) -> TaskResult {
        let payload = self.attempt(action);
        self.agent.succeed(&payload).await
    }

    async fn result(&mut self, change: impl FnOnce(&mut TaskPayload)) -> Value {
        let mut payload = self.attempt("nothing");
        change(&mut payload);
        self.agent.succeed(&payload).await.outputs["result"].clone()
    }

    fn log(&self, number: u32, stream: &str) -> String {
        self.coordinator
            .log(&format!("r-1.step.{number}.1"), stream)
    }

    /// Returns the children of the executor, and their forks.
    fn children(&self) -> Vec<i32> {
        let mut pids = children_of(self.agent.executor_pid());
        pids.extend(pids.clone().into_iter().flat_map(children_of));
        pids.retain(|pid| alive(*pid));
        pids
    }
}

#[tokio::test]
async fn owners_and_secrets_never_share_a_process() {
    for (is_warm, start, shared) in [(false, "forked", "template"), (true, "warm", "pid")] {
        let mut steps = Steps::start(is_warm, &[]).await;
        let first = steps.result(|_| {}).await;
        let other = steps
            .result(|it| it.spec.owner = "ads".to_owned().into())
            .await;
        let again = steps.result(|_| {}).await;
        assert!(
            [&first, &other, &again]
                .iter()
                .all(|it| it["start"] == start)
        );
        assert_eq!(first[shared], again[shared]);
        assert_ne!(first[shared], other[shared]);
        assert_eq!(other["calls"], 1);
        assert_eq!(again["calls"], if is_warm { 2 } else { 1 });
        for (secret, reversed) in [("first-key", "yek-tsrif"), ("other-key", "yek-rehto")] {
            let secrets = [("PASSWORD".to_owned(), secret.to_owned())].into();
            steps.coordinator.state().secrets = secrets;
            let seen = steps.result(|it| it.spec.uses_secrets = true).await;
            assert_eq!(
                (&seen["secret"], &seen["calls"]),
                (&json!(reversed), &json!(1))
            );
        }
        let last = steps.result(|_| {}).await;
        assert_eq!((&last["secret"], &last["calls"]), (&json!(""), &json!(1)));
    }
}

#[tokio::test]
async fn each_attempt_has_its_own_log_and_usage() {
    for is_warm in [false, true] {
        let mut steps = Steps::start(is_warm, &[]).await;
        let (large, small) = (steps.succeed("peak").await, steps.succeed("less").await);
        let (large, small) = (large.usage, small.usage);
        assert!(
            large.peak_rss_bytes > 80 << 20 && large.cpu_ms >= 180,
            "{large:?}"
        );
        assert!(
            (1 << 20..60 << 20).contains(&small.peak_rss_bytes),
            "{small:?}"
        );
        assert!(small.cpu_ms < 180, "{small:?}");
        assert_eq!(steps.log(1, "stdout"), "out peak\n");
        assert_eq!(
            steps.log(2, "stdout") + &steps.log(2, "stderr"),
            "out less\nerr less\n"
        );
    }
}

#[tokio::test]
async fn a_crash_or_timeout_costs_only_its_attempt() {
    for is_warm in [false, true] {
        let mut steps = Steps::start(is_warm, &[]).await;
        let crash = steps.attempt("crash");
        let failure = steps.agent.fail(&crash).await;
        assert!(
            failure.retryable && failure.message.contains("SIGABRT"),
            "{failure:?}"
        );
        steps.succeed("nothing").await;
        let mut hang = steps.attempt("hang");
        hang.spec.timeout = Some("300ms".parse().unwrap());
        assert_eq!(steps.agent.fail(&hang).await.class, FailureClass::Timeout);
        let _ = std::fs::remove_file(steps.pid_file());

        let hang = steps.attempt("hang");
        let task = steps.agent.launch(&hang);
        let pid = pid_in(&steps.pid_file()).await;
        assert_eq!(steps.result(|_| {}).await["calls"], 1);
        // The attempt does not depend on its template.
        for other in steps.children().into_iter().filter(|it| *it != pid) {
            kill(Pid::from_raw(other), Signal::SIGKILL).unwrap();
        }
        eventually("its end", || (steps.children() == [pid]).then_some(())).await;
        steps.succeed("nothing").await;
        assert!(alive(pid));
        steps.agent.stop(&task, Duration::from_secs(60)).await;
        assert!(!alive(pid));

        // The kernel may kill an idle process.
        for pid in steps.children() {
            kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
        }
        eventually("their end", || steps.children().is_empty().then_some(())).await;
        assert_ne!(steps.result(|_| {}).await["start"], "cold");
    }
}

#[tokio::test]
async fn warm_processes_share_a_template_but_do_not_need_it() {
    let mut steps = Steps::start(true, &[]).await;
    let first = steps.result(|_| {}).await;
    let [template] = children_of(steps.agent.executor_pid())[..] else {
        panic!("{:?}", steps.children());
    };
    // The template waits for its fork, so the executor never sees a zombie.
    let pid = first["pid"].as_i64().unwrap() as i32;
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    eventually("its end", || children_of(template).is_empty().then_some(())).await;
    let second = steps.result(|_| {}).await;
    assert_eq!(second["calls"], 1);
    assert_eq!(second["template"], first["template"]);

    kill(Pid::from_raw(template), Signal::SIGKILL).unwrap();
    eventually("its end", || (!alive(template)).then_some(())).await;
    assert_eq!(steps.result(|_| {}).await["calls"], 2);

    let retry = steps.result(|it| it.spec.task = "r-1.step.2".parse().unwrap());
    let retry = retry.await;
    assert_eq!(retry["calls"], 1, "a retry does not get a fork");
    assert_ne!(retry["template"], first["template"]);
}

#[tokio::test]
async fn a_leak_ends_the_warm_process_with_its_growth() {
    for policy in ["enforce", "watch", "measure"] {
        let mut steps = Steps::start(true, &[("MESON_EXECUTOR_MEMORY", policy)]).await;
        let report = loop {
            assert!(steps.count < 6, "{policy}");
            let leak = steps.attempt("leak");
            steps.agent.end(&steps.agent.launch(&leak)).await;
            let log = steps.log(steps.count, "stderr");
            if log.contains("meson: ") {
                break log;
            }
        };
        assert!(steps.count > 2, "{policy}: {report}");
        assert!(
            report.contains("128m") && report.contains("keep less between attempts"),
            "{report}"
        );
        assert_eq!(steps.result(|_| {}).await["calls"], 1);
    }
}

#[tokio::test]
async fn a_forked_attempt_is_limited_to_its_memory() {
    // Only a cgroup stops such a short peak.
    if !meson_tests::needs::as_root() {
        return;
    }
    let mut steps = Steps::start(false, &[("MESON_EXECUTOR_MEMORY", "enforce")]).await;
    let mut peak = steps.attempt("peak");
    peak.spec.resources.mem = Bytes::from_mib(64);
    assert_eq!(
        steps.agent.fail(&peak).await.class,
        FailureClass::OutOfMemory
    );
    assert_eq!(
        steps.succeed("peak").await.outputs["result"]["start"],
        "forked"
    );
}

#[tokio::test]
async fn idle_processes_end_soon_and_with_their_executor() {
    for is_warm in [false, true] {
        let mut steps = Steps::start(is_warm, &[("MESON_EXECUTOR_KEEP_SECS", "1")]).await;
        steps.succeed("nothing").await;
        let folders = &["templates", "warm"][..=usize::from(is_warm)];
        let is_empty = |name: &&str| {
            let folder = steps.agent.sandbox.join(name);
            folder.read_dir().unwrap().count() == 0
        };
        let is_gone = || steps.children().is_empty() && folders.iter().all(is_empty);
        eventually("the end of the idle process", || is_gone().then_some(())).await;

        let mut steps = Steps::start(is_warm, &[]).await;
        steps.succeed("nothing").await;
        assert_eq!(steps.children().len(), folders.len());
        let hang = steps.attempt("hang");
        steps.agent.launch(&hang);
        let running = pid_in(&steps.pid_file()).await;
        steps.succeed("nothing").await;
        let all = [steps.children(), vec![running]].concat();
        // Without the guard, only the kernel can end them.
        let pids = [steps.agent.guard_pid(), steps.agent.executor_pid()].map(Pid::from_raw);
        for signal in [Signal::SIGSTOP, Signal::SIGKILL] {
            pids.iter().for_each(|pid| {
                let _ = kill(*pid, signal);
            });
        }
        eventually("their end", || {
            all.iter().all(|it| !alive(*it)).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_retry_and_an_executor_that_keeps_nothing_start_cold() {
    let mut steps = Steps::start(false, &[]).await;
    let retry = steps.result(|it| it.spec.task = "r-1.step.2".parse().unwrap());
    assert_eq!(retry.await["start"], "cold");
    let mut steps = Steps::start(true, &[("MESON_EXECUTOR_KEEP_SECS", "0")]).await;
    assert_eq!(steps.result(|_| {}).await["start"], "cold");
}
