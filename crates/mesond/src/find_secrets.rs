//! `mesond find-secrets`: names the secrets whose values are readable in a backup. It prints no part of a value.

use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;
use meson_consensus::read_backup;
use meson_engine::LeakSearch;
use meson_engine::error::listed;
use meson_protocol::backup::{Part, file};
use meson_protocol::secret;

use crate::stored_backups;

/// The number of runs that the line of a secret names.
const SHOWN: usize = 3;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// File with the secret of the cluster. For `mesond dev`, it is `secret` in the data folder.
    #[arg(long, value_name = "FILE")]
    secret: PathBuf,
    /// Folder that `mesonctl backup` has written.
    #[arg(value_name = "DIR")]
    backup: PathBuf,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let manifest = stored_backups::read(&options.backup)?;
    let mut search = LeakSearch::new(secret::read(&options.secret)?);
    for pass in [LeakSearch::add_secret, LeakSearch::search] {
        for shard in (0..manifest.shards).filter(|it| !manifest.missing.contains(it)) {
            for part in Part::of_format(manifest.format) {
                let path = file(&options.backup, shard, *part);
                read_backup(&path, &mut |key, value| pass(&mut search, key, value))
                    .with_context(|| format!("cannot read {}", path.display()))?;
            }
        }
    }
    for (secret, runs) in &search.found {
        let places = runs.iter().take(SHOWN).map(|it| match it.is_empty() {
            true => "a cached result".to_owned(),
            false => format!("run {it}"),
        });
        let more = runs.len().checked_sub(SHOWN).filter(|it| *it > 0);
        let places = places.chain(more.map(|it| format!("{it} more")));
        println!("{secret}: in {}", Vec::from_iter(places).join(", "));
    }
    ensure!(
        search.unreadable.is_empty(),
        "cannot search for the secrets {}: {} does not decrypt them; use the secret that the cluster had when they were set",
        listed(&search.unreadable),
        options.secret.display()
    );
    ensure!(
        search.found.is_empty(),
        "the backup shows these secrets; replace them where they were issued, and then with `mesonctl secret set`"
    );
    ensure!(
        manifest.missing.is_empty(),
        "cannot search the shards {}: the backup lacks them; use a complete backup",
        listed(&manifest.missing)
    );
    println!("found no secret in the backup of {}", manifest.taken_at);
    Ok(())
}
