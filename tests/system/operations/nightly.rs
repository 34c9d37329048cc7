//! The referee in `tests/nightly` plays nights on three coordinators.

use std::fs;
use std::time::Duration;

use meson_tests::{needs, root, wait_for};
use nix::sys::signal::Signal;

use super::site::Site;

/// The referee has a deadline for each of its waits, and nextest has one for the test.
const NO_LIMIT: Duration = Duration::MAX;

/// The referee's hook. It asks the test to kill a coordinator, and ends when the test has deleted the request.
const KILL: &str = r#"
echo "$1" >"$SHARED/victim.part"
mv "$SHARED/victim.part" "$SHARED/victim"
while test -e "$SHARED/victim"; do sleep 0.1; done
"#;

fn play(nights: u32, seed: u32) {
    // The machines cannot see a Python in the home folder of the host.
    if !needs::python_packages() {
        return;
    }
    let mut site = Site::start("three-nodes.toml");
    for name in ["referee.py", "model.py", "flows.py"] {
        let source = fs::read_to_string(root().join("tests/nightly").join(name));
        site.write(name, &source.unwrap());
    }
    site.write("kill.sh", KILL);
    let command = format!(
        "python3 referee.py --nights {nights} --seed {seed} --shared $SHARED/nights --kill 'sh kill.sh'"
    );
    let mut referee = site.laptop().spawn("referee", &command);
    let request = site.shared("victim");
    let status = wait_for("the referee ends", NO_LIMIT, || {
        if let Ok(node) = fs::read_to_string(&request) {
            site.restart_node(node.trim().parse().unwrap(), Signal::SIGKILL);
            fs::remove_file(&request).unwrap();
        }
        referee.status()
    });
    let log = referee.log();
    let verdict = format!("{nights} nights equal the model");
    assert!(status.success() && log.contains(&verdict), "{log}");
}

/// These nights have one round of each kind.
#[test]
fn thirteen_nights_equal_the_model() {
    play(13, 1);
}

#[test]
fn year_of_nights_equals_the_model() {
    play(365, 2);
}
