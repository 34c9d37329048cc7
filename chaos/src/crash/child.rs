//! The process that is killed: it proposes commands as fast as possible and prints the acknowledged ones.

use std::{io::Write, path::PathBuf};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use meson_consensus::Consistency;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::task::JoinSet;

use super::ledger::{Command, last_key, number};

/// Options of the process.
#[derive(Clone, Debug, clap::Args)]
pub struct ChildPlan {
    /// The data folder.
    #[arg(long)]
    pub dir: PathBuf,
    /// Number of shards.
    #[arg(long)]
    pub shards: u16,
    /// Number of writers per shard.
    #[arg(long)]
    pub writers: u16,
    /// Seed for the sizes of commands.
    #[arg(long)]
    pub seed: u64,
    /// Whether the journal will be damaged, so that its synced length must be recorded.
    #[arg(long)]
    pub power_loss: bool,
}

/// A line on the standard output of the process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// The node is open and leads its shards.
    Ready,
    /// A command was acknowledged.
    Acknowledged {
        shard: u16,
        writer: u16,
        number: u64,
        position: u64,
    },
}

impl Line {
    fn print(&self) -> std::io::Result<()> {
        let text = match self {
            Self::Ready => "ready\n".to_owned(),
            Self::Acknowledged {
                shard,
                writer,
                number,
                position,
            } => {
                format!("ack {shard} {writer} {number} {position}\n")
            }
        };
        // One write of less than PIPE_BUF bytes, so that a kill leaves the whole line or nothing.
        std::io::stdout().lock().write_all(text.as_bytes())
    }

    pub(crate) fn parse(text: &str) -> Result<Self> {
        let words: Vec<&str> = text.split(' ').collect();
        match words[..] {
            ["ready"] => Ok(Self::Ready),
            ["ack", shard, writer, number, position] => Ok(Self::Acknowledged {
                shard: shard.parse()?,
                writer: writer.parse()?,
                number: number.parse()?,
                position: position.parse()?,
            }),
            _ => bail!("unexpected output of the process: {text:?}"),
        }
    }
}

/// Runs until it is killed.
///
/// # Errors
/// The node does not open, or a proposal fails. Neither may happen.
pub async fn run_child(plan: ChildPlan) -> Result<()> {
    let node = super::open(&plan.dir, plan.shards, plan.power_loss)
        .await
        .context("the child cannot open its node")?;
    let mut writers = JoinSet::new();
    let mut ready = Vec::new();
    for shard in node.shards() {
        let fence = shard.wait_until_leader().await?;
        let view = shard.read(Consistency::Linearizable).await?;
        for writer in 0..plan.writers {
            let last = number(view.get(&last_key(writer))?.as_deref());
            ready.push((shard.clone(), fence, writer, last));
        }
    }
    Line::Ready.print()?;
    for (shard, fence, writer, mut last) in ready {
        let mut random = StdRng::seed_from_u64(
            plan.seed ^ (u64::from(shard.id().get()) << 32) ^ u64::from(writer),
        );
        writers.spawn(async move {
            loop {
                last += 1;
                // Mostly small, sometimes larger than every buffer on the way.
                let padding = if random.random_ratio(1, 40) {
                    random.random_range(0..40_000)
                } else {
                    random.random_range(0..200)
                };
                let command = Command::new(writer, last, padding).encode();
                let committed = shard
                    .propose(fence, Bytes::from(command))
                    .await
                    .context("a proposal failed")?;
                Line::Acknowledged {
                    shard: shard.id().get(),
                    writer,
                    number: last,
                    position: number(Some(&committed.response)),
                }
                .print()?;
            }
        });
    }
    match writers.join_next().await {
        Some(result) => result?,
        None => bail!("the number of writers is 0"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_line_of_the_process_is_refused() {
        assert!(Line::parse("ack 1 2 3").is_err());
        assert!(Line::parse("read").is_err());
        assert!(Line::parse("ack 1 2 3 4").is_ok());
    }
}
