//! `mesonctl store`: shows what uses the store, and frees it.

use std::time::Duration;

use clap::Subcommand;
use meson_core::units;
use meson_protocol::api::{FreeStore, StoreFreed, StoreUsage};

use crate::api::client::Client;
use crate::failure::Failure;
use crate::output::confirm::confirm;
use crate::output::values::size;
use crate::output::{show, terminal};

/// Both commands list the whole store.
const TIMEOUT: Duration = Duration::from_secs(1_800);
const MAX_HOLDERS: usize = 20;

#[derive(Subcommand)]
pub(crate) enum StoreCommand {
    /// Show the size of the store, and the runs and artifacts that use the most. This is the default.
    Usage,
    /// Delete replaced checkpoints and other files that nothing refers to, without the usual grace period.
    ///
    /// With `mesond dev`, also delete the folders of deleted runs, unused cache entries, and cached results that were not used for 90 days, but no downloaded models.
    Free {
        /// Keep younger files, except for replaced checkpoints. `0s` is safe while no client is submitting a run.
        #[arg(long, default_value = "1h", value_name = "TIME")]
        older_than: units::Duration,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(
    command: Option<StoreCommand>,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    // Fails within the usual time if no coordinator responds.
    let _: serde_json::Value = client.get("/v1/session", &[]).await?;
    let client = client.for_slow_requests(TIMEOUT)?;
    let Some(StoreCommand::Free { older_than, yes }) = command else {
        return show::print(json, &client.get("/v1/store", &[]).await?, usage);
    };
    if !yes {
        confirm(
            "free the store",
            "earlier backups will lack the files of deleted runs and artifacts",
        )?;
    }
    let older_than_s = u32::try_from(older_than.to_std().as_secs()).unwrap_or(u32::MAX);
    let answer: StoreFreed = client
        .post("/v1/store/free", &FreeStore { older_than_s })
        .await?;
    show::print(json, &answer, |it| terminal::wrap(&freed(it, older_than)))
}

fn usage(usage: &StoreUsage) -> String {
    let mut parts = vec![
        ("files in use", usage.used_bytes),
        ("replaced checkpoints", usage.replaced_checkpoint_bytes),
        ("other unused files", usage.unused_bytes),
        ("logs", usage.log_bytes),
    ];
    parts.extend(usage.local.iter().flat_map(|it| {
        [
            ("folders of attempts", it.attempt_bytes),
            ("cached inputs and environments", it.cache_bytes),
            ("downloaded models", it.model_bytes),
            ("history and other files", it.other_bytes),
        ]
    }));
    let total = ("total", parts.iter().map(|it| it.1).sum());
    let mut table = show::table(&["CONTENT", "SIZE"]);
    table.add_rows(
        parts
            .into_iter()
            .chain([total])
            .map(|(name, bytes)| [name.to_owned(), size(bytes)]),
    );
    let mut text = table.to_string();
    if !usage.holders.is_empty() {
        let mut table = show::table(&["USED BY", "SIZE"]);
        let holders = usage.holders.iter().take(MAX_HOLDERS);
        table.add_rows(holders.map(|it| [format!("{} {}", it.kind, it.name), size(it.bytes)]));
        text = format!("{text}\n\n{table}");
    }
    if usage.replaced_checkpoint_bytes + usage.unused_bytes > 0 {
        text.push_str("\n\n`mesonctl store free` deletes unused data now");
    }
    text
}

fn freed(answer: &StoreFreed, older_than: units::Duration) -> String {
    let freed = format!("freed {}", size(answer.freed_bytes));
    let why = match &answer.active_run {
        _ if answer.kept_bytes == 0 => return freed,
        Some(run) => format!("they may be uploads of active runs, of which {run} is the oldest"),
        None if older_than.0 > 0 => {
            format!("they may have been uploaded within {older_than}; see --older-than")
        }
        None => "an upload may rely on them".to_owned(),
    };
    format!(
        "{freed}\n{} of unused files stay: {why}",
        size(answer.kept_bytes)
    )
}
