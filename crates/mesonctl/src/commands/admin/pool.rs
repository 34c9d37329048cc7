//! `mesonctl pool`: shows pools, resumes paused launches, resets a pool.

use meson_protocol::api::PoolView;
use serde_json::json;

use crate::api::client::Client;
use crate::failure::Failure;
use crate::output::confirm::confirm;
use crate::output::{show, terminal};

/// Maximum number of unreachable agents that are listed by name.
const MAX_HOSTS: usize = 10;

#[derive(clap::Subcommand)]
pub(crate) enum PoolCommand {
    /// Show all pools with their state, waiting and running tasks, and problems. This is the default.
    List,
    /// Resume launches that were paused after too many agents or tasks were lost.
    Release {
        /// Pool name.
        pool: String,
    },
    /// Kill all tasks of a pool and register it again with its resource manager, for example after a change
    /// of `credential`. The killed steps start again, without using their retries.
    Reset {
        /// Pool name.
        pool: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(command: PoolCommand, client: &Client, json: bool) -> Result<(), Failure> {
    match command {
        PoolCommand::List => show::print(json, &list(client).await?, |pools| text(pools)),
        PoolCommand::Release { pool } => {
            let path = format!("/v1/pools/{pool}/release");
            let view: PoolView = client.post(&path, &json!({})).await?;
            show::print(json, &view, |view| {
                let mut lines = vec![format!("pool {}: launches resumed", view.name)];
                lines.extend(problems(view));
                lines.join("\n")
            })
        }
        PoolCommand::Reset { pool, yes } => {
            let warning =
                format!("this kills all tasks of pool {pool}; their steps start again afterwards");
            if !yes {
                confirm(&format!("reset pool {pool}"), &warning)?;
            }
            let path = format!("/v1/pools/{pool}/reset");
            let view: PoolView = client.post(&path, &json!({})).await?;
            show::print(json, &view, |view| {
                format!("pool {}: all tasks killed, framework removed", view.name)
            })
        }
    }
}

pub(crate) async fn list(client: &Client) -> Result<Vec<PoolView>, Failure> {
    client.get("/v1/pools", &[]).await
}

fn workers(pool: &PoolView) -> Option<String> {
    let (busy, idle) = (pool.busy_workers, pool.idle_workers);
    (busy + idle > 0).then(|| format!("{}: workers: {busy} busy, {idle} idle", pool.name))
}

/// Returns a table of pools, followed by their problems.
pub(crate) fn text(pools: &[PoolView]) -> String {
    let mut rows = show::table(&[
        "POOL",
        "STATE",
        "WAITING",
        "STARTING",
        "LIVE",
        "AGENTS",
        "FRAMEWORK",
    ]);
    for pool in pools {
        rows.add_row([
            pool.name.clone(),
            state(pool).to_owned(),
            pool.queued.to_string(),
            pool.starting.to_string(),
            pool.live.to_string(),
            pool.agents.to_string(),
            pool.framework.clone().unwrap_or_default(),
        ]);
    }
    let notes = |pool| workers(pool).into_iter().chain(problems(pool));
    let problems: Vec<String> = pools.iter().flat_map(notes).collect();
    if problems.is_empty() {
        return rows.to_string();
    }
    format!("{rows}\n\n{}", terminal::wrap(&problems.join("\n")))
}

fn state(pool: &PoolView) -> &'static str {
    match (&pool.problem, &pool.breaker) {
        (Some(_), _) => "unknown",
        (None, _) if !pool.connected => "disconnected",
        (None, Some(_)) => "paused",
        (None, None) => "connected",
    }
}

/// Returns one line for each problem of a pool.
fn problems(pool: &PoolView) -> Vec<String> {
    let name = &pool.name;
    let reported = pool.problem.iter().chain(&pool.remarks);
    let mut lines: Vec<String> = reported.map(|it| format!("pool {name}: {it}")).collect();
    let unreachable = &pool.unreachable_hosts;
    if !unreachable.is_empty() {
        let hosts = unreachable[..unreachable.len().min(MAX_HOSTS)].join(", ");
        let more = match unreachable.len().saturating_sub(MAX_HOSTS) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let agents = match unreachable.len() {
            1 => "1 agent is".to_owned(),
            many => format!("{many} agents are"),
        };
        lines.push(format!("pool {name}: {agents} unreachable: {hosts}{more}"));
    }
    if let Some(paused) = &pool.breaker {
        let resumes = match &paused.released_at {
            Some(at) => format!("They resume at {at} if nothing more is lost"),
            None => "They resume when nothing more is lost".to_owned(),
        };
        lines.push(format!(
            "pool {name}: launches are paused since {}: {}. {resumes}, or with `mesonctl pool release \
             {name}`",
            paused.since, paused.reason
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use meson_protocol::api::BreakerView;

    use super::*;

    #[test]
    fn problems_of_pools_are_listed_below_the_table() {
        let healthy = PoolView {
            name: "eu".to_owned(),
            connected: true,
            ..PoolView::default()
        };
        assert_eq!(problems(&healthy), [""; 0]);
        let broken = PoolView {
            name: "us".to_owned(),
            remarks: vec!["Connection refused".to_owned()],
            unreachable_hosts: (1..=12).map(|n| format!("h{n}")).collect(),
            breaker: Some(BreakerView {
                reason: "12 of 12 agents were lost".to_owned(),
                ..BreakerView::default()
            }),
            ..PoolView::default()
        };
        assert_eq!(state(&broken), "disconnected", "more important than paused");
        let text = text(&[healthy, broken]);
        for expected in [
            "\n\npool us: Connection refused\n",
            "\npool us: 12 agents are unreachable: h1, h2, h3, h4, h5, h6, h7, h8, h9, h10 and 2 more\n",
            "12 of 12 agents were lost. They resume",
        ] {
            assert!(text.contains(expected), "{expected:?}:\n{text}");
        }
    }
}
