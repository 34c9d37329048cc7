//! No attempt is preempted by a request that already waited at its launch.

use anyhow::{Context, Result, bail};
use meson_core::ids::TaskId;
use meson_engine::Engine;
use meson_protocol::api::EventView;
use serde_json::json;

use super::users::{Users, compile};
use crate::sim::runs::read_run;

/// Two owners with equal shares compete for the processors: one with preemptible steps, and one with a priority.
pub(super) async fn story(users: Users) -> Result<String> {
    // After a fault, requests reach the new broker in any order.
    users.until_faults_are_over().await;
    let terms = async || {
        let read = async |engine: Engine, ()| {
            Ok(Vec::from_iter(
                engine.cluster().shards.iter().map(|it| it.term),
            ))
        };
        users.request((), read).await.0
    };
    let before = terms().await;
    let mut outcome = compete(&users, "first").await?;
    // They also do when leaders move to a replaced member.
    if matches!(outcome, Outcome::Waste(_)) && terms().await != before {
        outcome = compete(&users, "second").await?;
    }
    match outcome {
        Outcome::Preemptions(count) => Ok(format!("{count} preemptions")),
        Outcome::Waste(text) => bail!(text),
    }
}

enum Outcome {
    Preemptions(usize),
    Waste(String),
}

async fn compete(users: &Users, round: &str) -> Result<Outcome> {
    let mut runs = Vec::new();
    for (owner, name, terms) in [
        ("ml", "patient", "preemptible = True"),
        ("ads", "hasty", "priority = 1"),
    ] {
        let definition = compile(&format!(
            "{name} = command('sleep 1.{}', resources = {{'cpus': 1.5}}, {terms})
             workflow(name = '{name}', flow = for_each({{'i': range(10)}}, {name}))",
            users.draw(0..10)
        ))?;
        runs.push((
            name,
            users
                .submit(owner, &definition, format!("{name}-{round}"), json!({}))
                .await,
        ));
        users.rest(1_500).await;
    }
    let mut events = Vec::new();
    for (name, run) in runs {
        users.succeeded(&run).await?;
        let summary = users
            .runs(name)
            .await
            .into_iter()
            .find(|it| it.id == run)
            .context("the list lacks a run")?;
        let read = async |engine: Engine, run| read_run(&engine, run).await;
        events.extend(users.request(summary, read).await.0.1.events);
    }
    let time = |kind: &str, step: &str, iteration: Option<String>, attempt| {
        let is_it = |it: &&EventView| {
            it.kind == kind
                && it.step.as_deref() == Some(step)
                && it.iteration == iteration
                && it.attempt == attempt
        };
        events
            .iter()
            .find(is_it)?
            .time
            .parse::<meson_core::units::Timestamp>()
            .ok()
    };
    let mut preempted = 0;
    for victim in &events {
        let by = victim
            .failure
            .as_ref()
            .and_then(|it| it.preempted_by.as_ref()?.parse::<TaskId>().ok());
        let Some(by) = by else { continue };
        let launched = time(
            "attempt_launching",
            "patient",
            victim.iteration.clone(),
            victim.attempt,
        );
        let requested = time(
            "attempt_started",
            &by.step,
            Some(by.path.to_string()),
            Some(by.attempt.0),
        );
        let is_waste = launched
            .zip(requested)
            .is_some_and(|(launched, requested)| launched.0 > requested.0 + ON_ITS_WAY_MS);
        if is_waste {
            return Ok(Outcome::Waste(format!(
                "{by} already waited at the launch of {}",
                victim.text
            )));
        }
        preempted += 1;
    }
    Ok(Outcome::Preemptions(preempted))
}

/// The most time between the start of an attempt and its arrival at the broker. It is shorter than a step.
const ON_ITS_WAY_MS: u64 = 900;
