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
use crate::{pools, store, topology, traces};

/// Prints one line for each part, and what stops without each part of the cluster. `trial` is the time for a step in each pool.
/// With `same_stores`, a store that would replace one of the cluster is a problem.
///
/// # Errors
/// The configuration is invalid, or a part has a problem.
pub(crate) async fn run(
    path: &Path,
    node: Option<u64>,
    trial: Option<Duration>,
    same_stores: bool,
) -> anyhow::Result<()> {
    let mut config = Config::read(path, node)?;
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
            check_stores(&config, &stores, &members, same_stores, &mut report).await;
            skip_unreachable_pools(&mut config);
            match pools::brokers(&config, &stores).await {
                Err(error) => report.part("pools", vec![error.to_string()]),
                Ok(brokers) => {
                    for pool in brokers.0 {
                        report.part(&format!("pool {}", pool.name()), pool.problems().await);
                    }
                }
            }
        }
    }
    match (trial, &nodes) {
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
    same_stores: bool,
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
    for danger in config.protect() {
        match !danger.is_chosen && matches!(founds, Ok(true)) {
            true => report.part("users", vec![danger.text]),
            // An existing cluster must be able to replace a machine.
            false => warn("users", &danger.text),
        }
    }
    for store in stores.all() {
        let problem = store_problem(
            store,
            &claim,
            members,
            matches!(founds, Ok(true)),
            same_stores,
        )
        .await;
        report.part(&store.name(), Vec::from_iter(problem));
    }
    let missing = topology::missing_places(config, stores);
    if !missing.is_empty() {
        report.part("shape", missing);
    }
}

/// Removes the pools of other regions for which this node has no credentials, and prints a line for each.
fn skip_unreachable_pools(config: &mut Config) {
    let own = config.node.region.as_str();
    config.pools.retain(|pool| {
        let (name, region) = (pool.name(), pool.region());
        let is_skipped = !region.is_empty() && region != own && pool.lacks_kubeconfig();
        if is_skipped {
            println!("skipped  pool {name}: its kubeconfig is not here; check it in {region}");
        }
        !is_skipped
    });
}

async fn store_problem(
    store: &Store,
    claim: &Claim,
    members: &Members,
    founds: bool,
    same_stores: bool,
) -> Option<String> {
    // It comes first, so that nothing is written to a wrong place. The next lines report a store that does not respond.
    let identity = tokio::time::timeout(
        store::CHECK_TIMEOUT,
        refusal(store, claim, members, same_stores),
    )
    .await;
    if let Ok(Ok(Some(problem))) = identity {
        return Some(problem);
    }
    if let Some(problem) = store::problem(&store.blobs).await {
        return Some(format!("{problem}; check [{}]", store.section()));
    }
    if let Err(problem) = store_features(&store.blobs).await {
        return Some(format!("{problem}; check [{}]", store.section()));
    }
    let problem = async {
        identity??;
        claim.problem(store, founds).await
    };
    problem
        .await
        .unwrap_or_else(|error| Some(format!("{error:#}")))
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
