//! Reports the free capacity of nodes, without clock or socket.
//!
//! A report is not a promise. If another user's job takes the node first, our job waits for it in Slurm's queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use meson_core::matching::Agent;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::{Bytes, Duration, Timestamp};
use meson_mesos::types::TaskInfo;
use meson_slurm::Node;
use meson_slurm::node::Amounts;
use serde_json::Value;

use crate::manager::{Capacity, CapacityKey, Event};

/// Scratch space of nodes for which Slurm has no value. Slurm does not allocate scratch space, so it is no limit.
const UNKNOWN_DISK: Bytes = Bytes(1 << 60);

/// How long capacity is kept after the last request was placed, because its launch needs the capacity.
const KEEP: Duration = Duration::from_secs(10);

/// The `RealMemory` of nodes for which `slurm.conf` has no value.
const DEFAULT_MEMORY_MIB: u64 = 1;

#[derive(Debug)]
pub(super) struct Nodes {
    /// The role of the capacity: a Slurm pool has only one.
    role: String,
    partition: String,
    region: String,
    /// Memory that an executor uses in addition to its step.
    executor_mib: u64,
    nodes: BTreeMap<String, Node>,
    /// Nodes and their free resources, as they were last reported.
    reported: BTreeMap<String, (Node, Amounts)>,
    /// Whether requests wait. Only then are the nodes read regularly.
    wanted: bool,
    /// When requests waited last. Before the first one, capacity is only shown.
    wanted_until: Option<Timestamp>,
    /// Whether `nodes` was read recently enough to place tasks.
    current: bool,
    /// Launches in this session; see [`Capacity::observed`].
    observed: u64,
}

impl Nodes {
    pub(super) fn new(role: &str, partition: &str, region: &str, executor_mib: u64) -> Self {
        Self {
            role: role.to_owned(),
            partition: partition.to_owned(),
            region: region.to_owned(),
            executor_mib,
            nodes: BTreeMap::new(),
            reported: BTreeMap::new(),
            wanted: false,
            wanted_until: None,
            current: false,
            observed: 0,
        }
    }

    pub(super) fn set_wanted(&mut self, wanted: bool, now: Timestamp) {
        if wanted || self.wanted {
            self.wanted_until = Some(now);
        }
        self.wanted = wanted;
    }

    /// Returns whether to ask Slurm for its nodes. At the start it is asked in any case, to show them to people.
    pub(super) fn are_wanted(&self) -> bool {
        self.wanted || self.nodes.is_empty()
    }

    /// Sets the nodes that Slurm has now.
    pub(super) fn update(&mut self, nodes: Vec<Node>) {
        let of_partition = nodes.into_iter();
        let of_partition = of_partition.filter(|node| node.partitions.contains(&self.partition));
        self.nodes = of_partition.map(|node| (node.name.clone(), node)).collect();
        self.current = true;
    }

    /// Notes a launch. The node's capacity is reported again.
    pub(super) fn launched(&mut self, node: &str) {
        self.observed += 1;
        self.reported.remove(node);
    }

    /// Returns the changes since the last report. `pending` is what our jobs will use on nodes that do not show it
    /// yet.
    pub(super) fn report(
        &mut self,
        pending: &BTreeMap<String, Amounts>,
        now: Timestamp,
    ) -> Vec<Event> {
        let mut events = Vec::new();
        let (nodes, role) = (&self.nodes, &self.role);
        let gone = |agent: &String| {
            Event::CapacityGone(CapacityKey {
                role: role.clone(),
                agent: agent.clone(),
            })
        };
        self.reported.retain(|name, _| {
            let is_open = nodes.get(name).is_some_and(|node| node.closed().is_none());
            if !is_open {
                events.push(gone(name));
            }
            is_open
        });
        let open = nodes.values().filter(|node| node.closed().is_none());
        for node in open.filter(|_| self.current) {
            let pending = pending.get(&node.name).copied().unwrap_or_default();
            let free = minus(node.free(), pending);
            let is_news = match self.reported.get(&node.name) {
                Some((known, had)) => *had != free || known != node,
                None => free.cpus > 0 && free.mem_mib > self.executor_mib,
            };
            if is_news {
                events.push(Event::Capacity(self.capacity(node, free)));
                let name = node.name.clone();
                self.reported.insert(name, (node.clone(), free));
            }
        }
        let is_needed = |until: Timestamp| self.wanted || now.since(until) <= KEEP;
        if !self.wanted_until.is_some_and(is_needed) {
            // The nodes are not read again before the next request. By then, this capacity would be outdated.
            events.extend(self.reported.keys().map(gone));
            self.reported.clear();
            self.current = false;
        }
        events
    }

