//! The long tests on a busy and restricted Slurm and Kubernetes, and with control groups v2, in `tests/clusters`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use super::python;
use crate::setup::{self, Need};
use crate::shell::{cache, program, root, target};
use crate::tools::{Tool, Tools};

/// Slurm's limits need its database, and the coordinators of the chart need DNS.
const SERVERS: [Need; 4] = [
    Need {
        installed: || Path::new("/usr/bin/my_print_defaults").is_file(),
        packages: &["mariadb-client-core"],
    },
    Need {
        installed: || Path::new("/usr/sbin/slurmdbd").is_file(),
        packages: &["slurmdbd"],
    },
    Need {
        installed: || Path::new("/usr/sbin/mariadbd").is_file(),
        packages: &["mariadb-server-core"],
    },
    Need {
        installed: || Path::new("/usr/sbin/dnsmasq").is_file(),
        packages: &["dnsmasq-base"],
    },
];

/// Installs QEMU and Slurm, and returns the command for the tests with control groups v2.
pub(super) fn cgroups() -> anyhow::Result<Command> {
    setup::require_root("test control groups", "run this command as root")?;
    let mut tools = Tools::new()?;
    let names = ["slurm", "ip", "qemu"].into_iter();
    names
        .filter_map(Tool::named)
        .try_for_each(|it| tools.install(it))?;
    let venv = cache()?.join("python-cgroups");
    setup::venv(&venv, &["pytest"])?;
    let mut pytest = program("bash");
    pytest
        .arg("virtual.sh")
        .arg(setup::conda_folder(setup::KERNEL));
    pytest.arg(target("debug").join("machines"));
    // The script puts its copies of the programs there.
    on_machine(
        &mut pytest,
        &venv.join("bin/python3"),
        &[std::env::temp_dir()],
    )?;
    pytest.args(["-m", "pytest", "-q", "long_cgroups.py"]);
    Ok(pytest)
}

/// Installs what the other tests need, and returns their command.
pub(super) fn command() -> anyhow::Result<Command> {
    let mut tools = Tools::new()?;
    let names = ["kubelet", "slurm", "helm", "weed", "ip"].into_iter();
    names
        .filter_map(Tool::named)
        .try_for_each(|it| tools.install(it))?;
    setup::debian(&SERVERS)?;
    let mut pytest = program(target("debug").join("machines"));
    let python = python::with_torch(&["scikit-learn", "pyyaml"])?;
    let installed = [setup::KUBERNETES, setup::HELM, setup::SEAWEEDFS].map(setup::conda_folder);
    on_machine(&mut pytest, &python, &installed)?;
    pytest.arg(root().join("xtask/run_pytest.py"));
    Ok(pytest)
}

/// Adds the arguments with which the program `machines` starts this Python on a new machine. All servers end with it.
fn on_machine(command: &mut Command, python: &Path, mounts: &[PathBuf]) -> anyhow::Result<()> {
    let disk = cache()?.join("machine");
    if disk.exists() {
        std::fs::remove_dir_all(&disk)
            .with_context(|| format!("cannot delete {}", disk.display()))?;
    }
    command.arg(disk).arg("--programs").arg(target("debug"));
    command.arg("--python").args(python.ancestors().nth(2));
    for folder in [root(), "/sys/fs/cgroup".into()].iter().chain(mounts) {
        command.arg("--mount").arg(folder);
    }
    command
        .args(["--", "env", "MESON_TEST_ISOLATED=1"])
        .arg(python);
    command.current_dir(root().join("tests/clusters"));
    command.env("MESON_BIN", target("debug"));
    Ok(())
}
