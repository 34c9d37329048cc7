//! Assigns runs, pools and other objects to shards. The result is the same on every node of a cluster.
//!
//! Shards are divided into *groups*. A group has a home region. The nodes of this region lead its
//! shards while they can. The voters of a regional group are in its home region, perhaps with one
//! witness elsewhere. The voters of a global group are in all regions. A cluster in one region has
//! one group.
//!
//! | object | group |
//! |---|---|
//! | run | selected by the last character of its id, which is chosen when the id is created |
//! | broker of a pool | a group of the pool's region |
//! | everything else | the first group |
//!
//! Within the group, the hash of the object's key selects the shard. So the id of a run is enough
//! to find it. For this reason the order and the sizes of the groups never change.

use meson_consensus::{ShardId, shard_of};
use meson_core::definition::Replication;
use meson_core::ids::RunId;

/// The characters of the random part of a run id.
pub(crate) const ID_ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

/// Shards with the same home region and replication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// Nodes of this region lead the shards. Empty: any region.
    pub home: String,
    /// Whether the shards survive the loss of a node or of a whole region.
    pub reach: Replication,
    /// Number of shards, at least one.
    pub shards: u16,
}

/// All groups of a cluster, in their permanent order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    groups: Vec<Group>,
}

/// Identifies a stored object. Its hash selects the shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardKey {
    kind: Kind,
    key: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// The last byte of a run id.
    Run(u8),
    /// The region of a pool.
    Pool(String),
    /// An object that all regions share.
    Shared,
}

impl ShardKey {
    #[must_use]
    pub fn run(run: &RunId) -> Self {
        let last = run.as_str().as_bytes().last().copied().unwrap_or_default();
        Self::new(Kind::Run(last), "run/", run.as_str())
    }

    /// The registry entry of an artifact.
    #[must_use]
    pub fn artifact(name: &str, id: &str) -> Self {
        Self::new(Kind::Shared, "artifact/", &format!("{name}/{id}"))
    }

    /// The results of a step that can be compared.
    #[must_use]
    pub fn result(series: &str) -> Self {
        Self::new(Kind::Shared, "result/", series)
    }

    #[must_use]
    pub fn bundle(digest: &str) -> Self {
        Self::new(Kind::Shared, "bundle/", digest)
    }

    /// A registered workflow.
    #[must_use]
    pub fn workflow(name: &str) -> Self {
        Self::new(Kind::Shared, "workflow/", name)
    }

    /// A limit that attempts or runs share.
    #[must_use]
    pub fn limit(name: &str) -> Self {
        Self::new(Kind::Shared, "limit/", name)
    }

    /// The signals with a name.
    #[must_use]
    pub fn signal(name: &str) -> Self {
        Self::new(Kind::Shared, "signal/", name)
    }

    /// The broker of a pool in `region`, and its framework id.
    #[must_use]
    pub fn pool(pool: &str, region: &str) -> Self {
        Self::new(Kind::Pool(region.to_owned()), "pool/", pool)
    }

    /// Data about the cluster itself, such as its nodes and tokens.
    #[must_use]
    pub fn cluster() -> Self {
        Self::new(Kind::Shared, "cluster", "")
    }

    fn new(kind: Kind, prefix: &str, name: &str) -> Self {
        Self {
            kind,
            key: [prefix.as_bytes(), name.as_bytes()].concat(),
        }
    }
}

impl Layout {
    /// Returns a layout with one group, for a cluster in one region.
    #[must_use]
    pub fn single(shards: u16) -> Self {
        Self {
            groups: vec![Group {
                home: String::new(),
                reach: Replication::Global,
                shards,
            }],
        }
    }

    /// Returns a layout with these groups.
    ///
    /// # Errors
    /// The number of groups or shards is invalid.
    pub fn new(groups: Vec<Group>) -> Result<Self, String> {
        if groups.is_empty() || groups.len() > ID_ALPHABET.len() {
            return Err(format!(
                "{} groups of shards are configured; a cluster has 1 to {}",
                groups.len(),
                ID_ALPHABET.len()
            ));
        }
        if groups.iter().any(|group| group.shards == 0) {
            return Err("a group needs at least one shard".to_owned());
        }
        let all: u32 = groups.iter().map(|group| u32::from(group.shards)).sum();
        if all > 1024 {
            return Err(format!("{all} shards are configured; the limit is 1024"));
        }
        Ok(Self { groups })
    }

    #[must_use]
    pub fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// Returns the total number of shards.
    #[must_use]
    pub fn shards(&self) -> u16 {
        self.groups.iter().map(|group| group.shards).sum()
    }

