//! Owners with equal names of workflows and steps have their own profiles, and so their own `auto(…)` requests.

use anyhow::{Context, Result, ensure};
use meson_engine::Engine;
use serde_json::json;

use super::users::{Users, compile};

/// The owners, each with the MiB that its step uses.
const USED: [(&str, u64); 2] = [("ml", 1_000), ("ads", 20)];
/// More runs than `auto(…)` needs for a new request.
const ROUNDS: u64 = 4;
const FIRST_REQUEST_MIB: u64 = 256;

pub(super) async fn story(users: Users) -> Result<String> {
    let definition = compile(&format!(
        "mib = param(default = 1)
         measured = command(run = 'true', resources = auto(cpus = 0.1, mem = '{FIRST_REQUEST_MIB}m', max_mem = '2g'))
         workflow(name = 'sized', params = [mib], flow = measured)"
    ))?;
    for round in 0..ROUNDS {
        for (owner, mib) in USED {
            let run = users.submit(owner, &definition, round, json!({ "mib": mib }));
            users.succeeded(&run.await).await?;
        }
        users.rest(5_000).await;
    }
    for spec in users.executions("measured").into_iter().map(|it| it.spec) {
        let mib = spec.resources.mem.0 >> 20;
        ensure!(
            spec.owner != "ads" || mib <= FIRST_REQUEST_MIB,
            "{} requests {mib} MiB, as another owner needs",
            spec.task
        );
    }
    let read = async |engine: Engine, ()| {
        let (profiles, missing) = engine.profiles("sized").await?;
        match missing.into_iter().next() {
            Some(shard) => Err(meson_engine::EngineError::Unavailable {
                action: "read all profiles",
                reason: shard.reason,
            }),
            None => Ok(profiles),
        }
    };
    let profiles = users.request((), read).await.0;
    for (owner, mib) in USED {
        let profile = profiles.iter().find(|it| it.owner == owner);
        let step = profile.and_then(|it| it.steps.first());
        let step = step.with_context(|| format!("{owner} has no profile"))?;
        let (attempts, most) = (step.attempts, step.memory_bytes.max >> 20);
        ensure!(
            attempts == ROUNDS && (mib..2 * mib).contains(&most),
            "the profile of {owner} has {attempts} attempts with up to {most} MiB"
        );
    }
    Ok("2 profiles".to_owned())
}
