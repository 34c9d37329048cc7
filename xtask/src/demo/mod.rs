//! `cargo xtask demo`: runs the recommendation pipeline on a local coordinator. With `--cluster`, it runs on
//! three coordinators, one of which is killed meanwhile ([`cluster`]). They are [`machines`] if possible, and otherwise
//! [`processes`]. [`build`] shows the progress of the build, and
//! [`result`] the errors of the models. With `--regions`, a program of the harness takes a region away from a training.

mod build;
mod cluster;
mod machines;
mod processes;
mod result;

use std::fs::File;
use std::io::{BufRead, BufReader, IsTerminal};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::Args;
use nix::sys::signal::{SigSet, Signal};

use crate::shell::{self, cache, program, say, target};
use crate::tools::Tools;

/// The profile in `Cargo.toml` with the shortest first build.
const PROFILE: &str = "demo";

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Three coordinators at the ports 7071 to 7073, with their agents.
trait Servers {
    /// Returns what they are, and how a coordinator is ended.
    fn describe(&self) -> [&'static str; 2];
    fn start_node(&mut self, node: u64) -> anyhow::Result<()>;
    fn end_node(&mut self, node: u64) -> anyhow::Result<()>;
}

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
    /// Use three coordinators and two agents, and kill the coordinator that leads the pipeline. As root, they are separate
    /// machines, with a Spark cluster. Always starts with empty data.
    #[arg(long, conflicts_with_all = ["fresh", "http"])]
    cluster: bool,
    /// Use three regions, each with a store and a pool. A training loses its whole region, and finishes in another one.
    #[arg(long, conflicts_with_all = ["fresh", "http", "cluster", "cohort"])]
    regions: bool,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    if options.regions {
        return regions();
    }
    let tools = build::with_tools(Tools::for_demo)?;
    if options.cluster {
        return cluster::run(&options.cohort, &tools);
    }

    let data = cache()?.join("demo");
    if options.fresh && data.exists() {
        std::fs::remove_dir_all(&data)?;
    }
    let log = cache()?.join("demo.log");
    let coordinator = Coordinator::start(&data, &options.http, &log, &tools)?;
    say(format!("a coordinator serves at {}", coordinator.url));
    println!("   its log is in {}", log.display());

    say("running the recommendation pipeline");
    let mut submit = mesonctl(&coordinator.url);
    // Steps on this machine get the variables of `mesonctl`. Spark needs the Python that has its package.
    submit.env("PATH", &tools.path);
    submit
        .args(["run", "examples/recommendations/recommendations.star"])
        .args(["--wait", "--param"])
        .arg(format!("cohort={}", options.cohort))
        .arg("--param")
        .arg(format!("ratings={}", tools.ratings()?.display()));
    // The progress is on standard error. Standard output has the id of the run, and then the table of its steps.
    let output = submit.stderr(Stdio::inherit()).output();
    let output = output.context("cannot start mesonctl")?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let mut lines = printed.lines();
    let (true, Some(run), Some(end)) = (output.status.success(), lines.next(), lines.next()) else {
        bail!(
            "the pipeline did not succeed; the coordinator's log is in {}\n{printed}",
            log.display()
        );
    };
    say(end);
    result::print(mesonctl(&coordinator.url), &options.cohort)?;
    serve(&coordinator.url, run)
}

/// The training needs only Python's standard library.
fn regions() -> anyhow::Result<()> {
    build::with_tools(Tools::new)?;
    let folder = cache()?.join("demo-regions");
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    let mut demo = program(target(PROFILE).join("demo-regions"));
    // It replaces this process, so that it alone handles Ctrl-C.
    let error = demo
        .arg("examples/regions/training.star")
        .arg(folder)
        .exec();
    Err(error).context("cannot start demo-regions")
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
    fn start(data: &Path, http: &str, log: &Path, tools: &Tools) -> anyhow::Result<Self> {
        let file = File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
        let mut process = program(target(PROFILE).join("mesond"))
            .arg("dev")
            .arg("--data")
            .arg(data)
            .args(["--http", http])
            .env("PATH", &tools.path)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(file)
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
        let logged = std::fs::read_to_string(log).unwrap_or_default();
        bail!(
            "cannot start mesond at {http}; the last line of {} is: {}",
            log.display(),
            logged.lines().last().unwrap_or_default()
        );
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        let _ = shell::succeeds(program("kill").arg(self.process.id().to_string()));
        let _ = self.process.wait();
    }
}

#[expect(clippy::disallowed_methods, reason = "measures real time")]
fn moment() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "waits for other processes")]
fn pause() {
    std::thread::sleep(CHECK_INTERVAL);
}
