//! Files and addresses of a cluster, and the configurations of its coordinators.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use meson_launcher::machines::Placement;
use meson_launcher::{Programs, config, end_of_log, free_ports};
use meson_protocol::moments;

use crate::{names::variant_name, proxy::Network, servers::StoreServer, settings::Settings};

pub(super) const CLUSTER: &str = "chaos";

/// Only the coordinators see this subfolder.
const STORES: &str = "stores";
/// Only the agents see this subfolder.
const SHARED: &str = "shared";

/// Addresses and files for readers.
#[derive(Clone, Debug)]
pub struct Directory {
    /// The coordinators' APIs.
    pub nodes: BTreeMap<u64, String>,
    /// The Mesos masters.
    pub masters: Vec<String>,
    /// The file to which steps write their executions. All agents share its folder.
    pub traces: PathBuf,
}

/// Addresses of all processes.
pub(super) struct Addresses {
    http: BTreeMap<u64, SocketAddr>,
    mesh: BTreeMap<u64, SocketAddr>,
    masters: Vec<SocketAddr>,
}

impl Addresses {
    /// Adds a machine for each server. Each has a subfolder of `folder`. `for_pods` is the address at which Pods reach the host.
    pub(super) fn choose(
        settings: &Settings,
        folder: &Path,
        placement: &mut Placement,
        for_pods: Option<Ipv4Addr>,
    ) -> Result<Self> {
        let at = |address| anyhow::Ok(SocketAddr::from((address, free_ports(1)?[0])));
        let (mut http, mut mesh) = (BTreeMap::new(), BTreeMap::new());
        for node in 1..=settings.nodes {
            let folders = [node_folder(folder, node), folder.join(STORES)];
            let address = placement.add(&format!("node-{node}"), &folders)?;
            http.insert(node, at(for_pods.unwrap_or(address))?);
            mesh.insert(node, at(address)?);
        }
        for agent in 1..=settings.agents {
            let folders = [agent_folder(folder, agent), folder.join(SHARED)];
            placement.add(&format!("agent-{agent}"), &folders)?;
        }
        let master = |pool| {
            let name = format!("master-{pool}");
            at(placement.add(&name, &[folder.join(&name)])?)
        };
        let masters = (0..settings.pools().len()).map(master);
        Ok(Self {
            http,
            mesh,
            masters: masters.collect::<Result<_>>()?,
        })
    }
}

/// Creates the folder of a cluster, and returns its path without links. Processes are recognized by their working directories.
pub(super) fn create(folder: &Path) -> Result<PathBuf> {
    for part in ["logs", SHARED] {
        std::fs::create_dir_all(folder.join(part))
            .with_context(|| format!("make {} in {}", part, folder.display()))?;
    }
    Ok(folder.canonicalize()?)
}

pub(super) fn traces(folder: &Path) -> PathBuf {
    folder.join(SHARED).join("traces")
}

fn node_folder(folder: &Path, node: u64) -> PathBuf {
    folder.join(format!("nodes/{node}"))
}

fn agent_folder(folder: &Path, agent: u64) -> PathBuf {
    folder.join(format!("agents/{agent}"))
}

/// Files and addresses of a cluster.
pub(super) struct Layout {
    pub(super) programs: Programs,
    folder: PathBuf,
    addresses: Addresses,
    pub(super) settings: Settings,
    /// The members in the configurations, after the first change of the shape. `None`: the founders.
    pub(super) members: Option<BTreeSet<u64>>,
    /// The addresses at which coordinators reach the masters.
    pub(super) pools: Vec<SocketAddr>,
    /// How often the cluster was restored from a backup.
    pub(super) restores: u64,
}

impl Layout {
    pub(super) fn new(
        bin: PathBuf,
        folder: PathBuf,
        addresses: Addresses,
        settings: &Settings,
    ) -> Result<Self> {
        std::fs::write(folder.join("secret"), "a secret for tests only")?;
        let layout = Self {
            programs: Programs(bin),
            folder,
            pools: addresses.masters.clone(),
            restores: 0,
            members: None,
            addresses,
            settings: settings.clone(),
        };
        for region in settings
            .stores
            .iter()
            .map(|it| Some(it.as_str()))
            .chain([None])
        {
            std::fs::create_dir_all(layout.store(region))?;
        }
        Ok(layout)
    }

