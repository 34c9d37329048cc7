//! A coordinator with HTTPS: executors and the command line trust its authority.

use std::process::{Command, Stdio};

use meson_tests::pool::Pool;
use meson_tests::{DEADLINE, binaries, text, wait_for};

/// Runs `mesonctl` with only these environment variables. Returns whether it succeeded, and its output.
fn mesonctl(pool: &Pool, arguments: &[&str], variables: &[(&str, &str)]) -> (bool, String) {
    let output = Command::new(binaries().join("mesonctl"))
        .args(arguments)
        .env("XDG_CONFIG_HOME", pool.path().join("user"))
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .output()
        .expect("mesonctl is built: cargo build --workspace --bins");
    (output.status.success(), text(&output))
}

#[test]
fn executor_and_mesonctl_reach_an_https_coordinator() {
    let pool = Pool::start_secure(1);
    let folder = pool.path().join("workflow");
    std::fs::create_dir_all(&folder).expect("a folder");
    std::fs::write(folder.join("hello.sh"), "echo it came over HTTPS\n").expect("a file");
    let file = folder.join("hello.star");
    let workflow = "hello = command(run = \"sh hello.sh\", files = [\"hello.sh\"])\nworkflow(name = \"hello\", flow = start >> hello >> end)\n";
    std::fs::write(&file, workflow).expect("a file");

    // The executor downloads the script from the coordinator and uploads the log.
    let run = pool
        .mesonctl(&["run", "--wait", &file.display().to_string()])
        .unwrap_or_else(|error| panic!("{error}\n{}", pool.logs()));
    let run = run.lines().next().expect("its id").trim().to_owned();
    wait_for("the log", DEADLINE, || {
        let log = pool.mesonctl(&["logs", &run]).ok()?;
        log.contains("it came over HTTPS").then_some(())
    });

    // A context stores the address and the authority.
    let ca = pool.authority().display().to_string();
    let url = pool.url();
    let (added, said) = mesonctl(
        &pool,
        &["context", "add", "test", "--url", &url, "--ca", &ca],
        &[("MESON_TOKEN", &pool.admin_token())],
    );
    assert!(added, "{said}");
    let (reached, said) = mesonctl(&pool, &["status", &run], &[]);
    assert!(reached, "{said}");

    // Each role has its permissions until the token is revoked.
    let create = ["token", "create", "--role", "viewer", "--name", "reader"];
    let viewer = pool.mesonctl(&create).expect("a token");
    let viewer = ["--url", &url, "--ca", &ca, "--token", viewer.trim()];
    let as_viewer = |arguments: &[&str]| mesonctl(&pool, &[arguments, &viewer].concat(), &[]);
    let (read, said) = as_viewer(&["status", &run]);
    assert!(read, "{said}");
    let (changed, said) = as_viewer(&["cancel", &run]);
    assert!(!changed && said.contains("needs author"), "{said}");
    pool.mesonctl(&["token", "revoke", "reader"])
        .expect("revoked");
    let (read, said) = as_viewer(&["status", &run]);
    assert!(!read && said.contains("was revoked"), "{said}");

    let plain = url.replace("https", "http");
    let not_https = pool.master_url().replace("http", "https");
    for (url, remedy) in [
        (&url, "name a copy of the cluster's ca.pem with --ca"),
        (&plain, "write https://"),
        (&not_https, "write http://"),
    ] {
        let (reached, said) = mesonctl(&pool, &["runs", "--timeout", "4"], &[("MESON_URL", url)]);
        assert!(!reached && said.contains(remedy), "{url}: {said}");
    }
}
