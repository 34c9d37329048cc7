//! Creates the components of a coordinator in order, connects them, and stops them in reverse order.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use meson_api::{Api, ApiOptions, Starting, WebFile};
use meson_consensus::{ConsensusNode, NodeId};
use meson_engine::machine::ShardMachine;
use meson_engine::options::{Addresses, DRILL, EngineOptions};
use meson_engine::standby::{REPLACED, is_replaced};
use meson_engine::{AtLimit, Engine, bootstrap, cluster_clock, refuse_old_members};
use tokio::sync::{Mutex, watch};

use crate::certificates::Certificates;
use crate::claim::Claim;
use crate::cluster::{ClusterNode, wait_for_node_id_conflict};
use crate::config::{Config, ConfigError};
use crate::convert;
use crate::folder::{DataFolder, Exchanged};
use crate::notifier::Targets;
use crate::pools;
use crate::standby::{self, Unusable};
use crate::store;
use crate::system;
use crate::topology;
use crate::traces;
use crate::watchdog::Watchdog;

/// Time to move shard leadership to other nodes before the coordinator stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A running coordinator.
pub(crate) struct Coordinator {
    consensus: ConsensusNode,
    pub(crate) engine: Engine,
    api: Api,
    scheme: &'static str,
    /// `None` without a `[cluster]` section.
    member: Option<ClusterNode>,
    /// Why this node must stop for good.
    retired: watch::Receiver<Option<String>>,
}

/// Runs `mesond start` until the process receives SIGINT or SIGTERM.
pub(crate) async fn run(
    path: PathBuf,
    node: Option<u64>,
    interface: &'static [WebFile],
) -> anyhow::Result<()> {
    system::raise_open_files();
    let config = Config::read(&path, node)?;
    if let Some((reason, judged)) = Unusable::inherited() {
        return Box::pin(standby::run(config, reason, judged)).await;
    }
    // A node without its secret creates no folder.
    config.secret_file()?;
    let folder = DataFolder::open(&config.node.data)?;
    let served = serve(config.clone(), &folder, interface).await;
    let judged = folder.stamp();
    match served.as_ref().err().and_then(Unusable::of) {
        Some(reason) if standby::has_peers(&config).await => {
            standby::restart(Some((&reason, judged)))
        }
        Some(reason) => Err(reason.into()),
        None => served,
    }
}

async fn serve(
    config: Config,
    folder: &DataFolder,
    interface: &'static [WebFile],
) -> anyhow::Result<()> {
    let mut signal = Box::pin(system::stop_signal()?);
    let mut starting = Box::pin(folder.guard(None, Coordinator::start(config, interface)));
    let started = tokio::select! {
        started = &mut starting => started.unwrap_or_else(|it| Err(it.into())),
        // A start can wait without end, and the first process of a container has no default action for signals.
        () = &mut signal => std::process::exit(0),
    };
    let coordinator = match started {
        Err(error) if error.is::<Exchanged>() => return standby::start_over(signal).await,
        started => started?,
    };
    println!("ready {}", coordinator.url());
    let failed = tokio::select! {
        reason = coordinator.failed() => Some(reason),
        () = &mut signal => None,
    };
    let is_retired = coordinator.retired.borrow().is_some();
    let unusable = coordinator
        .consensus
        .status()
        .failure
        .and_then(Unusable::after);
    let watchdog = Watchdog::start();
    coordinator.stop(&watchdog).await;
    watchdog.watch_exit();
    match (failed, unusable) {
        (None, _) => Ok(()),
        (Some(reason), _) if is_retired => Err(ConfigError::Argument(reason).into()),
        (_, Some(_)) if standby::has_arrived(&mut signal).await => Ok(()),
        (_, Some(unusable)) => Err(unusable.into()),
        (Some(reason), _) => anyhow::bail!("the coordinator failed: {reason}; restart it"),
    }
}

/// Returns the dangers from steps, for the health. A store whose mount hangs must not delay the start.
fn protect(config: Config) -> watch::Receiver<Vec<String>> {
    let (report, dangers) = watch::channel(Vec::new());
    let texts = move || Vec::from_iter(config.protect().into_iter().map(|it| it.text));
    tokio::task::spawn_blocking(move || report.send_replace(texts()));
    dangers
}

