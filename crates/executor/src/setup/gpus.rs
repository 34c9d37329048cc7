//! Gives an attempt GPUs of its own, and measures them.
//!
//! Kubernetes and Slurm choose the GPUs of a task. An agent only counts them, so its executors agree through file locks.

use std::fs::File;
use std::time::Duration;

use meson_core::expression::{Piece, ResolvedText};
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_core::sizing::GpuUsage;
use meson_protocol::gpus::{VISIBLE, parse, query};
use meson_protocol::shell;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

use crate::process::children::pid_of;
use crate::settings::Settings;

/// `nvidia-smi` can hang if a GPU has failed.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
const FIRST_SAMPLE: Duration = Duration::from_millis(500);
const SAMPLE_EVERY: Duration = Duration::from_secs(5);
/// With this value, CUDA numbers the GPUs as `nvidia-smi` does.
const BY_BUS: &str = "PCI_BUS_ID";
const ORDER: &str = "CUDA_DEVICE_ORDER";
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
    pub(crate) async fn of(spec: &mut LaunchSpec, settings: &Settings) -> Self {
        static LIST: OnceCell<Vec<u8>> = OnceCell::const_new();
        let count = spec.resources.gpus as usize;
        // A container has no other GPUs, and its variable chooses only among its own.
        let is_container = matches!(spec.kind, LaunchKind::Docker { .. });
        if count == 0 || spec.env.contains_key(VISIBLE) && !is_container {
            return Self::default();
        }
        let listed = LIST.get_or_try_init(|| async { list().await.ok_or(()) });
        let shells = settings.shells.as_ref().filter(|_| !settings.is_job);
        let of_user = shells.and_then(|it| shell::read(it, &spec.task.run).remove(VISIBLE));
        let of_task = super::slurm::own_gpus(spec, VISIBLE).filter(|_| settings.is_job);
        let allowed = of_user.or(of_task).or_else(|| std::env::var(VISIBLE).ok());
        let all = parse(listed.await.map_or(&[], Vec::as_slice), allowed.as_deref());
        if all.len() < count {
            let is_chosen = settings.is_job && !is_container;
            return Self {
                warning: (!is_chosen).then_some(NOT_FOUND),
                ..Self::default()
            };
        }
        let (listed, all) = (&all, all.iter().map(|it| it.uuid.clone()));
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
            // Some libraries accept only numbers. With another order, they would name other GPUs.
            let text = |it: &str| ResolvedText(vec![Piece::Text(it.to_owned())]);
            let order = spec.env.entry(ORDER.to_owned()).or_insert(text(BY_BUS));
            let has_numbers = *order == text(BY_BUS);
            let chosen = listed.iter().filter(|it| uuids.contains(&it.uuid));
            let names = chosen.map(|it| if has_numbers { &*it.index } else { &*it.uuid });
            let names = text(&Vec::from_iter(names).join(","));
            spec.env.insert(VISIBLE.to_owned(), names);
        }
        Self {
            uuids,
            warning,
            _locks: locks,
        }
    }

    /// Measures the GPUs until `work` is done.
    pub(crate) async fn measure<T>(&self, work: impl Future<Output = T>) -> (T, Option<GpuUsage>) {
        let (mut busy, mut samples, mut peak_mib) = (0, 0, None);
        let sample_regularly = async {
            if self.uuids.is_empty() {
                std::future::pending::<()>().await;
            }
            sleep(FIRST_SAMPLE).await;
            loop {
                let all = parse(&list().await.unwrap_or_default(), None);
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
            never = sample_regularly => never,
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

/// Returns the output of `nvidia-smi`, if it has a GPU.
async fn list() -> Option<Vec<u8>> {
    let child = query().spawn().ok()?;
    let pid = pid_of(&child);
    let output = tokio::task::spawn_blocking(move || child.wait_with_output());
    let Ok(output) = timeout(ANSWER_WITHIN, output).await else {
        tracing::warn!("nvidia-smi does not answer");
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        return None;
    };
    Some(output.ok()?.ok()?.stdout).filter(|it| !parse(it, None).is_empty())
}
