//! Finds the other tasks of a gang if their addresses are unknown before they start. Pods exchange them through a
//! coordinator, and the tasks of a Slurm job through their folders.

use std::time::Duration;

use meson_core::run::{Failure, LaunchSpec};
use meson_protocol::folder::{Claim, TaskFolder};
use meson_protocol::task::{GangHosts, GangMember};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::client::coordinators::Coordinators;
use crate::failure::TaskFailure;
use crate::settings::Settings;

/// How long the tasks of a gang wait for each other. An autoscaler may have to start nodes.
const WITHIN: Duration = Duration::from_secs(15 * 60);
const PAUSE: Duration = Duration::from_millis(250);
/// A task of a gang reports its address again after this time, for a coordinator that has lost it.
const AGAIN: Duration = Duration::from_secs(5);

/// Waits until all tasks of a gang have started, and adds their addresses. The others can find this task until the returned
/// handle is dropped.
///
/// # Errors
/// Some tasks did not start in time.
pub(crate) async fn meet(
    coordinators: &Coordinators,
    settings: &Settings,
    host: &str,
    spec: &mut LaunchSpec,
) -> Result<Option<AbortOnDropHandle<()>>, TaskFailure> {
    let until = Instant::now() + WITHIN;
    loop {
        let hosts = match &settings.task_folder {
            Some(folder) => Ok((0..spec.hosts.len() as u32)
                .map_while(|rank| host_of(folder, rank))
                .collect()),
            None => join(coordinators, host).await,
        };
        let others_are_queued = settings.in_pod && hosts.is_ok();
        match hosts {
            Ok(hosts) if hosts.len() == spec.hosts.len() => {
                spec.hosts = hosts;
                break;
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(error, "cannot ask for the other tasks of the gang"),
        }
        if Instant::now() > until {
            let minutes = WITHIN.as_secs() / 60;
            let missing = settings.task_folder.as_ref().and_then(|folder| {
                (0..spec.hosts.len() as u32).find(|rank| host_of(folder, *rank).is_none())
            });
            let missing =
                missing.map_or_else(|| "some tasks".to_owned(), |rank| format!("rank {rank}"));
            let message = format!("{missing} of the gang did not start within {minutes} minutes");
            if others_are_queued {
                // A full cluster must not use up the infrastructure failures of the step.
                return Err(TaskFailure(Failure::not_started(&message)));
            }
            return Err(TaskFailure::infrastructure(message));
        }
        sleep(PAUSE).await;
    }
    let (coordinators, host) = (coordinators.clone(), host.to_owned());
    Ok(settings.in_pod.then(|| {
        AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                sleep(AGAIN).await;
                let _ = join(&coordinators, &host).await;
            }
        }))
    }))
}

fn host_of(folder: &TaskFolder, rank: u32) -> Option<String> {
    match folder.of_rank(rank)?.claimed() {
        Ok(Some(Claim::Job { host, .. })) => Some(host),
        _ => None,
    }
}

/// Reports the address of this task. Returns those of all tasks of its gang, or none if some are unknown.
async fn join(coordinators: &Coordinators, host: &str) -> Result<Vec<String>, String> {
    let member = GangMember {
        host: host.to_owned(),
    };
    let response = coordinators.call("gang", |client, url| client.post(url).json(&member));
    let response = response.await?.error_for_status();
    let response = response.map_err(|error| error.to_string())?;
    let GangHosts { hosts } = response.json().await.map_err(|error| error.to_string())?;
    Ok(hosts)
}
