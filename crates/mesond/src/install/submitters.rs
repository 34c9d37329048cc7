//! Sets up a submitter for each user of the Slurm pools, other than that of the coordinator.

use std::io::Read;
use std::path::Path;
use std::process::{Child, Stdio};

use nix::unistd::User;

use super::host::{Host, STEP_UID, command_of};
use super::layout::Layout;
use super::{refusal, service};

const UNIT_FILE: &str = "/etc/systemd/system/mesond-submitter@.service";
const SHIPPED: &str = include_str!("../../../../cluster-config/systemd/mesond-submitter@.service");

pub(super) struct Submitters<'a> {
    coordinator: &'a str,
    names: Vec<&'a String>,
    /// Those that exist. `mesond check` names the others.
    pub(super) users: Vec<User>,
}

/// A submitter that ends with this value.
pub(super) struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl<'a> Submitters<'a> {
    /// Creates the usual user of the steps if it is missing.
    pub(super) fn new(
        host: &Host,
        layout: &'a Layout,
        coordinator: &'a str,
    ) -> anyhow::Result<Self> {
        let mut all = layout.step_users.iter().chain(&layout.job_users);
        if let Some(name) = all.find(|it| !meson_core::ids::is_name(&it.replace('.', "_"))) {
            return Err(refusal(format!(
                "invalid user {name:?} in a Slurm pool; use letters, digits, `-`, `_` and `.`"
            )));
        }
        for name in layout.step_users.iter().filter(|it| *it != coordinator) {
            host.ensure_user(name, STEP_UID)?;
        }
        let names = Vec::from_iter(layout.job_users.iter().filter(|it| *it != coordinator));
        let users = names
            .iter()
            .filter_map(|it| User::from_name(it).transpose());
        Ok(Self {
            users: users.collect::<Result<_, _>>()?,
            coordinator,
            names,
        })
    }

    pub(super) fn units(&self) -> Vec<String> {
        self.names
            .iter()
            .map(|it| format!("mesond-submitter@{it}.service"))
            .collect()
    }

    pub(super) fn write_unit(&self, host: &mut Host, program: &Path) -> anyhow::Result<()> {
        if self.names.is_empty() {
            return Ok(());
        }
        let unit = service::adapted(SHIPPED, program)
            .replace("--for meson", &format!("--for {}", self.coordinator));
        host.write(UNIT_FILE.as_ref(), &unit, false)
    }

    /// Starts those that do not run, because `mesond check` needs them before there is a unit.
    pub(super) fn start_for_check(&self, program: &Path) -> anyhow::Result<Vec<Running>> {
        let start = |user| {
            let mut command = command_of(Some(user), program);
            command.args(["submitter", "--for", self.coordinator]);
            let mut child = command
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .spawn()?;
            // It prints a line when it is ready, and ends if another one runs.
            let _ = child.stdout.as_mut().map(|it| it.read(&mut [0]));
            Ok(Running(child))
        };
        self.users.iter().map(start).collect()
    }
}
