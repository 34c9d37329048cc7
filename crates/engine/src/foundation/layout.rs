//! Assigns runs, pools and other objects to shards. The result is the same on every node of a cluster.
//!
//! Shards are divided into *groups*. A group has a home region. The nodes of this region lead its
//! shards while they can. The voters of a regional group are in its home region, perhaps with one
//! witness elsewhere. The voters of a global group are in all regions. A cluster in one region has
//! one group.
//!
//! | object | group |
//! |---|---|
//! | run | selected by the end of its id, which is chosen when the id is created |
//! | cached result of a confined run, or of one in a regional group | the group of the run |
//! | broker of a pool | a group of the pool's region |
//! | everything else | the first group |
//!
//! Within the group, the hash of the object's key selects the shard. So the id of a run is enough
//! to find it. For this reason the order and the sizes of the groups never change.
//!
//! The last character of an id selects one of the groups with which the cluster was founded. A group that is added later
//! has a random *tag*, like `_q7xk2m`, and the ids of its runs end with that. So existing ids stay where they are.

use meson_consensus::{ShardId, shard_of};
use meson_core::definition::Replication;
use meson_core::ids::RunId;
use meson_core::units::Timestamp;
pub use meson_protocol::api::Group;
use serde::{Deserialize, Serialize};

use super::shape_error::ShapeError;

/// The characters of the random part of a run id.
pub(crate) const ID_ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";
/// Length of a tag, with its `_`. Users can choose ids, and none of those may end with a future tag by chance.
pub(crate) const TAG_BYTES: usize = 7;
const SHARDS_KEY: &str = "cluster.group.shards";

/// All groups of a cluster, in their permanent order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    groups: Vec<Group>,
    /// The tags of the last groups.
    tags: Vec<String>,
    /// Earlier layouts that chose other groups for new runs, the oldest first.
    former: Vec<Former>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Former {
    groups: Vec<Group>,
    /// When it was replaced.
    until: Timestamp,
}

/// Identifies a stored object. Its hash selects the shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardKey {
    kind: Kind,
    key: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    Run,
    /// An object in the group of this run.
    Near(RunId),
    /// The region of a pool.
    Pool(String),
    /// An object that all regions share.
    Shared,
}

