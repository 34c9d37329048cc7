//! Decides what the steps of each pool can read: the files of the coordinator, and those of other owners.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use meson_api::Separation;
use meson_certs::INTERMEDIATE_KEY;

use super::{AnyPool, Config};
use crate::system;

const GUIDE: &str = "see docs/operations/security.md#isolation-of-steps";

/// A way in which steps can read what belongs to the coordinator.
pub(crate) struct Danger {
    pub(crate) text: String,
    /// Whether the steps run as root. No default leads to that, so it is the operator's choice.
    pub(crate) is_chosen: bool,
}

/// The users of the steps in a pool of Mesos or Slurm.
struct Users<'a> {
    usual: Option<&'a String>,
    by_owner: &'a BTreeMap<String, String>,
}

impl Users<'_> {
    /// Returns a user of steps that can read the files of the user `coordinator`.
    fn reader<'c>(&'c self, coordinator: &'c str) -> Option<&'c str> {
        let usual = self.usual.map_or(coordinator, String::as_str);
        let mut all = self.by_owner.values().map(String::as_str).chain([usual]);
        all.find(|it| [coordinator, "root"].contains(it))
    }

    /// Returns the owners whose user runs no other steps.
    fn alone(&self) -> impl Iterator<Item = String> {
        let count = |user| {
            self.by_owner
                .values()
                .chain(self.usual)
                .filter(|it| *it == user)
                .count()
        };
        let alone = self.by_owner.iter().filter(move |it| count(it.1) == 1);
        alone.map(|it| it.0.clone())
    }
}

impl AnyPool {
    fn users(&self) -> Option<Users<'_>> {
        let (usual, by_owner) = match self {
            Self::Mesos(pool) => (pool.user.as_ref(), &pool.users),
            Self::Slurm(pool) => (pool.user.as_ref(), &pool.users),
            #[cfg(feature = "kubernetes")]
            Self::Kubernetes(_) => return None,
        };
        Some(Users { usual, by_owner })
    }

    fn danger(&self, coordinator: &str) -> Option<Danger> {
        let start = format!(
            "the steps of pool {} can read the cluster's secret and data",
            self.name()
        );
        #[cfg(feature = "kubernetes")]
        if let Self::Kubernetes(pool) = self {
            return (pool.spark_account.is_some() && pool.has_this_pod()).then(|| Danger {
                text: format!("{start}: `spark_account` is in the namespace of the coordinators; give the pool its own namespace, and {GUIDE}"),
                is_chosen: false,
            });
        }
        let users = self.users()?;
        let user = users.reader(coordinator)?;
        Some(Danger {
            text: format!(
                "{start}: they run as {user}, and the coordinator as {coordinator}; give the pool another `user`, and {GUIDE}"
            ),
            is_chosen: user == "root",
        })
    }

    /// `None`: no step can read the files of any other one.
    fn separation(&self, coordinator: &str) -> Option<Separation> {
        let (pool, mut alone) = (self.name().to_owned(), Vec::new());
        let remedy = match (self.danger(coordinator), self) {
            (Some(danger), _) => danger.text,
            #[cfg(feature = "kubernetes")]
            (None, Self::Kubernetes(it)) => {
                it.spark_account.as_ref()?;
                "remove `spark_account`, with which a step can enter all Pods of the pool"
                    .to_owned()
            }
            (None, _) => {
                alone.extend(self.users()?.alone());
                format!(
                    "give the owner a user of its own in `users` of that pool, which no other owner has, and {GUIDE}"
                )
            }
        };
        Some(Separation {
            pool,
            alone,
            remedy,
        })
    }
}

/// Takes all rights from the users outside of the group of a path. Returns whether they have none.
fn close(path: &Path) -> bool {
    let mode = fs::metadata(path).map_or(0, |it| it.mode());
    // If all users may write to it, coordinators with different users may depend on that.
    let may_close = mode & 0o002 == 0;
    mode & 0o007 == 0
        || (may_close && fs::set_permissions(path, Permissions::from_mode(mode & !0o007)).is_ok())
}

impl Config {
    /// Returns no pool for a personal coordinator, and for one whose callers are all admins.
    fn pools_of_several_authors(&self) -> impl Iterator<Item = &AnyPool> {
        let has_authors = self.http.access().tokens && self.shells.is_none();
        self.pools.iter().filter(move |_| has_authors)
    }

    /// Closes the coordinator's files to other users, and returns the dangers that are left.
    pub(crate) fn protect(&self) -> Vec<Danger> {
        let (own, pools) = (system::user_name(), || self.pools_of_several_authors());
        let mut dangers = Vec::from_iter(pools().filter_map(|it| it.danger(&own)));
        // A Pod sees no file of the coordinator's machine.
        if pools().any(|it| it.users().is_some()) {
            let stores = self
                .store
                .all()
                .filter_map(|it| it.url.strip_prefix("file://"));
            let key = self
                .cluster
                .as_ref()
                .map(|it| it.certificates.join(INTERMEDIATE_KEY));
            let paths = stores
                .map(PathBuf::from)
                .chain([self.node.data.clone()])
                .chain(self.secret_file())
                .chain(key);
            dangers.extend(paths.filter(|it| !close(it)).map(|path| Danger {
                text: format!("steps may read {}, because it is open to all users; give it to {own}, and run `chmod o=` on it", path.display()),
                is_chosen: false,
            }));
        }
        dangers
    }

    pub(super) fn separations(&self) -> Vec<Separation> {
        let own = system::user_name();
        self.pools_of_several_authors()
            .filter_map(|it| it.separation(&own))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESOS: &str = "masters = ['http://m:5050']\nexecutor.command = '/e'\n";

    fn pool(text: &str) -> AnyPool {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn steps_with_the_rights_of_the_coordinator_are_a_danger() {
        for (users, is_chosen) in [
            ("", Some(false)),
            ("user = 'meson'", Some(false)),
            ("user = 'root'", Some(true)),
            ("user = 'steps'\nusers.ml = 'meson'", Some(false)),
            ("user = 'steps'\nusers.ml = 'ml'", None),
        ] {
            let danger = pool(&format!("{MESOS}{users}")).danger("meson");
            assert_eq!(danger.map(|it| it.is_chosen), is_chosen, "{users}");
        }
    }

    #[test]
    fn folder_is_closed_unless_all_users_write_to_it() {
        let folder = tempfile::tempdir().unwrap();
        for (before, after) in [(0o755, 0o750), (0o700, 0o700), (0o777, 0o777)] {
            fs::set_permissions(&folder, Permissions::from_mode(before)).unwrap();
            assert_eq!(close(folder.path()), after != 0o777);
            assert_eq!(fs::metadata(&folder).unwrap().mode() & 0o777, after);
        }
    }

    #[test]
    fn owner_is_alone_only_with_a_user_of_its_own() {
        let alone = |text: &str| pool(text).separation("meson").map(|it| it.alone.join(" "));
        let users = "users = { a = 'a', b = 'both', c = 'both', d = 'steps' }";
        assert_eq!(
            alone(&format!("{MESOS}user = 'steps'\n{users}")).unwrap(),
            "a"
        );
        assert_eq!(
            alone(&format!("{MESOS}user = 'meson'\n{users}")).unwrap(),
            ""
        );
        let pods = "kind = 'kubernetes'\nnamespace = 'n'\nimage = 'i'\nexecutor.image = 'e'\n";
        assert_eq!(alone(pods), None);
        assert_eq!(alone(&format!("{pods}spark_account = 's'")).unwrap(), "");
    }
}
