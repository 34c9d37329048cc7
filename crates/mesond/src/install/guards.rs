//! Refuses an installation before it changes anything.

use std::fs::read_to_string;
use std::net::{ToSocketAddrs, UdpSocket};
use std::path::Path;

use meson_protocol::machine_file::{CONFIGURATION, MachineFile, SECRET};
use nix::unistd::Uid;

use super::layout::Layout;
use super::{NODE_FILE, Options, installed, refusal};

/// It exists while systemd runs: <https://www.freedesktop.org/software/systemd/man/latest/sd_booted.html>
const SYSTEMD: &str = "/run/systemd/system";

pub(super) fn check(file: &MachineFile, layout: &Layout, options: &Options) -> anyhow::Result<()> {
    let MachineFile {
        cluster,
        node,
        host,
        ..
    } = file;
    if !options.dry_run && !Uid::effective().is_root() {
        return Err(refusal("this needs root; use sudo, or add --dry-run"));
    }
    let secret = read_to_string(installed(SECRET)).ok();
    if secret.is_some_and(|it| Some(it.trim()) != file.files.get(SECRET).map(|it| it.trim())) {
        return Err(refusal(format!(
            "the file is for a cluster {cluster:?}, but {} is the secret of another one; use the files of that cluster, or first stop its node, and move /etc/meson and its data away",
            installed(SECRET).display()
        )));
    }
    let number = installed_number();
    if !options.lost.is_empty() && number.is_none() {
        return Err(refusal(
            "this machine has no node; use --lost on one that has survived",
        ));
    }
    if let Some(number) = number.filter(|it| *it != node.to_string() && options.restore.is_none()) {
        return Err(refusal(format!(
            "the file is for node {node} on {host}, but this machine is node {number}; use the file of this machine"
        )));
    }
    if !options.trust_host && !is_this_machine(host) {
        return Err(refusal(format!(
            "the file is for node {node} on {host}, and that is not a name or an address of this machine; use the file of this machine; behind a NAT, add --trust-host"
        )));
    }
    let present = read_to_string(installed(CONFIGURATION))
        .ok()
        .and_then(|it| Layout::of(&it, *node).ok());
    if let Some(Layout { data, .. }) =
        present.filter(|it| it.data != layout.data && it.data.join("shards").exists())
    {
        return Err(refusal(format!(
            "this node has its data in {}, but the file names {}; correct `data` in [node], or stop the node and move its data first",
            data.display(),
            layout.data.display()
        )));
    }
    if !options.no_start && !options.dry_run && !Path::new(SYSTEMD).exists() {
        return Err(refusal(
            "systemd does not run on this machine; add --no-start, and start the node in your own way",
        ));
    }
    Ok(())
}

/// Returns the number of the node on this machine.
pub(crate) fn installed_number() -> Option<String> {
    let text = read_to_string(installed(NODE_FILE)).ok()?;
    let mut lines = text.lines();
    lines.find_map(|it| Some(it.trim().strip_prefix("MESON_NODE=")?.to_owned()))
}

fn is_this_machine(host: &str) -> bool {
    let mut addresses = (host, 0).to_socket_addrs().into_iter().flatten();
    addresses.any(|it| UdpSocket::bind(it).is_ok())
        || meson_procfs::hostname().as_deref() == Some(host)
}
