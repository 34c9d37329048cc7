//! Reports capacity, without clock or socket.
//!
//! Kubernetes places the Pods. To keep matching, fair shares and `explain` as in other pools, the capacity is divided into
//! places of the size of one node. A place is not a promise: Kubernetes may use other nodes, or start new ones. So the
//! capacity of a class is withdrawn while Kubernetes finds no node for the Pods that were created already.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{Node, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use meson_broker::manager::{Capacity, CapacityKey, Event};
use meson_core::matching::Agent;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::Bytes;
use serde_json::Value;

/// Nodes of the same kind.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeClass {
    pub name: String,
    /// What Pods can use on one node.
    pub size: Resources,
    /// Most nodes, including those that an autoscaler can add.
    pub count: u32,
    /// Labels of the nodes. Pods of this class run only on nodes that have them.
    pub labels: BTreeMap<String, String>,
    pub tolerations: Vec<Toleration>,
}

/// Each Pod has its own address, so all of them can use the same ports.
const PORTS: RangeInclusive<u16> = 31_000..=32_000;
/// Nodes without a value for scratch space do not limit it.
const UNLIMITED: Bytes = Bytes(1 << 60);
const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";
pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";

/// Set by NVIDIA's GPU feature discovery.
const GPU_MODEL: &str = "nvidia.com/gpu.product";
pub(crate) const NO_NODES: &str = "the Kubernetes cluster has no nodes for Pods; for nodes with taints, set `tolerations` in `[pool.nodes]`";

/// How Pods use a class.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Use {
    /// Resources of the Pods, by place.
    pub(crate) places: BTreeMap<String, Resources>,
    /// Classes with Pods that wait for a node, with the reason.
    pub(crate) waiting: BTreeMap<String, String>,
    /// Those of them that get no further Pods now.
    pub(crate) closed: BTreeSet<String>,
    /// Why containers do not start.
    pub(crate) problems: BTreeSet<String>,
    /// Whether a quota allows no further GPU.
    pub(crate) all_gpus: bool,
}

pub(crate) struct Nodes {
    role: String,
    region: String,
    executor: Resources,
    classes: Vec<NodeClass>,
    /// Places and their free resources, as they were last reported.
    reported: BTreeMap<String, Resources>,
    /// Launches in this session; see [`Capacity::observed`].
    observed: u64,
}

impl Nodes {
    pub(crate) fn new(
        role: &str,
        region: &str,
        executor_mib: u64,
        classes: Vec<NodeClass>,
    ) -> Self {
        Self {
            role: role.to_owned(),
            region: region.to_owned(),
            executor: Resources {
                mem: Bytes::from_mib(executor_mib),
                ..Resources::ZERO
            },
            classes,
            reported: BTreeMap::new(),
            observed: 0,
        }
    }

    /// Sets the classes that the cluster has now.
    pub(crate) fn update(&mut self, classes: Vec<NodeClass>) {
        self.classes = classes;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.classes.is_empty()
    }

    /// Returns the class of a place like `gpu-3`.
    pub(crate) fn class(&self, place: &str) -> Option<&NodeClass> {
        let (name, _) = place.rsplit_once('-')?;
        self.classes.iter().find(|class| class.name == name)
    }

    /// Notes a launch. The capacity of the place is reported again.
    pub(crate) fn launched(&mut self, place: &str) {
        self.observed += 1;
        self.reported.remove(place);
    }