    fn capacity(&self, node: &Node, free: Amounts) -> Capacity {
        let memory = free.mem_mib.saturating_sub(self.executor_mib);
        let mut attributes = BTreeMap::new();
        let mut set = |name: &str, value: &str| {
            let value = Value::String(value.to_owned());
            attributes.entry(name.to_owned()).or_insert(value);
        };
        set("partition", &self.partition);
        if let Some(arch) = &node.arch {
            set("arch", arch);
        }
        for feature in &node.features {
            // Many sites use features of the form `name=value`.
            let (name, value) = feature.split_once('=').unwrap_or((feature, "true"));
            set(name, value);
        }
        let (name, host) = (node.name.as_str(), node.hostname.as_str());
        let agent = Agent::new(name, host, self.region.as_str(), "", attributes);
        Capacity {
            role: self.role.clone(),
            agent: Arc::new(agent),
            free: Resources {
                cpus: MilliCpus(free.cpus.saturating_mul(1000)),
                mem: Bytes::from_mib(memory),
                disk: node.tmp_mib.map_or(UNKNOWN_DISK, Bytes::from_mib),
                gpus: u32::try_from(free.gpus).unwrap_or(u32::MAX),
                ..Resources::ZERO
            },
            revocable: Resources::ZERO,
            ports: Vec::new(),
            // Each job starts its own executor.
            warm: true,
            cpu_unit: MilliCpus(node.cpus_per_core.saturating_mul(1000)),
            outage: None,
            observed: self.observed,
        }
    }

    /// Returns whether a node takes jobs, now or after its present ones.
    pub(super) fn take_jobs(&self) -> bool {
        let mut nodes = self.nodes.values();
        nodes.any(|it| it.closed().is_none() && it.total.mem_mib > DEFAULT_MEMORY_MIB)
    }

    /// Returns why nodes have no free capacity, for people.
    pub(super) fn remarks(&self) -> Vec<String> {
        if self.nodes.is_empty() {
            return vec![format!("Slurm's partition {} has no nodes", self.partition)];
        }
        let remark = |node: &Node| {
            let name = &node.name;
            let free = node.free();
            match node.closed() {
                Some(why) => Some(format!("Slurm's node {name} takes no jobs: {why}")),
                None if node.total.mem_mib <= DEFAULT_MEMORY_MIB => Some(format!(
                    "Slurm's node {name} has no memory to give: set its RealMemory in slurm.conf"
                )),
                None if free.cpus == 0 => Some(format!(
                    "Slurm's node {name}: jobs use all of its {} CPUs",
                    node.total.cpus
                )),
                None if free.mem_mib <= self.executor_mib => {
                    Some(format!("Slurm's node {name}: jobs use all of its memory"))
                }
                None => None,
            }
        };
        self.nodes.values().filter_map(remark).collect()
    }
}

/// Returns the resources that a task requests from Slurm: whole CPUs, and memory for its executor too.
pub(super) fn amounts(task: &TaskInfo, executor_mib: u64) -> Amounts {
    let total = |name| meson_mesos::resources::scalar_total(&task.resources, name);
    Amounts {
        cpus: (total("cpus").ceil() as u64).max(1),
        mem_mib: total("mem").ceil() as u64 + executor_mib,
        gpus: total("gpus").round() as u64,
    }
}

pub(super) fn plus(a: Amounts, b: Amounts) -> Amounts {
    Amounts {
        cpus: a.cpus.saturating_add(b.cpus),
        mem_mib: a.mem_mib.saturating_add(b.mem_mib),
        gpus: a.gpus.saturating_add(b.gpus),
    }
}

fn minus(a: Amounts, b: Amounts) -> Amounts {
    Amounts {
        cpus: a.cpus.saturating_sub(b.cpus),
        mem_mib: a.mem_mib.saturating_sub(b.mem_mib),
        gpus: a.gpus.saturating_sub(b.gpus),
    }
}