    /// Returns the path of a program of the current release.
    pub(super) fn program(&self, name: &str) -> Result<PathBuf> {
        Self::program_in(&self.programs.0, name)
    }

    pub(super) fn program_in(folder: &Path, name: &str) -> Result<PathBuf> {
        let program = folder.join(name);
        ensure!(
            program.is_file(),
            "{} is missing; install mesond and meson-executor next to mesonctl, or name their folder with --bin",
            program.display()
        );
        Ok(program)
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(super) fn stores(&self) -> PathBuf {
        self.folder.join(STORES)
    }

    /// Returns the folder of a region's store. `None`: the default store.
    pub(super) fn store(&self, region: Option<&str>) -> PathBuf {
        let region = region.or(self.settings.default_store.as_deref());
        // The name of a region may not be that of a file.
        let own = self
            .settings
            .stores
            .iter()
            .position(|it| Some(it.as_str()) == region);
        self.stores()
            .join(own.map_or("store".to_owned(), |it| format!("store-{it}")))
    }

    /// Returns the name of the socket for aimed faults. A running cluster has its port for itself.
    pub(super) fn moments_socket(&self) -> String {
        format!(
            "meson-chaos-{}-{}",
            std::process::id(),
            self.master_address(0).port()
        )
    }

    pub(super) fn certificates(&self) -> PathBuf {
        self.folder.join("certs")
    }

    pub(super) fn data(&self, node: u64) -> PathBuf {
        node_folder(&self.folder, node).join(format!("data-{}", self.id(node)))
    }

    /// Returns the number of a node in its configuration. Each restore needs new ones.
    fn id(&self, node: u64) -> u64 {
        node + 10 * self.restores
    }

    /// Returns the file that sets a coordinator's own clock.
    pub(super) fn clock(&self, node: u64) -> PathBuf {
        node_folder(&self.folder, node).join("clock")
    }

    pub(super) fn config(&self, node: u64) -> PathBuf {
        node_folder(&self.folder, node).join("node.toml")
    }

    pub(super) fn log(&self, name: &str) -> PathBuf {
        self.folder.join(format!("logs/{name}.log"))
    }

    pub(super) fn end_of_log(&self, name: &str) -> String {
        end_of_log(&self.log(name))
    }

    pub(super) fn agents(&self) -> PathBuf {
        self.folder.join("agents")
    }

    pub(super) fn agent(&self, agent: u64) -> PathBuf {
        agent_folder(&self.folder, agent)
    }

    /// Returns the folder of a master, by its index among the pools.
    pub(super) fn master(&self, pool: usize) -> PathBuf {
        self.folder.join(format!("master-{pool}"))
    }

    pub(super) fn master_address(&self, pool: usize) -> SocketAddr {
        self.addresses.masters[pool]
    }

    pub(super) fn master_url(&self, pool: usize) -> String {
        format!("http://{}", self.master_address(pool))
    }

    pub(super) fn url(&self, node: u64) -> String {
        format!("http://{}", self.addresses.http[&node])
    }

    /// Returns the address at which each node listens for the others.
    pub(super) fn mesh(&self) -> &BTreeMap<u64, SocketAddr> {
        &self.addresses.mesh
    }

    pub(super) fn directory(&self) -> Directory {
        Directory {
            nodes: (1..=self.settings.nodes)
                .map(|node| (node, self.url(node)))
                .collect(),
            masters: (0..self.addresses.masters.len())
                .map(|pool| self.master_url(pool))
                .collect(),
            traces: traces(&self.folder),
        }
    }

    /// Gives each coordinator a copy of the secret, and of the certificates if there are any.
    pub(super) fn copy_keys(&self) -> Result<()> {
        let certificates = std::fs::read_dir(self.certificates().join("coordinators"));
        let mut keys = vec![self.folder.join("secret")];
        for entry in certificates.into_iter().flatten() {
            keys.push(entry?.path());
        }
        for node in 1..=self.settings.nodes {
            let own = self.keys(node);
            std::fs::create_dir_all(&own)?;
            for key in &keys {
                std::fs::copy(key, own.join(key.file_name().unwrap_or_default()))?;
            }
        }
        Ok(())
    }

    fn keys(&self, node: u64) -> PathBuf {
        node_folder(&self.folder, node).join("keys")
    }

    /// Writes the configuration of a coordinator. `pool` is an additional part of it.
    pub(super) fn write_config(
        &self,
        node: u64,
        network: &Network,
        store: Option<&dyn StoreServer>,
        pool: &str,
    ) -> Result<()> {
        let path = self.config(node);
        let text = self.config_text(node, network, store)? + pool;
        std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))
    }

    fn config_text(
        &self,
        node: u64,
        network: &Network,
        server: Option<&dyn StoreServer>,
    ) -> Result<String> {
        let text = |path: &Path| format!("{:?}", path.display().to_string());
        let settings = &self.settings;
        let is_alone = settings.nodes == 1 || (settings.begins_alone && self.members.is_none());
        let mut toml = format!(
            "[node]\nid = {}\ncluster = {CLUSTER:?}\nregion = {:?}\ndata = {}\nsecret = {}\n",
            self.id(node),
            settings.region(node),
            text(&self.data(node)),
            text(&self.keys(node).join("secret")),
        );
        if settings.groups.is_empty() {
            writeln!(toml, "shards = {}", settings.shards)?;
        }
        if !is_alone {
            writeln!(toml, "zone = {:?}", settings.zone(node))?;
        }
        let listen = self.addresses.http[&node];
        write!(toml, "\n[http]\nlisten = \"{listen}\"\n")?;
        if is_alone {
            writeln!(toml, "advertise = [{:?}]", self.url(node))?;
        }
        if !listen.ip().is_loopback() {
            toml.push_str(config::OPEN_ACCESS);
        }
        if let Some(limit) = settings.max_load {
            writeln!(toml, "\n[runs]\nmax_load = {limit}")?;
        }
        if let Some(snapshots) = settings.snapshots {
            write!(
                toml,
                "\n[snapshots]\nevery_entries = {}\nkeep_entries = {}\n",
                snapshots.every_entries, snapshots.keep_entries
            )?;
        }
        if !is_alone {
            self.write_mesh(&mut toml, node, network)?;
        }
        let url = |region| format!("file://{}", self.store(region).display());
        match server.map(StoreServer::settings) {
            Some(store) => writeln!(
                toml,
                "\n[retention]\nunused_files = \"1m\"\n[store]\n{store}"
            )?,
            None => writeln!(toml, "\n[store]\nurl = {:?}", url(None))?,
        }
        for region in &settings.stores {
            writeln!(toml, "\n[store.{region:?}]\nurl = {:?}", url(Some(region)))?;
        }
        if settings.pool_per_region || settings.is_copy() {
            writeln!(toml, "\n[failover]\nafter_ms = {}", settings.spill_ms)?;
        }
        let executor = self.program("meson-executor")?;
        for (index, region) in settings.pools().iter().enumerate() {
            let name = settings.pool_name(index);
            let master = format!("http://{}", self.pools[index]);
            // Without a cache, each input must come from the store.
            let cache = settings.has_cache.then(|| self.folder().join("cache"));
            let cache = toml::Value::from(cache.unwrap_or_default().display().to_string());
            toml += &config::pool(
                [master],
                &executor,
                &format!(", cpus = 0.1, mem = 64, cache = {cache}"),
            )?;
            writeln!(toml, "name = {name:?}\nregion = {region:?}")?;
            toml += "role = \"*\"\npacking = \"spread\"\n";
            // The user's steps, and the project that runs without a region, need the user's Python.
            let mut environment = toml::Table::new();
            if (!settings.own.is_empty() || settings.pool_regions().len() > 1)
                && let Ok(path) = std::env::var("PATH")
            {
                environment.insert("PATH".to_owned(), path.into());
            }
            if settings.own.gets_aimed_faults {
                environment.insert(moments::VARIABLE.to_owned(), self.moments_socket().into());
            }
            writeln!(toml, "environment = {}", toml::Value::from(environment))?;
            if settings.workers {
                writeln!(toml, "worker_life_s = 900")?;
            }
        }
        Ok(toml)
    }

    fn write_mesh(&self, toml: &mut String, node: u64, network: &Network) -> Result<()> {
        let mesh = self.mesh();
        let timing = self.settings.timing;
        let own = mesh.get(&node).context("the node has no address")?;
        let certificates = self.keys(node);
        let joins = node > self.settings.founders() || self.members.is_some();
        write!(
            toml,
            "\n[cluster]\nlisten = \"{own}\"\ncertificates = {:?}\njoin = {joins}\n\n[cluster.timing]\nheartbeat_ms = {}\n\
             election_min_ms = {}\nelection_max_ms = {}\n\n[cluster.routes]\n",
            certificates.display().to_string(),
            timing.heartbeat_ms,
            timing.election_min_ms,
            timing.election_max_ms,
        )?;
        let routed = |other: &&u64| !self.settings.direct && **other != node;
        for other in mesh.keys().filter(routed) {
            let route = network.route(node, *other).context("a link is missing")?;
            writeln!(toml, "{} = \"{route}\"", self.id(*other))?;
        }
        for group in &self.settings.groups {
            let reach = variant_name(group.replication);
            write!(
                toml,
                "\n[[cluster.group]]\nhome = {:?}\nreplication = \"{reach}\"\nshards = {}\nwitnesses = {:?}\n",
                group.home,
                group.shards,
                Vec::from_iter(group.witnesses.iter().map(|it| self.id(*it))),
            )?;
            if let Some(replicas) = group.replicas {
                writeln!(toml, "replicas = {replicas}")?;
            }
        }
        let is_listed = |member: &u64| match &self.members {
            Some(members) => members.contains(member),
            None => !joins && *member <= self.settings.founders(),
        };
        for (member, address) in mesh.iter().filter(|it| is_listed(it.0)) {
            *toml += &config::member(self.id(*member), address, &self.url(*member));
            let region = self.settings.region(*member);
            let zone = self.settings.zone(*member);
            writeln!(toml, "region = {region:?}\nzone = {zone:?}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use meson_core::definition::Replication;

    use super::*;
    use crate::settings::Group;

    fn on_host(folder: &Path, settings: &Settings) -> Layout {
        let addresses = Addresses::choose(settings, folder, &mut Placement::default(), None);
        Layout::new(folder.into(), folder.into(), addresses.unwrap(), settings).unwrap()
    }

    /// Returns the configuration of node 2, and its network.
    async fn second(settings: &Settings) -> (toml::Table, Network) {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("meson-executor"), "").unwrap();
        let layout = on_host(folder.path(), settings);
        let network = Network::open(Ipv4Addr::LOCALHOST, layout.mesh(), 1)
            .await
            .unwrap();
        let text = layout.config_text(2, &network, None).unwrap();
        (text.parse().unwrap(), network)
    }

    #[tokio::test]
    async fn configuration_has_groups_instead_of_a_number() {
        let (read, _) = second(&Settings {
            groups: vec![Group {
                home: "eu".to_owned(),
                replication: Replication::Regional,
                shards: 3,
                replicas: None,
                witnesses: vec![3],
            }],
            ..Settings::default()
        })
        .await;
        assert!(read["node"].get("shards").is_none());
        let group = &read["cluster"]["group"][0];
        assert_eq!(group["replication"].as_str(), Some("regional"));
        assert_eq!(group["witnesses"][0].as_integer(), Some(3));
    }

    #[tokio::test]
    async fn each_region_with_agents_can_have_a_pool() {
        let (read, _) = second(&Settings {
            regions: ["eu", "us", "ap"].map(str::to_owned).to_vec(),
            agents: 3,
            pool_per_region: true,
            ..Settings::default()
        })
        .await;
        let pools = read["pool"].as_array().unwrap();
        let names: Vec<_> = pools.iter().map(|pool| pool["name"].as_str()).collect();
        assert_eq!(names, [Some("default"), Some("us"), Some("ap")]);
        assert_eq!(pools[2]["region"].as_str(), Some("ap"));
        assert_ne!(pools[0]["masters"], pools[1]["masters"]);
    }

    #[tokio::test]
    async fn configuration_connects_nodes_through_the_proxy() {
        let (read, network) = second(&Settings::default()).await;
        assert_eq!(read["node"]["shards"].as_integer(), Some(4));
        let cluster = read["cluster"].as_table().unwrap();
        assert_eq!(cluster["member"].as_array().unwrap().len(), 3);
        let route = network.route(2, 3).unwrap().to_string();
        assert_eq!(cluster["routes"]["3"].as_str(), Some(route.as_str()));
        assert!(
            cluster["routes"].get("2").is_none(),
            "a node has no link to itself"
        );
    }

    #[test]
    fn missing_program_is_named_in_the_error() {
        let folder = tempfile::tempdir().unwrap();
        let layout = on_host(folder.path(), &Settings::default());
        let error = layout.program("mesond").unwrap_err().to_string();
        assert!(error.contains("mesond is missing"), "{error}");
    }
}
