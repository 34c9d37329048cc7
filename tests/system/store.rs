//! The ways of artifacts and logs to the store, and what an attempt's token allows.

use std::io::{Read, Write};
use std::net::TcpStream;

use meson_artifacts::Digest;
use meson_core::expression::ArtifactRef;
use meson_core::ids::TaskId;
use meson_launcher::left;
use meson_protocol::token::ClusterSecret;
use meson_tests::azurite::Azurite;
use meson_tests::pool::Pool;
use meson_tests::provider::curl;
use meson_tests::s3::S3;
use meson_tests::{DEADLINE, Dev, find_step, text, wait_for};
use nix::unistd::Pid;

use crate::support::submit;

/// Sends a request as an executor does. Returns status and body of the response.
fn ask(dev: &Dev, token: &str, method: &str, path: &str, body: &[u8]) -> (u16, Vec<u8>) {
    let address = dev.url().trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).expect("the coordinator listens");
    // With HTTP/1.0 the response ends with the connection.
    write!(
        stream,
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    )
    .expect("a request is taken");
    // If the coordinator refuses the body, it answers before it has read all of it.
    let _ = stream.write_all(body);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let head = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n");
    let body = answer.split_off(head.expect("an answer") + 4);
    let head = String::from_utf8_lossy(&answer);
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    (status.expect("a status"), body)
}

#[test]
fn task_token_reads_only_the_inputs_of_its_task() {
    let dev = Dev::start(&["--agents", "1"]);
    let gate = dev.data().join("gate");
    let script = format!(
        r#"
secret = command(run = "echo hidden > $MESON_ARTIFACT_PLAN", produces = artifact("plan", id = "one"))
model = command(run = "mkdir $MESON_ARTIFACT_MODEL; head -c 9000000 /dev/zero > $MESON_ARTIFACT_MODEL/weights; echo 'note={{\"$file\":\"note\"}}' >> $MESON_OUTPUT; echo read me > note", outputs = ["note"], produces = artifact("model", id = "one"))
use = command(
    run = "test $(stat -c %s $MESON_INPUT_MODEL/weights) = 9000000; grep -q 'read me' $MESON_INPUT_NOTE; until test -e {}; do sleep 0.05; done",
    inputs = {{"model": model.model, "note": model.note}},
)
workflow(name = "store", flow = start >> (secret | model) >> use >> end)
"#,
        gate.display()
    );
    let file = dev.file("store", &script);
    let id = dev.submit(&file, &[]);
    dev.step_is(&id, "use", "running", DEADLINE);

    let run = dev.run(&id);
    let artifact = |step: &str, name: &str| {
        let value = &find_step(&run, step).expect("the step")["outputs"][name];
        ArtifactRef::from_value(value).unwrap_or_else(|| panic!("{run:#}"))
    };
    let (note, plan) = (artifact("model", "note"), artifact("secret", "plan"));
    let secret = std::fs::read(dev.data().join("secret")).expect("the cluster's secret");
    let secret = ClusterSecret::new(secret.trim_ascii()).expect("it is long enough");
    let task: TaskId = format!("{id}.use.1").parse().expect("a task");
    let other: TaskId = format!("{id}.use.2").parse().expect("a task");
    let (token, grant) = (secret.token(&task), secret.grant(&task, &note.digest));
    let (token, grant) = (token.as_str(), grant.expose());

    let input =
        |task: &TaskId, digest: &str| format!("/v1/tasks/{task}/inputs/{digest}?grant={grant}");
    let get = |token: &str, path: &str| ask(&dev, token, "GET", path, b"");
    let read = get(token, &input(&task, &note.digest));
    assert_eq!(read, (206, b"read me\n".to_vec()));
    assert_eq!(get("", &input(&task, &note.digest)).0, 401);
    assert_eq!(get(token, &input(&other, &note.digest)).0, 401);
    assert_eq!(get(token, &input(&task, &plan.digest)).0, 403);

    // An upload with wrong content must not replace existing content.
    let output =
        |digest: &str, bytes: usize| format!("/v1/tasks/{task}/outputs/{digest}?bytes={bytes}");
    let put = |path: &str, body: &[u8]| ask(&dev, token, "PUT", path, body).0;
    assert_eq!(put(&output(&note.digest, 6), b"forged"), 422);
    assert_eq!(put(&output(&note.digest, 3), b"longer than announced"), 422);
    assert_eq!(get(token, &input(&task, &note.digest)), read);
    let fresh = Digest::of(b"fresh").to_string();
    assert_eq!(put(&output(&fresh, 5), b"fresh"), 204);
    let large = vec![7; 11 << 20];
    let digest = Digest::of(&large).to_string();
    assert_eq!(put(&output(&digest, large.len()), &large), 204);
    assert_eq!(ask(&dev, "", "PUT", &output(&fresh, 5), b"fresh").0, 401);

    std::fs::write(gate, "").expect("a file");
    dev.succeeds(&id);
}

