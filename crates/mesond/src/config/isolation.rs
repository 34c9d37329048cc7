//! Decides what the steps of each pool can read: the files of the coordinator, and those of other owners.

use std::collections::BTreeMap;

use meson_api::Separation;

use super::{AnyPool, Config};
use crate::system;

const GUIDE: &str = "see docs/operations/security.md#isolation-of-steps";

/// A pool whose steps can read the cluster's secret.
pub(crate) struct Danger {
    pub(crate) text: String,
    /// Whether the configuration does not name the user of these steps.
    pub(crate) is_unasked: bool,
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
                is_unasked: true,
            });
        }
        let users = self.users()?;
        let user = users.reader(coordinator)?;
        Some(Danger {
            text: format!(
                "{start}: they run as {user}, and the coordinator as {coordinator}; give the pool another `user`, and {GUIDE}"
            ),
            is_unasked: users.usual.is_none(),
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
                format!("give the owner a user of its own in `users` of that pool, and {GUIDE}")
            }
        };
        Some(Separation {
            pool,
            alone,
            remedy,
        })
    }
}

impl Config {
    /// Returns no pool for a personal coordinator, and for one whose callers are all admins.
    fn pools_of_several_authors(&self) -> impl Iterator<Item = &AnyPool> {
        let has_authors = self.http.access().tokens && self.shells.is_none();
        self.pools.iter().filter(move |_| has_authors)
    }

    pub(crate) fn dangers(&self) -> Vec<Danger> {
        let own = system::user_name();
        self.pools_of_several_authors()
            .filter_map(|it| it.danger(&own))
            .collect()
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
        for (users, is_unasked) in [
            ("", Some(true)),
            ("user = 'meson'", Some(false)),
            ("user = 'root'", Some(false)),
            ("user = 'steps'\nusers.ml = 'meson'", Some(false)),
            ("user = 'steps'\nusers.ml = 'ml'", None),
        ] {
            let danger = pool(&format!("{MESOS}{users}")).danger("meson");
            assert_eq!(danger.map(|it| it.is_unasked), is_unasked, "{users}");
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
