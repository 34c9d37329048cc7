//! `mesond check`: tries everything that a coordinator needs, with the code that starts it.
//!
//! * [`members`]: asks the other nodes. [`trial`]: uses the running cluster. [`report`]: prints the lines.

mod members;
mod report;
mod trial;

use std::path::Path;
use std::time::Duration;

use meson_artifacts::{BlobStore, Gate, Sight, Store, Stores};
use meson_engine::files::FileError;
use meson_engine::identity::Findings;
use meson_protocol::api::KnownStore;
use meson_protocol::survival;
use meson_protocol::token::ClusterSecret;
use nix::unistd::{AccessFlags, access};

use self::members::Members;
use self::report::{Report, problem_of, warn};
use crate::certificates::Certificates;
use crate::claim::Claim;
use crate::config::Config;
use crate::nodes::{self, Nodes};
use crate::notifier::Targets;
use crate::{Configuration, pools, store, topology, traces};

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    file: Configuration,
    /// Also read files of each node through the others. Run a step in each pool, and wait this long for it, or else two minutes. The coordinator must be running.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "120")]
    trial: Option<u64>,
    /// For `mesond install`: fail if a store is not the one on which the cluster has agreed.
    #[arg(long, hide = true)]
    same_stores: bool,
    /// For `mesond install`: the settings of the pools and stores have not changed on this machine, so their outage is no mistake.
    #[arg(long, hide = true)]
    same_places: bool,
}

/// Prints one line for each part, and what stops without each part of the cluster.
///
/// # Errors
/// The configuration is invalid, or a part has a problem.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let mut config = Config::read(&options.file.config, options.file.node)?;
    let mut report = Report::default();
    check_files(&config, &mut report);
    let (losses, nodes) = (topology::losses(&config), Nodes::new(&config));
    let members = match &nodes {
        Ok(nodes) if config.cluster.is_some() => Members::ask(&config, nodes, &mut report).await,
        _ => Members::default(),
    };
    match open_stores(&config) {
        Err(error) => report.part(
            "store",
            vec![format!(
                "{error}; check [store], and then the pools can be tried"
            )],
        ),
        Ok(stores) => {
            check_stores(&config, &stores, &members, &options, &mut report).await;
            skip_unserved_pools(&mut config);
            match pools::brokers(&config, &stores).await {
                Err(error) => report.part("pools", vec![error.to_string()]),
                Ok(brokers) => {
                    let own = nodes
                        .as_ref()
                        .map(|it| config.shared(it.secret()))
                        .unwrap_or_default();
                    for pool in brokers.0 {
                        let part = format!("pool {}", pool.name());
                        let is_in_use = options.same_places && members.use_pool(pool.name(), &own);
                        match pool.problems().await {
                            Ok(problems) => report.part(&part, problems),
                            Err(outage) => report.outage(&part, outage, is_in_use),
                        }
                    }
                }
            }
        }
    }
    match (options.trial.map(Duration::from_secs), &nodes) {
        (None, _) => {}
        (Some(_), Err(error)) => {
            report.part("trial", vec![format!("{}: {error:#}", trial::NOT_RUNNING)])
        }
        (Some(limit), Ok(nodes)) => {
            for region in config
                .store
                .regions()
                .iter()
                .filter(|_| nodes.urls.len() > 1)
            {
                let store = format!("[store.{region}]").replace(".]", "]");
                report.part(
                    &format!("files in {store} through each node"),
                    trial::files(nodes, region).await,
                );
            }
            for pool in &config.pools {
                let outcome = trial::step(nodes, pool.name(), limit).await;
                report.part(
                    &format!("step in pool {}", pool.name()),
                    problem_of(outcome),
                );
            }
        }
    }
    for weakness in survival::weaknesses(&losses) {
        warn("layout", &weakness.to_string());
    }
    if !losses.is_empty() {
        println!("\n{}", survival::table(&losses));
    }
    Ok(report.finish()?)
}

fn check_files(config: &Config, report: &mut Report) {
    let (groups, stored) = match topology::check(config) {
        Err(error) if error.is::<FileError>() => (Ok(()), Err(error)),
        checked => (checked, Ok(())),
    };
    let access = config.access().map_err(Into::into);
    report.part(
        "configuration",
        [
            problem_of(access),
            problem_of(groups),
            problem_of(traces::exporter(config)),
        ]
        .concat(),
    );
    report.part(
        "data folder",
        [problem_of(data_folder(config)), problem_of(stored)].concat(),
    );
    let certificates = certificates(config).unwrap_or_else(|error| vec![format!("{error:#}")]);
    report.part("secret and certificates", certificates);
    if config.notify.is_some() {
        report.part("notifications", problem_of(Targets::new(config)));
    }
}

async fn check_stores(
    config: &Config,
    stores: &Stores,
    members: &Members,
    options: &Options,
    report: &mut Report,
) {
    let claim = match Claim::new(config, stores.clone()) {
        Ok(claim) => claim,
        Err(error) => return report.part("store", vec![format!("{error:#}")]),
    };
    let founds = members.try_start(config, &claim, report).await;
    if let Err(error) = &founds {
        report.part("start", vec![format!("{error:#}")]);
    }
    let founds = matches!(founds, Ok(true));
    for danger in config.protect() {
        match !danger.is_chosen && founds {
            true => report.part("users", vec![danger.text]),
            // An existing cluster must be able to replace a machine.
            false => warn("users", &danger.text),
        }
    }
    for store in stores.all() {
        match store_problem(store, &claim, members, founds, options.same_stores).await {
            Ok(problem) => report.part(&store.name(), Vec::from_iter(problem)),
            Err(outage) => report.outage(
                &store.name(),
                outage,
                options.same_places && members.use_store(store),
            ),
        }
    }
    let missing = topology::missing_places(config, stores);
    if !missing.is_empty() {
        report.part("shape", missing);
    }
}

