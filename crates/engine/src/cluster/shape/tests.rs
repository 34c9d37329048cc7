use std::collections::BTreeMap;

use meson_consensus::Member;
use meson_core::definition::Replication::{Global, Regional};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// A cluster whose shards carry out each move at once.
struct Model {
    topology: Topology,
    shards: Vec<Replicas>,
    down: Voters,
}

/// Returns nodes from their numbers, regions and zones.
fn nodes(all: impl IntoIterator<Item = (u64, impl ToString, impl ToString)>) -> Members {
    let member = |(id, region, zone): (u64, _, _)| {
        let member = Member {
            region: ToString::to_string(&region),
            zone: ToString::to_string(&zone),
            ..Member::at(format!("node-{id}:7071"))
        };
        (NodeId::new(id), member)
    };
    all.into_iter().map(member).collect()
}

fn one_region(ids: impl IntoIterator<Item = u64>) -> Members {
    nodes(ids.into_iter().map(|id| (id, "eu", id % 3)))
}

fn limited(group: Group, replicas: u16) -> Group {
    Group {
        replicas: Some(replicas),
        ..group
    }
}

fn witnessed(home: &str, witness: u64) -> Group {
    Group {
        witnesses: [witness].into(),
        ..Group::new(home, Regional, 2)
    }
}

fn replicas(members: Members) -> Replicas {
    let voters = members.keys().copied().collect();
    Replicas { voters, members }
}

impl Model {
    fn found(members: &Members, groups: &[Group]) -> Self {
        let (topology, voters) = Topology::found(Layout::new(groups.to_vec()).unwrap(), members);
        let shard =
            |voters: Voters| replicas(voters.iter().map(|it| (*it, members[it].clone())).collect());
        let shards = voters.into_values().map(shard).collect();
        Self {
            topology,
            shards,
            down: Voters::new(),
        }
    }

    fn present(&self) -> Present<'_> {
        Present {
            topology: &self.topology,
            shards: &self.shards,
        }
    }

    fn plan(&self, members: &Members, groups: &[Group]) -> Result<Change, String> {
        let mut random = StdRng::seed_from_u64(self.shards.len() as u64);
        let is_up = |node| !self.down.contains(&node);
        let change = check_members(members.clone()).and_then(|members| {
            self.present()
                .plan(members, groups.to_vec(), is_up, Timestamp(1), || {
                    random.random()
                })
        });
        change.map_err(|error| error.to_string())
    }

    /// Carries out a change, and returns the number of replicas that it copies.
    fn apply(&mut self, members: &Members, groups: &[Group]) -> usize {
        let change = self.plan(members, groups).unwrap();
        let mut copies = 0;
        for step in moves(self.present(), &change, |_| true) {
            match step {
                Move::Describe { shard, node } | Move::Add { shard, node } => {
                    let replicas = &mut self.shards[usize::from(shard)];
                    replicas.members.insert(node, members[&node].clone());
                    copies += usize::from(replicas.voters.insert(node));
                }
                Move::Remove { shard, node } => {
                    let replicas = &mut self.shards[usize::from(shard)];
                    assert!(
                        replicas
                            .voters
                            .is_superset(&change.voters[usize::from(shard)])
                    );
                    replicas.voters.remove(&node);
                    replicas.members.remove(&node);
                }
                Move::Open(_) | Move::Place(_) => {}
                Move::Create(new) => self
                    .shards
                    .extend(new.map(|it| replicas(change.members_of(it)))),
                Move::Switch => self.topology = self.topology.after(&change, Timestamp(2)),
            }
        }
        let again = self.plan(members, groups).unwrap();
        assert_eq!(moves(self.present(), &again, |_| true), []);
        copies
    }

    /// Returns the lowest and the highest number of replicas on a node, and of shards that a node should lead.
    fn loads(&self) -> [(usize, usize); 2] {
        let replicas = Vec::from_iter(self.shards.iter().flat_map(|it| &it.voters));
        [replicas, Vec::from_iter(self.topology.leaders.values())].map(|all| {
            let nodes = self.present().members().into_keys();
            let counts =
                Vec::from_iter(nodes.map(|node| all.iter().filter(|it| ***it == node).count()));
            (*counts.iter().min().unwrap(), *counts.iter().max().unwrap())
        })
    }

    /// Returns the most voters that a shard has in one region or zone. Leaves out the shard that is on all nodes.
    fn most_in(&self, place: fn(&Member) -> String) -> usize {
        let others = (0..)
            .zip(&self.shards)
            .filter(|(it, _)| *it != self.present().cluster_shard());
        let most = others.flat_map(|(_, shard)| {
            let mut counts = BTreeMap::<String, usize>::new();
            for member in shard.members.values() {
                *counts.entry(place(member)).or_default() += 1;
            }
            counts.into_values()
        });
        most.max().unwrap()
    }
}

