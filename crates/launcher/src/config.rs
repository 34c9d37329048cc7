//! Tables of a coordinator's configuration. The caller can append further keys to each.

use std::fmt::{Debug, Display};
use std::path::Path;

use anyhow::{Context, Result};
use nix::unistd::{Uid, User};

/// Returns the name of the user of this process.
pub fn user() -> Result<String> {
    let user = User::from_uid(Uid::effective())?;
    Ok(user.context("this user has no name")?.name)
}

pub fn node(cluster: &str, data: impl AsRef<Path>) -> String {
    let data = data.as_ref();
    format!("[node]\ncluster = {cluster:?}\ndata = {data:?}\n")
}

/// The keys of `[http]` for plain HTTP at an address that other machines reach.
pub const OPEN_ACCESS: &str = "tokens = false\ninsecure = true\n";

/// Returns a store in this folder.
pub fn store(folder: &Path) -> String {
    format!("\n[store]\nurl = \"file://{}\"\n", folder.display())
}

/// Returns a Mesos pool whose steps run as this user. `options` has further keys of the executor, each after a comma.
pub fn pool(masters: impl Debug, executor: &Path, options: &str) -> Result<String> {
    let user = user()?;
    Ok(format!(
        "\n[[pool]]\nmasters = {masters:?}\nuser = {user:?}\nexecutor = {{ command = {executor:?}{options} }}\n"
    ))
}

pub fn member(id: u64, mesh: impl Display, url: &str) -> String {
    format!("\n[[cluster.member]]\nid = {id}\naddr = \"{mesh}\"\nhttp = {url:?}\n")
}
