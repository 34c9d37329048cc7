//! Steps of different owners on one agent.

use std::os::unix::fs::PermissionsExt;

use meson_tests::needs::as_root;
use meson_tests::pool::{Plan, Pool};
use meson_tests::{DEADLINE, binaries, find_step, wait_for};

use crate::support::submit;

/// Users that exist on every Debian system.
const USERS: [&str; 2] = ["nobody", "games"];

#[test]
fn steps_cannot_touch_steps_of_other_owners() {
    if !as_root() {
        return;
    }
    // Other users may have no access to the build folder.
    let programs = tempfile::tempdir().expect("a folder");
    let executor = programs.path().join("meson-executor");
    std::fs::copy(binaries().join("meson-executor"), &executor).expect("a copy");
    for path in [programs.path(), &executor] {
        let mode = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(path, mode).expect("our own file");
    }
    let [ada, bob] = USERS;
    let users = format!("users = {{ ada = {ada:?}, bob = {bob:?} }}");
    let pool = Pool::start_with(Plan {
        settings: &users,
        executor: Some(programs.path()),
        ..Plan::ONE_AGENT
    });
    let shared = pool.shared("");
    let mode = std::fs::Permissions::from_mode(0o1777);
    std::fs::set_permissions(&shared, mode).expect("our own folder");
    let script = r#"
victim = command(
    run = "id -un; echo secret > mine; pwd > SHARED/place; echo $$ > SHARED/pid; until test -e SHARED/done; do sleep 0.1; done; cat mine",
    owner = "ada",
    retries = 0,
)
attacker = command(
    run = """
        until test -s SHARED/pid; do sleep 0.1; done
        place=$(cat SHARED/place) pid=$(cat SHARED/pid) worked=$(id -un)
        cat $place/mine && worked="$worked read"
        cat $place/../../../logs/*/stdout && worked="$worked log"
        echo changed > $place/mine && worked="$worked write"
        kill -9 $pid && worked="$worked kill"
        cat /proc/$pid/environ && worked="$worked environment"
        touch SHARED/done
        echo "worked=\\\"$worked\\\"" >> $MESON_OUTPUT
    """,
    owner = "bob",
    outputs = ["worked"],
    retries = 0,
)
workflow(name = "neighbors", flow = start >> (victim | attacker) >> end)
"#;
    let script = script.replace("SHARED", &shared.display().to_string());
    let run = submit(&pool, &script, &[]);
    let status = wait_for("the run's end", DEADLINE, || {
        let status = pool.json(&["status", &run])?;
        (status["state"] != "running" && status["state"] != "pending").then_some(status)
    });
    assert_eq!(status["state"], "succeeded", "{status:#}\n{}", pool.logs());
    let attacker = find_step(&status, "attacker").expect("the step");
    assert_eq!(attacker["outputs"]["worked"], bob, "{attacker:#}");
    let log = pool.mesonctl(&["logs", &run, "victim"]).expect("a log");
    assert!(log.contains(&format!("{ada}\nsecret")), "{log}");
}
