//! The long tests on a busy and restricted Slurm and Kubernetes, in `tests/clusters`.

use std::path::Path;
use std::process::Command;

use super::python;
use crate::setup::{self, Need};
use crate::shell::{program, root, target};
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

/// Installs what the tests need, and returns their command.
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
