//! `mesond copy-store`: copies the logs and files in one store to another one, while the cluster works.

use meson_artifacts::{OnlyCopies, Store};

use crate::Configuration;
use crate::check::open_stores;
use crate::config::{Config, ConfigError};

/// The name of `[store]` in the flags.
const DEFAULT: &str = "default";

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    file: Configuration,
    /// The region whose store is read, or `default`.
    #[arg(long, value_name = "REGION")]
    from: String,
    /// The region whose store gets the copies, or `default`.
    #[arg(long, value_name = "REGION")]
    to: String,
}

pub(crate) async fn run(Options { file, from, to }: Options) -> anyhow::Result<()> {
    let stores = open_stores(&Config::read(&file.config, file.node)?)?;
    let refuse =
        |problem: String| ConfigError::Argument(format!("cannot copy the store: {problem}"));
    let named = |name: &str| -> Result<&Store, ConfigError> {
        stores
            .within(name)
            .or((name == DEFAULT).then(|| stores.of("")))
            .ok_or_else(|| {
                let regions = stores
                    .all()
                    .iter()
                    .map(|it| it.region.as_str())
                    .filter(|it| !it.is_empty());
                refuse(format!(
                    "the configuration has no [store.{name}]; use one of {:?}",
                    Vec::from_iter(regions.chain([DEFAULT]))
                ))
            })
    };
    let (from, to) = (named(&from)?, named(&to)?);
    if from.region == to.region {
        return Err(
            refuse("--from and --to name the same store; change one of them".to_owned()).into(),
        );
    }
    for store in [from, to] {
        if store.blobs.marker().await?.is_none() {
            let section = store.section();
            return Err(refuse(format!("[{section}] has no file cluster.json; mount or restore it, or start the cluster with it first")).into());
        }
    }
    let OnlyCopies { free, confined } = Box::pin(from.copy_to(to)).await?;
    println!(
        "copied {free} objects from [{}] to [{}]",
        from.section(),
        to.section()
    );
    if confined > 0 {
        println!("{confined} objects were not copied, because they are confined to other regions");
    }
    Ok(())
}
