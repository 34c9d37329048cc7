//! Reads the manifest of a backup, and downloads a backup from the stores.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, ensure};
use meson_artifacts::{Store, Stores};
use meson_core::version::ClusterVersion;
use meson_engine::error::listed;
use meson_protocol::backup::{FORMAT, MANIFEST, Manifest, NEWEST, Part, file_name, stored_name};

use crate::config::{Config, ConfigError};

/// For each backup, its files with the stores that have them.
type Found = BTreeMap<String, BTreeMap<String, Vec<Store>>>;

fn refusal(problem: String) -> anyhow::Error {
    ConfigError::Argument(format!("cannot restore: {problem}")).into()
}

/// Returns the name of a backup in the stores. `None`: the argument is a folder.
pub(crate) fn name_in(argument: &Path) -> Option<&str> {
    let is_name = |it: &&str| *it == NEWEST || (it.ends_with('Z') && !it.contains('/'));
    argument
        .to_str()
        .filter(is_name)
        .filter(|_| !argument.exists())
}

async fn list(stores: &Stores) -> anyhow::Result<Found> {
    let listings = stores.ask_all(|it| async move { it.blobs.backups().await });
    let mut found = Found::new();
    for (store, listing) in stores.all().iter().zip(listings.await) {
        match listing {
            Err(error) if stores.are_several() => eprintln!("warning: {error}"),
            listing => {
                for (backup, files) in listing? {
                    let known = found.entry(backup).or_default();
                    for file in files {
                        known.entry(file).or_default().push(store.clone());
                    }
                }
            }
        }
    }
    found.retain(|_, files| files.contains_key(MANIFEST));
    Ok(found)
}

/// Returns the backup that another node of this configuration has restored. Its cluster may have taken newer ones since.
async fn begun(config: &Config, stores: &Stores) -> Option<String> {
    let members = config.cluster.iter().flat_map(|it| &it.members);
    let members = BTreeSet::from_iter(members.map(|it| it.id));
    let markers = stores.ask_all(|it| async move { it.blobs.marker().await });
    let mut markers = markers.await.into_iter().flatten().flatten();
    let origin = markers.find_map(|it| it.origin.filter(|_| it.nodes.keys().eq(&members)));
    origin.map(|it| stored_name(&it))
}

/// Downloads a backup into the folder `to`. Returns its manifest, and the confined shards that this node neither `needs` nor gets.
pub(crate) async fn download(
    config: &Config,
    name: &str,
    needs: impl Fn(u16) -> bool,
    to: &Path,
) -> anyhow::Result<(Manifest, Vec<u16>)> {
    let stores = config.open_stores()?;
    let found = list(&stores).await?;
    let chosen = match name {
        NEWEST => begun(config, &stores).await,
        name => Some(name.to_owned()),
    };
    let chosen = match &chosen {
        Some(name) => found.get_key_value(name),
        None => found.last_key_value(),
    };
    let Some((backup, files)) = chosen else {
        let choice = match found.is_empty() {
            true => "name a folder that `mesonctl backup` has written".to_owned(),
            false => format!("use one of {}", listed(found.keys())),
        };
        return Err(refusal(format!(
            "the stores do not have this backup; {choice}"
        )));
    };
    let fetch = async |file: &str| {
        let mut result = Err(refusal(format!(
            "no store that answers has {file} of the backup {backup}; repair that store, or use another backup"
        )));
        for store in files.get(file).into_iter().flatten() {
            let downloaded = store.blobs.download_backup(backup, file, to).await;
            result = downloaded.map_err(anyhow::Error::from);
            if result.is_ok() {
                break;
            }
        }
        result
    };
    fetch(MANIFEST).await?;
    let manifest = read(to)?;
    let skipped = Vec::from_iter(manifest.confined.iter().copied().filter(|it| !needs(*it)));
    let is_wanted = |it: &u16| !skipped.contains(it) && !manifest.missing.contains(it);
    for shard in (0..manifest.shards).filter(is_wanted) {
        for part in Part::of_format(manifest.format) {
            fetch(&file_name(shard, *part)).await?;
        }
    }
    Ok((manifest, skipped))
}

pub(crate) fn read(folder: &Path) -> anyhow::Result<Manifest> {
    let path = folder.join(MANIFEST);
    let text = std::fs::read(&path).with_context(|| {
        format!(
            "cannot read {}; use a folder that `mesonctl backup` has finished",
            path.display()
        )
    })?;
    let manifest: Manifest =
        serde_json::from_slice(&text).with_context(|| format!("{} is damaged", path.display()))?;
    ensure!(
        manifest.format <= FORMAT,
        "the backup has format {}, but this release reads only {FORMAT}; use the release that wrote the backup",
        manifest.format
    );
    let (version, newest) = (manifest.version.unwrap_or_default(), ClusterVersion::NEWEST);
    ensure!(
        version <= newest.0,
        "the backup has cluster version {version}, but this release supports versions up to {newest}; use the release that wrote the backup"
    );
    Ok(manifest)
}