    /// Returns the changes since the last report.
    pub(crate) fn report(&mut self, used: &Use) -> Vec<Event> {
        let mut free = BTreeMap::new();
        for class in &self.classes {
            if used.closed.contains(&class.name) {
                continue;
            }
            for number in 1..=class.count {
                let place = format!("{}-{number}", class.name);
                let taken = used.places.get(&place).unwrap_or(&Resources::ZERO);
                let mut rest = class.size.minus(taken).minus(&self.executor);
                if used.all_gpus {
                    rest.gpus = 0;
                }
                if rest.cpus.0 > 0 && rest.mem.0 > 0 {
                    free.insert(place, (rest, class));
                }
            }
        }
        let mut events = Vec::new();
        self.reported.retain(|place, _| {
            let is_there = free.contains_key(place);
            if !is_there {
                events.push(Event::CapacityGone(CapacityKey {
                    role: self.role.clone(),
                    agent: place.clone(),
                }));
            }
            is_there
        });
        for (place, (rest, class)) in free {
            if self.reported.get(&place) != Some(&rest) {
                events.push(Event::Capacity(self.capacity(&place, rest, class)));
                self.reported.insert(place, rest);
            }
        }
        events
    }

    /// Withdraws all capacity.
    pub(crate) fn withdraw(&mut self) -> Vec<Event> {
        let all = std::mem::take(&mut self.reported).into_keys();
        all.map(|agent| {
            let role = self.role.clone();
            Event::CapacityGone(CapacityKey { role, agent })
        })
        .collect()
    }

    fn capacity(&self, place: &str, free: Resources, class: &NodeClass) -> Capacity {
        let label = |name: &str| class.labels.get(name).cloned().unwrap_or_default();
        let region = match self.region.as_str() {
            "" => label(REGION),
            region => region.to_owned(),
        };
        let mut attributes: BTreeMap<String, Value> = class
            .labels
            .iter()
            .map(|(name, value)| (name.clone(), Value::String(value.clone())))
            .collect();
        attributes.insert("class".to_owned(), Value::String(class.name.clone()));
        Capacity {
            role: self.role.clone(),
            agent: Arc::new(Agent::new(place, place, region, label(ZONE), attributes)),
            free,
            revocable: Resources::ZERO,
            ports: vec![PORTS],
            // Each Pod starts its own executor.
            warm: true,
            cpu_unit: MilliCpus(0),
            outage: None,
            observed: self.observed,
        }
    }

    /// Returns why there is no capacity, for people.
    pub(crate) fn remarks(&self, used: &Use) -> Vec<String> {
        if self.classes.is_empty() {
            return vec![NO_NODES.to_owned()];
        }
        let waiting = used.waiting.iter();
        let remark = |(class, reason): (&String, &String)| {
            format!("Kubernetes finds no node of class {class}: {reason}")
        };
        let problems = used.problems.iter();
        let problems =
            problems.map(|problem| format!("Kubernetes cannot start a container: {problem}"));
        waiting.map(remark).chain(problems).collect()
    }
}

/// Groups nodes by type, size and GPUs. By convention, nodes with GPUs have a taint with the name of this resource.
pub(crate) fn classes(nodes: &[Node], gpu_resource: &str) -> Vec<NodeClass> {
    let mut classes: BTreeMap<(String, u32, Vec<String>), NodeClass> = BTreeMap::new();
    for node in nodes {
        let spec = node.spec.clone().unwrap_or_default();
        let taints = spec.taints.unwrap_or_default();
        let is_closed = taints
            .iter()
            .any(|taint| taint.effect != "PreferNoSchedule" && taint.key != gpu_resource);
        if spec.unschedulable == Some(true) || is_closed {
            continue;
        }
        let status = node.status.clone().unwrap_or_default();
        let size = size(&status.allocatable.unwrap_or_default(), gpu_resource);
        let own = node.metadata.labels.as_ref();
        let labels: BTreeMap<String, String> =
            [INSTANCE_TYPE, ZONE, REGION, GPU_MODEL, "kubernetes.io/arch"]
                .into_iter()
                .filter_map(|name| Some((name.to_owned(), own?.get(name)?.clone())))
                .collect();
        let name = match labels.get(INSTANCE_TYPE) {
            Some(kind) => kind.clone(),
            None => format!("{}cpu-{}g", size.cpus.0 / 1000, size.mem.0 >> 30),
        };
        let name = match labels.get(ZONE) {
            Some(zone) => format!("{name}-{zone}"),
            None => name,
        };
        let class = classes
            .entry((name.clone(), size.gpus, labels.values().cloned().collect()))
            .or_insert(NodeClass {
                name,
                size,
                count: 0,
                labels,
                tolerations: Vec::new(),
            });
        class.count += 1;
        if taints.iter().any(|taint| taint.key == gpu_resource) {
            class.tolerations = vec![Toleration {
                key: Some(gpu_resource.to_owned()),
                operator: Some("Exists".to_owned()),
                ..Toleration::default()
            }];
        }
        // Nodes of one type can differ a little.
        class.size = Resources {
            cpus: class.size.cpus.min(size.cpus),
            mem: class.size.mem.min(size.mem),
            disk: class.size.disk.min(size.disk),
            ..size
        };
    }
    let mut names = BTreeSet::new();
    let with_own_name = |mut class: NodeClass| {
        while !names.insert(class.name.clone()) {
            class.name = format!("{}-{}gpu", class.name, class.size.gpus);
        }
        class
    };
    classes.into_values().map(with_own_name).collect()
}