impl Coordinator {
    /// Opens the data, resumes active runs and serves the HTTP API. Meanwhile, [`Starting`] answers requests
    /// with the reason for the delay.
    pub(crate) async fn start(
        mut config: Config,
        interface: &'static [WebFile],
    ) -> anyhow::Result<Self> {
        let data = &config.node.data.clone();
        let file = config.secret_file()?;
        std::fs::create_dir_all(data)
            .with_context(|| format!("cannot create the data folder {}", data.display()))?;
        let secret = meson_protocol::secret::read_or_create(&file, rand::random())?;
        let certificates = Certificates::load(&config, &secret)?;
        let mut https = certificates.https()?;
        let stores = config.open_stores()?;
        let claim = Claim::new(&config, stores.clone())?;
        claim.admit(&mut config).await?;
        let is_drill = claim.notes.is_drill;

        let listener = Api::bind(config.http.address()?)?;
        let for_jobs = config.for_jobs.map(Api::bind).transpose()?;
        let for_jobs = for_jobs.and_then(|it| Some((it, https.take()?)));
        let starting = Starting::serve(&listener, https.clone(), "it is opening its data")?;
        let scheme = if https.is_some() { "https" } else { "http" };
        let own_url = format!("{scheme}://{}", listener.local_addr()?);
        let advertise = if config.http.advertise.is_empty() {
            vec![own_url.clone()]
        } else {
            config.http.advertise.clone()
        };

        let settings = config.shared(&secret);
        let mut options = EngineOptions::new(system::steady_clock(), system::seed(), secret)
            .on_arbiters(system::arbiters());
        options.coordinators = advertise;
        options.follows_members = config.http.follows_members;
        options.authority = certificates.authority();
        let store_problems =
            Vec::from_iter(stores.all().iter().map(|_| store::Problems::default()));
        let (warn, warnings) = watch::channel(Vec::from_iter(is_drill.then(|| DRILL.to_owned())));
        options.dangers = protect(config.clone());
        let (problems, lacking) = watch::channel(Vec::new());
        // The store of a personal coordinator is on the disk of its data.
        let every = config.backups.every().ok().flatten();
        let every = every.filter(|_| !is_drill && config.shells.is_none());
        options.backups = every.map(|every| meson_engine::Backups {
            every,
            keep: config.backups.keep.get().into(),
            problems,
        });
        options.warnings = [
            vec![certificates.warnings()],
            Vec::from_iter(store_problems.iter().map(store::Problems::subscribe)),
            vec![warnings, options.dangers.clone(), lacking],
        ]
        .concat();
        options.data = Some(data.clone());
        options.retention = config.retention.kept();
        options.settings = settings;
        // `mesond dev` has its store in its data folder.
        options.marked_stores = config
            .shells
            .is_none()
            .then(|| claim.notes.marked_stores.clone());
        if let Ok(Some(every)) = config.verification.every() {
            options.timing.verify_every = every;
        }
        let prices = config
            .pools
            .iter()
            .filter_map(|it| Some((it.name().to_owned(), it.prices()?.checked().ok()?)));
        options.prices = prices.collect();
        options.pool_addresses = config.pool_addresses();
        options.spools = config.spools();
        options.region.clone_from(&config.node.region);
        options.timing.pool_failover = config.failover.after();
        options.limits.run_attempts = config.runs.attempts;
        options.limits.max_load = config.runs.max_load;
        // The address to listen on can be 0.0.0.0.
        let member = config.cluster.as_ref();
        let member = member.and_then(|cluster| cluster.own(config.node.id));
        options.http_addr = member.map_or(own_url, |member| member.http.clone());
        options.addresses = member.map(|it| Addresses {
            addr: it.addr.clone(),
            http: it.http.clone(),
        });
        options.is_drill = is_drill;
        options.is_one_machine = config.shells.is_some();
        options.shells = config.shells.as_ref().map(Into::into);
        let mut exporter = None;
        // A drill has no effect outside of its own data.
        if !is_drill {
            if config.notify.is_some() {
                options.notifier = Arc::new(Targets::new(&config)?);
            }
            (options.traces, exporter) = traces::exporter(&config)?.unzip();
            options.brokers = Some(Arc::new(pools::brokers(&config, &stores).await?));
            options.stores = Some(stores.clone());
        }
        options.configured_groups = config.stated_groups();
        let (mut topology, single) = topology::of_node(&config)?;
        if let Some(cluster) = &mut config.cluster {
            cluster.join |= topology.is_repairing(single.node_id);
        }
        convert::if_needed(&config, single.clone()).await?;
        let member = match (&config.cluster, certificates.identity()) {
            (Some(cluster), Some(identity)) => Some(ClusterNode::join_mesh(
                &config,
                cluster,
                identity,
                cluster.members(),
                claim.notes.lost.clone(),
                None,
            )?),
            _ => None,
        };
        let machine = Arc::new(ShardMachine);
        let mut raft = match (&member, &config.cluster) {
            (Some(member), Some(cluster)) => {
                options.peers = member.link();
                let mut raft;
                (topology, raft) = member.prepare(&config, cluster, &starting).await?;
                let own = NodeId::new(config.node.id);
                let (clock, is_replaced, members) = tokio::join!(
                    cluster_clock(system::now, data, own, &raft.members, &*options.peers),
                    is_replaced(own, &topology, &*options.peers),
                    refuse_old_members(&*options.peers)
                );
                members?;
                if is_replaced {
                    return Err(Unusable::Damaged(REPLACED.to_owned()).into());
                }
                raft.may_lead = clock.agreed();
                options.cluster_clock = Some(Arc::clone(&clock));
                options.clock = clock;
                raft
            }
            _ => single,
        };
        raft.snapshots = config.snapshots.policy();
        let reserve = config.node.disk_reserve_mb;
        raft.limits.disk_reserve_bytes = reserve.map(|mib| mib.saturating_mul(1 << 20));
        let consensus = ConsensusNode::open(data.join("shards"), raft, machine)
            .await
            .with_context(|| format!("cannot open {}", data.display()))?;
        if member.is_some() {
            bootstrap::check_data(&consensus, data)?;
        }
        topology::check_data(&topology, &consensus).await?;
        options.topology = Some(topology);
        let engine = Engine::start(consensus.clone(), options);
        engine.give_up(&claim.notes.lost);
        store::start(&engine, stores.all(), &store_problems);
        let (jobs, metrics) = (engine.jobs(), engine.metrics());
        let (retire, retired) = watch::channel(None);
        if !is_drill {
            let input = (Arc::new(Mutex::new(claim)), engine.clone(), warn, retire);
            jobs.start("claim stores", AtLimit::FailNode, input, |it| async move {
                let (claim, engine, warn, retire) = it;
                let reason = claim.lock().await.maintain(engine, warn).await;
                retire.send_replace(Some(reason));
            });
        }
        if let Some(exporter) = exporter {
            let input = (Arc::new(Mutex::new(exporter)), metrics.clone());
            jobs.start("send traces", AtLimit::Rest, input, |it| async move {
                let (exporter, metrics) = it;
                exporter.lock().await.run(metrics).await;
            });
        }
        if let Some(member) = &member {
            member.serve(&consensus, &engine, data);
        }
        let mesh = member.as_ref().map(ClusterNode::mesh);
        let input = (Arc::new(Mutex::new(certificates)), mesh, metrics.clone());
        jobs.start(
            "renew certificates",
            AtLimit::Rest,
            input,
            |it| async move {
                let (certificates, mesh, metrics) = it;
                certificates.lock().await.maintain(mesh, metrics).await;
            },
        );
        // Incomplete replicas would give wrong answers, for example about tokens.
        let (mut storage, mut crashes) = (consensus.failures(), engine.failures());
        tokio::select! {
            () = engine.repaired(|it| starting.set_reason(it)) => {}
            _ = storage.wait_for(Option::is_some) => {}
            _ = crashes.wait_for(Option::is_some) => {}
        }
        starting.stop().await;
        let api = Api::start_with(
            listener,
            https,
            for_jobs,
            ApiOptions {
                engine: engine.clone(),
                stores,
                access: config.access()?,
                streams: config.http.streams,
                interface,
                shells: config.shells.clone(),
                local: config.local.clone(),
            },
        )?;
        Ok(Self {
            consensus,
            engine,
            api,
            scheme,
            member,
            retired,
        })
    }

