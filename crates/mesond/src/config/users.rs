//! Isolation of steps: the users that they run as, and the folders that containers can mount.

use std::collections::BTreeMap;
use std::path::Path;

use super::problem::Problem;
use crate::system;

/// Returns the user that steps run as: the configured one, or the coordinator's own. `root` must be configured
/// explicitly, because a step that runs as root controls its agent.
pub(super) fn step_user(configured: Option<&String>) -> Result<String, Problem> {
    match configured {
        Some(name) if name.trim().is_empty() => Err(("pool.user", "it is empty".to_owned())),
        Some(name) => Ok(name.clone()),
        None if system::is_root() => Err((
            "pool.user",
            "it is missing, and this coordinator runs as root: set the user that steps run as; with \
             \"root\", each step controls its agent"
                .to_owned(),
        )),
        None => Ok(system::user_name()),
    }
}

pub(super) fn check_users(users: &BTreeMap<String, String>) -> Result<(), Problem> {
    match users.iter().find(|(_, user)| user.trim().is_empty()) {
        Some((owner, _)) => Err(("pool.users", format!("the user of {owner:?} is empty"))),
        None => Ok(()),
    }
}

pub(super) fn check_mounts(mounts: &[String]) -> Result<(), Problem> {
    let is_folder = |mount: &str| {
        let folder = mount.strip_suffix(":ro").unwrap_or(mount);
        folder == "*" || (Path::new(folder).is_absolute() && !folder.contains([',', ':']))
    };
    match mounts.iter().find(|mount| !is_folder(mount)) {
        Some(mount) => Err((
            "pool.mounts",
            format!(
                "invalid folder {mount:?}: write an absolute path, with \":ro\" at the end for read-only"
            ),
        )),
        None => Ok(()),
    }
}

/// Returns the environment variables that tell an executor what containers may do.
pub(crate) fn container_variables(
    mounts: &[String],
    gang_network: Option<&str>,
) -> Vec<(&'static str, String)> {
    let network = gang_network.map(|it| ("MESON_EXECUTOR_GANG_NETWORK", it.to_owned()));
    let mounts = ("MESON_EXECUTOR_MOUNTS", mounts.join(","));
    [mounts].into_iter().chain(network).collect()
}
