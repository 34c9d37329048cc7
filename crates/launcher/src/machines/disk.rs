//! The root folder of a machine, before `boot.sh` adds the mounts.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::run;

/// The home folder of the user that starts the processes.
pub(super) const HOME: &str = "/home/user";

/// Names in the host's `/etc` that describe the host, or hold its settings for Meson.
const OF_HOST: [&str; 5] = ["hosts", "hostname", "machine-id", "resolv.conf", "meson"];

/// Targets that other units need.
const TARGETS: [&str; 4] = ["sysinit", "basic", "multi-user", "shutdown"];
/// The machines have no journal.
const LOG_TO_FILES: &str =
    "[Service]\nStandardOutput=append:/var/log/%N.log\nStandardError=inherit\n";

/// Creates the files of a newly installed system.
pub(super) fn install(root: &Path, name: &str) -> io::Result<()> {
    for folder in ["etc", "host", &HOME[1..], "tmp", "var/lib", "var/tmp"] {
        fs::create_dir_all(root.join(folder))?;
    }
    for folder in ["tmp", "var/tmp"] {
        fs::set_permissions(root.join(folder), Permissions::from_mode(0o1777))?;
    }
    // With links, a machine can add its own settings. Some files of the host are links to `../usr`.
    for entry in fs::read_dir("/etc")? {
        let name = entry?.file_name();
        if !OF_HOST.iter().any(|it| name == *it) {
            let original = Path::new("/host/etc").join(&name);
            symlink(original, root.join("etc").join(name))?;
        }
    }
    symlink("/usr", root.join("host/usr"))?;
    symlink("/host/names/hosts", root.join("etc/hosts"))?;
    // The network has no name server.
    fs::write(root.join("etc/resolv.conf"), "")?;
    fs::write(root.join("etc/hostname"), format!("{name}\n"))
}

/// Replaces the links in `/etc` by copies, without the host's units. `/usr/local/bin` gets links to the `programs` of Meson.
pub(super) fn add_systemd(root: &Path, programs: &[PathBuf]) -> anyhow::Result<()> {
    let (etc, mut originals) = (root.join("etc"), Vec::new());
    for entry in fs::read_dir(&etc)? {
        let name = entry?.file_name();
        if !OF_HOST.iter().any(|it| name == *it) {
            fs::remove_file(etc.join(&name))?;
            originals.extend((name != "systemd").then(|| Path::new("/etc").join(name)));
        }
    }
    run(Command::new("cp").arg("-a").args(originals).arg(&etc))?;
    let units = etc.join("systemd/system");
    for folder in [
        units.join("service.d"),
        root.join("local-bin"),
        root.join("var/log"),
    ] {
        fs::create_dir_all(folder)?;
    }
    symlink("../run", root.join("var/run"))?;
    for target in TARGETS {
        fs::write(
            units.join(format!("{target}.target")),
            "[Unit]\nDefaultDependencies=no\n",
        )?;
    }
    fs::write(units.join("service.d/log.conf"), LOG_TO_FILES)?;
    // Without an id, systemd would enable all units.
    fs::write(
        etc.join("machine-id"),
        format!("{:032x}\n", std::process::id()),
    )?;
    for name in ["mesond", "mesonctl", "meson-executor"] {
        if let Some(program) = programs
            .iter()
            .map(|it| it.join(name))
            .find(|it| it.exists())
        {
            symlink(program, root.join("local-bin").join(name))?;
        }
    }
    Ok(())
}