    pub(crate) fn url(&self) -> String {
        format!("{}://{}", self.scheme, self.api.addr())
    }

    /// Resolves with the reason when the node has failed.
    pub(crate) fn failed(&self) -> impl Future<Output = String> + use<> {
        let mut storage = self.consensus.failures();
        let mut engine = self.engine.failures();
        let mut retired = self.retired.clone();
        let member = self
            .member
            .as_ref()
            .map(|it| (it.mesh(), self.engine.clone()));
        async move {
            let as_member = async {
                let (mesh, engine) = member?;
                Some(tokio::select! {
                    reason = wait_for_node_id_conflict(engine) => reason,
                    () = mesh.crashed() => "its task for connections to other coordinators crashed".to_owned(),
                })
            };
            tokio::select! {
                Some(reason) = as_member => reason,
                Ok(reason) = retired.wait_for(Option::is_some) => reason.clone().unwrap_or_default(),
                failure = storage.wait_for(Option::is_some) => match failure.as_deref() {
                    Ok(Some(failure)) => failure.to_string(),
                    _ => "its storage stopped".to_owned(),
                },
                failure = engine.wait_for(Option::is_some) => match failure.as_deref() {
                    Ok(Some(failure)) => failure.to_string(),
                    _ => "its engine stopped".to_owned(),
                },
            }
        }
    }