#[test]
fn groups_without_replicas_stay_on_all_their_nodes() {
    let mut members = nodes([(1, "eu", ""), (2, "eu", ""), (3, "other", "")]);
    let mut model = Model::found(&members, &[Group::new("", Global, 2), witnessed("eu", 3)]);
    members.remove(&NodeId::new(3));
    members.extend(nodes([(4, "other", ""), (5, "us", "")]));
    model.apply(&members, &[Group::new("", Global, 2), witnessed("eu", 4)]);
    let voters = model
        .shards
        .iter()
        .map(|it| Vec::from_iter(it.voters.iter().map(|it| it.get())));
    let expected = [&[1, 2, 4, 5][..], &[1, 2, 4, 5], &[1, 2, 4], &[1, 2, 4]];
    assert_eq!(Vec::from_iter(voters), expected);
    assert_eq!(model.topology.removed, [NodeId::new(3)].into());
}

#[test]
fn nine_nodes_share_the_replicas_and_leaders_of_three() {
    let groups = [limited(Group::new("", Global, 19), 3)];
    let mut model = Model::found(&one_region(1..=3), &groups);
    // Each new node gets the shard of the cluster and six others.
    assert_eq!(model.apply(&one_region(1..=9), &groups), 6 * 7);
    assert_eq!(model.loads(), [(7, 7), (2, 3)]);
    assert_eq!(model.most_in(|it| it.zone.clone()), 1);
    assert_eq!(model.apply(&one_region(1..=8), &groups), 6);
}

#[test]
fn shard_on_all_nodes_is_spared_if_others_suffice() {
    let model = Model::found(
        &one_region(1..=3),
        &[limited(Group::new("", Global, 18), 3)],
    );
    let spared = [3, 9, 18].map(|nodes| model.topology.spared_shard(nodes).map(ShardId::get));
    assert_eq!(spared, [None, Some(model.present().cluster_shard()), None]);
}

#[test]
fn hundred_nodes_in_ten_regions_are_balanced() {
    let cluster = |count| nodes((1..=count).map(|id| (id, format!("r{}", id % 10), id / 10 % 3)));
    let regional = (0..10).map(|it| limited(Group::new(&format!("r{it}"), Regional, 20), 3));
    let mut groups = vec![limited(Group::new("", Global, 21), 5)];
    let mut model = Model::found(&cluster(30), &groups);
    assert_eq!(model.most_in(|it| it.region.clone()), 1);
    groups.extend(regional);
    model.apply(&cluster(100), &groups);
    let [replicas, leaders] = model.loads();
    assert!(
        replicas.1 - replicas.0 <= 3 && leaders.1 <= 4,
        "{replicas:?} {leaders:?}"
    );
    assert_eq!(model.most_in(|it| format!("{} {}", it.region, it.zone)), 1);
}