#[cfg(test)]
mod tests {
    use meson_mesos::types::Resource;

    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);

    fn node(name: &str, cpus: u64, mem_mib: u64) -> Node {
        Node {
            name: name.to_owned(),
            hostname: format!("{name}.example"),
            states: vec!["IDLE".to_owned()],
            reason: None,
            partitions: vec!["main".to_owned()],
            features: vec!["ssd".to_owned(), "rack=a".to_owned()],
            arch: Some("x86_64".to_owned()),
            total: Amounts {
                cpus,
                mem_mib,
                gpus: 0,
            },
            allocated: Amounts::default(),
            cpus_per_core: 1,
            tmp_mib: None,
        }
    }

    fn drained(name: &str) -> Node {
        Node {
            states: vec!["IDLE".to_owned(), "DRAIN".to_owned()],
            reason: Some("disk is bad".to_owned()),
            ..node(name, 2, 1000)
        }
    }

    fn nodes(all: Vec<Node>) -> Nodes {
        let mut nodes = Nodes::new("*", "main", "", 64);
        nodes.set_wanted(true, NOW);
        nodes.update(all);
        nodes
    }

    /// Returns name, CPUs and memory in MiB of reported nodes.
    fn reported(nodes: &mut Nodes, pending: &BTreeMap<String, Amounts>) -> Vec<(String, u64, u64)> {
        let events = nodes.report(pending, NOW).into_iter();
        let capacity = events.filter_map(|event| match event {
            Event::Capacity(capacity) => Some(capacity),
            _ => None,
        });
        capacity
            .map(|it| {
                (
                    it.agent.id().to_owned(),
                    it.free.cpus.0 / 1000,
                    it.free.mem.0 >> 20,
                )
            })
            .collect()
    }

    #[test]
    fn open_nodes_are_reported_once_with_room_for_the_executor() {
        let mut nodes = nodes(vec![node("a", 4, 1064), drained("b")]);
        let none = BTreeMap::new();
        assert_eq!(reported(&mut nodes, &none), [("a".to_owned(), 4, 1000)]);
        assert_eq!(reported(&mut nodes, &none), []);
        nodes.update(vec![node("a", 5, 1064)]);
        assert_eq!(reported(&mut nodes, &none), [("a".to_owned(), 5, 1000)]);
    }

    #[test]
    fn pending_jobs_reduce_the_capacity_after_a_launch() {
        let mut nodes = nodes(vec![node("a", 4, 2064)]);
        reported(&mut nodes, &BTreeMap::new());
        let task = TaskInfo {
            resources: vec![
                Resource::scalar("cpus", 1.5),
                Resource::scalar("mem", 936.0),
            ],
            ..TaskInfo::default()
        };
        let holds = amounts(&task, 64);
        assert_eq!((holds.cpus, holds.mem_mib), (2, 1000));
        nodes.launched("a");
        let pending = BTreeMap::from([("a".to_owned(), holds)]);
        assert_eq!(reported(&mut nodes, &pending), [("a".to_owned(), 2, 1000)]);
        nodes.launched("a");
        let all = Amounts { cpus: 4, ..holds };
        let pending = BTreeMap::from([("a".to_owned(), all)]);
        assert_eq!(reported(&mut nodes, &pending), [], "nothing is left");
    }

    #[test]
    fn capacity_of_a_closed_node_is_withdrawn_and_explained() {
        let mut nodes = nodes(vec![node("a", 2, 1000), node("b", 2, 1000)]);
        nodes.report(&BTreeMap::new(), NOW);
        nodes.update(vec![drained("a"), node("b", 2, 1000)]);
        let gone = Event::CapacityGone(CapacityKey {
            role: "*".to_owned(),
            agent: "a".to_owned(),
        });
        assert_eq!(nodes.report(&BTreeMap::new(), NOW), [gone]);
        assert_eq!(
            nodes.remarks(),
            ["Slurm's node a takes no jobs: drain: disk is bad"]
        );
        nodes.update(vec![node("a", 2, 1), node("b", 2, 1000)]);
        assert_eq!(
            nodes.remarks(),
            ["Slurm's node a has no memory to give: set its RealMemory in slurm.conf"]
        );
        nodes.update(Vec::new());
        assert_eq!(nodes.remarks(), ["Slurm's partition main has no nodes"]);
    }

    #[test]
    fn capacity_is_only_shown_before_the_first_request() {
        let mut nodes = Nodes::new("*", "main", "", 64);
        nodes.update(vec![node("a", 2, 1000)]);
        let none = BTreeMap::new();
        let events = nodes.report(&none, NOW);
        assert!(
            matches!(&events[..], [Event::Capacity(_), Event::CapacityGone(_)]),
            "{events:?}"
        );
        nodes.set_wanted(true, NOW);
        assert_eq!(nodes.report(&none, NOW), [], "the nodes may have changed");
        nodes.update(vec![node("a", 2, 1000)]);
        assert_eq!(reported(&mut nodes, &none).len(), 1);
    }

    #[test]
    fn old_capacity_is_withdrawn_when_no_request_waits() {
        let none = BTreeMap::new();
        let later = NOW.after(Duration::from_secs(60));
        let mut nodes = nodes(vec![node("a", 2, 1000)]);
        assert_eq!(nodes.report(&none, NOW).len(), 1);
        assert_eq!(nodes.report(&none, later), [], "a request waits");

        nodes.set_wanted(false, later);
        let end = later.after(KEEP);
        assert_eq!(nodes.report(&none, end), [], "the last one is launched");
        let events = nodes.report(&none, end.after(Duration(1)));
        assert!(matches!(events[..], [Event::CapacityGone(_)]), "{events:?}");

        nodes.set_wanted(true, end);
        assert_eq!(nodes.report(&none, end), [], "the nodes may have changed");
        nodes.update(vec![node("a", 1, 1000)]);
        assert!(matches!(
            &nodes.report(&none, end)[..],
            [Event::Capacity(capacity)] if capacity.free.cpus == MilliCpus(1000)
        ));
    }

    #[test]
    fn features_are_attributes_and_cores_are_units() {
        let mut node = node("a", 2, 1000);
        node.cpus_per_core = 2;
        let mut nodes = nodes(vec![node]);
        let events = nodes.report(&BTreeMap::new(), NOW);
        let [Event::Capacity(capacity)] = &events[..] else {
            panic!("{events:?}")
        };
        for (name, value) in [("ssd", "true"), ("rack", "a"), ("partition", "main")] {
            assert_eq!(capacity.agent.attributes()[name], value);
        }
        assert_eq!(capacity.cpu_unit, MilliCpus(2000));
    }
}
