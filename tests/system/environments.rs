//! Python packages that Meson installs with uv, and results that later runs reuse.

use meson_tests::{DEADLINE, Dev, find_step, text};

use crate::support::works;

fn file(name: &str, artifact: &str) -> String {
    format!(
        "use = python(script = \"use.py\", requirements = \"requirements.txt\", outputs = [\"found\"]{artifact})\n\
         workflow(name = \"{name}\", flow = use)\n"
    )
}

const SCRIPT: &str = "\
import os, subprocess, humanize
version = subprocess.run(['wheel', 'version'], capture_output = True, text = True).stdout
with open(os.environ['MESON_OUTPUT'], 'a') as output:
    print('found=\"%s %s\"' % (humanize.intcomma(1234), version.split()[0]), file = output)
";

#[test]
fn packages_are_installed_once_for_all_workflows() {
    if !works("uv", "uv", &["--version"]) {
        return;
    }
    let dev = Dev::start(&[]);
    let requirements = "humanize==4.9.0\nwheel==0.45.1\n";
    for (name, state) in [("first", "succeeded"), ("second", "memoized")] {
        let text = file(name, "");
        let files = [
            ("w.star", text.as_str()),
            ("use.py", SCRIPT),
            ("requirements.txt", requirements),
        ];
        let workflow = dev.workflow(name, &files);
        let run = dev.succeeds(&dev.submit(&workflow, &[]));
        let installed = find_step(&run, "python_environment").unwrap();
        assert_eq!(installed["state"], state, "{run:#}");
        let used = find_step(&run, "use").unwrap();
        assert_eq!(used["outputs"]["found"], "1,234 wheel", "{run:#}");
    }
}

#[test]
fn failed_resolution_is_explained_by_uv() {
    if !works("uv", "uv", &["--version"]) {
        return;
    }
    let dev = Dev::start(&[]);
    let text = file("impossible", "");
    let files = [
        ("w.star", text.as_str()),
        ("use.py", SCRIPT),
        ("requirements.txt", "wheel==0.45.1\nwheel==0.45.0\n"),
    ];
    let workflow = dev.workflow("impossible", &files);
    let run = dev.ended(&dev.submit(&workflow, &[]), DEADLINE);
    let step = find_step(&run, "python_environment").unwrap();
    let error = step["error"].as_str().unwrap();
    assert!(error.contains("No solution found"), "{error}");
    assert!(error.contains("wheel==0.45.0"), "{error}");
}

#[test]
fn cached_step_runs_again_after_a_change_of_its_script() {
    let dev = Dev::start(&[]);
    let workflow = "\
fit = command(run = \"sh fit.sh\", files = [\"fit.sh\"], outputs = [\"n\"], cache = True)
other = command(run = \"sh other.sh\", files = [\"other.sh\"])
workflow(name = \"cached\", flow = fit >> other)
";
    let run = |fit: &str, other: &str| {
        let files = [("w.star", workflow), ("fit.sh", fit), ("other.sh", other)];
        let id = dev.submit(&dev.workflow("cached", &files), &[]);
        let run = dev.succeeds(&id);
        let state = find_step(&run, "fit").unwrap()["state"].clone();
        (state, text(&dev.mesonctl(&["explain", &id, "fit"])))
    };
    let fit = "ls | grep -q other.sh && echo n=1 >> $MESON_OUTPUT";
    assert_eq!(run(fit, "true").0, "succeeded");
    let (state, explained) = run(fit, "true # changed");
    assert_eq!(state, "memoized");
    assert!(explained.contains("reused from run cached-"), "{explained}");
    let (state, explained) = run("echo n=2 >> $MESON_OUTPUT", "true");
    assert_eq!(state, "succeeded");
    let reason = "not reused: file fit.sh changed";
    assert!(explained.contains(reason), "{explained}");
}
