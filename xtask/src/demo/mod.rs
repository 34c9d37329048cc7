//! `cargo xtask demo`: runs the recommendation pipeline on a local coordinator. With `--cluster`, it runs on
//! three coordinators, one of which is killed meanwhile ([`cluster`]).

mod cluster;

use std::io::{BufRead, BufReader, IsTerminal};
use std::panic::resume_unwind;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use nix::sys::signal::{SigSet, Signal};

use crate::setup::{self, Tools};
use crate::shell::{self, cache, cargo, program, root, say, target};
use crate::web;

/// The profile in `Cargo.toml` with the shortest first build.
const PROFILE: &str = "demo";

#[derive(Args)]
pub(crate) struct Options {
    /// Month to train on. A second run for the same month reuses its artifacts.
    #[arg(long, default_value = "2026-11")]
    cohort: String,
    /// Address of the coordinator.
    #[arg(long, default_value = "127.0.0.1:7070")]
    http: String,
    /// Delete the data of earlier demos first.
    #[arg(long)]
    fresh: bool,
    /// Use three coordinators and two agents, and kill the coordinator that leads the pipeline. Always
    /// starts with empty data.
    #[arg(long, conflicts_with_all = ["fresh", "http"])]
    cluster: bool,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let tools = build_and_install()?;
    if options.cluster {
        return cluster::run(&options.cohort, &tools);
    }

    let data = cache()?.join("demo");
    if options.fresh && data.exists() {
        std::fs::remove_dir_all(&data)?;
    }
    let coordinator = Coordinator::start(&data, &options.http, &tools)?;
    say(format!("a coordinator serves at {}", coordinator.url));

    say("running the recommendation pipeline");
    let file = root().join("examples/recommendations/recommendations.star");
    let mut submit = mesonctl(&coordinator.url);
    submit
        .arg("run")
        .arg(file)
        .args(["--wait", "--param"])
        .arg(format!("cohort={}", options.cohort));
    submit
        .arg("--param")
        .arg(format!("ratings={}", tools.ratings.display()));
    let run = shell::run_and_read(&mut submit)?;

    say("errors of the models on held-out ratings, and the published artifact");
    let artifact = cache()?.join("published");
    if artifact.exists() {
        std::fs::remove_dir_all(&artifact)?;
    }
    let id = format!("published-{}", options.cohort);
    shell::run(mesonctl(&coordinator.url).args(["artifacts", "show", "published_model", &id]))?;
    shell::run_quietly(
        mesonctl(&coordinator.url)
            .args(["artifacts", "fetch", "published_model", &id, "--to"])
            .arg(&artifact),
    )?;
    for file in ["manifest.json", "scores.json"] {
        let path = artifact.join(file);
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("the published artifact has no {}", path.display()))?;
        println!("{file}: {}", text.trim());
    }
    serve(&coordinator.url, &run)
}

/// Builds Meson, and installs the programs for the steps at the same time.
fn build_and_install() -> anyhow::Result<Tools> {
    std::thread::scope(|scope| {
        let installing = scope.spawn(setup::demo_tools);
        web::build()?;
        say("building mesond, mesonctl and the executor");
        let mut build = cargo();
        build.args(["build", "--quiet", "--profile", PROFILE]);
        for package in ["mesond", "mesonctl", "meson-executor", "minimesos"] {
            build.args(["--package", package]);
        }
        shell::run_beside(&mut build, || {
            (installing.join()).unwrap_or_else(|panic| resume_unwind(panic))
        })
    })
}

/// Prints the address of the run's page. If a person is at the terminal, serves it until Ctrl-C.
fn serve(url: &str, run: &str) -> anyhow::Result<()> {
    say(format!("the page of this run: {url}/runs/{run}"));
    if std::io::stdin().is_terminal() && std::io::stdout().is_terminal() {
        // The processes of the demo also get the signal. This program waits until they have ended.
        ctrl_c().thread_block()?;
        println!("   open it in a browser; Ctrl-C stops the demo");
        ctrl_c().wait()?;
    }
    Ok(())
}

fn ctrl_c() -> SigSet {
    SigSet::from_iter([Signal::SIGINT])
}

fn mesonctl(url: &str) -> Command {
    let mut command = program(target(PROFILE).join("mesonctl"));
    command.env("MESON_URL", url);
    command
}

/// A `mesond dev` that ends with this program.
struct Coordinator {
    process: Child,
    url: String,
}

impl Coordinator {
    fn start(data: &Path, http: &str, tools: &Tools) -> anyhow::Result<Self> {
        let mut process = program(target(PROFILE).join("mesond"))
            .arg("dev")
            .arg("--data")
            .arg(data)
            .args(["--http", http])
            .env("PATH", &tools.path)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start mesond")?;
        let stdout = process.stdout.take().context("mesond has no output")?;
        let mut coordinator = Self {
            process,
            url: String::new(),
        };
        let (sender, lines) = mpsc::sync_channel(16);
        std::thread::spawn(move || {
            // Only the main thread handles Ctrl-C.
            let _ = ctrl_c().thread_block();
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let _ = sender.try_send(line);
            }
        });
        while let Ok(line) = lines.recv_timeout(Duration::from_secs(60)) {
            if let Some(url) = line.strip_prefix("ready ") {
                coordinator.url = url.trim().to_owned();
                return Ok(coordinator);
            }
        }
        bail!("mesond did not start within a minute; does another program use {http}?");
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        let _ = shell::succeeds(program("kill").arg(self.process.id().to_string()));
        let _ = self.process.wait();
    }
}
