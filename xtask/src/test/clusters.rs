//! The long tests on a busy and restricted Slurm and Kubernetes, and with control groups v2, in `tests/clusters`.

use std::path::Path;
use std::process::Command;

use super::python;
use crate::setup::{self, Need};
use crate::shell::{cache, has, program, root, target};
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

const VIRTUAL_MACHINE: [Need; 2] = [
    Need {
        installed: || has("qemu-system-x86_64"),
        packages: &["qemu-system-x86"],
    },
    Need {
        installed: || setup::static_busybox().is_some(),
        packages: &["busybox-static"],
    },
];

/// Installs QEMU and Slurm, and returns the command for the tests with control groups v2.
pub(super) fn cgroups() -> anyhow::Result<Command> {
    setup::require_root("test control groups", "run this command as root")?;
    if !cfg!(target_arch = "x86_64") {
        let problem = "cannot test control groups: the virtual machine needs programs for x86-64";
        return Err(setup::Unavailable(problem.to_owned()).into());
    }
    let mut tools = Tools::new()?;
    let names = ["slurm", "ip"].into_iter();
    names
        .filter_map(Tool::named)
        .try_for_each(|it| tools.install(it))?;
    setup::debian(&VIRTUAL_MACHINE)?;
    let venv = cache()?.join("python-cgroups");
    setup::venv(&venv, &["pytest"])?;
    let mut pytest = program("bash");
    pytest
        .arg("virtual.sh")
        .arg(cache()?.join("kernel"))
        .args(["sh", "isolated.sh"])
        .arg(venv.join("bin/python3"))
        .args(["-m", "pytest", "-q", "long_cgroups.py"])
        .current_dir(root().join("tests/clusters"))
        .env("MESON_BIN", target("debug"));
    Ok(pytest)
}

/// Installs what the other tests need, and returns their command.
pub(super) fn command() -> anyhow::Result<Command> {
    let mut tools = Tools::new()?;
    let names = ["kubelet", "slurm", "helm", "weed"].into_iter();
    names
        .filter_map(Tool::named)
        .try_for_each(|it| tools.install(it))?;
    setup::debian(&SERVERS)?;
    let mut pytest = program("sh");
    pytest
        .arg("isolated.sh")
        .arg(python::with_torch(&["scikit-learn", "pyyaml"])?)
        .arg(root().join("xtask/run_pytest.py"))
        .current_dir(root().join("tests/clusters"))
        .env("MESON_BIN", target("debug"));
    Ok(pytest)
}
