//! The root folder of a machine, before `boot.sh` adds the mounts.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

/// The home folder of the user that starts the processes.
pub(super) const HOME: &str = "/home/user";

/// Names in the host's `/etc` that describe the host, or hold its settings for Meson.
const OF_HOST: [&str; 5] = ["hosts", "hostname", "machine-id", "resolv.conf", "meson"];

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