fn size(allocatable: &BTreeMap<String, Quantity>, gpu_resource: &str) -> Resources {
    let amount = |name: &str| allocatable.get(name).and_then(thousandths);
    Resources {
        cpus: MilliCpus(amount("cpu").unwrap_or(0)),
        mem: Bytes(amount("memory").unwrap_or(0) / 1000),
        disk: amount("ephemeral-storage").map_or(UNLIMITED, |disk| Bytes(disk / 1000)),
        gpus: u32::try_from(amount(gpu_resource).unwrap_or(0) / 1000).unwrap_or(u32::MAX),
        // The number is ignored.
        ..Resources::ZERO
    }
}

/// Reads a quantity like `1500m`, `4`, `16Gi` or `1e3`, in thousandths.
pub(crate) fn thousandths(quantity: &Quantity) -> Option<u64> {
    let text = quantity.0.trim();
    let end = text
        .find(|letter: char| !letter.is_ascii_digit() && letter != '.')
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let factor = match unit {
        "" => 1.0,
        "m" => 1e-3,
        "k" => 1e3,
        "M" => 1e6,
        "G" => 1e9,
        "T" => 1e12,
        "Ki" => 1024.0,
        "Mi" => 1024.0_f64.powi(2),
        "Gi" => 1024.0_f64.powi(3),
        "Ti" => 1024.0_f64.powi(4),
        _ => 10_f64.powi(unit.strip_prefix(['e', 'E'])?.parse().ok()?),
    };
    let number: f64 = number.parse().ok()?;
    Some((number * factor * 1000.0) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recorded::recorded;

    fn class(name: &str, cpus: u64, count: u32) -> NodeClass {
        NodeClass {
            name: name.to_owned(),
            size: Resources {
                cpus: MilliCpus(cpus * 1000),
                mem: Bytes::from_mib(1064),
                ..Resources::ZERO
            },
            count,
            labels: [("disk".to_owned(), "ssd".to_owned())].into(),
            tolerations: Vec::new(),
        }
    }

    fn nodes() -> Nodes {
        Nodes::new(
            "*",
            "",
            64,
            vec![class("cpu", 4, 2), class("gpu-big", 8, 1)],
        )
    }

    /// Returns the places with their free CPUs. `None`: the capacity is withdrawn.
    fn reported(nodes: &mut Nodes, used: &Use) -> Vec<(String, Option<u64>)> {
        let events = nodes.report(used).into_iter();
        let of = |event| match event {
            Event::Capacity(capacity) => {
                let free = capacity.free.cpus.0 / 1000;
                (capacity.agent.id().to_owned(), Some(free))
            }
            Event::CapacityGone(key) => (key.agent, None),
            other => panic!("unexpected {other:?}"),
        };
        events.map(of).collect()
    }

    fn place(name: &str, free: Option<u64>) -> (String, Option<u64>) {
        (name.to_owned(), free)
    }

    #[test]
    fn each_possible_node_is_a_place() {
        let mut nodes = nodes();
        let all = [
            place("cpu-1", Some(4)),
            place("cpu-2", Some(4)),
            place("gpu-big-1", Some(8)),
        ];
        assert_eq!(reported(&mut nodes, &Use::default()), all);
        assert_eq!(reported(&mut nodes, &Use::default()), []);
        let name = |place| nodes.class(place).map(|class| class.name.clone());
        assert_eq!(name("gpu-big-1").as_deref(), Some("gpu-big"));
        assert_eq!(name("other-1"), None);
    }

    #[test]
    fn pods_reduce_the_capacity_of_their_place() {
        let mut nodes = nodes();
        nodes.report(&Use::default());
        nodes.launched("cpu-2");
        let taken = |cpus| Resources {
            cpus: MilliCpus(cpus),
            ..Resources::ZERO
        };
        let mut used = Use::default();
        used.places.insert("cpu-2".to_owned(), taken(1000));
        assert_eq!(reported(&mut nodes, &used), [place("cpu-2", Some(3))]);
        used.places.insert("cpu-2".to_owned(), taken(4000));
        assert_eq!(reported(&mut nodes, &used), [place("cpu-2", None)]);
    }

    #[test]
    fn class_without_free_nodes_offers_nothing() {
        let mut nodes = nodes();
        nodes.report(&Use::default());
        let reason = "0/3 nodes are available".to_owned();
        let used = Use {
            waiting: [("cpu".to_owned(), reason)].into(),
            closed: ["cpu".to_owned()].into(),
            ..Use::default()
        };
        let gone = [place("cpu-1", None), place("cpu-2", None)];
        assert_eq!(reported(&mut nodes, &used), gone);
        let remark = "Kubernetes finds no node of class cpu: 0/3 nodes are available";
        assert_eq!(nodes.remarks(&used), [remark]);
        assert_eq!(reported(&mut nodes, &Use::default()).len(), 2);
    }

    #[test]
    fn nodes_of_one_type_are_a_class() {
        let node = |cpu: &str| {
            let mut node: Node = recorded("gpu-node");
            let allocatable = node.status.as_mut().unwrap().allocatable.as_mut().unwrap();
            allocatable.insert("cpu".to_owned(), Quantity(cpu.to_owned()));
            allocatable.insert("memory".to_owned(), Quantity("7936Mi".to_owned()));
            node
        };
        let nodes = [node("1930m"), node("2"), recorded("frozen-node")];
        // Its driver is not installed yet.
        let mut new = node("2");
        new.status
            .as_mut()
            .unwrap()
            .allocatable
            .as_mut()
            .unwrap()
            .remove("nvidia.com/gpu");
        let [without, class] = &classes(&[&nodes[..], &[new]].concat(), "nvidia.com/gpu")[..]
        else {
            panic!("expected two classes")
        };
        assert_eq!((without.name.as_str(), without.size.gpus), ("m5.large", 0));
        assert_eq!((class.name.as_str(), class.count), ("m5.large-2gpu", 2));
        assert_eq!(class.size.cpus, MilliCpus(1930));
        assert_eq!(
            (class.size.mem, class.size.gpus),
            (Bytes::from_mib(7936), 2)
        );
        assert_eq!(class.labels.len(), 2);
        assert_eq!(class.tolerations[0].key.as_deref(), Some("nvidia.com/gpu"));
        let allocatable = nodes[0].status.clone().unwrap().allocatable.unwrap();
        assert_eq!(size(&allocatable, "amd.com/gpu").gpus, 0);
    }

    #[test]
    fn quantities_of_kubernetes_are_read() {
        for (text, expected) in [
            ("1500m", Some(1500)),
            ("4", Some(4000)),
            ("0.5", Some(500)),
            ("2Ki", Some(2_048_000)),
            ("1e3", Some(1_000_000)),
            ("", None),
            ("4 apples", None),
        ] {
            assert_eq!(thousandths(&Quantity(text.to_owned())), expected, "{text}");
        }
    }
}
