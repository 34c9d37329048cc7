//! `mesonctl run` starts a coordinator on this machine if no cluster is configured.

use std::process::Command;

use meson_tests::{Dev, available, path, text};

const WORKFLOW: &str =
    r#"workflow(name = "hello", flow = command(name = "greet", run = "echo hello"))"#;

const SCRIPT: &str = "
ip link set lo up
mesonctl runs; echo exit code $?
run=$(mesonctl run hello.star --wait | head -1)
mesonctl run hello.star --wait
mesonctl logs $run
mesonctl local start
mount -t tmpfs other /mnt
cp hello.star /mnt
for name in mesond mesonctl meson-executor; do touch /mnt/$name; mount --bind $(command -v $name) /mnt/$name; done
other='setpriv --reuid 65534 --regid 65534 --clear-groups env -i -C /mnt HOME=/mnt PATH=/mnt:/usr/bin:/bin'
for server in $(ss -Hltn | awk '{print $4}'); do $other curl -sw ' status %{http_code}' $server/v1/runs; done
$other mesonctl run hello.star --wait > /dev/null && echo the other user has a coordinator
mesonctl local stop
mesonctl local stop
";

#[test]
fn first_run_of_each_user_starts_a_private_coordinator() {
    // The coordinator has a fixed port, so the test needs a network of its own. Its processes end with the shell.
    let isolated = || {
        let mut command = Command::new("unshare");
        command.args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        command
    };
    let works = isolated().args(["ip", "link"]).output();
    if !available("unshare", works.is_ok_and(|output| output.status.success())) {
        return;
    }
    let home = tempfile::tempdir().expect("there is space");
    std::fs::write(home.path().join("hello.star"), WORKFLOW).expect("there is space");
    let output = isolated()
        .args(["sh", "-c", SCRIPT])
        .current_dir(&home)
        .env("PATH", path())
        .env("HOME", home.path())
        .env_remove("XDG_DATA_HOME")
        .env_remove("MESON_URL")
        .output()
        .expect("unshare has worked before");
    let text = text(&output);
    for (part, count) in [
        ("start one on this machine with `mesonctl local start`", 1),
        ("exit code 3", 1),
        // The coordinator, the master and two agents.
        ("status 403", 4),
        ("the other user has a coordinator", 1),
        ("started http://127.0.0.1:7070 on this machine", 1),
        (" succeeded after ", 1),
        ("hello\n", 1),
        ("http://127.0.0.1:7070 is already running", 1),
        ("stopped; your runs are still in ", 1),
        ("`mesonctl` has not started a coordinator", 1),
    ] {
        assert_eq!(text.matches(part).count(), count, "{part:?} in {text}");
    }
}

#[test]
fn step_can_request_all_processors_of_the_machine() {
    let dev = Dev::start(&[]);
    let cpus = std::thread::available_parallelism().unwrap();
    let flow = format!(
        r#"small = command(run = "true")
large = command(run = "true", resources = {{"cpus": {cpus}}})
workflow(name = "all", flow = for_each(over = {{"n": range(8)}}, do = small) >> large)"#
    );
    let run = dev.submit(&dev.file("all", &flow), &[]);
    dev.succeeds(&run);
}

#[test]
fn step_gets_only_gpus_that_the_user_has_allowed() {
    let script = r#"
printf '#!/bin/sh\nfor n in 0 1 2 3; do echo "$n, GPU-a$n, 0, 1"; done' > nvidia-smi
chmod +x nvidia-smi
echo 'workflow(name = "w", flow = command(name = "s", run = "echo got $CUDA_VISIBLE_DEVICES", resources = {"gpus": 1}))' > w.star
mkfifo ready
PATH=$PWD:$PATH CUDA_VISIBLE_DEVICES=2,3 mesond dev --http 127.0.0.1:0 > ready &
exec < ready
read _ MESON_URL
export MESON_URL
for allowed in "-u CUDA_VISIBLE_DEVICES" CUDA_VISIBLE_DEVICES=3; do
    mesonctl logs $(env $allowed mesonctl run w.star --wait | sed -n 1p)
done
kill $!
wait
"#;
    let folder = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script])
        .current_dir(&folder)
        .env("PATH", path());
    let text = text(&shell.output().unwrap());
    assert!(text.contains("got 2") && text.contains("got 3"), "{text}");
}
