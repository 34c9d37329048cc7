//! Runs flows of Metaflow with the extension in `sdk/metaflow`.

use std::process::Command;

use meson_tests::{Dev, available, path, root, text};

#[test]
fn metaflow_runs_its_flows_on_meson() {
    let modules = "import metaflow, metaflow_extensions.meson, pytest";
    let python = Command::new("python3").args(["-c", modules]).output();
    if !available("metaflow", python.is_ok_and(|it| it.status.success())) {
        return;
    }
    let dev = Dev::start(&[]);
    let tested = Command::new("python3")
        .arg(root().join("xtask/run_pytest.py"))
        .arg(root().join("sdk/metaflow/tests"))
        .env("PATH", path())
        .env("MESON_URL", dev.url())
        .output()
        .unwrap();
    assert!(tested.status.success(), "{}", text(&tested));
}