/// Removes the pools that this node cannot serve, and prints a line for each.
fn skip_unserved_pools(config: &mut Config) {
    for pool in std::mem::take(&mut config.pools) {
        let (name, region) = (pool.name(), pool.region());
        match config.is_served(&pool, &config.node.region) {
            true => config.pools.push(pool),
            false => println!(
                "skipped  pool {name}: only a coordinator in {region} reaches it; check it there"
            ),
        }
    }
}

/// Fails for a bucket that takes no file.
async fn store_problem(
    store: &Store,
    claim: &Claim,
    members: &Members,
    founds: bool,
    same_stores: bool,
) -> Result<Option<String>, String> {
    // It comes first, so that nothing is written to a wrong place. The next lines report a store that does not respond.
    let identity = tokio::time::timeout(
        store::CHECK_TIMEOUT,
        refusal(store, claim, members, same_stores),
    )
    .await;
    if let Ok(Ok(Some(problem))) = identity {
        return Ok(Some(problem));
    }
    if let Some(problem) = store::problem(&store.blobs).await {
        let problem = format!("{problem}; check [{}]", store.section());
        return match store.blobs.url().starts_with("file://") {
            true => Ok(Some(problem)),
            false => Err(problem),
        };
    }
    if let Err(problem) = store_features(&store.blobs).await {
        return Ok(Some(format!("{problem}; check [{}]", store.section())));
    }
    let problem = async {
        identity??;
        claim.problem(store, founds).await
    };
    Ok(problem
        .await
        .unwrap_or_else(|error| Some(format!("{error:#}"))))
}

/// Returns why a running node would not use the store.
async fn refusal(
    store: &Store,
    claim: &Claim,
    members: &Members,
    same_stores: bool,
) -> anyhow::Result<Option<String>> {
    let all = members
        .view
        .as_ref()
        .map_or(&claim.notes.stores, |it| &it.stores);
    let (url, others) = (
        store.blobs.place(),
        members.view.iter().flat_map(|it| it.nodes.iter().skip(1)),
    );
    let findings = Findings {
        url,
        known: KnownStore::find(all, &store.section(), url),
        id: store.blobs.id().await?,
        has_marker: store.blobs.is_marked().await?,
        had_marker: claim.has_marked(store),
        has_state: true,
        others: others.map(|_| Sight::Unknown).collect(),
    };
    let verdict = findings.judge();
    Ok(match verdict.gate {
        Gate::Closed(problem) if verdict.sight == Sight::Lacks => Some(problem),
        _ if same_stores && findings.known.is_some() && !matches!(verdict.sight, Sight::Uses(_)) => Some(
            "it is not the store of the cluster, whose logs and files would be out of reach; correct `url`; to change to it anyway, add --new-store to `mesond install`".to_owned(),
        ),
        // The first node with a new store must be able to restart.
        Gate::Closed(problem) => {
            warn(&store.name(), &problem);
            None
        }
        _ => None,
    })
}

/// Tries the features that some imitations of S3 lack.
async fn store_features(blobs: &BlobStore) -> anyhow::Result<()> {
    let http = nodes::client(blobs.authority(), false)?;
    let get = async |url: String| http.get(url).send().await.map(|it| it.status());
    // Without an answer, this machine may only lack the store's `proxy_url`.
    if let Some(Ok(status)) = blobs.check_features(get).await? {
        anyhow::ensure!(
            status.is_success(),
            "a signed request gets the status {status}, so all data would pass the coordinators"
        );
    }
    Ok(())
}

/// A start creates a missing folder. Here it counts as a problem, because it may be a share that is not mounted.
pub(crate) fn open_stores(config: &Config) -> anyhow::Result<Stores> {
    for folder in config
        .store
        .all()
        .filter_map(|it| it.url.strip_prefix("file://"))
        .map(Path::new)
    {
        anyhow::ensure!(
            folder.is_relative() || folder.starts_with(&config.node.data) || folder.exists(),
            "there is no folder {}; create or mount it",
            folder.display()
        );
    }
    Ok(config.open_stores()?)
}

fn data_folder(config: &Config) -> anyhow::Result<()> {
    let data = &config.node.data;
    let existing = data.ancestors().find(|it| it.exists());
    let existing = existing.unwrap_or(Path::new("."));
    anyhow::ensure!(
        existing.is_dir() && access(existing, AccessFlags::W_OK).is_ok(),
        "cannot write to {}; correct `data` in [node], or give this user the folder",
        existing.display()
    );
    let (_, options) = topology::configured(config)?;
    Ok(meson_consensus::check_directory(
        &data.join("shards"),
        &options,
    )?)
}

/// Returns warnings about certificates that expire soon.
fn certificates(config: &Config) -> anyhow::Result<Vec<String>> {
    let file = config.secret_file()?;
    let secret = match file.exists() {
        true => meson_protocol::secret::read_or_create(&file, rand::random())?,
        // A coordinator without a cluster creates its secret at its first start.
        false => ClusterSecret::new(rand::random::<[u8; 32]>().to_vec())
            .ok_or_else(|| anyhow::anyhow!("cannot create a secret"))?,
    };
    Certificates::check(config, &secret)
}
