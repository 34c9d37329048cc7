//! Compares this node with the members that run, and finds out how it would start.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use meson_artifacts::Store;
use meson_engine::Coordinators;
use meson_engine::bootstrap::Forecast;
use meson_engine::settings::differences;
use meson_protocol::api::{ClusterView, SettingsView, SharedSettings};
use tokio::time::sleep;

use super::report::{Report, warn};
use crate::certificates::Certificates;
use crate::claim::Claim;
use crate::cluster::ClusterNode;
use crate::config::Config;
use crate::nodes::{Nodes, Presence, running};

/// The header `Date` has whole seconds, and an answer takes time.
const CLOCK_WARNING_SECONDS: u64 = 5;
const CLOCK_PROBLEM_SECONDS: u64 = 60;
/// Rounds of questions, until a member that answers over HTTP counts as unreachable.
const ROUNDS: usize = 4;
const ROUND_PAUSE: Duration = Duration::from_millis(750);

/// What the other members have answered.
#[derive(Default)]
pub(super) struct Members {
    presence: BTreeMap<u64, Presence>,
    /// `None`: no node serves requests.
    pub(super) view: Option<SettingsView>,
}

impl Members {
    /// Reports strangers, clocks, blocked ports and settings.
    pub(super) async fn ask(config: &Config, nodes: &Nodes, report: &mut Report) -> Self {
        let (presence, mut view) = (nodes.presence().await, None);
        for (node, presence) in presence.iter().filter(|(node, _)| **node != nodes.own) {
            let (part, url) = (format!("node {node}"), &nodes.urls[node]);
            match presence {
                Presence::Absent => warn(&part, &format!("it does not run, or {url} is blocked")),
                Presence::Stranger(cause) => report.part(&part, vec![format!(
                    "cannot use {url}: {cause}; check the clock of this machine, and that this file and its certificates belong to that cluster"
                )]),
                Presence::Running { ahead_seconds } => {
                    let (apart, side) = (ahead_seconds.unsigned_abs(), if *ahead_seconds > 0 { "behind" } else { "ahead of" });
                    let text = format!("the clock of this machine is {apart} s {side} that of the node; synchronize the clocks");
                    match apart {
                        ..CLOCK_WARNING_SECONDS => report.part(&part, Vec::new()),
                        CLOCK_WARNING_SECONDS..CLOCK_PROBLEM_SECONDS => warn(&part, &text),
                        _ => report.part(&part, vec![text]),
                    }
                }
            }
        }
        report_blocked_links(nodes, &running(&presence), report).await;
        for node in running(&presence) {
            if view.is_none() {
                view = nodes
                    .get::<SettingsView>(node, "/v1/cluster/settings")
                    .await
                    .ok();
            }
        }
        if let Some(view) = view
            .as_ref()
            .filter(|it| it.nodes.iter().any(|it| it.id != nodes.own))
        {
            let mut all =
                BTreeMap::from_iter(view.nodes.iter().map(|it| (it.id, it.values.clone())));
            all.insert(nodes.own, config.shared(nodes.secret()));
            // They differ during each change, so this must not keep a script from restarting the node.
            match &differences(&all)[..] {
                [] => report.part("settings", Vec::new()),
                found => found.iter().for_each(|it| warn("settings", it)),
            }
        }
        Self { presence, view }
    }

    /// Returns whether a member has a pool with the `own` settings.
    pub(super) fn use_pool(&self, name: &str, own: &SharedSettings) -> bool {
        let prefix = format!("pool.{name}.");
        let mut all = self.view.iter().flat_map(|it| &it.nodes);
        all.any(|node| {
            let mut keys = own.iter().filter(|it| it.0.starts_with(&prefix)).peekable();
            keys.peek().is_some() && keys.all(|(key, value)| node.values.get(key) == Some(value))
        })
    }

    pub(super) fn use_store(&self, store: &Store) -> bool {
        let mut known = self.view.iter().flat_map(|it| it.stores.values());
        known.any(|it| it.was_at(store.blobs.place()))
    }

