//! Writes the systemd unit, starts it, and waits for the node.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use meson_engine::error::listed;
use meson_protocol::api::{ClusterView, Loss, PartKind};
use meson_protocol::machine_file::CONFIGURATION;
use tokio::time::{Instant, sleep};

use super::host::run;
use super::layout::Layout;
use super::{installed, refusal};
use crate::config::Config;
use crate::nodes::{Nodes, running};

pub(super) const UNIT_FILE: &str = "/etc/systemd/system/mesond.service";
const SHIPPED: &str = include_str!("../../../../cluster-config/systemd/mesond.service");
const LOG: &str = "read `journalctl -u mesond`";
/// The time for a node to become ready, while all that it needs is running.
const READY_WITHIN: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(250);

/// Returns a shipped unit with the program of this machine.
pub(super) fn adapted(shipped: &str, program: &Path) -> String {
    let (_, body) = shipped.split_once("[Unit]").unwrap_or_default();
    format!("# `mesond install` writes this file. Make your own changes with `systemctl edit`.\n[Unit]{body}")
        .replace("=/usr/local/bin/mesond", &format!("={}", quoted(program)))
}

/// Returns the unit of the coordinator with the paths of this machine. It also starts the `wanted` units.
pub(super) fn unit(program: &Path, user: &str, layout: &Layout, wanted: &[String]) -> String {
    let wanted = String::from_iter(wanted.iter().map(|it| format!("{it} ")));
    adapted(SHIPPED, program)
        .replace("Wants=", &format!("Wants={wanted}"))
        .replace(
            "=/var/lib/meson/data",
            &format!("={}", quoted(&layout.data)),
        )
        .replace("User=meson", &format!("User={user}"))
}

/// See <https://www.freedesktop.org/software/systemd/man/latest/systemd.syntax.html#Quoting>. A `%` begins a specifier.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string().replace('%', "%%");
    match text.contains(|it: char| it.is_whitespace() || "\"'\\".contains(it)) {
        true => format!(
            "\"{}\"",
            text.replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n")
        ),
        false => text,
    }
}

fn systemctl(arguments: &[&str]) -> anyhow::Result<()> {
    run(Command::new("systemctl").args(arguments))
}

/// Stops the node, if this machine has one.
pub(super) fn stop() -> anyhow::Result<()> {
    match Path::new(UNIT_FILE).exists() {
        true => systemctl(&["stop", "mesond"]),
        false => Ok(()),
    }
}

pub(super) fn start_again() -> anyhow::Result<()> {
    systemctl(&["start", "mesond"])
}

/// Returns whether the node runs, but not with the file that `program` is now. An upgrade replaces that file.
pub(super) fn runs_another_program(program: &Path) -> bool {
    let file = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let shown = Command::new("systemctl")
        .args(["show", "--property=MainPID", "--value", "mesond"])
        .output();
    let running = shown.ok().and_then(|it| {
        let pid = String::from_utf8_lossy(&it.stdout);
        file(format!("/proc/{}/exe", pid.trim()).as_ref())
    });
    running.is_some() && running != file(program)
}

pub(super) fn nodes(node: u64) -> anyhow::Result<Nodes> {
    Nodes::new(&Config::read(&installed(CONFIGURATION), Some(node))?)
}

/// Fails if the node runs, and a shard needs it because another node is missing.
pub(super) async fn check_restart(node: u64) -> anyhow::Result<()> {
    let Ok(nodes) = nodes(node) else {
        return Ok(());
    };
    // A node that is not ready, for example with old addresses, serves no request.
    if nodes.obstacle(node).await.is_some() {
        return Ok(());
    }
    let losses: Vec<Loss> = nodes
        .get(node, "/v1/cluster/losses")
        .await
        .unwrap_or_default();
    let own = losses
        .into_iter()
        .find(|it| it.kind == PartKind::Node && it.nodes == [node]);
    match own
        .and_then(|it| it.danger)
        .filter(|it| !it.missing.is_empty())
    {
        Some(danger) => Err(refusal(format!(
            "the node needs a restart, but {}; repeat this command later, or stop the node first",
            danger.message
        ))),
        None => Ok(()),
    }
}