    /// Returns the shard of an object.
    #[must_use]
    pub fn shard_of(&self, key: &ShardKey) -> ShardId {
        let group = match &key.kind {
            Kind::Run(last) => self.group_of(*last),
            Kind::Pool(region) => self.group_for(region, Replication::Regional),
            Kind::Shared => 0,
        };
        let first: u16 = self.groups[..group].iter().map(|group| group.shards).sum();
        let within = shard_of(&key.key, self.groups[group].shards);
        ShardId::new(first + within.get())
    }

    /// Returns the group of a shard. `None`: the shard does not exist.
    #[must_use]
    pub fn group(&self, shard: ShardId) -> Option<&Group> {
        let mut first = 0;
        self.groups.iter().find(|group| {
            first += group.shards;
            shard.get() < first
        })
    }

    fn group_of(&self, last: u8) -> usize {
        let value = ID_ALPHABET.iter().position(|it| *it == last);
        value.unwrap_or(usize::from(last)) % self.groups.len()
    }

    /// Returns the best group for a region and a replication. A run that must survive the loss of a
    /// region never gets a regional group. Apart from that the home region is more important than
    /// the replication, because each step waits for several commits, and commits across regions are
    /// slow.
    fn group_for(&self, home: &str, reach: Replication) -> usize {
        let fits = |group: &Group| reach == Replication::Regional || group.reach == reach;
        let rank = |group: &Group| {
            (
                fits(group),
                !home.is_empty() && group.home == home,
                group.reach == reach,
            )
        };
        // Reversed, so that the first of the best groups wins.
        (0..self.groups.len())
            .rev()
            .max_by_key(|index| rank(&self.groups[*index]))
            .unwrap_or_default()
    }

    /// Returns the home of the group for runs with this region and replication. Empty: it has none.
    pub(crate) fn home_for(&self, region: &str, replication: Replication) -> &str {
        &self.groups[self.group_for(region, replication)].home
    }

    /// Returns the characters that the id of a run with this region and replication may end with.
    pub(crate) fn last_characters(&self, region: &str, replication: Replication) -> Vec<u8> {
        let group = self.group_for(region, replication);
        let fits = |last: &u8| self.group_of(*last) == group;
        ID_ALPHABET.iter().copied().filter(fits).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(home: &str, reach: Replication, shards: u16) -> Group {
        Group {
            home: home.to_owned(),
            reach,
            shards,
        }
    }

    fn three_regions() -> Layout {
        use Replication::{Global, Regional};
        Layout::new(vec![
            group("", Global, 2),
            group("eu", Regional, 4),
            group("us", Regional, 4),
            group("eu", Global, 2),
        ])
        .unwrap()
    }

    fn run(id: &str) -> ShardKey {
        ShardKey::run(&id.parse().unwrap())
    }

    #[test]
    fn one_group_uses_the_plain_hash() {
        let layout = Layout::single(8);
        for id in ["a-1", "recs-7x2", "w-Z", "w-_"] {
            let expected = shard_of(format!("run/{id}").as_bytes(), 8);
            assert_eq!(layout.shard_of(&run(id)), expected);
        }
        let artifact = ShardKey::artifact("model", "x");
        assert_eq!(layout.shard_of(&artifact), shard_of(b"artifact/model/x", 8));
    }

    #[test]
    fn id_created_for_a_region_selects_its_group() {
        let layout = three_regions();
        for (home, reach, shards) in [
            ("eu", Replication::Regional, 2..6),
            ("us", Replication::Regional, 6..10),
            ("eu", Replication::Global, 10..12),
            // No global group has this home. Surviving the loss of a region is more important.
            ("us", Replication::Global, 0..2),
        ] {
            let last_characters = layout.last_characters(home, reach);
            assert!(!last_characters.is_empty());
            for last in last_characters {
                for n in 0..20 {
                    let id = format!("w-{n}{}", char::from(last));
                    let shard = layout.shard_of(&run(&id)).get();
                    assert!(
                        shards.contains(&shard),
                        "{home} {reach:?}: {id} is in {shard}"
                    );
                }
            }
        }
    }

    #[test]
    fn pools_use_their_region_and_other_objects_the_first_group() {
        let layout = three_regions();
        let shard = layout.shard_of(&ShardKey::pool("mesos-us", "us"));
        assert_eq!(layout.group(shard).unwrap().home, "us");
        for key in [
            ShardKey::cluster(),
            ShardKey::bundle("d"),
            ShardKey::artifact("m", "1"),
        ] {
            assert!(layout.shard_of(&key).get() < 2, "{key:?}");
        }
    }

    #[test]
    fn every_shard_has_a_group() {
        let layout = three_regions();
        for shard in 0..layout.shards() {
            assert!(layout.group(ShardId::new(shard)).is_some());
        }
        assert!(layout.group(ShardId::new(layout.shards())).is_none());
        assert!(Layout::new(Vec::new()).is_err());
        assert!(Layout::new(vec![group("", Replication::Global, 0)]).is_err());
    }
}
