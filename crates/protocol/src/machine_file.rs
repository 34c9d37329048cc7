//! The private file of one machine. `mesonctl cluster prepare` writes it as TOML, and `mesond install` reads it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub const FORMAT: u32 = 1;
/// The paths of the configuration and of the secret, on the operator's machine and below `/etc/meson`.
pub const CONFIGURATION: &str = "cluster.toml";
pub const SECRET: &str = "certs/secret";
/// The folder of the files that an installation never replaces.
pub const KEYS: &str = "certs/";

/// It has secrets, so it has no `Debug`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineFile {
    pub format: u32,
    pub cluster: String,
    pub node: u64,
    /// The name or the IP address of the machine.
    pub host: String,
    /// The user that runs the coordinator.
    pub user: String,
    /// The texts of the files, by their paths below `/etc/meson`.
    pub files: BTreeMap<String, String>,
}
