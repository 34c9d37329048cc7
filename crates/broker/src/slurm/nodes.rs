//! Reports the capacity of nodes, without clock or socket.
//!
//! The jobs of other users do not reduce it, because Slurm makes room only for jobs in its queue. So the broker submits as many
//! jobs as the partition could run. Further requests wait in the broker, which knows their order.

use std::collections::BTreeMap;
use std::sync::Arc;

use meson_core::expression::Expression;
use meson_core::matching::Agent;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::run::LaunchSpec;
use meson_core::units::Bytes;
use meson_mesos::types::TaskInfo;
use meson_slurm::Node;
use meson_slurm::node::Amounts;
use serde_json::Value;

use crate::manager::{Capacity, CapacityKey, Event};

/// Scratch space of nodes for which Slurm has no value. Slurm does not allocate scratch space, so it is no limit.
const UNKNOWN_DISK: Bytes = Bytes(1 << 60);

/// The `RealMemory` of nodes for which `slurm.conf` has no value.
const DEFAULT_MEMORY_MIB: u64 = 1;

/// The nodes of the partition and its time limit, at the last reading.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    nodes: BTreeMap<String, (Node, Arc<Agent>)>,
    pub(super) max_minutes: Option<u64>,
}

impl Inventory {
    /// Returns the nodes that a step must not get. Slurm's constraints cannot express each `where`. A preference becomes a
    /// condition only if the `planned` node meets it and has room.
    pub(super) fn excluded(
        &self,
        spec: &LaunchSpec,
        planned: &str,
        needed: Amounts,
        keep_gpus: bool,
    ) -> Vec<String> {
        let holds = |condition: &Expression, agent: &Agent| {
            matches!(condition.holds(&agent.context()), Ok(true))
        };
        let free = self.nodes.get(planned).filter(|(node, _)| {
            spec.gang.is_single() && needed.minus(node.free()) == Amounts::default()
        });
        let prefer = spec
            .prefer
            .as_ref()
            .filter(|it| free.is_some_and(|(_, agent)| holds(it, agent)));
        let unfit = self.nodes.values().filter(|(node, agent)| {
            keep_gpus && needed.gpus == 0 && node.total.gpus > 0
                || node
                    .tmp_mib
                    .is_some_and(|it| Bytes::from_mib(it) < spec.resources.disk)
                || !spec.require.iter().chain(prefer).all(|it| holds(it, agent))
        });
        unfit.map(|(node, _)| node.name.clone()).collect()
    }
}

