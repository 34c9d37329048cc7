//! `mesonctl checkpoint`: downloads the newest checkpoint of a step.

use std::path::PathBuf;

use meson_artifacts::{BlobRef, unpack_download, verify_download};
use meson_core::run::view::TrainingView;
use meson_protocol::api::RunDetail;
use meson_protocol::task::CHECKPOINT_NOTE;
use serde_json::json;

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::api::transfers;
use crate::commands::runs::results;
use crate::failure::Failure;
use crate::output::show;

#[derive(Debug, clap::Args)]
pub(crate) struct CheckpointArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    /// Step name.
    step: String,
    /// The iteration or trial, like `3` or `2-17`. Needed if several have a checkpoint.
    #[arg(long)]
    iteration: Option<String>,
    /// The task of a gang.
    #[arg(long, default_value_t = 0)]
    rank: usize,
    /// The new folder.
    #[arg(long, value_name = "PATH", default_value = "checkpoint")]
    to: PathBuf,
}

pub(crate) async fn fetch(
    client: &Client,
    args: CheckpointArgs,
    json: bool,
) -> Result<(), Failure> {
    let refused = |why: String| {
        Failure::input(format!(
            "cannot fetch the checkpoint of step {}: {why}",
            args.step
        ))
    };
    if args.to.exists() {
        return Err(refused(format!(
            "{} exists already; choose another path with --to",
            args.to.display()
        )));
    }
    let training = match &saved(client, &args).await?[..] {
        [(_, only)] => only.clone(),
        [] => {
            return Err(refused(
                "it has none; a checkpoint is kept from its commit until the step succeeds"
                    .to_owned(),
            ));
        }
        [(first, _), ..] => {
            return Err(refused(format!(
                "several iterations have one; choose one, like --iteration {first}"
            )));
        }
    };
    let ranks = training.folders.len();
    let digest = training.folders.get(args.rank).ok_or_else(|| {
        refused(format!(
            "it has no rank {}; use one below {ranks}",
            args.rank
        ))
    })?;
    let mut blob =
        BlobRef::from_parts(digest, 0, true).map_err(|error| refused(error.to_string()))?;
    let part = args
        .to
        .with_file_name(format!(".meson-{}.part", &blob.digest.to_hex()[..16]));
    let _lock =
        transfers::download(client, &format!("/v1/files/{}", blob.digest), &[], &part).await?;
    blob.bytes = part.metadata().map_or(0, |it| it.len());
    let unpacked =
        verify_download(&blob, &part).and_then(|()| unpack_download(&part, None, &args.to));
    let _ = std::fs::remove_file(&part);
    unpacked.map_err(|error| refused(error.to_string()))?;
    let _ = std::fs::remove_file(args.to.join(CHECKPOINT_NOTE));
    let path = args.to.display().to_string();
    show::print(
        json,
        &json!({ "path": path, "checkpoint": training.checkpoints }),
        |_| path.clone(),
    )
}

/// Returns the selected iterations that have a checkpoint.
async fn saved(
    client: &Client,
    args: &CheckpointArgs,
) -> Result<Vec<(String, TrainingView)>, Failure> {
    let detail: RunDetail = client.get(&run_path(&args.run)?, &[]).await?;
    let step = detail
        .run
        .steps
        .into_iter()
        .find(|it| it.name == args.step)
        .ok_or_else(|| {
            Failure::input(format!(
                "run {0} has no step {1:?}; `mesonctl status {0}` lists its steps",
                args.run, args.step
            ))
        })?;
    if let Some(elsewhere) = show::called_run(&step) {
        return Err(Failure::input(format!(
            "cannot fetch the checkpoint: {elsewhere}"
        )));
    }
    let mut all = Vec::from_iter(step.training.map(|it| (String::new(), it)));
    if step.iterations.is_some() {
        for it in results::iterations(client, &args.run, &args.step).await? {
            all.extend(it.training.map(|training| (it.iteration, training)));
        }
    }
    all.retain(|(at, it)| {
        !it.folders.is_empty() && args.iteration.as_ref().is_none_or(|wanted| wanted == at)
    });
    Ok(all)
}
