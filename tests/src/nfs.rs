//! Linux's own NFS server and two of its clients, in a virtual machine.

use std::path::PathBuf;
use std::process::Command;

use crate::needs::{available, test_name};
use crate::{root, text};

/// `nfs.sh` sets it.
const MOUNTS: &str = "MESON_TEST_NFS";

/// Returns one shared folder as two clients with default options see it.
///
/// Outside of the virtual machine, it starts one, runs the calling test there, and returns `None`.
pub fn mounts() -> Option<[PathBuf; 2]> {
    if let Some(folder) = std::env::var_os(MOUNTS).map(PathBuf::from) {
        return Some([folder.join("one"), folder.join("two")]);
    }
    let kernel = std::env::var_os("MESON_KERNEL");
    available("qemu", kernel.is_some());
    let mut machine = Command::new("bash");
    machine
        .arg("virtual.sh")
        .arg(kernel?)
        .args(["sh", "nfs.sh"])
        .arg(std::env::current_exe().expect("the test is a program"))
        .args(["--exact", &test_name()])
        .current_dir(root().join("tests/clusters"))
        .env_remove("MESON_BIN");
    let output = machine.output().expect("bash is installed");
    let printed = text(&output);
    let has_passed = output.status.success() && printed.contains(" 1 passed");
    assert!(has_passed, "{printed}");
    None
}
