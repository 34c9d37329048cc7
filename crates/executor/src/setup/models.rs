//! A lasting replacement of `~/.cache`, where libraries keep the models that they download.
//!
//! Each owner has a folder of its own, because a model can contain code.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use meson_core::owner::Owner;
use meson_protocol::agent_files::MODELS;

use crate::settings::Settings;

/// Variables of single libraries, like `HF_HOME`, take precedence over it.
pub(crate) const VARIABLE: &str = "XDG_CACHE_HOME";
/// The name of the folder, also that of a volume in a Pod.
pub(crate) const NAME: &str = "meson-models";
pub(crate) const IN_CONTAINER: &str = "/meson-models";

#[derive(Debug)]
pub(crate) struct ModelCaches {
    folder: PathBuf,
    /// The home folder that Meson gives to a step without one. It ends with the executor.
    temporary_home: PathBuf,
}

impl ModelCaches {
    /// `cache` must be private.
    pub(crate) fn new(cache: &Path, settings: &Settings) -> Self {
        let of_pod = std::env::current_dir().ok().filter(|_| settings.in_pod);
        Self {
            folder: cache.join(MODELS),
            temporary_home: of_pod.unwrap_or_else(|| settings.sandbox.clone()),
        }
    }

    /// Sets the variable for a process, unless it has a home folder or a cache of its own.
    pub(crate) fn add_to(&self, owner: &Owner, env: &mut BTreeMap<String, String>) {
        let home = env.get("HOME").map(Path::new);
        if home == Some(self.temporary_home.as_path())
            && !env.contains_key(VARIABLE)
            && let Ok(folder) = self.create(owner, "processes")
        {
            env.insert(VARIABLE.to_owned(), folder.display().to_string());
        }
    }

    /// Returns the folder for containers. They have fewer permissions than processes, so they must not change their models.
    pub(crate) fn for_container(&self, owner: &Owner) -> io::Result<PathBuf> {
        let folder = self.create(owner, "containers")?;
        fs::set_permissions(&folder, Permissions::from_mode(0o777))?;
        Ok(folder)
    }

    fn create(&self, owner: &Owner, users: &str) -> io::Result<PathBuf> {
        let folder = self.folder.join(owner.key()).join(users).join(NAME);
        fs::create_dir_all(&folder).map(|()| folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_temporary_home_gets_the_cache_of_its_owner() {
        let folder = tempfile::tempdir().unwrap();
        let caches = ModelCaches {
            folder: folder.path().to_owned(),
            temporary_home: "/meson".into(),
        };
        let cache = |owner: &str, env: &[(&str, &str)]| {
            let env = env.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
            let mut env = env.collect();
            caches.add_to(&owner.into(), &mut env);
            env.remove(VARIABLE)
        };
        let home = ("HOME", "/meson");
        assert_ne!(cache("ml", &[home]), cache("ads", &[home]));
        assert_eq!(cache("ml", &[("HOME", "/home/ada")]), None);
        assert_eq!(cache("ml", &[home, (VARIABLE, "/own")]).unwrap(), "/own");
    }
}