/// Starts the node, and waits until it is ready, or until it can only wait for other machines or for its data.
pub(super) async fn start(node: u64, has_changed: bool) -> anyhow::Result<()> {
    systemctl(&["daemon-reload"])?;
    systemctl(&["enable", "mesond"])?;
    systemctl(&[if has_changed { "restart" } else { "start" }, "mesond"])?;
    let (nodes, started) = (nodes(node)?, Instant::now());
    while let Some(obstacle) = nodes.obstacle(node).await {
        if systemctl(&["is-failed", "--quiet", "mesond"]).is_ok() {
            return Err(refusal(format!("the node has stopped; {LOG}")));
        }
        let (running, is_late) = (
            running(&nodes.presence().await),
            started.elapsed() > READY_WITHIN,
        );
        let absent = Vec::from_iter(nodes.urls.keys().filter(|it| !running.contains(it)));
        if !running.contains(&node) && is_late {
            return Err(refusal(format!(
                "the node does not answer at {}: {obstacle}; {LOG}",
                nodes.urls[&node]
            )));
        }
        if running.contains(&node) {
            let mut others = Vec::new();
            for other in running.iter().filter(|it| **it != node) {
                others.push((*other, nodes.obstacle(*other).await));
            }
            let ready = others.iter().find(|(_, it)| it.is_none()).map(|it| it.0);
            if ready.is_none() && !absent.is_empty() {
                println!(
                    "node {node} runs, and waits for these nodes: {}; install or start them",
                    listed(absent)
                );
                return Ok(());
            }
            if is_late {
                return explain(&nodes, obstacle, ready, others).await;
            }
        }
        sleep(POLL).await;
    }
    println!("node {node} is ready at {}", nodes.urls[&node]);
    let view: Option<ClusterView> = nodes.get(node, "/v1/cluster").await.ok();
    for problem in view.into_iter().flat_map(|it| it.problems) {
        println!("warning  {problem}");
    }
    Ok(())
}

/// Succeeds if the cluster works and reaches this node, which then only needs time for its data.
async fn explain(
    nodes: &Nodes,
    obstacle: String,
    ready: Option<u64>,
    others: Vec<(u64, Option<String>)>,
) -> anyhow::Result<()> {
    let (own, mut causes) = (nodes.own, Vec::new());
    if let Some(ready) = ready {
        let view: ClusterView = nodes.get(ready, "/v1/cluster").await?;
        match view
            .nodes
            .into_iter()
            .find(|it| it.id == own)
            .map(|it| it.problem)
        {
            Some(None) => {
                println!(
                    "node {own} runs, but is not ready yet: {obstacle}; follow it with `mesonctl cluster status`"
                );
                return Ok(());
            }
            Some(Some(problem)) => {
                causes.push(format!("node {ready} cannot connect to it: {problem}"))
            }
            None => causes.push(format!(
                "node {ready} does not have it as a member; repeat `mesonctl cluster prepare`"
            )),
        }
    }
    causes.extend(
        others
            .into_iter()
            .filter_map(|(node, it)| Some(format!("node {node}: {}", it?))),
    );
    Err(refusal(format!(
        "the node runs, but is not ready; if nodes do not answer each other, open their UDP port; it then continues by itself\n  node {own}: {obstacle}\n  {}",
        causes.join("\n  ")
    )))
}

#[test]
fn unit_has_the_paths_of_the_machine() {
    let layout = Layout {
        data: "/my disk/100%".into(),
        ..Layout::default()
    };
    let unit = unit(
        "/opt/bin/mesond".as_ref(),
        "ml",
        &layout,
        &["other.service".into()],
    );
    for line in [
        "RequiresMountsFor=\"/my disk/100%%\"\n",
        "ExecStart=/opt/bin/mesond start",
        "User=ml\n",
        "Wants=other.service network-online.target",
    ] {
        assert!(unit.contains(line), "{unit}");
    }
}
