//! `mesonctl store free` beside a growing store. It reads every object, as the daily search for unused files does.

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, ensure};
use meson_artifacts::Digest;
use meson_procfs::{peak_memory, reset_peak_memory};
use meson_tests::Dev;
use tokio::time::Instant;

use crate::cluster::Plan;
use crate::figures::Table;

const FREE: [&str; 5] = ["store", "free", "--yes", "--timeout", "3600"];

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let (dev, most) = (Dev::start(&[]), (1e6 * plan.work) as u64);
    let (blobs, pid) = (dev.data().join("store/blobs/sha256"), dev.pid());
    let mut objects = 0;
    let mut search = |size: u64| {
        add_objects(&blobs, std::mem::replace(&mut objects, size)..size)?;
        reset_peak_memory(pid.cast_signed());
        let began = Instant::now();
        let freed = dev.try_json(&FREE)?;
        let seconds = began.elapsed().as_secs_f64();
        ensure!(freed["kept_bytes"] == size, "objects were missed: {freed}");
        let peak = peak_memory(pid.cast_signed()).context("the coordinator has ended")?;
        Ok((seconds, peak as f64 / 1e6))
    };
    let (none, tenth, all) = (search(0)?, search(most / 10)?, search(most)?);
    table.add(
        format!("search of a store with {most} objects: peak memory above that with none"),
        format!(
            "{:.0} MB ({:.0} and {:.0} MB)",
            all.1 - none.1,
            all.1,
            none.1
        ),
        "at most 100 MB",
    );
    table.add(
        "its time, beside a tenth of the objects",
        format!(
            "{:.1} times ({:.1} s / {:.1} s)",
            all.0 / tenth.0,
            all.0,
            tenth.0
        ),
        "at most 12",
    );
    reset_peak_memory(pid.cast_signed());
    let began = Instant::now();
    let freed = dev.try_json(&[&FREE[..], &["--older-than", "0s"]].concat())?;
    let seconds = began.elapsed().as_secs_f64();
    ensure!(freed["freed_bytes"] == most, "objects were missed: {freed}");
    let peak = peak_memory(pid.cast_signed()).context("the coordinator has ended")?;
    table.add(
        "deletion of all these objects: time, and peak memory",
        format!("{seconds:.0} s, {:.0} MB", peak as f64 / 1e6),
        "",
    );
    Ok(())
}

/// Adds objects of one byte. They are holes, so they need no blocks of the disk.
fn add_objects(blobs: &Path, numbers: Range<u64>) -> anyhow::Result<()> {
    for first in 0..=u8::MAX {
        fs::create_dir_all(blobs.join(format!("{first:02x}")))?;
    }
    for number in numbers {
        let digest = Digest::of(&number.to_le_bytes()).to_string();
        let (folder, name) = digest.trim_start_matches("sha256:").split_at(2);
        File::create(blobs.join(folder).join(name))?.set_len(1)?;
    }
    Ok(())
}