#[test]
fn random_shapes_are_reached_and_then_stay() {
    for seed in 0..100 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut members = one_region([1]);
        let mut groups = vec![Group::new("", Global, 4)];
        let mut model = Model::found(&members, &groups);
        for round in 0..5 {
            members.retain(|_, _| random.random_ratio(3, 4));
            for id in (2 + 4 * round..).take(random.random_range(1..=4)) {
                members.extend(nodes([(
                    id,
                    random.random_range(0..3),
                    random.random_range(0..2),
                )]));
            }
            groups.extend(random.random::<bool>().then(|| Group::new("", Regional, 3)));
            for (index, group) in groups.iter_mut().enumerate() {
                let home = members.values().nth(random.random_range(0..members.len()));
                group.home.clone_from(&home.unwrap().region);
                group.replication = if index == 0 || random.random() {
                    Global
                } else {
                    Regional
                };
                let nodes = replicas::eligible(group, &members).len() as u16;
                group.replicas = random
                    .random::<bool>()
                    .then(|| random.random_range(1..=nodes));
            }
            model.apply(&members, &groups);
            let voters = Vec::from_iter(model.shards.iter().map(|it| it.voters.len()));
            assert_eq!(
                lacking(&model.topology.layout, &members, &voters),
                [],
                "{seed}"
            );
            for (shard, replicas) in (0..).map(ShardId::new).zip(&model.shards) {
                let group = model.topology.group(shard).unwrap();
                let mut at_home = replicas.members.values().map(|it| it.region == group.home);
                let fits = match group.replication {
                    Global => at_home.any(|it| it),
                    Regional => at_home.all(|it| it),
                };
                assert!(fits, "{seed}: {group:?} on {replicas:?}");
            }
        }
    }
}

#[test]
fn node_that_is_down_leaves_first() {
    let groups = [Group::new("", Global, 1)];
    let model = Model::found(&one_region(1..=3), &groups);
    let change = model.plan(&one_region([1]), &groups).unwrap();
    let left = moves(model.present(), &change, |node| node.get() != 3);
    let remove = |node| Move::Remove {
        shard: 0,
        node: NodeId::new(node),
    };
    assert_eq!(left, [remove(3), remove(2), Move::Switch]);
}

#[test]
fn node_that_is_down_gets_no_further_replica() {
    let groups = [limited(Group::new("", Global, 13), 3)];
    let mut model = Model::found(&one_region(1..=6), &groups);
    // Only node 3 is left in the zone of node 6.
    model.down = [3, 6].map(NodeId::new).into();
    let on_3 = |model: &Model| {
        Vec::from_iter(
            model
                .shards
                .iter()
                .map(|it| it.voters.contains(&NodeId::new(3))),
        )
    };
    let before = on_3(&model);
    model.apply(&one_region(1..=5), &groups);
    assert_eq!(on_3(&model), before);
    model.down.clear();
    model.apply(&one_region(1..=5), &groups);
    assert_eq!(model.most_in(|it| it.zone.clone()), 1);
}

#[test]
fn url_without_a_host_is_refused() {
    let member = Member {
        http: "http://".to_owned(),
        ..Member::at("node-1:7071")
    };
    let error = check_members([(NodeId::new(1), member)]).unwrap_err();
    assert_eq!(error.key, "cluster.member.http");
}

#[test]
fn learner_with_a_wrong_address_can_still_join() {
    let groups = [Group::new("", Global, 1)];
    let mut model = Model::found(&one_region(1..=3), &groups);
    model.shards[0]
        .members
        .insert(NodeId::new(4), Member::at("typo:7071"));
    assert!(
        model
            .plan(&one_region(1..=3), &groups)
            .unwrap()
            .leaving
            .is_empty()
    );
    assert_eq!(model.apply(&one_region(1..=4), &groups), 1);
}