#[test]
fn with_https_everywhere_no_artifact_passes_the_coordinator() {
    let pool = Pool::start_secure(1);
    let Some(server) = S3::start_at(pool.host(), &pool.of_coordinator("")) else {
        return;
    };
    passes_no_coordinator(pool, &server.https_store());
}

#[test]
fn with_azure_no_artifact_passes_the_coordinator() {
    let pool = Pool::start_secure(1);
    let Some(server) = Azurite::start(pool.host()) else {
        return;
    };
    passes_no_coordinator(pool, &server.store());
}

fn passes_no_coordinator(mut pool: Pool, store: &str) {
    pool.restart_coordinator_with_store(store);
    let flow = r#"
make = command(run = "echo made; mkdir $MESON_ARTIFACT_BIG; head -c 20000000 /dev/urandom > $MESON_ARTIFACT_BIG/file", produces = artifact("big", id = "1"))
read = command(run = "test $(wc -c < ${{ make.big }}/file) = 20000000")
workflow(name = "direct", flow = make >> read)"#;
    let run = submit(&pool, flow, &["--wait"]);
    assert_eq!(pool.mesonctl(&["logs", &run]).expect("a log"), "made\n");
    let (token, url) = (pool.admin_token(), format!("{}/metrics", pool.url()));
    let authority = pool.authority().display().to_string();
    let metrics = curl(&["--oauth2-bearer", &token, "--cacert", &authority, &url]);
    for line in [
        "meson_store_detours_total 0",
        "meson_store_up 1",
        r#"inputs/{digest}",method="GET",status="307"} 3"#,
    ] {
        assert!(metrics.contains(line), "{line} in {metrics}");
    }
    assert!(
        !metrics.contains(r#"outputs/{digest}",method="PUT""#),
        "{metrics}"
    );
}

#[test]
fn run_ends_during_an_outage_of_the_store_and_its_log_follows() {
    let mut pool = Pool::start(1, "");
    let Some(server) = S3::start_at(pool.host(), &pool.of_coordinator("")) else {
        return;
    };
    pool.restart_coordinator_with_store(&server.https_store());
    server.freeze(true);
    let flow = r#"workflow(name = "talk", flow = command(run = "seq 1 100000", name = "talk"))"#;
    let run = submit(&pool, flow, &["--wait"]);
    server.freeze(false);
    let expected: String = (1..=100_000).map(|n| format!("{n}\n")).collect();
    wait_for("the whole log", DEADLINE, || {
        (pool.mesonctl(&["logs", &run]).ok()? == expected).then_some(())
    });
}

/// Returns whether a run downloads an input that is the same each time, or an earlier one since the coordinator started.
fn downloads(dev: &Dev) -> bool {
    let flow = r#"
make = command(run = "echo 7 > $MESON_ARTIFACT_SEVEN", produces = artifact("seven", id = "1"))
workflow(name = "cached", flow = make >> command(run = "grep 7 ${{ make.seven }}", name = "read"))"#;
    let file = dev.file("cached", flow);
    dev.succeeds(&dev.submit(&file, &[]));
    let (_, metrics) = ask(dev, "", "GET", "/metrics", b"");
    String::from_utf8_lossy(&metrics).contains("inputs/{digest}")
}

pub(crate) fn assert_cache_outlasts_restart(mut dev: Dev) {
    assert!(downloads(&dev));
    dev.stop();
    dev.restart();
    assert!(!downloads(&dev));
}

#[test]
fn cache_of_a_laptop_outlasts_its_executors() {
    assert_cache_outlasts_restart(Dev::start(&[]));
}

#[test]
fn parts_of_a_running_log_are_merged() {
    let dev = Dev::start(&[]);
    let flow = r#"workflow(name = "slow", flow = command(run = "for n in $(seq 9999); do echo $n; sleep 0.1; done", name = "talk"))"#;
    let id = dev.submit(&dev.file("slow", flow), &[]);
    let folder = dev
        .data()
        .join(format!("store/logs/{id}/talk/=/000001/stdout"));
    let parts = || std::fs::read_dir(&folder).map_or(0, Iterator::count);
    let mut most = 0;
    wait_for("fewer parts", DEADLINE, || {
        most = most.max(parts());
        (parts() + 10 < most).then_some(())
    });
    let log = text(&dev.mesonctl(&["logs", &id]));
    let numbers: Vec<usize> = log.lines().map(|line| line.parse().expect(line)).collect();
    assert!(numbers.len() > 30, "{log}");
    assert_eq!(numbers, Vec::from_iter(1..=numbers.len()));
}

#[test]
fn both_streams_are_printed_in_their_order() {
    let dev = Dev::start(&["--agents", "1"]);
    // The first step waits until the executor has each line. The first line creates the file, and `grep` must not
    // complain before that.
    let flow = r#"
slow = command(run = """
    for n in 1 2 3; do
        echo o$n; until grep -qs o$n ../../../logs/$MESON_TASK/stdout; do sleep 0.01; done
        echo e$n >&2; until grep -qs e$n ../../../logs/$MESON_TASK/stderr; do sleep 0.01; done
    done""")
fast = command(run = "for n in $(seq 3000); do echo o$n; echo e$n >&2; done", one_log = True)
workflow(name = "order", flow = slow >> fast)"#;
    let id = dev.submit(&dev.file("order", flow), &[]);
    dev.succeeds(&id);
    for (step, count) in [("slow", 3), ("fast", 3000)] {
        let expected: String = (1..=count).map(|n| format!("o{n}\ne{n}\n")).collect();
        wait_for("the whole log", DEADLINE, || {
            (text(&dev.mesonctl(&["logs", &id, step])) == expected).then_some(())
        });
    }
    assert_eq!(
        text(&dev.mesonctl(&["logs", &id, "slow", "--stream", "stderr"])),
        "e1\ne2\ne3\n"
    );
}

/// Waits until the first attempt of the step `talk` has this note.
fn wait_for_note(pool: &Pool, run: &str, note: &str) {
    let url = format!("{}/v1/tasks/{run}.talk.1/logs", pool.url());
    wait_for(note, DEADLINE, || {
        curl(&[&url]).contains(note).then_some(())
    });
}

#[test]
fn log_of_a_lost_executor_says_that_its_end_may_be_missing() {
    let pool = Pool::start(1, "");
    let pid_file = pool.shared("executor.pid");
    let flow = format!(
        r#"workflow(name = "lost", flow = command(run = "echo $PPID > {}; echo up; sleep 999", name = "talk"))"#,
        pid_file.display()
    );
    let run = submit(&pool, &flow, &[]);
    wait_for("the first line", DEADLINE, || {
        let is_running = pool
            .mesonctl(&["history", &run])
            .ok()?
            .contains("talk: running");
        (is_running && pool.mesonctl(&["logs", &run]).ok()? == "up\n").then_some(())
    });
    // Not its guard: without that, the executor would stop in order, and complete the log.
    let pid = std::fs::read_to_string(pid_file).expect("the step has written it");
    let executor = left::with_own_id(
        &pool.path().join("agents"),
        pid.trim().parse().expect("a pid"),
    );
    meson_tests::kill_hard(Pid::from_raw(executor.expect("it runs")));
    wait_for_note(&pool, &run, "may be missing");
}

#[test]
fn log_that_never_reaches_the_store_says_what_is_missing() {
    let mut pool = Pool::start(1, "");
    // A file in the place of the folder makes each write fail.
    let logs = pool.of_coordinator("store/logs");
    std::fs::write(&logs, "").expect("a file");
    let flow = r#"workflow(name = "late", flow = command(run = "echo 123456", name = "talk"))"#;
    let run = submit(&pool, flow, &["--wait"]);
    pool.burn(1);
    std::fs::remove_file(logs).expect("our own file");
    wait_for_note(&pool, &run, "the last 7 bytes of this log are missing");
}
