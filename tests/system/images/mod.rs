//! Python functions in container images, with a real Docker engine.

use std::path::Path;
use std::process::Command;

use meson_launcher::run;
use meson_tests::{DEADLINE, Dev, find_step};
use serde_json::json;

use crate::support::{assert_error, works};

#[test]
fn functions_run_in_an_image_with_the_cache_of_their_owner() {
    if !works("docker", "docker", &["info"]) {
        return;
    }
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("system/images");
    let mut build = Command::new("python3");
    build.arg(folder.join("build.py"));
    run(build.arg("localhost/meson-functions")).unwrap();
    let dev = Dev::start(&[]);
    let file = dev.workflow("images", &[("flow.py", include_str!("flow.py"))]);
    let run = dev.ended(
        &dev.submit(&file.with_file_name("flow.py:graph"), &[]),
        DEADLINE,
    );
    let step =
        |name: &str| find_step(&run, name).unwrap_or_else(|| panic!("no step {name}: {run:#}"));
    for (name, result) in [
        ("dynamic", json!("from s3://bucket/meson")),
        ("own", json!(["weights"])),
        ("other", json!([])),
    ] {
        assert_eq!(step(name)["outputs"]["result"], result, "{run:#}");
    }
    assert_eq!(step("empty")["attempts"], 1, "{run:#}");
    assert_error(step("empty"), ":empty has no python3");
}
