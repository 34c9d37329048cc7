//! Runs flows of Metaflow with the extension in `sdk/metaflow`.

use std::process::Command;

use meson_tests::{Dev, path, root, text};

use crate::support::works;

#[test]
fn metaflow_runs_its_flows_on_meson() {
    let modules = "import metaflow, metaflow_extensions.meson, pytest";
    if !works("metaflow", "python3", &["-c", modules]) {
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
