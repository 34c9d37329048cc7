//! `mesond report`: prints what a bug report needs. It also works while the node is down.

use std::path::PathBuf;
use std::process::Command;

use reqwest::Method;
use toml::Value;

use crate::config::Config;
use crate::nodes::Nodes;

const ROUTES: [&str; 6] = [
    "/health",
    "/v1/cluster",
    "/v1/cluster/shape",
    "/v1/cluster/settings",
    "/v1/pools",
    "/metrics",
];
/// The keys whose texts are shown. Any other text may be a password, or contain one.
const SHOWN: [&str; 13] = [
    "addr",
    "cluster",
    "data",
    "every",
    "home",
    "http",
    "kind",
    "name",
    "partition",
    "region",
    "replication",
    "user",
    "zone",
];
const HIDDEN: &str = "(hidden)";
/// A shorter text is hidden only in the settings, because it would match words of the log.
const MIN_SEARCHED_BYTES: usize = 6;
const LOG_LINES: &str = "5000";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Configuration file.
    #[arg(long, value_name = "FILE", default_value = "/etc/meson/cluster.toml")]
    config: PathBuf,
    /// Number of this node. Default: the installed one.
    #[arg(long, value_name = "NUMBER")]
    node: Option<u64>,
}

/// Replaces the texts that are not shown, and adds them to `hidden`.
fn hide(value: &mut Value, key: &str, hidden: &mut Vec<String>) {
    match value {
        Value::Table(table) => table.iter_mut().for_each(|it| hide(it.1, it.0, hidden)),
        Value::Array(items) => items.iter_mut().for_each(|it| hide(it, key, hidden)),
        Value::String(text) if !SHOWN.contains(&key) => {
            hidden.push(std::mem::replace(text, HIDDEN.to_owned()));
        }
        _ => {}
    }
}

async fn answer(nodes: &Nodes, route: &str) -> reqwest::Result<String> {
    let request = nodes.request(Method::GET, nodes.own, route);
    request.send().await?.text().await
}

fn log() -> String {
    let mut journal = Command::new("journalctl");
    journal.args(["--unit=mesond", "--no-pager", "--lines", LOG_LINES]);
    match journal.output() {
        Ok(it) => String::from_utf8_lossy(&[it.stdout, it.stderr].concat()).into_owned(),
        Err(error) => format!("cannot run journalctl: {error}; add the log of mesond yourself"),
    }
}

pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let installed = || crate::install::installed_number()?.parse().ok();
    let config = Config::read(&options.config, options.node.or_else(installed))?;
    let mut settings = Value::Table(std::fs::read_to_string(&options.config)?.parse()?);
    let secret = std::fs::read(config.secret_file()?)?;
    let mut hidden = vec![String::from_utf8_lossy(&secret).trim().to_owned()];
    hide(&mut settings, "", &mut hidden);

    let (nodes, mut text) = (Nodes::new(&config)?, String::new());
    for route in ROUTES {
        let answer = answer(&nodes, route).await;
        let answer = answer.unwrap_or_else(crate::notifier::cause);
        text.push_str(&format!("\n== {route}\n{answer}\n"));
    }
    text.push_str(&format!("\n== log\n{}", log()));
    hidden.retain(|it| it.len() >= MIN_SEARCHED_BYTES);
    hidden.sort_by_key(|it| std::cmp::Reverse(it.len()));
    let text = hidden
        .iter()
        .fold(text, |text, it| text.replace(it, HIDDEN));
    let (release, settings) = (env!("CARGO_PKG_VERSION"), toml::to_string(&settings)?);
    println!(
        "mesond {release}, node {}\n\n== settings\n{settings}{text}",
        nodes.own
    );
    Ok(())
}
