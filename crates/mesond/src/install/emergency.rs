//! Runs `mesond restore` and `mesond recover` for an installation, as the user of the coordinator.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use meson_protocol::machine_file::CONFIGURATION;

use super::host::Host;
use super::{guards, installed, refusal, service};
use crate::system;

/// This file in the data folder shows that a repeated command has nothing to restore.
const RESTORED: &str = "restored";
/// The beginning of the name of a folder with the data from before a restore.
const REPLACED: &str = "replaced-";

/// The node that is being installed.
pub(super) struct Node<'a> {
    pub(super) host: &'a Host,
    pub(super) program: &'a Path,
    pub(super) number: u64,
    pub(super) data: &'a Path,
}

impl Node<'_> {
    /// Runs a command of `mesond`, which prints its own messages. Returns whether it has succeeded.
    fn runs(&self, name: &str, config: &Path, arguments: &[&str]) -> anyhow::Result<bool> {
        let mut command = self.host.command(self.program);
        command.args([name, "--node", &self.number.to_string(), "--config"]);
        let status = command.arg(config).args(arguments).status();
        Ok(status.context("cannot run mesond")?.success())
    }

    /// Replaces the data of this machine by a backup. The former data stays in a folder of the data folder.
    pub(super) fn restore(&self, config: &Path, backup: &str) -> anyhow::Result<()> {
        if guards::installed_number() == Some(self.number.to_string()) {
            if !self.data.join(RESTORED).exists() {
                return Err(refusal(format!(
                    "this machine is node {} already, and a restore needs new numbers; run `mesonctl cluster prepare --restore` first",
                    self.number
                )));
            }
            println!(
                "this node is restored already; for a further restore, run `mesonctl cluster prepare --restore` first"
            );
            return Ok(());
        }
        let aside = self.data.join(format!("{REPLACED}{}", system::now().0));
        if !self.host.begins(&format!(
            "stop the node, move its data to {}, and restore the backup {backup}",
            aside.display()
        )) {
            return Ok(());
        }
        service::stop()?;
        let moved = move_entries(self.data, &aside);
        moved.with_context(|| format!("cannot move the data to {}", aside.display()))?;
        // The command runs in another folder.
        let folder = fs::canonicalize(backup).ok();
        let backup = folder.as_deref().and_then(Path::to_str).unwrap_or(backup);
        let has_succeeded = self.runs("restore", config, &["--", backup])?;
        if !has_succeeded {
            move_entries(&aside, self.data).context("cannot move the data back")?;
        }
        // This deletes only an empty folder.
        let _ = fs::remove_dir(&aside);
        match has_succeeded {
            true => self.host.put(&self.data.join(RESTORED), backup, true),
            false => Err(refusal(
                "the restore has failed; the node is stopped, and has its former data",
            )),
        }
    }

    /// Lets the shards continue without the `lost` nodes. The node starts again with its present configuration.
    pub(super) fn recover(&self, lost: &[u64]) -> anyhow::Result<()> {
        service::stop()?;
        let lost = Vec::from_iter(lost.iter().map(u64::to_string)).join(",");
        let recovered = self.runs("recover", &installed(CONFIGURATION), &["--lost", &lost]);
        service::start_again()?;
        match recovered? {
            true => Ok(()),
            false => Err(refusal("the recovery has failed; the node runs again")),
        }
    }
}

/// Moves the content of a folder, which may be a mount point. Leaves out earlier replaced data.
fn move_entries(from: &Path, to: &Path) -> std::io::Result<()> {
    let names = fs::read_dir(from)?.map(|it| Ok(PathBuf::from(it?.file_name())));
    let names = names.collect::<std::io::Result<Vec<_>>>()?;
    fs::create_dir_all(to)?;
    let stays = |it: &Path| it == "lost+found" || it.to_string_lossy().starts_with(REPLACED);
    let mut moved = names.iter().filter(|it| !stays(it));
    moved.try_for_each(|it| fs::rename(from.join(it), to.join(it)))
}
