//! Runs 500 tasks while each component fails once. No task is lost or runs twice to effect, and each failure
//! counts against the right budget.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use meson_tests::pool::Pool;
use meson_tests::{DEADLINE, wait_for};
use serde_json::Value;

use crate::support::submit;

const TASKS: usize = 500;
const AGENTS: usize = 5;
/// On a loaded machine, many agents may seem lost at once. The circuit breaker has tests of its own.
const SETTINGS: &str = "packing = \"spread\"\ncircuit_breaker = { percent = 101 }";

fn lines(path: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// Returns all iterations of the step.
fn iterations(pool: &Pool, run: &str) -> Option<Vec<Value>> {
    let page = pool.get(&format!(
        "/v1/runs/{run}/steps/hold/iterations?limit={}",
        2 * TASKS
    ))?;
    page["items"].as_array().cloned()
}

/// Waits until the number of iterations in a state satisfies `many`.
fn settled(pool: &Pool, run: &str, state: &str, many: impl Fn(usize) -> bool) {
    let what = format!("enough iterations are {state}");
    wait_for(&what, DEADLINE, || {
        let all = iterations(pool, run)?;
        let count = all.iter().filter(|one| one["state"] == state).count();
        many(count).then_some(())
    });
}

#[test]
fn five_hundred_tasks_survive_failure_of_each_component() {
    let mut pool = Pool::start(AGENTS, SETTINGS);
    let (starts, gate) = (pool.shared("starts"), pool.shared("gate"));
    let made = std::process::Command::new("mkfifo").arg(&gate).status();
    assert!(made.expect("mkfifo runs").success());
    // Each task writes a line when it starts, and waits until the gate file exists. Iteration 7 fails at its
    // first start. That may be attempt 2: on a loaded machine, a placement can expire before its task is launched.
    let script = format!(
        r#"
hold = command(
    run = "echo $MESON_TASK >> {starts}; if [ ${{{{ n }}}} = 7 ] && mkdir {starts}.failed; then exit 3; fi; exec cat {gate}",
    resources = {{"cpus": 0.1, "mem": "32m"}},
    retries = 1,
    unreachable = "30m",
)
workflow(name = "hold", flow = for_each(over = {{"n": range({TASKS})}}, do = hold))
"#,
        starts = starts.display(),
        gate = gate.display(),
    );
    let run = submit(&pool, &script, &[]);
    settled(&pool, &run, "running", |running| running == TASKS);
    // A task counts as running when its process exists, which may be before it has written its line.
    wait_for("every start is written", DEADLINE, || {
        (lines(&starts).len() > TASKS).then_some(())
    });
    assert_eq!(lines(&starts).len(), TASKS + 1, "a task started twice");
    let placed: BTreeMap<String, String> = iterations(&pool, &run)
        .expect("iterations")
        .iter()
        .map(|one| (text_of(&one["iteration"]), text_of(&one["host"])))
        .collect();
    // An agent has room for 130 tasks, so at least three agents have many.
    let on = |agent: usize| {
        let host = format!("agent-{agent}");
        placed.values().filter(|place| **place == host).count()
    };
    let mut agents: Vec<usize> = (1..=AGENTS).collect();
    agents.sort_by_key(|agent| std::cmp::Reverse(on(*agent)));
    let [restarted, frozen, burnt] = agents[..3] else {
        unreachable!("there are five")
    };
    assert!(on(burnt) > 50, "{agents:?}: {placed:?}");

    // The master restarts. It knows no task until the agents have registered again.
    pool.kill("master");
    pool.start_master();
    wait_for("the broker is back", DEADLINE, || {
        (pool.view()?["connected"] == true).then_some(())
    });

    // An agent restarts, and its executors reconnect.
    pool.kill(&format!("agent-{restarted}"));
    pool.start_agent(restarted);

    // The coordinator restarts. Its new broker subscribes with the same framework id and adopts the running
    // tasks.
    pool.kill("coordinator");
    pool.start_coordinator();
    wait_for("the coordinator leads its runs again", DEADLINE, || {
        (pool.view()?["live"] == TASKS).then_some(())
    });
    settled(&pool, &run, "running", |running| running == TASKS);

    // An agent is frozen for a while. Its tasks become unreachable and are not replaced.
    pool.freeze(frozen, true);
    settled(&pool, &run, "unreachable", |away| away > 0);
    pool.freeze(frozen, false);
    settled(&pool, &run, "running", |running| running == TASKS);
    assert_eq!(
        lines(&starts).len(),
        TASKS + 1,
        "nothing was begun again so far"
    );

    // An agent fails with all its tasks, and an operator marks it as gone. Its tasks are replaced at once.
    let id = pool.agent_id(burnt);
    pool.burn(burnt);
    let host = format!("agent-{burnt}");
    let burnt: BTreeSet<&String> = placed
        .iter()
        .filter(|(_, place)| **place == host)
        .map(|(iteration, _)| iteration)
        .collect();
    settled(&pool, &run, "unreachable", |away| away > 0);
    pool.mark_gone(&id);
    settled(&pool, &run, "running", |running| running == TASKS);

    // Opens the gate repeatedly until all tasks have ended.
    let ended = wait_for(&format!("the run ends\n{}", pool.logs()), DEADLINE, || {
        // Opening fails if no task is waiting at this moment.
        drop(
            std::fs::File::options()
                .write(true)
                .custom_flags(nix::libc::O_NONBLOCK)
                .open(&gate),
        );
        let now = pool.json(&["status", &run])?;
        (now["state"] != "running").then_some(now)
    });
    assert_eq!(ended["state"], "succeeded", "{ended:#}");

    // Every iteration has started, and no attempt has started twice.
    let begun = lines(&starts);
    let distinct: BTreeSet<&String> = begun.iter().collect();
    assert_eq!(distinct.len(), begun.len(), "an attempt was begun twice");
    assert_eq!(begun.len(), TASKS + 1 + burnt.len());
    let all = iterations(&pool, &run).expect("iterations");
    assert_eq!(all.len(), TASKS);
    let mut attempts = 0;
    for one in &all {
        let iteration = text_of(&one["iteration"]);
        // On a loaded machine, a placement may be confirmed too late. Such an attempt never starts.
        let least = 1 + u64::from(iteration == "7") + u64::from(burnt.contains(&iteration));
        let made = one["attempts"].as_u64().unwrap_or_default();
        assert_eq!(one["state"], "succeeded", "{one:#}");
        assert!(made >= least, "{one:#}");
        attempts += usize::try_from(made).expect("a few");
    }

    // The step used one of its own retries. All other failures were infrastructure failures.
    let history = pool.json(&["history", &run]).expect("a history");
    let mut paid: BTreeMap<&str, usize> = BTreeMap::new();
    let mut texts = Vec::new();
    for event in history.as_array().expect("a list") {
        if event["kind"] == "attempt_failed" {
            let text = event["text"].as_str().unwrap_or_default();
            let whose = ["uses a retry", "infrastructure failure"];
            let whose = whose.into_iter().find(|whose| text.contains(whose));
            *paid.entry(whose.unwrap_or("unknown")).or_default() += 1;
            if !text.contains("unreachable") {
                texts.push(text.to_owned());
            }
        }
    }
    let expected = BTreeMap::from([
        ("uses a retry", 1),
        ("infrastructure failure", attempts - TASKS - 1),
    ]);
    assert_eq!(paid, expected, "{texts:#?}");
    assert!(attempts - TASKS > burnt.len(), "{texts:#?}");

    // No process is left.
    wait_for("no step's process is left", DEADLINE, || {
        pool.left("cat ").is_empty().then_some(())
    });
    let view = pool.view().expect("the broker can be asked");
    assert_eq!(
        (&view["live"], &view["queued"]),
        (&0.into(), &0.into()),
        "{view:#}"
    );
}

fn text_of(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