#[derive(Debug)]
pub(super) struct Nodes {
    /// The role of the capacity: a Slurm pool has only one.
    role: String,
    partition: String,
    region: String,
    /// Memory that an executor uses in addition to its step.
    executor_mib: u64,
    pub(super) inventory: Arc<Inventory>,
    /// The nodes as they were last reported. `None`: the report must be repeated.
    reported: BTreeMap<String, Option<Amounts>>,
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
            inventory: Arc::default(),
            reported: BTreeMap::new(),
            observed: 0,
        }
    }

    /// Sets the nodes that Slurm has now, and the time limit of the partition.
    pub(super) fn update(&mut self, mut nodes: Vec<Node>, max_minutes: Option<u64>) {
        nodes.retain(|node| node.partitions.contains(&self.partition));
        let entry = |node: Node| {
            let agent = Arc::new(self.agent(&node));
            (node.name.clone(), (node, agent))
        };
        let nodes: BTreeMap<_, _> = nodes.into_iter().map(entry).collect();
        for (name, reported) in &mut self.reported {
            reported.take_if(|_| nodes.get(name) != self.inventory.nodes.get(name));
        }
        self.inventory = Arc::new(Inventory { nodes, max_minutes });
    }

    /// Notes a launch. The node's capacity is reported again.
    pub(super) fn launched(&mut self, node: &str) {
        self.observed += 1;
        self.reported.remove(node);
    }

    /// Returns the changes since the last report. `planned` has the attempts that count for each node.
    pub(super) fn report(&mut self, planned: &BTreeMap<String, Amounts>) -> Vec<Event> {
        let mut events = Vec::new();
        let nodes = &self.inventory.nodes;
        self.reported.retain(|name, _| {
            let is_open = nodes
                .get(name)
                .is_some_and(|(node, _)| node.closed().is_none());
            if !is_open {
                events.push(Event::CapacityGone(CapacityKey {
                    role: self.role.clone(),
                    agent: name.clone(),
                }));
            }
            is_open
        });
        for (node, agent) in nodes.values().filter(|(node, _)| node.closed().is_none()) {
            let held = planned.get(&node.name).copied().unwrap_or_default();
            let free = node.total.minus(held);
            let is_news = match self.reported.get(&node.name) {
                Some(had) => *had != Some(free),
                None => free.cpus > 0 && free.mem_mib > self.executor_mib,
            };
            if is_news {
                events.push(Event::Capacity(self.capacity(node, agent, free)));
                self.reported.insert(node.name.clone(), Some(free));
            }
        }
        events
    }

    fn all(&self) -> impl Iterator<Item = &Node> {
        self.inventory.nodes.values().map(|(node, _)| node)
    }

    fn agent(&self, node: &Node) -> Agent {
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
        if let Some(gpu_type) = &node.gpu_type {
            set("gpu_type", gpu_type);
        }
        let (name, host) = (node.name.as_str(), node.hostname.as_str());
        Agent::new(name, host, self.region.as_str(), "", attributes)
    }

    fn capacity(&self, node: &Node, agent: &Arc<Agent>, free: Amounts) -> Capacity {
        let memory = free.mem_mib.saturating_sub(self.executor_mib);
        Capacity {
            role: self.role.clone(),
            agent: Arc::clone(agent),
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
        self.all()
            .any(|it| it.closed().is_none() && it.total.mem_mib > DEFAULT_MEMORY_MIB)
    }

    /// Returns why nodes take no jobs, for people.
    pub(super) fn remarks(&self) -> Vec<String> {
        if self.inventory.nodes.is_empty() {
            return vec![format!("Slurm's partition {} has no nodes", self.partition)];
        }
        let remark = |node: &Node| {
            let name = &node.name;
            match node.closed() {
                Some(why) => Some(format!("Slurm's node {name} takes no jobs: {why}")),
                None if node.total.mem_mib <= DEFAULT_MEMORY_MIB => Some(format!(
                    "Slurm's node {name} has no memory to give: set its RealMemory in slurm.conf"
                )),
                None => None,
            }
        };
        self.all().filter_map(remark).collect()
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

#[cfg(test)]
mod tests {
    use meson_mesos::types::Resource;

    use super::*;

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
            gpu_type: None,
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
        nodes.update(all, None);
        nodes
    }

    /// Returns name, CPUs and memory in MiB of reported nodes.
    fn reported(nodes: &mut Nodes, pending: &BTreeMap<String, Amounts>) -> Vec<(String, u64, u64)> {
        let events = nodes.report(pending).into_iter();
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
        nodes.update(vec![node("a", 5, 1064)], None);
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
        nodes.report(&BTreeMap::new());
        nodes.update(vec![drained("a"), node("b", 2, 1000)], None);
        let gone = Event::CapacityGone(CapacityKey {
            role: "*".to_owned(),
            agent: "a".to_owned(),
        });
        assert_eq!(nodes.report(&BTreeMap::new()), [gone]);
        assert_eq!(
            nodes.remarks(),
            ["Slurm's node a takes no jobs: drain: disk is bad"]
        );
        nodes.update(vec![node("a", 2, 1), node("b", 2, 1000)], None);
        assert_eq!(
            nodes.remarks(),
            ["Slurm's node a has no memory to give: set its RealMemory in slurm.conf"]
        );
        nodes.update(Vec::new(), None);
        assert_eq!(nodes.remarks(), ["Slurm's partition main has no nodes"]);
    }

    #[test]
    fn jobs_of_other_users_do_not_reduce_the_capacity() {
        let mut busy = node("a", 2, 1064);
        busy.allocated = busy.total;
        assert_eq!(
            reported(&mut nodes(vec![busy]), &BTreeMap::new()),
            [("a".to_owned(), 2, 1000)]
        );
    }

    #[test]
    fn features_are_attributes_and_cores_are_units() {
        let mut node = node("a", 2, 1000);
        node.cpus_per_core = 2;
        let mut nodes = nodes(vec![node]);
        let events = nodes.report(&BTreeMap::new());
        let [Event::Capacity(capacity)] = &events[..] else {
            panic!("{events:?}")
        };
        for (name, value) in [("ssd", "true"), ("rack", "a"), ("partition", "main")] {
            assert_eq!(capacity.agent.attributes()[name], value);
        }
        assert_eq!(capacity.cpu_unit, MilliCpus(2000));
    }
}