impl ShardKey {
    #[must_use]
    pub fn run(run: &RunId) -> Self {
        Self::new(Kind::Run, "run/", run.as_str())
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

    /// Returns the same key in the group of a run.
    pub(crate) fn near(self, run: &RunId) -> Self {
        Self {
            kind: Kind::Near(run.clone()),
            ..self
        }
    }

    /// Returns whether the id of a run selects the group.
    pub(crate) fn is_run(&self) -> bool {
        matches!(self.kind, Kind::Run | Kind::Near(_))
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
        Self::founded(vec![Group::new("", Replication::Global, shards)])
    }

    fn founded(groups: Vec<Group>) -> Self {
        Self {
            groups,
            tags: Vec::new(),
            former: Vec::new(),
        }
    }

    /// Returns a layout with these groups.
    ///
    /// # Errors
    /// The number of groups or shards is invalid.
    pub fn new(groups: Vec<Group>) -> Result<Self, ShapeError> {
        if groups.is_empty() || groups.len() > ID_ALPHABET.len() {
            return Err(ShapeError::new(
                "cluster.group",
                format!("{} groups of shards are configured", groups.len()),
                format!("a cluster has 1 to {}", ID_ALPHABET.len()),
            ));
        }
        if groups.iter().any(|group| group.shards == 0) {
            return Err(ShapeError::new(
                SHARDS_KEY,
                "a group needs at least one shard",
                "raise `shards`",
            ));
        }
        let all: u32 = groups.iter().map(|group| u32::from(group.shards)).sum();
        if all > 1024 {
            return Err(ShapeError::new(
                SHARDS_KEY,
                format!("{all} shards are configured"),
                "the limit is 1024",
            ));
        }
        Ok(Self::founded(groups))
    }

    /// Returns the layout that follows this one. `random` has the bits for the tags of new groups.
    ///
    /// # Errors
    /// The groups are invalid, or the existing ones do not keep their sizes.
    pub fn next(
        &self,
        groups: Vec<Group>,
        now: Timestamp,
        mut random: impl FnMut() -> u32,
    ) -> Result<Self, ShapeError> {
        let mut next = Self {
            groups: Self::new(groups)?.groups,
            ..self.clone()
        };
        if next.groups.len() < self.groups.len() {
            let cause = format!(
                "the cluster has {} groups, not {}, and none can be removed, because runs never move",
                self.groups.len(),
                next.groups.len()
            );
            return Err(ShapeError::new(
                "cluster.group",
                cause,
                "give a group another `home` instead",
            ));
        }
        self.check_sizes(&next.groups)?;
        while next.founding() > self.founding() {
            let bits = random() as usize;
            let character = |n| char::from(ID_ALPHABET[(bits >> (5 * n)) & 31]);
            let tag = std::iter::once('_').chain((0..TAG_BYTES - 1).map(character));
            let tag = String::from_iter(tag);
            if !next.tags.contains(&tag) {
                next.tags.push(tag);
            }
        }
        let place = |it: &Group| (it.home.clone(), it.replication);
        if !self
            .groups
            .iter()
            .map(place)
            .eq(next.groups.iter().map(place))
        {
            next.former.push(Former {
                groups: self.groups.clone(),
                until: now,
            });
        }
        Ok(next)
    }

    /// Fails if one of these groups has another size than the group at its position.
    ///
    /// # Errors
    /// The problem and its remedy.
    pub fn check_sizes(&self, groups: &[Group]) -> Result<(), ShapeError> {
        let mut pairs = (1..).zip(self.groups.iter().zip(groups));
        match pairs.find(|(_, (has, wanted))| has.shards != wanted.shards) {
            None => Ok(()),
            Some((number, (has, wanted))) => Err(ShapeError::new(
                SHARDS_KEY,
                format!(
                    "group {number} of the cluster has {} shards, not {}, and the ids of its runs depend on that",
                    has.shards, wanted.shards
                ),
                "to get more shards, add a [[cluster.group]] at the end, and run `mesonctl cluster apply`",
            )),
        }
    }

    /// Returns how often the groups for new runs have changed.
    pub(crate) fn generation(&self) -> usize {
        self.former.len()
    }

    /// Records when this layout replaces the one of `generation`.
    pub(crate) fn begin(&mut self, generation: usize, now: Timestamp) {
        if let Some(former) = self.former.get_mut(generation) {
            former.until = now;
        }
    }

    /// Returns the earlier layouts that were replaced at `since` or later, the newest first.
    pub(crate) fn former(&self, since: Timestamp) -> impl Iterator<Item = Self> {
        let later = self.former.iter().rev().filter(move |it| it.until >= since);
        later.map(|it| Self {
            tags: self.tags[..it.groups.len() - self.founding()].to_vec(),
            ..Self::founded(it.groups.clone())
        })
    }

    /// Returns the number of groups without a tag.
    fn founding(&self) -> usize {
        self.groups.len() - self.tags.len()
    }

    /// Returns the number of shards with which the cluster was founded.
    #[must_use]
    pub fn founding_shards(&self) -> u16 {
        let founding = &self.groups[..self.founding()];
        founding.iter().map(|group| group.shards).sum()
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

    /// Returns the index of an object's group.
    pub(crate) fn group_with(&self, key: &ShardKey) -> usize {
        match &key.kind {
            Kind::Run => self.group_of(&key.key),
            Kind::Pool(region) => self.group_for(region, Replication::Regional),
            Kind::Near(run) => self.group_of(run.as_str().as_bytes()),
            Kind::Shared => 0,
        }
    }

    /// Returns the shard of an object.
    #[must_use]
    pub fn shard_of(&self, key: &ShardKey) -> ShardId {
        self.shard_in(self.group_with(key), &key.key)
    }

    /// Returns the shards of an object in the groups that its group has replaced, the latest first, and in the first group.
    pub(crate) fn earlier_shards(&self, key: &ShardKey) -> Vec<ShardId> {
        let own = self.group_with(key);
        let (home, replication) = (&self.groups[own].home, self.groups[own].replication);
        let replaced = self
            .former(Timestamp(0))
            .map(|it| it.group_for(home, replication));
        let mut seen = std::collections::BTreeSet::from([own]);
        let groups = replaced.chain([0]).filter(|it| seen.insert(*it));
        groups.map(|it| self.shard_in(it, &key.key)).collect()
    }

    /// Returns the numbers of the shards in the group of an object.
    pub(crate) fn shards_near(&self, key: &ShardKey) -> std::ops::Range<u16> {
        let group = Group::numbered(&self.groups).nth(self.group_with(key));
        group.map(|(_, shards)| shards).unwrap_or_default()
    }

    /// Returns the shard that the hash of `key` selects in a group. The group must exist.
    pub(crate) fn shard_in(&self, group: usize, key: &[u8]) -> ShardId {
        let first: u16 = self.groups[..group].iter().map(|group| group.shards).sum();
        let within = shard_of(key, self.groups[group].shards);
        ShardId::new(first + within.get())
    }

    /// Returns the group of a shard. `None`: the shard does not exist.
    #[must_use]
    pub fn group(&self, shard: ShardId) -> Option<&Group> {
        let mut groups = Group::numbered(&self.groups);
        groups.find_map(|(group, shards)| shards.contains(&shard.get()).then_some(group))
    }

    /// Returns the group of a run id, or of its end.
    fn group_of(&self, id: &[u8]) -> usize {
        if let Some(added) = self.tags.iter().position(|it| id.ends_with(it.as_bytes())) {
            return self.founding() + added;
        }
        let last = id.last().copied().unwrap_or_default();
        let value = ID_ALPHABET.iter().position(|it| *it == last);
        value.unwrap_or(usize::from(last)) % self.founding()
    }

    /// Returns the best group for a region and a replication. A run that must survive the loss of a
    /// region never gets a regional group. Apart from that the home region is more important than
    /// the replication, because each step waits for several commits, and commits across regions are
    /// slow.
    ///
    /// An added group takes no runs from other regions. It replaces the earlier groups with its home and replication.
    fn group_for(&self, home: &str, replication: Replication) -> usize {
        let rank = |(_, group): &(usize, &Group)| {
            (
                replication == Replication::Regional || group.replication == replication,
                !home.is_empty() && group.home == home,
                group.replication == replication,
            )
        };
        let is_open = |(index, group): &(usize, &Group)| {
            *index < self.founding() || group.home.is_empty() || group.home == home
        };
        // Reversed, so that the first of the best groups wins.
        let groups = self.groups.iter().enumerate().rev();
        let Some((first, best)) = groups.clone().filter(is_open).max_by_key(rank) else {
            return 0;
        };
        let mut added = groups.take(self.tags.len());
        let newest =
            added.find(|(_, it)| it.home == best.home && it.replication == best.replication);
        newest.map_or(first, |(index, _)| index)
    }

    /// Returns the home of the group for runs with this region and replication. Empty: it has none.
    pub(crate) fn home_for(&self, region: &str, replication: Replication) -> &str {
        &self.groups[self.group_for(region, replication)].home
    }

    /// Returns the texts that the id of a run with this region and replication may end with: a tag, or single characters.
    pub(crate) fn endings(&self, region: &str, replication: Replication) -> Vec<String> {
        let group = self.group_for(region, replication);
        if let Some(added) = group.checked_sub(self.founding()) {
            return vec![self.tags[added].clone()];
        }
        let last = ID_ALPHABET
            .iter()
            .filter(|it| self.group_of(&[**it]) == group);
        last.map(|it| char::from(*it).to_string()).collect()
    }

    /// Returns the end of an id that selects its group: a tag, or else the last character.
    pub(crate) fn ending_of<'r>(&self, run: &'r RunId) -> &'r str {
        let id = run.as_str();
        let has_tag = self.tags.iter().any(|it| id.ends_with(it));
        &id[id.len() - if has_tag { TAG_BYTES } else { 1 }..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_group_inherits_from_its_predecessor_and_the_first() {
        let regional = |home| Group::new(home, Replication::Regional, 1);
        let mut groups = vec![
            Group::new("", Replication::Global, 1),
            regional("us"),
            regional("eu"),
        ];
        let before = Layout::new(groups.clone()).unwrap();
        groups.push(regional("eu"));
        let after = before.next(groups, Timestamp(1), || 0).unwrap();
        let earlier = |run: &str| {
            after.earlier_shards(&ShardKey::result("series").near(&run.parse().unwrap()))
        };
        assert_eq!(earlier("w-1_000000"), [2, 0].map(ShardId::new));
        assert_eq!(earlier("w-1"), [ShardId::new(0)]);
        assert!(earlier("w-0").is_empty());
    }

    fn group(home: &str, reach: Replication, shards: u16) -> Group {
        Group::new(home, reach, shards)
    }

    fn with(layout: &Layout, added: &[Group]) -> Layout {
        let mut bits = 1_000 * layout.tags.len() as u32..;
        let groups = [layout.groups(), added].concat();
        let next = layout.next(groups, Timestamp(5), || bits.next().unwrap());
        next.unwrap()
    }

    /// Returns the shard of a new run.
    fn shard_for(layout: &Layout, home: &str, reach: Replication) -> u16 {
        let id = format!("w-1{}", layout.endings(home, reach)[0]);
        layout.shard_of(&run(&id)).get()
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
            let last_characters = layout.endings(home, reach);
            assert!(!last_characters.is_empty());
            for last in last_characters {
                for n in 0..20 {
                    let id = format!("w-{n}{last}");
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
    fn added_groups_leave_existing_objects_in_their_shards() {
        let before = three_regions();
        let after = with(&before, &[group("asia", Replication::Regional, 3)]);
        let ids =
            (0..500).flat_map(|n| [format!("w-{n:x}"), format!("job_{n}"), format!("a_{n:06}1")]);
        let keys = ids.flat_map(|id| [run(&id), ShardKey::workflow(&id)]);
        for key in keys {
            assert_eq!(before.shard_of(&key), after.shard_of(&key), "{key:?}");
        }
        assert_eq!(Vec::from_iter(after.former(Timestamp(5))), [before]);
        assert_eq!(after.former(Timestamp(6)).count(), 0);
    }

    #[test]
    fn added_group_takes_only_the_runs_of_its_region() {
        use Replication::{Global, Regional};
        let layout = with(&Layout::single(2), &[group("us", Regional, 2)]);
        assert!((2..4).contains(&shard_for(&layout, "us", Regional)));
        for (home, reach) in [("", Regional), ("eu", Regional), ("us", Global)] {
            assert!(shard_for(&layout, home, reach) < 2, "{home} {reach:?}");
        }
        // More shards, for any region and for one.
        let layout = with(&layout, &[group("", Global, 2), group("us", Regional, 2)]);
        assert!((4..6).contains(&shard_for(&layout, "eu", Regional)));
        assert!((6..8).contains(&shard_for(&layout, "us", Regional)));
    }

    #[test]
    fn existing_groups_keep_their_number_and_sizes() {
        let layout = three_regions();
        let next = |groups: &[Group]| layout.next(groups.to_vec(), Timestamp(0), || 0);
        assert!(
            next(&layout.groups()[..3])
                .unwrap_err()
                .cause
                .contains("none can be removed")
        );
        let mut swapped = layout.groups().to_vec();
        swapped.swap(0, 1);
        assert!(
            next(&swapped)
                .unwrap_err()
                .cause
                .contains("has 2 shards, not 4")
        );
        assert_eq!(next(layout.groups()).unwrap(), layout);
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
