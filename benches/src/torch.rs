//! A gang of PyTorch, with workers of a `DataLoader` and an `all_reduce`, on each kind of pool. It is a trial with a
//! large download, and not a comparison.

use std::process::Command;

use anyhow::{Context, ensure};
use meson_launcher::run;
use meson_tests::kubernetes::Kubernetes;
use meson_tests::slurm::Slurm;
use meson_tests::{DEADLINE, Dev, find_step, text};

use crate::figures::Table;
use crate::functions::duration;

const IMAGE: &str = "localhost/meson-torch:1";

/// Each batch is larger than the 64 MiB of shared memory that a container has by default.
const SCRIPT: &str = r#"
import os, torch
from torch import distributed
from torch.utils.data import DataLoader

class Rows:
    def __len__(self):
        return 4
    def __getitem__(self, index):
        return torch.full((10_000_000,), float(index))

distributed.init_process_group("gloo")
total = sum(batch[:, 0].sum() for batch in DataLoader(Rows(), batch_size=2, num_workers=2))
total *= distributed.get_rank() + 1
distributed.all_reduce(total)
if distributed.get_rank() == 0:
    with open(os.environ["MESON_OUTPUT"], "a") as output:
        print(f"total={int(total)}", file=output)
distributed.destroy_process_group()
"#;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let home = std::env::var("MESON_TORCH")
        .context("cannot find PyTorch: `cargo xtask bench --only torch` installs it")?;
    let python = format!("{home}/bin/python3");
    let process = format!("command(argv = [{python:?}, '-c', SCRIPT]");
    let container = format!(
        "docker({IMAGE:?}, entrypoint = [{python:?}], args = ['-c', SCRIPT], mounts = ['/usr:/usr:ro', '{home}:{home}:ro']"
    );
    let dev = Dev::start(&["--resources", "cpus:4;mem:8192"]);
    train(table, "a laptop", &dev, &process)?;
    create_image()?;
    train(table, "Docker", &dev, &container)?;
    drop(dev);

    let slurm = Slurm::start(&[("n1", 2, 8000)]).context("cannot start Slurm")?;
    train(table, "Slurm", &Dev::with_pools(&slurm.pool("")), &process)?;
    drop(slurm);

    let cluster = Kubernetes::start_with(&["/usr".to_owned(), home]);
    let cluster = cluster.context("cannot start Kubernetes")?;
    let pool = cluster.pool("default", "default", "admin");
    let dev = Dev::with_pools_at(&cluster.host(), &pool);
    train(table, "Kubernetes", &dev, &process)
}

/// The image has only links to `/usr`, which the step mounts.
fn create_image() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let script = format!(
        "ln -s usr/bin usr/lib usr/lib64 . && mkdir -m 1777 tmp && tar -c . | docker import - {IMAGE}"
    );
    let mut shell = Command::new("sh");
    run(shell.args(["-c", &script]).current_dir(&folder)).context("cannot create an image")?;
    Ok(())
}

/// `call` is the beginning of the call of a step function.
fn train(table: &mut Table, place: &str, dev: &Dev, call: &str) -> anyhow::Result<()> {
    let flow = format!(
        r#"SCRIPT = """{SCRIPT}"""
train = {call}, gang = gang(tasks = 2), outputs = ["total"], retries = 0, resources = {{"cpus": 0.5, "mem": "2g"}})
workflow(name = "torch", flow = train)"#
    );
    let id = dev.submit(&dev.workflow("torch", &[("torch.star", &flow)]), &[]);
    let run = dev.ended(&id, DEADLINE);
    ensure!(
        find_step(&run, "train").is_some_and(|it| it["outputs"]["total"] == 18),
        "the gang has failed on {place}: {run:#}\n{}",
        text(&dev.mesonctl(&["logs", &id, "train"]))
    );
    let seconds = format!("{:.1} s", duration(&run)?.as_secs_f64());
    table.add(format!("a gang of PyTorch: {place}"), seconds, "");
    Ok(())
}
