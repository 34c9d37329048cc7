//! The value of a secret reaches its step, and nothing else that Meson stores or shows.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use meson_artifacts::Digest;
use meson_tests::pool::Pool;
use meson_tests::{DEADLINE, binaries, find_step, text, wait_for};

use crate::support::ended;

const VALUE: &str = "hunter2-is-secret";
const WORKFLOW: &str = r#"
login = command(
    run = """
        printf %s "$DB_PASSWORD" | sha256sum | sed 's/^/digest="sha256:/; s/ .*/"/' >> $MESON_OUTPUT
        echo "password: $DB_PASSWORD"
        printf 'app:%s' "$DB_PASSWORD" | base64
        until test -e CONTINUE; do sleep 0.1; done
    """,
    env = {"DB_PASSWORD": secret("db-password")},
    outputs = ["digest"],
)
fail = command(
    run = "echo cannot log in as $DB_PASSWORD >&2; exit 1",
    env = {"DB_PASSWORD": secret("db-password")},
    retries = 0,
)
workflow(name = "login", flow = login >> fail)
"#;

/// Returns a text, and the characters that it always has in base64 texts. Mesos stores the descriptions of tasks in
/// base64.
fn forms(text: &str) -> Vec<Vec<u8>> {
    let encoded = (0..3).map(|before| {
        let bytes = [&[0; 2][..before], text.as_bytes()].concat();
        let base64 = STANDARD_NO_PAD.encode(&bytes).into_bytes();
        base64[(8 * before).div_ceil(6)..8 * bytes.len() / 6].to_vec()
    });
    encoded.chain([text.as_bytes().to_vec()]).collect()
}

/// Returns the files below a folder that contain one of these forms.
fn files_with(forms: &[Vec<u8>], folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    // Files may be deleted at the same time.
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let Ok(kind) = entry.file_type() else {
            continue;
        };
        if kind.is_dir() {
            found.extend(files_with(forms, &path));
        } else if kind.is_file() {
            let content = std::fs::read(&path).unwrap_or_default();
            let has = |form: &Vec<u8>| content.windows(form.len()).any(|part| part == form);
            if forms.iter().any(has) {
                found.push(path.display().to_string());
            }
        }
    }
    found
}

/// Sets the secret from standard input.
fn set(pool: &Pool) {
    let mut mesonctl = Command::new(binaries().join("mesonctl"))
        .args(["secret", "set", "db-password"])
        .env("MESON_URL", pool.url())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("mesonctl is built: cargo build --workspace --bins");
    let mut input = mesonctl.stdin.take().expect("piped");
    writeln!(input, "{VALUE}").expect("it reads");
    drop(input);
    let output = mesonctl.wait_with_output().expect("it ends");
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn only_the_step_sees_the_value_of_its_secret() {
    let pool = Pool::start(1, "");
    set(&pool);
    let mark = pool.shared("continue");
    let workflow = WORKFLOW.replace("CONTINUE", &mark.display().to_string());
    let file = pool.path().join("login.star");
    std::fs::write(&file, &workflow).expect("a file");
    let path = file.display().to_string();
    let run = pool.submit(&file);
    let run = run.as_str();
    let log = wait_for("the log", DEADLINE, || {
        let log = pool.mesonctl(&["logs", run, "login"]).ok()?;
        (log.lines().count() == 2).then_some(log)
    });
    let (plain, encoded) = log.split_once('\n').expect("two lines");
    assert_eq!(plain, "password: ***");
    // The first characters encode `app:`.
    assert!(
        encoded.starts_with("YXBwO") && encoded.contains("***"),
        "{log}"
    );
    // While the step runs, the agent stores the description of the task, which contains its command. The folder
    // has the data of coordinator, master, agent and executor.
    let agents = pool.path().join("agents");
    let described = files_with(&forms("printf 'app:%s'"), &agents);
    assert!(!described.is_empty(), "the search does not work");
    assert_eq!(files_with(&forms(VALUE), pool.path()), [""; 0]);
    std::fs::write(&mark, "").expect("a file");

    let status = ended(&pool, run);
    let step = |name: &str| find_step(&status, name).expect("the step");
    let digest = Digest::of(VALUE.as_bytes()).to_string();
    assert_eq!(step("login")["outputs"]["digest"], digest, "{status:#}");
    let error = step("fail")["error"].to_string();
    assert!(error.contains("cannot log in as ***"), "{error}");

    let misspelled = workflow.replace("db-password", "db-pasword");
    std::fs::write(&file, misspelled).expect("a file");
    let refused = pool.mesonctl(&["run", &path]).expect_err("unknown secret");
    let refused = refused.to_string();
    assert!(refused.contains("did you mean db-password?"), "{refused}");

    let definition = pool.get(&format!("/v1/runs/{run}/definition"));
    let definition = definition.expect("the definition").to_string();
    assert!(definition.contains("db-password"), "{definition}");
    let mut shown = vec![definition, status.to_string()];
    for arguments in [&["secret", "list"][..], &["history", run], &["logs", run]] {
        shown.push(pool.mesonctl(arguments).expect("it succeeds"));
    }
    for text in shown {
        assert!(!text.contains(VALUE), "{text}");
    }
    assert_eq!(files_with(&forms(VALUE), pool.path()), [""; 0]);
}

#[test]
fn event_without_its_secret_is_a_failed_run_that_can_be_retried() {
    let pool = Pool::start(1, "");
    set(&pool);
    let file = pool.path().join("guarded.star");
    let step =
        r#"command(name = "c", run = "test $P = VALUE", env = {"P": secret("db-password")})"#;
    let workflow =
        format!(r#"workflow(name = "guarded", flow = {step}, triggers = [on_signal("go")])"#);
    std::fs::write(&file, workflow.replace("VALUE", VALUE)).expect("a file");
    let mesonctl = |arguments: &[&str]| pool.mesonctl(arguments).expect("it succeeds");
    mesonctl(&["deploy", &file.display().to_string()]);
    mesonctl(&["secret", "remove", "db-password"]);
    mesonctl(&["signal", "go"]);
    let run = wait_for("a run", DEADLINE, || {
        let runs = pool.json(&["runs"])?;
        runs["items"][0]["id"].as_str().map(str::to_owned)
    });
    let failed = ended(&pool, &run);
    assert_eq!(failed["state"], "failed");
    assert!(
        failed["error"].to_string().contains("db-password"),
        "{failed:#}"
    );

    let refused = pool
        .mesonctl(&["retry", &run])
        .expect_err("the secret is missing");
    assert!(
        format!("{refused:#}").contains("db-password"),
        "{refused:#}"
    );
    set(&pool);
    mesonctl(&["retry", &run]);
    assert_eq!(ended(&pool, &run)["state"], "succeeded");
}