    /// Stops the API first, then the actors, and the log last.
    pub(crate) async fn stop(self, watchdog: &Watchdog) {
        if self.member.is_some() {
            watchdog.enter("transfer the leadership of shards");
            self.engine.leave(DRAIN_TIMEOUT).await;
        }
        watchdog.enter("stop the HTTP API");
        self.api.stop().await;
        watchdog.enter("stop the actors");
        self.engine.shutdown().await;
        if let Some(member) = &self.member {
            watchdog.enter("close the connections to other coordinators");
            member.leave().await;
        }
        watchdog.enter("close the data folder");
        self.consensus.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use super::*;
    use crate::reference::{check, row};

    /// A coordinator with HTTPS and a pool, so that all parts register their metrics. The master does not
    /// exist.
    const CONFIG: &str = r#"
        [node]
        id = 1
        cluster = "test"
        data = "data"
        [http]
        listen = "127.0.0.1:0"
        tls = true
        [store]
        url = "file://STORE"
        [[pool]]
        user = "meson"
        masters = ["http://127.0.0.1:9"]
        executor = { command = "/usr/bin/meson-executor" }
    "#;

    /// Returns type and help of each metric, by name.
    fn metrics(engine: &Engine) -> BTreeMap<String, (String, String)> {
        let mut metrics = BTreeMap::new();
        // The text leaves out metrics with labels that have no value yet. The registry's debug output has all
        // names.
        let mut registry = String::new();
        let metrics_of_node = engine.metrics();
        metrics_of_node.register(|all| registry = format!("{all:?}"));
        for entry in registry.split("Descriptor { name: \"").skip(1) {
            let (name, rest) = entry.split_once("\", help: \"").expect("a help text");
            let (help, _) = rest.split_once('"').expect("the end of the help text");
            // True for all metrics that have no value in a new coordinator.
            let kind = if name.ends_with("_seconds") {
                "histogram"
            } else if name.ends_with("_set_aside") {
                "gauge"
            } else {
                "counter"
            };
            metrics.insert(format!("meson_{name}"), (kind.to_owned(), help.to_owned()));
        }
        for line in engine.metrics_text().lines() {
            let words: Vec<&str> = line.splitn(4, ' ').collect();
            match words[..] {
                ["#", "HELP", name, help] => {
                    let entry = metrics.entry(name.to_owned()).or_default();
                    entry.1 = help.to_owned();
                }
                ["#", "TYPE", name, kind] => {
                    let entry = metrics.entry(name.to_owned()).or_default();
                    entry.0 = kind.to_owned();
                }
                _ => {}
            }
        }
        metrics
    }

    #[test]
    fn alerts_and_dashboard_use_existing_metrics() {
        let known = include_str!("../../../docs/reference/metrics.md");
        let alerts = include_str!("../../../cluster-config/prometheus/meson-alerts.yml");
        let dashboard = include_str!("../../../cluster-config/grafana/meson.json");
        for text in [alerts, dashboard] {
            let names = text.split(|it: char| !it.is_ascii_lowercase() && it != '_');
            for name in names.filter(|name| name.starts_with("meson_")) {
                let series = ["_bucket", "_sum", "_count"];
                let name = series
                    .iter()
                    .find_map(|it| name.strip_suffix(it))
                    .unwrap_or(name);
                assert!(
                    known.contains(&format!("`{name}`")),
                    "{name} does not exist"
                );
            }
        }
    }

    #[test]
    fn metrics_reference_matches_the_registry() {
        meson_certs::install_crypto();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node.toml");
        let store = folder.path().join("store").display().to_string();
        std::fs::write(&path, CONFIG.replace("STORE", &store)).unwrap();
        let tested = system::run(async move {
            let coordinator = Coordinator::start(Config::read(&path, None)?, &[]).await?;
            let engine = coordinator.engine.clone();
            // A broker publishes its metrics after the first change of its state. It starts when its shard
            // has a leader.
            let started = async {
                while !engine.metrics_text().contains("meson_broker_connected{") {
                    let _ = engine.release_pool("default").await;
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            };
            tokio::time::timeout(Duration::from_secs(60), started).await?;
            let mut page = "| metric | type | meaning |\n|---|---|---|\n".to_owned();
            for (name, (kind, help)) in metrics(&engine) {
                let suffix = if kind == "counter" { "_total" } else { "" };
                page.push_str(&row(&[&format!("`{name}{suffix}`"), &kind, &help]));
            }
            check("metrics.md", "metrics", &page);
            coordinator.stop(&Watchdog::start()).await;
            Ok(())
        });
        tested.unwrap();
    }
}
