//! A network with faults: a UDP proxy between each two nodes.
//!
//! ```text
//!  node i ──► socket of link (i,j) ──[ i→j ]──► node j
//!         ◄──────────────────────────[ j→i ]───
//! ```
//!
//! Node `i` connects to the link's socket instead of node `j`. Two nodes have two links, one for each that
//! connects. Both links use the same faults. A cut of `i→j` therefore stops everything that `i` sends to `j`,
//! on connections of both nodes.
//!
//! * `shape`: the faults of a direction.
//! * `lane`: packets on their way in one direction.
//! * `link`: moves packets between sockets.
//! * `timer`: waits for the arrival of a packet.

mod lane;
mod link;
mod shape;
mod timer;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr},
    sync::Mutex,
    time::Duration,
};

use anyhow::{Context, Result};
use tokio::{task::JoinSet, time::sleep};

use self::{lane::Rules, link::Link};
use crate::locks::locked;

pub use self::shape::Shape;

/// Number of a node.
pub type Node = u64;

/// The network between the nodes of a cluster. Dropping it ends all links.
pub struct Network {
    rules: BTreeMap<(Node, Node), Rules>,
    sockets: BTreeMap<(Node, Node), SocketAddr>,
    /// The state of each direction without faults: its distance.
    whole: Mutex<BTreeMap<(Node, Node), Shape>>,
    flapping: Mutex<JoinSet<()>>,
    links: JoinSet<()>,
}

impl Network {
    /// Opens links between all nodes, which listen at these addresses. They reach this machine at `host`.
    ///
    /// # Errors
    /// No socket is free.
    pub async fn open(
        host: Ipv4Addr,
        nodes: &BTreeMap<Node, SocketAddr>,
        seed: u64,
    ) -> Result<Self> {
        let mut rules = BTreeMap::new();
        for from in nodes.keys() {
            for to in nodes.keys().filter(|to| *to != from) {
                rules.insert((*from, *to), Rules::default());
            }
        }
        let mut network = Self {
            rules,
            sockets: BTreeMap::new(),
            whole: Mutex::default(),
            flapping: Mutex::default(),
            links: JoinSet::new(),
        };
        for (from, to) in Vec::from_iter(network.pairs()) {
            let socket = link::open_socket(host.into())
                .await
                .context("open a socket of the proxy")?;
            network.sockets.insert((from, to), socket.local_addr()?);
            let link = Link {
                socket,
                to: *nodes.get(&to).context("every node has an address")?,
                forth: network.rules_of(from, to),
                back: network.rules_of(to, from),
                seed: seed ^ (from << 16) ^ to,
            };
            network.links.spawn(async move {
                if let Err(error) = link.run().await {
                    eprintln!("the proxy from node {from} to node {to} ended: {error}");
                }
            });
        }
        Ok(network)
    }

    fn pairs(&self) -> impl Iterator<Item = (Node, Node)> + '_ {
        self.rules.keys().copied()
    }

    fn rules_of(&self, from: Node, to: Node) -> Rules {
        self.rules.get(&(from, to)).cloned().unwrap_or_default()
    }

    /// Returns the address to which `from` must connect to reach `to`.
    #[must_use]
    pub fn route(&self, from: Node, to: Node) -> Option<SocketAddr> {
        self.sockets.get(&(from, to)).copied()
    }

    /// Cuts the direction from `from` to `to` only.
    pub fn cut(&self, from: Node, to: Node) {
        self.shape(from, to, Shape::CUT);
    }

    /// Cuts a node off from all others, in both directions.
    pub fn isolate(&self, node: Node) {
        self.split(&[&[node]]);
    }

    /// Cuts the connections between groups. Nodes outside of all groups are one more group.
    pub fn split(&self, groups: &[&[Node]]) {
        let group = |node: Node| groups.iter().position(|group| group.contains(&node));
        for (from, to) in self.pairs().filter(|(from, to)| group(*from) != group(*to)) {
            self.cut(from, to);
        }
    }

    /// Sets the faults of one direction.
    pub fn shape(&self, from: Node, to: Node, shape: Shape) {
        if let Some(rules) = self.rules.get(&(from, to)) {
            rules.set(shape);
        }
    }

    /// Sets the faults of all directions, in addition to their distances.
    pub fn shape_all(&self, shape: Shape) {
        for (from, to) in self.pairs() {
            let whole = self.whole_shape(from, to);
            self.shape(
                from,
                to,
                Shape {
                    delay_ms: shape.delay_ms + whole.delay_ms,
                    jitter_ms: shape.jitter_ms + whole.jitter_ms,
                    ..shape
                },
            );
        }
    }

    /// Sets the distance between two nodes in both directions.
    pub fn distance(&self, one: Node, other: Node, shape: Shape) {
        for (from, to) in [(one, other), (other, one)] {
            locked(&self.whole).insert((from, to), shape);
            self.shape(from, to, shape);
        }
    }

    fn whole_shape(&self, from: Node, to: Node) -> Shape {
        let whole = locked(&self.whole);
        whole.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Makes a node unreachable for `down` and reachable for `up` in turn, until [`Self::heal`].
    pub fn flap(&self, node: Node, down: Duration, up: Duration) {
        let directions: Vec<(Rules, Shape)> = self
            .pairs()
            .filter(|(from, to)| *from == node || *to == node)
            .map(|(from, to)| (self.rules_of(from, to), self.whole_shape(from, to)))
            .collect();
        locked(&self.flapping).spawn(async move {
            loop {
                for (rules, _) in &directions {
                    rules.set(Shape::CUT);
                }
                sleep(down).await;
                for (rules, whole) in &directions {
                    rules.set(*whole);
                }
                sleep(up).await;
            }
        });
    }

    /// Removes all faults. Distances stay.
    pub fn heal(&self) {
        locked(&self.flapping).abort_all();
        for (from, to) in self.pairs() {
            self.shape(from, to, self.whole_shape(from, to));
        }
    }

    /// Returns the pairs of nodes of which the first cannot reach the second.
    #[must_use]
    pub fn cuts(&self) -> BTreeSet<(Node, Node)> {
        let cut = self.rules.iter().filter(|(_, rules)| rules.get().cut);
        cut.map(|(pair, _)| *pair).collect()
    }
}

#[cfg(test)]
mod tests;
