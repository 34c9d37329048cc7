//! Gives an attempt GPUs of its own, and measures them.
//!
//! Kubernetes and Slurm choose the GPUs of a task. An agent only counts them, so its executors agree through file locks.

use std::fs::File;
use std::time::Duration;

use meson_core::expression::{Piece, ResolvedText};
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_core::sizing::GpuUsage;
use meson_protocol::gpus::{Gpu, VISIBLE, parse, query};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

use crate::process::children::{ChildProcesses, pid_of};
use crate::settings::Settings;

/// `nvidia-smi` can hang if a GPU has failed.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
const FIRST_SAMPLE: Duration = Duration::from_millis(500);
const SAMPLE_EVERY: Duration = Duration::from_secs(5);
const SHARED: &str =
    "another step uses the same GPU, because the agent offers more GPUs than it has";
const NOT_FOUND: &str = "cannot choose the GPUs of this step, so another step may use the same ones: nvidia-smi lists too \
                         few; check it on the agent";

/// The GPUs of an attempt. Others can have them after it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Claim {
    /// Empty if the step has chosen its GPUs, or if the machine has no `nvidia-smi`.
    pub(crate) uuids: Vec<String>,
    /// Why another attempt may use the same GPUs, for the log of the step.
    pub(crate) warning: Option<&'static str>,
    _locks: Vec<File>,
}

impl Claim {
    /// Chooses the GPUs that `spec` requests, and adds the variable that names them.
    pub(crate) async fn of(
        spec: &mut LaunchSpec,
        settings: &Settings,
        children: &ChildProcesses,
    ) -> Self {
        static ALL: OnceCell<Vec<Gpu>> = OnceCell::const_new();
        let count = spec.resources.gpus as usize;
        // A container has no other GPUs, and its variable chooses only among its own.
        let is_container = matches!(spec.kind, LaunchKind::Docker { .. });
        if count == 0 || spec.env.contains_key(VISIBLE) && !is_container {
            return Self::default();
        }
        let all = ALL.get_or_try_init(|| async { visible(children).await.ok_or(()) });
        let all = all.await.map_or(&[][..], Vec::as_slice);
        if all.len() < count {
            let is_chosen = settings.is_job && !is_container;
            return Self {
                warning: (!is_chosen).then_some(NOT_FOUND),
                ..Self::default()
            };
        }
        let all = all.iter().map(|it| it.uuid.clone());
        if settings.is_job {
            let uuids = all.take(count).collect();
            return Self {
                uuids,
                ..Self::default()
            };
        }
        let free = all.clone().filter_map(|uuid| Some((lock(&uuid)?, uuid)));
        let (locks, mut uuids): (Vec<File>, Vec<String>) = free.take(count).unzip();
        let busy = all.filter(|uuid| !uuids.contains(uuid));
        let busy: Vec<String> = busy.take(count - uuids.len()).collect();
        let warning = (!busy.is_empty()).then_some(SHARED);
        uuids.extend(busy);
        if !is_container {
            let names = ResolvedText(vec![Piece::Text(uuids.join(","))]);
            spec.env.insert(VISIBLE.to_owned(), names);
        }
        Self {
            uuids,
            warning,
            _locks: locks,
        }
    }

    /// Measures the GPUs until `work` is done.
    pub(crate) async fn measure<T>(
        &self,
        children: &ChildProcesses,
        work: impl Future<Output = T>,
    ) -> (T, Option<GpuUsage>) {
        let (mut busy, mut samples, mut peak_mib) = (0, 0, None);
        let sample_regularly = async {
            if self.uuids.is_empty() {
                return std::future::pending::<std::convert::Infallible>().await;
            }
            sleep(FIRST_SAMPLE).await;
            loop {
                let all = visible(children).await.unwrap_or_default();
                for gpu in all.iter().filter(|it| self.uuids.contains(&it.uuid)) {
                    busy += gpu.busy_percent.unwrap_or(0);
                    samples += u64::from(gpu.busy_percent.is_some());
                    peak_mib = peak_mib.max(gpu.used_mib);
                }
                sleep(SAMPLE_EVERY).await;
            }
        };
        let result = tokio::select! {
            result = work => result,
            never = sample_regularly => match never {},
        };
        let usage = busy.checked_div(samples).zip(peak_mib);
        let usage = usage.map(|(busy_percent, mib)| GpuUsage {
            busy_percent,
            peak_bytes: mib << 20,
        });
        (result, usage)
    }
}

/// Returns `None` if another attempt has the GPU.
fn lock(uuid: &str) -> Option<File> {
    let path = std::env::temp_dir().join(format!("meson-{uuid}.lock"));
    // The file may belong to another user.
    let file = File::create_new(&path)
        .or_else(|_| File::open(&path))
        .ok()?;
    file.try_lock().ok().map(|()| file)
}

/// Returns the GPUs that the executor may use.
async fn visible(children: &ChildProcesses) -> Option<Vec<Gpu>> {
    let child = children.spawn_helper(&mut query()).ok()?;
    let (pid, children) = (pid_of(&child), children.clone());
    let output = tokio::task::spawn_blocking(move || {
        let output = child.wait_with_output();
        children.remove_helper(pid);
        output
    });
    let Ok(output) = timeout(ANSWER_WITHIN, output).await else {
        tracing::warn!("nvidia-smi does not answer");
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        return None;
    };
    let allowed = std::env::var(VISIBLE).ok();
    let all = parse(&output.ok()?.ok()?.stdout, allowed.as_deref());
    (!all.is_empty()).then_some(all)
}