    /// Takes the steps of a start that change nothing. Returns whether the node would begin a new cluster.
    pub(super) async fn try_start(
        &self,
        config: &Config,
        claim: &Claim,
        report: &mut Report,
    ) -> anyhow::Result<bool> {
        let mut config = config.clone();
        claim.admit(&mut config).await?;
        if running(&self.presence).contains(&config.node.id) {
            // A second process with its number would make the others close its connections.
            report.part("start: the node runs", Vec::new());
            return Ok(false);
        }
        if let Err(error) = TcpListener::bind(&config.http.listen)
            && error.kind() == ErrorKind::AddrNotAvailable
        {
            anyhow::bail!(
                "{} is not an address of this machine; use the number of this node, or correct the address",
                config.http.listen
            );
        }
        if claim.has_data() {
            report.part("start: the node continues with its data", Vec::new());
            return Ok(false);
        }
        let forecast = self.forecast(&config).await?;
        match &forecast {
            Forecast::Copies => report.part("start: the node has no data, and copies that of the cluster, as a new member or in a repair", Vec::new()),
            Forecast::Founds => report.part("start: the node begins a new cluster", Vec::new()),
            Forecast::Waits(reason) => warn("start", reason),
        }
        Ok(forecast == Forecast::Founds)
    }

    async fn forecast(&self, config: &Config) -> anyhow::Result<Forecast> {
        let Some(mut cluster) = config.cluster.clone() else {
            return Ok(Forecast::Founds);
        };
        let secret = meson_protocol::secret::read(&config.secret_file()?)?;
        let Some(identity) = Certificates::load(config, &secret)?.identity() else {
            return Ok(Forecast::Founds);
        };
        // The node may start meanwhile, and needs its port.
        cluster.listen = SocketAddr::new(cluster.listen.parse::<SocketAddr>()?.ip(), 0).to_string();
        let member = ClusterNode::join_mesh(
            config,
            &cluster,
            identity,
            cluster.members(),
            [].into(),
            None,
        )?;
        let (running, mut rounds) = (running(&self.presence), 1..ROUNDS);
        let (forecast, blocked) = loop {
            let forecast = member.forecast(config, &cluster).await;
            let mut links = member.link().links().into_iter();
            let blocked =
                links.find(|it| it.round_trip.is_none() && running.contains(&it.node.get()));
            if blocked.is_none() || rounds.next().is_none() {
                break (forecast, blocked);
            }
            sleep(ROUND_PAUSE).await;
        };
        member.leave().await;
        // The members refuse a node until it is added.
        match blocked.filter(|_| !cluster.join && forecast != Forecast::Copies) {
            None => Ok(forecast),
            Some(link) => anyhow::bail!(
                "node {} runs, but this machine cannot connect to it {}; open that UDP port",
                link.node,
                link.problem.unwrap_or_default()
            ),
        }
    }
}

/// Reports connections from and to this node that fail although both ends answer over HTTP.
async fn report_blocked_links(nodes: &Nodes, running: &[u64], report: &mut Report) {
    let mut blocked = Vec::new();
    // A node that has just started needs a moment.
    for round in (0..ROUNDS).take_while(|_| running.contains(&nodes.own)) {
        if round > 0 {
            sleep(ROUND_PAUSE).await;
        }
        blocked.clear();
        for from in running {
            let view = nodes.get::<ClusterView>(*from, "/v1/cluster").await;
            for to in view.into_iter().flat_map(|it| it.nodes) {
                let counts = running.contains(&to.id) && [*from, to.id].contains(&nodes.own);
                if let Some(cause) = to
                    .problem
                    .filter(|_| counts && to.rtt_ms.is_none() && to.id != *from)
                {
                    blocked.push(format!(
                        "node {from} cannot connect to node {}, although both answer over HTTP: {cause}; open the UDP port of both, in both directions",
                        to.id
                    ));
                }
            }
        }
        if blocked.is_empty() {
            return;
        }
    }
    if !blocked.is_empty() {
        report.part("connections", blocked);
    }
}
