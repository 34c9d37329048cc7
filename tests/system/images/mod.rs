//! Python functions in container images, with a real Docker engine.

use std::path::Path;
use std::process::Command;

use meson_tests::{DEADLINE, Dev, available, find_step, text};
use serde_json::json;

#[test]
fn functions_run_in_an_image_with_the_cache_of_their_owner() {
    let engine = Command::new("docker").arg("info").output();
    if !available("docker", engine.is_ok_and(|it| it.status.success())) {
        return;
    }
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("system/images");
    let built = Command::new("python3")
        .arg(folder.join("build.py"))
        .arg("localhost/meson-functions")
        .output()
        .unwrap();
    assert!(built.status.success(), "{}", text(&built));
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
    assert!(
        step("empty")["error"]
            .to_string()
            .contains(":empty has no python3"),
        "{run:#}"
    );
}
