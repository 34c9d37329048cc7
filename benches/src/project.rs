//! Edits of one line in a large project, beside the same edits in a project with one file.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use meson_launcher::run;
use meson_tests::Dev;

use crate::cluster::Plan;
use crate::data::write_files;
use crate::figures::{Table, quantile};

const EDITS: usize = 20;
const FOLDERS: u64 = 50;
const FILE_BYTES: u64 = 20_000;

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let (dev, folder) = (Dev::start(&[]), tempfile::tempdir()?);
    let projects = ["empty", "large"].map(|it| folder.path().join(it));
    let modules = (10.0 * plan.work).ceil() as u64;
    for number in 0..FOLDERS {
        let inner = projects[1].join(format!("part{number}"));
        write_files(&inner, (9 * modules, FILE_BYTES))?;
        for module in 0..modules {
            let line = format!("print('{:090}')\n", number * modules + module);
            fs::write(
                inner.join(format!("module{module}.py")),
                line.repeat(FILE_BYTES as usize / line.len()),
            )?;
        }
    }
    let before = stored_bytes(&dev)?;
    for project in &projects {
        run(Command::new("git").args(["init", "--quiet"]).arg(project))?;
        edit_and_start(&dev, plan, project, 0, &["--copy"])?;
    }
    let mut times: [Vec<Duration>; 2] = Default::default();
    for edit in 1..=EDITS {
        for (project, times) in projects.iter().zip(&mut times) {
            times.push(edit_and_start(&dev, plan, project, edit, &["--copy"])?);
        }
    }
    let [empty, large] = times.map(|mut it| quantile(&mut it, 0.5));
    table.add(
        "start after an edit in 100 MB and 5,000 files (500 modules), times an empty project",
        format!(
            "{:.2} ({} ms / {} ms)",
            large.div_duration_f64(empty),
            large.as_millis(),
            empty.as_millis()
        ),
        "3",
    );
    let added = stored_bytes(&dev)?.saturating_sub(before);
    table.add(
        "bytes in the store and on the coordinator after twenty edits, times the project",
        format!(
            "{:.2}",
            added as f64 / (FOLDERS * 10 * modules * FILE_BYTES) as f64
        ),
        "1.2",
    );
    start_in_place(table, &dev, plan, &folder.path().join("with-data"))
}

fn start_in_place(table: &mut Table, dev: &Dev, plan: &Plan, project: &Path) -> anyhow::Result<()> {
    run(Command::new("git").args(["init", "--quiet"]).arg(project))?;
    write_files(&project.join("data"), ((100_000.0 * plan.work) as u64, 10))?;
    for (place, flags) in [
        ("in place", &["--in-place"][..]),
        ("in the real folder", &[]),
    ] {
        let start = |edit| edit_and_start(dev, plan, project, edit, flags);
        let mut times = (0..EDITS).map(start).collect::<anyhow::Result<Vec<_>>>()?;
        table.add(
            format!("start {place} beside 100,000 data files"),
            format!("{} ms", quantile(&mut times, 0.5).as_millis()),
            "500 ms",
        );
    }
    Ok(())
}

/// Returns the time from the start of `mesonctl run` to the first line of the script, by the times of two files.
fn edit_and_start(
    dev: &Dev,
    plan: &Plan,
    project: &Path,
    edit: usize,
    flags: &[&str],
) -> anyhow::Result<Duration> {
    let (script, started) = (
        project.join("train.py"),
        project.with_extension(edit.to_string()),
    );
    fs::write(&script, format!("open({started:?}, 'w')\n"))?;
    run(Command::new(plan.bin.join("mesonctl"))
        .current_dir(project)
        .env("MESON_URL", dev.url())
        .arg("run")
        .args(flags)
        .args(["--", "python3", "train.py"]))?;
    Ok(started
        .metadata()?
        .modified()?
        .duration_since(script.metadata()?.modified()?)?)
}

fn stored_bytes(dev: &Dev) -> anyhow::Result<u64> {
    let folders = ["store", "coordinator"].map(|it| dev.data().join(it));
    let printed = run(Command::new("du")
        .args(["-sc", "--block-size=1"])
        .args(folders))?;
    let total = printed
        .lines()
        .last()
        .and_then(|it| it.split('\t').next()?.parse().ok());
    total.context("du has printed no total")
}