#[test]
fn impossible_shapes_are_refused_with_a_remedy() {
    let (members, first) = (one_region(1..=3), Group::new("", Global, 2));
    let mut model = Model::found(&one_region(1..=4), std::slice::from_ref(&first));
    model.apply(&members, std::slice::from_ref(&first));
    let refusal = model.plan(&members, &[Group::new("eu", Regional, 2)]);
    assert!(refusal.unwrap_err().contains("the first group"));
    for (group, reason) in [
        (
            Group::new("ue", Regional, 1),
            "group 2: no node is in its home region \"ue\"; set `home` to one of: eu",
        ),
        (Group::new("", Regional, 1), "needs a `home`"),
        (
            limited(Group::new("eu", Regional, 1), 5),
            "can use only 3; add nodes",
        ),
        (limited(Group::new("", Global, 1), 0), "at least 1"),
        (witnessed("eu", 7), "its witness 7 is not a member"),
        (Group::new("", Global, 2_000), "the limit is 1024"),
    ] {
        let refusal = model.plan(&members, &[first.clone(), group]).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
    for (node, addr, reason) in [
        (
            4,
            "node-4:7071",
            "a number from 1 that the cluster never had",
        ),
        (5, "node-1:7071", "nodes 1 and 5 have the same address"),
        (5, "node-5", "write host:port"),
    ] {
        let mut members = members.clone();
        members.insert(NodeId::new(node), Member::at(addr));
        let refusal = model
            .plan(&members, std::slice::from_ref(&first))
            .unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn weak_shapes_get_warnings() {
    let members = nodes([(1, "eu", ""), (2, "eu", ""), (3, "us", "")]);
    let groups = [
        Group::new("", Global, 1),
        Group::new("eu", Regional, 1),
        witnessed("eu", 3),
    ];
    let change = Model::found(&members, &groups)
        .plan(&members, &groups)
        .unwrap();
    let expected = [
        "without any one of node 1, 2: regional runs of eu wait; give each group three replicas, with further nodes or a witness",
        "without region eu: the whole cluster stops, because its first group has no majority; use three regions, each with less \
         than half of the nodes",
    ];
    let (places, addresses, missing) = Default::default();
    let losses = losses(
        &change.layout,
        &change.members,
        &change.voters,
        places,
        addresses,
        missing,
    );
    assert_eq!(meson_protocol::survival::weaknesses(&losses), expected);
}

#[test]
fn repair_needs_only_the_shards_that_the_node_may_have() {
    let members = nodes((1..=6).map(|id| (id, if id < 4 { "eu" } else { "us" }, id)));
    let groups = [
        Group::new("", Global, 1),
        Group::new("eu", Regional, 1),
        Group::new("us", Regional, 1),
    ];
    let (mut model, node) = (Model::found(&members, &groups), NodeId::new(1));
    let without = |lost| {
        let shards = model.shards.iter().enumerate();
        let shards = Vec::from_iter(shards.map(|(at, it)| (at != lost).then(|| it.clone())));
        model
            .topology
            .plan_repair(node, &shards, Default::default(), Timestamp(1))
    };
    assert_eq!(
        without(1).unwrap_err(),
        "shard 1 has no majority without it"
    );
    let repair = without(2).unwrap();
    model.topology.repairs.insert(node, repair);
    assert_eq!(model.topology.due_repairs(|_| true), [(node, 0), (node, 1)]);
    assert_eq!(model.topology.due_repairs(|_| false), []);

    // Its removal ends the repair.
    let mut others = members.clone();
    others.remove(&node);
    model.apply(&others, &groups);
    assert!(!model.topology.is_repairing(node));
}

#[test]
fn address_changes_unless_its_node_runs_elsewhere() {
    let at = |addr: &str| Members::from([(NodeId::new(2), Member::at(addr))]);
    for (runs_at, is_allowed) in [(None, true), (Some("new:1"), true), (Some("old:1"), false)] {
        let checked = check_moves(&at("new:1"), &at("old:1"), |_| runs_at.map(str::to_owned));
        assert_eq!(checked.is_ok(), is_allowed, "{runs_at:?}");
    }
}
