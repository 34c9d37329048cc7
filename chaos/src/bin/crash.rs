//! `crash --rounds N --seed S`: kills a node N times and checks the promises. See `README.md`.

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use meson_chaos::crash::{ChildPlan, Plan, PowerLoss, run, run_child};

#[derive(Parser)]
#[command(
    about = "Kills a consensus node repeatedly and checks that no acknowledged command is lost, duplicated or reordered"
)]
struct Args {
    #[command(subcommand)]
    command: Option<Role>,
    /// Number of kills.
    #[arg(long, default_value_t = 200)]
    rounds: u32,
    /// Seed for the times of the kills and the sizes of commands.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of shards of the node.
    #[arg(long, default_value_t = 3)]
    shards: u16,
    /// Writers per shard. Each waits for an acknowledgement before its next command.
    #[arg(long, default_value_t = 4)]
    writers: u16,
    /// Damage the unsynced end of the journal after each kill, as a power loss may do.
    #[arg(long)]
    power_loss: Option<PowerLoss>,
}

#[derive(Subcommand)]
enum Role {
    /// The process that is killed. The harness starts it.
    #[command(hide = true)]
    Child(ChildPlan),
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let args = Args::parse();
    if let Some(Role::Child(plan)) = args.command {
        return run_child(plan).await;
    }
    let plan = Plan {
        program: std::env::current_exe().context("find this program")?,
        rounds: args.rounds,
        seed: args.seed,
        shards: args.shards,
        writers: args.writers,
        power_loss: args.power_loss,
        verbose: true,
    };
    let report = run(&plan).await?;
    println!(
        "{} kills ({} while opening), {} commands acknowledged and found, {} more committed before their \
         acknowledgement was told; journal damaged {} times, {} bytes lost; slowest reopening and comparison {:?}",
        report.rounds,
        report.killed_while_opening,
        report.acknowledged,
        report.committed_silently,
        report.struck,
        report.bytes_lost,
        report.slowest_reopening,
    );
    Ok(())
}
