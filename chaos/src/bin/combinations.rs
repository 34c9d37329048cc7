//! `combinations --games N`: plays random workflows with random actions on real coordinators. See `README.md`.

use std::cell::Cell;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use futures::future::try_join_all;
use meson_chaos::combinations::game::Game;
use meson_chaos::combinations::generate::{self, Means};
use meson_chaos::combinations::real::RealCluster;
use meson_chaos::combinations::{dynamic, edits, referee, shrink::shrink, source};
use tokio::task::LocalSet;

/// A cluster is replaced after this many games, long before its limit of aliases.
const GAMES_OF_CLUSTER: u32 = 100;

/// Plays random workflows with random actions, and compares each step with an interpreter
#[derive(Parser)]
struct Arguments {
    /// Number of workflows
    #[arg(long, default_value_t = 1_000)]
    games: u64,
    /// The seed of the first one
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Seeds that are multiples of this number give dynamic workflows; 0 for none
    #[arg(long, default_value_t = 7)]
    dynamic: u64,
    /// Other seeds that are multiples of this number continue a run after an edit; 0 for none
    #[arg(long, default_value_t = 11)]
    edits: u64,
    /// Number of clusters; each plays one game at a time
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..))]
    jobs: u64,
    /// The folder with mesond, mesonctl, minimesos and meson-executor; that of this program by default
    #[arg(long)]
    bin: Option<PathBuf>,
    /// Seconds after which a move counts as hanging
    #[arg(long, default_value_t = 60)]
    patience: u64,
    /// Make each graph with a fault as small as possible
    #[arg(long)]
    shrink: bool,
    /// Keep the data and the logs of a cluster with a fault
    #[arg(long, conflicts_with = "shrink")]
    keep: bool,
}

/// Plays games one after the other.
struct Player<'a> {
    arguments: &'a Arguments,
    programs: PathBuf,
    cluster: Option<RealCluster>,
    games: u32,
}

impl Player<'_> {
    /// The inner result has the number of processes, or the fault.
    async fn play(
        &mut self,
        game: impl AsyncFnOnce(&RealCluster, &str) -> Result<u32>,
    ) -> Result<Result<u32>> {
        self.games += 1;
        let mut cluster = match self
            .cluster
            .take()
            .filter(|_| !self.games.is_multiple_of(GAMES_OF_CLUSTER))
        {
            Some(cluster) => cluster,
            None => {
                RealCluster::start(&self.programs, Duration::from_secs(self.arguments.patience))
                    .await?
            }
        };
        let result = match game(&cluster, &format!("g{}", self.games)).await {
            Ok(processes) => cluster.check_nothing_runs().await.map(|()| processes),
            fault => fault,
        };
        match result {
            Ok(_) => self.cluster = Some(cluster),
            Err(_) if self.arguments.keep => {
                println!("the cluster is in {}", cluster.keep().display())
            }
            Err(_) => {}
        }
        Ok(result)
    }

    async fn play_graph(&mut self, game: &Game) -> Result<Result<u32>> {
        Box::pin(self.play(async |cluster, name| referee::play(cluster, game, name).await)).await
    }

    /// Returns the number of processes. `None`: it has printed a fault.
    async fn play_seed(&mut self, seed: u64) -> Result<Option<u32>> {
        if seed.checked_rem(self.arguments.dynamic) == Some(0) {
            let game = dynamic::Game::of_seed(seed);
            let end = Box::pin(
                self.play(async |cluster, name| dynamic::play(cluster, &game, name).await),
            )
            .await?;
            if let Err(fault) = &end {
                println!("seed {seed}:\n{game}\n{fault:#}");
                println!("repeat: cargo xtask combinations --first {seed} --games 1 --dynamic 1\n");
            }
            return Ok(end.ok());
        }
        if seed.checked_rem(self.arguments.edits) == Some(0) {
            let game = edits::Game::of_seed(seed);
            let end =
                Box::pin(self.play(async |cluster, name| edits::play(cluster, &game, name).await))
                    .await?;
            if let Err(fault) = &end {
                println!("seed {seed}:\n{game}\n{fault:#}");
                println!(
                    "repeat: cargo xtask combinations --first {seed} --games 1 --dynamic 0 --edits 1\n"
                );
            }
            return Ok(end.ok());
        }
        let game = generate::game(
            seed,
            Means {
                is_real: true,
                expires_in: 300,
            },
        );
        match self.play_graph(&game).await? {
            Ok(processes) => Ok(Some(processes)),
            Err(fault) => {
                self.report(seed, game, fault).await;
                Ok(None)
            }
        }
    }

    async fn report(&mut self, seed: u64, mut game: Game, mut fault: anyhow::Error) {
        let kind = |it: &anyhow::Error| {
            it.root_cause()
                .to_string()
                .split(':')
                .next()
                .map(str::to_owned)
        };
        if self.arguments.shrink {
            let has_fault = async |game: &Game| match self.play_graph(game).await {
                Ok(Err(other)) if kind(&other) == kind(&fault) => {
                    fault = other;
                    true
                }
                _ => false,
            };
            game = shrink(game, has_fault).await;
        }
        println!("seed {seed}:\n{}\n{fault:#}", source::describe(&game));
        println!(
            "repeat: cargo xtask combinations --first {seed} --games 1 --dynamic 0 --edits 0 --shrink\n"
        );
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let programs = match &arguments.bin {
        Some(folder) => folder
            .canonicalize()
            .with_context(|| format!("cannot find {}", folder.display()))?,
        None => std::env::current_exe()?.with_file_name(""),
    };
    let (games, faults, processes) = (Cell::new(0), Cell::new(0), Cell::new(0));
    let work = async |_| {
        let mut player = Player {
            arguments: &arguments,
            programs: programs.clone(),
            cluster: None,
            games: 0,
        };
        while games.get() < arguments.games {
            let seed = arguments.first + games.replace(games.get() + 1);
            match player.play_seed(seed).await? {
                Some(count) => processes.update(|it| it + count),
                None => faults.update(|it| it + 1),
            }
        }
        anyhow::Ok(())
    };
    let tasks = LocalSet::new();
    let is_complete = tokio::select! {
        ended = tasks.run_until(try_join_all((0..arguments.jobs).map(work))) => ended.map(|_| true)?,
        _ = tokio::signal::ctrl_c() => false,
    };
    println!(
        "{} workflows from seed {}, {} processes, {} faults",
        games.get(),
        arguments.first,
        processes.get(),
        faults.get()
    );
    Ok(ExitCode::from(u8::from(faults.get() > 0 || !is_complete)))
}
