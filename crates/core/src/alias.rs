//! Aliases: movable names for one version of an artifact, like `model@champion`.

use crate::ids::is_name;

/// Returns the name of the artifact and that of the alias. `None`: the text is not an alias.
pub fn split(alias: &str) -> Option<(&str, &str)> {
    let parts = alias.split_once('@');
    parts.filter(|(artifact, name)| is_name(artifact) && is_name(name))
}

/// Returns the name of the artifact in an alias, or else the whole text.
pub fn artifact_of(name: &str) -> &str {
    split(name).map_or(name, |(artifact, _)| artifact)
}

/// The remedy for a text that is not an alias.
pub const REMEDY: &str = "write the name of an artifact, @ and a name, like model@champion";
