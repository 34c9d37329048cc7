//! `mesonctl chaos`, with only the programs of an installation.

use std::net::TcpListener;

use meson_tests::{binaries, processes};
use nix::sys::signal::Signal;

use super::site::Site;

const CHAOS: &str = "env TMPDIR=$PWD/tmp bin/mesonctl chaos";

/// Returns a folder with the programs and a configuration. No coordinator runs.
pub(super) fn installed(file: &str) -> Site {
    let site = Site::on_host(file);
    let programs = ["mesond", "mesonctl", "meson-executor"]
        .map(|it| format!("{:?}", binaries().join(it)))
        .join(" ");
    site.run(&format!(
        "mkdir bin tmp; cp -l {programs} bin || cp {programs} bin"
    ));
    site
}

#[test]
fn copy_runs_own_workflows_and_contacts_no_real_address() {
    let mut site = installed("one-node.toml");
    let real = TcpListener::bind("127.0.0.1:0").unwrap();
    real.set_nonblocking(true).unwrap();
    site.replace(
        "masters = [",
        &format!("masters = [\"http://{}\"] # ", real.local_addr().unwrap()),
    );
    // The harness has a workflow with this name too.
    site.write("model.py", "from meson import step, workflow\n\n@step\ndef fit(n: int) -> int:\n    assert n == 3\n    return n\n\n@workflow\ndef model(n: int):\n    fit(n)\n");
    let command =
        format!("{CHAOS} --config cluster.toml --scenario pool-cut --rounds 1 --workflow model.py");
    let report = site.run(&format!("{command} --param n=3 --report report"));
    for part in [
        "round 1 of 1",
        "kept    during a fault",
        "interruption, seconds",
        "model.py during the faults: ",
        "timeline: report/pool-cut-1.html",
    ] {
        assert!(report.contains(part), "{report}");
    }
    assert!(real.accept().is_err() && !site.stores().folder.join("store").exists());

    site.write(
        "w.star",
        "a = command(run = 'exit 7', retries = 0)\nworkflow(name = 'w', flow = a)",
    );
    let error = site.refuses(
        &command.replace("model.py", "w.star"),
        "w.star does not succeed even without a fault",
    );
    assert!(
        error.contains("exit status 7") && !error.contains("BROKEN"),
        "{error}"
    );

    let once = format!("mkdir {}/once", site.laptop().folder.display());
    let flow = format!("a = command(run = '{once}')\nworkflow(name = 'w', flow = a)");
    site.write("w.star", &flow);
    site.refuses(&command.replace("model.py", "w.star"), "succeeds only once");
}

#[test]
fn interrupted_test_leaves_no_process() {
    let site = installed("one-node.toml");
    let mut chaos = site.laptop().spawn(
        "chaos",
        &format!("{CHAOS} --config cluster.toml --scenario pause --rounds 100"),
    );
    site.until("cat chaos.log", "SIGSTOP for node");
    assert_eq!(chaos.end(Signal::SIGINT).unwrap().code(), Some(2));
    let folder = format!("{}/tmp/", site.laptop().folder.display());
    meson_tests::wait_for("no process is left", meson_tests::DEADLINE, || {
        processes()
            .iter()
            .all(|(_, line)| !line.contains(&folder))
            .then_some(())
    });
}

#[test]
fn error_in_a_late_round_keeps_the_report() {
    let site = installed("one-node.toml");
    let options = "--config cluster.toml --scenario kill-all --rounds 100 --report report";
    let mut chaos = site.laptop().spawn("chaos", &format!("{CHAOS} {options}"));
    site.until("cat chaos.log", "round 2 of");
    site.run("rm bin/mesond");
    let status = meson_tests::wait_for("the test ends", meson_tests::DEADLINE, || chaos.status());
    assert_eq!(status.code(), Some(2), "{}", chaos.log());
    let report = site.read("report/chaos.txt");
    for part in [
        "An error has ended the test",
        "not tested: after ",
        "interruption",
    ] {
        assert!(report.contains(part), "{report}");
    }
    assert!(!report.contains("\nkept "), "{report}");
}

#[test]
fn staging_cluster_gets_the_faults_of_its_operator() {
    let site = Site::start("three-nodes.toml");
    // The operator can send signals to the processes of all machines.
    let (operator, pid) = (site.host(), site.process(2).pid);
    let write = |limit: u32, begin: &str| {
        let fault = format!(
            "name = 'frozen'\nnodes = [2]\nbegin = '{begin}'\nend = 'kill -CONT {pid}; echo >> ends'"
        );
        operator.write(
            "faults.toml",
            &format!("command_limit_s = {limit}\nrecovery_limit_s = 600\n[[fault]]\n{fault}"),
        );
    };
    let command = "env TMPDIR=$PWD mesonctl chaos --faults faults.toml --url $MESON_URL --yes";
    write(600, &format!("kill -STOP {pid}"));
    operator.refuses(
        &command.replace("--url $MESON_URL", ""),
        "name each node of the staging cluster with --url",
    );
    operator.refuses(&command.replace("--yes", ""), "without confirmation");
    operator.refuses(
        &command.replace("$MESON_URL", &site.urls[&1]),
        "no URL leads to node 2",
    );
    let report = operator.run(command);
    assert!(
        report.contains("kept    during a fault") && report.contains("kept    an acknowledged run"),
        "{report}"
    );

    for (limit, begin, reason) in [
        (600, "echo no such host; false", "\n  no such host"),
        (5, "sleep 900", "did not end within 5 s"),
    ] {
        write(limit, begin);
        assert!(!operator.refuses(command, reason).contains("BROKEN"));
    }
    write(600, "echo begun > begun; sleep 900");
    let mut chaos = operator.spawn("chaos", command);
    operator.until("cat begun", "begun");
    assert_eq!(chaos.end(Signal::SIGINT).unwrap().code(), Some(2));
    assert_eq!(operator.read("ends").lines().count(), 4);
    assert_eq!(site.json("workflows"), serde_json::json!([]));
}
