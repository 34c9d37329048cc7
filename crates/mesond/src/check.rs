//! `mesond check`: tries everything that a coordinator needs.

use std::path::Path;
use std::time::Duration;

use meson_artifacts::{BlobStore, Store, Stores};
use meson_engine::files::FileError;
use meson_protocol::survival;
use meson_protocol::token::ClusterSecret;
use nix::unistd::{AccessFlags, access};

use crate::certificates::Certificates;
use crate::claim::Claim;
use crate::config::{Config, ConfigError};
use crate::notifier::Targets;
use crate::{pools, store, topology, trial};

/// Prints one line for each part, and what stops without each part of the cluster. `trial` is the time for a step in each pool.
///
/// # Errors
/// The configuration is invalid, or a part has a problem.
pub(crate) async fn run(
    path: &Path,
    node: Option<u64>,
    trial: Option<Duration>,
) -> anyhow::Result<()> {
    let mut config = Config::read(path, node)?;
    let mut problems = 0;
    let mut report = |part: &str, found: Vec<String>| {
        if found.is_empty() {
            println!("ok       {part}");
        }
        for problem in &found {
            println!("problem  {part}: {problem}");
        }
        problems += found.len();
    };
    let one =
        |outcome: anyhow::Result<()>| Vec::from_iter(outcome.err().map(|it| format!("{it:#}")));
    let (groups, stored) = match topology::check(&config) {
        Err(error) if error.is::<FileError>() => (Ok(()), Err(error)),
        checked => (checked, Ok(())),
    };
    report(
        "configuration",
        [
            one(config.access().map(drop).map_err(Into::into)),
            one(groups),
        ]
        .concat(),
    );
    report(
        "data folder",
        [one(data_folder(&config.node.data)), one(stored)].concat(),
    );
    report(
        "secret and certificates",
        certificates(&config).unwrap_or_else(|error| one(Err(error))),
    );
    if config.notify.is_some() {
        report("notifications", one(Targets::new(&config).map(drop)));
    }
    let losses = topology::losses(&config);
    match open_stores(&config) {
        Err(error) => report(
            "store",
            vec![format!(
                "{error}; check [store], and then the pools can be tried"
            )],
        ),
        Ok(stores) => {
            for store in stores.all() {
                report(
                    &store.name(),
                    Vec::from_iter(store_problem(&config, &stores, store).await),
                );
            }
            let missing = topology::missing_places(&config, &stores);
            if !missing.is_empty() {
                report("shape", missing);
            }
            skip_unreachable_pools(&mut config);
            match pools::brokers(&config, &stores).await {
                Err(error) => report("pools", vec![error.to_string()]),
                Ok(brokers) => {
                    for pool in brokers.0 {
                        report(&format!("pool {}", pool.name()), pool.problems().await);
                    }
                }
            }
        }
    }
    if let Some(limit) = trial {
        for pool in &config.pools {
            let outcome = trial::run(&config, pool.name(), limit).await;
            report(&format!("step in pool {}", pool.name()), one(outcome));
        }
    }
    for weakness in survival::weaknesses(&losses) {
        println!("warning  layout: {weakness}");
    }
    if !losses.is_empty() {
        println!("\n{}", survival::table(&losses));
    }
    match problems {
        0 => Ok(()),
        1 => Err(ConfigError::Argument("the check found a problem".to_owned()).into()),
        _ => Err(ConfigError::Argument(format!("the check found {problems} problems")).into()),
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

async fn store_problem(config: &Config, stores: &Stores, store: &Store) -> Option<String> {
    if let Some(problem) = store::problem(&store.blobs).await {
        return Some(format!("{problem}; check [{}]", store.section()));
    }
    if let Err(problem) = store_features(&store.blobs).await {
        return Some(format!("{problem}; check [{}]", store.section()));
    }
    let joins = config.cluster.as_ref().is_some_and(|it| it.join);
    let problem = async {
        Claim::new(config, stores.clone())?
            .problem(store, joins)
            .await
    };
    problem
        .await
        .unwrap_or_else(|error| Some(format!("{error:#}")))
}

/// Tries the features that some imitations of S3 lack.
async fn store_features(blobs: &BlobStore) -> anyhow::Result<()> {
    let http = trial::client(blobs.authority())?;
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

fn data_folder(data: &Path) -> anyhow::Result<()> {
    let existing = data.ancestors().find(|it| it.exists());
    let existing = existing.unwrap_or(Path::new("."));
    anyhow::ensure!(
        existing.is_dir() && access(existing, AccessFlags::W_OK).is_ok(),
        "cannot write to {}; correct `data` in [node], or give this user the folder",
        existing.display()
    );
    Ok(meson_consensus::check_directory(&data.join("shards"))?)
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
