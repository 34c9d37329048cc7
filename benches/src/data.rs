//! Large data: an array on a laptop beside plain files, and transfers to SeaweedFS beside `rclone` and `s5cmd`.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use meson_launcher::run;
use meson_tests::pool::{self, Pool};
use meson_tests::s3::S3;
use meson_tests::{Dev, find_step, processes_of};
use serde_json::Value;

use crate::cluster::Plan;
use crate::figures::{Table, quantile, timed};
use crate::functions::duration;

const ARRAYS: &str = r#"import os, sys
import numpy

def make(count):
    return numpy.arange(count) + os.getpid()

def read(array):
    return int(array.sum())

if __name__ == "__main__" and len(sys.argv) > 2:
    with open(sys.argv[1], "wb") as file:
        numpy.save(file, make(int(sys.argv[2])))
        os.fsync(file.fileno())
elif __name__ == "__main__":
    read(numpy.load(sys.argv[1]))
"#;
const READERS: usize = 4;
const LONG: Duration = Duration::from_secs(1200);

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let gigabytes = |count: f64| (count * 1e9 * plan.work) as u64;
    array(table, gigabytes(1.0), plan.rounds.max(3))?;
    changed_folder(table, gigabytes(2.0))?;
    cached(table, gigabytes(4.0))?;
    memory(table, [gigabytes(1.0), gigabytes(10.0)])
}

pub(crate) fn measure_transfers(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let scaled = |amount: f64| (amount * plan.work) as u64;
    transfers(table, "one file of 4 GB", (1, scaled(4e9)), plan.rounds)?;
    let small = (scaled(20_000.0), 10_000);
    transfers(table, "20,000 files of 10 kB", small, plan.rounds)
}

/// Measures without the pending writes of earlier work.
fn alone<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<Duration> {
    run(&mut Command::new("sync"))?;
    let (result, time) = timed(work);
    result.map(|_| time)
}

/// Writes files that differ from all others.
pub(crate) fn write_files(folder: &Path, (count, bytes): (u64, u64)) -> anyhow::Result<()> {
    fs::create_dir_all(folder)?;
    let mut state = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0) | 1;
    let mut block = vec![0; 1 << 20];
    for number in 0..count {
        let (mut file, mut left) = (
            File::create(folder.join(number.to_string()))?,
            bytes as usize,
        );
        while left > 0 {
            let block = &mut block[..left.min(1 << 20)];
            for word in block.as_chunks_mut::<8>().0 {
                // xorshift64: Marsaglia, "Xorshift RNGs", 2003.
                state ^= state << 13;
                state ^= state >> 7;
                state ^= state << 17;
                *word = state.to_le_bytes();
            }
            file.write_all(block)?;
            left -= block.len();
        }
    }
    Ok(())
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

/// Both sides start a process for the writer and for each reader, one after the other.
fn array(table: &mut Table, bytes: u64, rounds: u32) -> anyhow::Result<()> {
    let (dev, count) = (Dev::start(&[]), bytes / 8);
    let flow = format!(
        r#"make = python(call = "arrays.py:make", inputs = {{"count": {count}}}, outputs = ["array"])
readers = [python(call = "arrays.py:read", name = "read%d" % n, inputs = {{"array": make.array}}, outputs = ["sum"]) for n in range({READERS})]
workflow(name = "array", flow = sequence(make, *readers))"#
    );
    let flow = dev.workflow("array", &[("array.star", &flow), ("arrays.py", ARRAYS)]);
    let python = |arguments: &[&str]| {
        let mut command = Command::new("python3");
        run(command
            .current_dir(flow.with_file_name(""))
            .arg("arrays.py")
            .args(arguments))
    };
    let (mut plain, mut meson) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let file = format!("../{round}.npy");
        plain.push(alone(|| {
            python(&[&file, &count.to_string()])?;
            (0..READERS).try_for_each(|_| python(&[&file]).map(drop))
        })?);
        run(&mut Command::new("sync"))?;
        let run = dev.ended(&dev.submit(&flow, &[]), LONG);
        ensure!(run["state"] == "succeeded", "the run failed: {run:#}");
        meson.push(duration(&run)?);
    }
    let (plain, meson) = (quantile(&mut plain, 0.5), quantile(&mut meson, 0.5));
    let measured = format!(
        "{:.2} ({} / {})",
        meson.div_duration_f64(plain),
        seconds(meson),
        seconds(plain)
    );
    table.add(
        "array of 1 GB to four readers, times save, sync and load",
        measured,
        "1.1",
    );
    let used = run(Command::new("du")
        .arg("-sb")
        .arg(dev.data().join("store"))
        .arg(dev.data().join("cache"))
        .arg(dev.data().join("mesos")))?;
    let used: u64 = used
        .lines()
        .filter_map(|it| it.split('\t').next()?.parse::<u64>().ok())
        .sum();
    table.add(
        "copies of the array on disk",
        format!("{:.2}", used as f64 / (bytes * u64::from(rounds)) as f64),
        "1",
    );
    Ok(())
}

/// One agent, a coordinator, and SeaweedFS over HTTPS. The agent has no cache.
struct Site {
    pool: Pool,
    server: S3,
}

impl Site {
    fn start() -> anyhow::Result<Self> {
        let server = S3::start().context("SeaweedFS is missing; use `cargo xtask bench`")?;
        let mut pool = Pool::start_with(pool::Plan {
            on_host: true,
            ..pool::Plan::ONE_AGENT
        });
        pool.restart_coordinator_with_store(&server.https_store());
        let site = Self { pool, server };
        // Starts the executor, and lets the store create its volumes.
        write_files(&site.path("first"), (1, 4096))?;
        site.upload(&site.path("first"))?;
        Ok(site)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.pool.path().join(name)
    }

    fn run(&self, step: &str, data: &Value) -> anyhow::Result<Value> {
        let data = data.to_string().replace(":true", ":True");
        let flow = format!(
            "data = param(type = \"any\", default = {data})\nwork = {step}\nworkflow(name = \"data\", params = [data], flow = work)"
        );
        fs::write(self.path("flow.star"), flow)?;
        run(&mut Command::new("sync"))?;
        let file = self.path("flow.star").display().to_string();
        let printed = self.pool.mesonctl(&["run", &file, "--wait"])?;
        let id = printed.lines().next().unwrap_or_default().trim();
        Ok(serde_json::from_str(
            &self.pool.mesonctl(&["status", id, "--json"])?,
        )?)
    }

    /// Returns the reference to the artifact, and the time of the run.
    fn upload(&self, path: &Path) -> anyhow::Result<(Value, Duration)> {
        let line = format!("echo 'data={{\"$file\":{path:?}}}' >> $MESON_OUTPUT");
        let run = self.run(
            &format!("command(run = {line:?}, outputs = [\"data\"])"),
            &0.into(),
        )?;
        let step = find_step(&run, "work").context("the run has no step")?;
        Ok((step["outputs"]["data"].clone(), duration(&run)?))
    }

    fn download(&self, artifact: &Value, options: &str) -> anyhow::Result<Duration> {
        let step = format!("command(run = \"test -e $MESON_PARAM_DATA\", {options})");
        duration(&self.run(&step, artifact)?)
    }

    /// Returns a peer with its default settings. It gets only the keys of this store.
    fn peer(&self, name: &str) -> anyhow::Result<Command> {
        let programs = std::env::var_os("MESON_TRANSFERS")
            .context("rclone is missing; use `cargo xtask bench`")?;
        let mut command = Command::new(Path::new(&programs).join(name));
        let variables = self.server.variables();
        command
            .env_clear()
            .env("HOME", self.pool.path())
            .env("AWS_EC2_METADATA_DISABLED", "true");
        command.envs(
            variables
                .iter()
                .filter(|(variable, _)| name != "rclone" || **variable != "AWS_CA_BUNDLE"),
        );
        let endpoint = &variables["AWS_ENDPOINT_URL"];
        match name {
            "rclone" => command
                .args([
                    "--s3-provider=SeaweedFS",
                    "--s3-env-auth",
                    "--s3-no-check-bucket",
                    "--s3-endpoint",
                    endpoint,
                ])
                .args(["--ca-cert", &variables["AWS_CA_BUNDLE"]]),
            _ => command.args(["--log", "error", "--endpoint-url", endpoint]),
        };
        Ok(command)
    }

    fn stored_bytes(&self) -> anyhow::Result<u64> {
        let printed = run(self.peer("rclone")?.args(["size", "--json", ":s3:meson"]))?;
        serde_json::from_str::<Value>(&printed)?["bytes"]
            .as_u64()
            .context("rclone has printed no size")
    }
}

fn transfers(table: &mut Table, what: &str, files: (u64, u64), rounds: u32) -> anyhow::Result<()> {
    // For up and down: Meson, rclone, s5cmd.
    let mut times: [[Vec<Duration>; 3]; 2] = Default::default();
    let mut copies = Vec::new();
    for _ in 0..rounds {
        let site = Site::start()?;
        let (source, copy) = (site.path("source"), site.path("copy"));
        write_files(&source, files)?;
        let (artifact, up) = site.upload(&if files.0 == 1 {
            source.join("0")
        } else {
            source.clone()
        })?;
        times[0][0].push(up);
        times[1][0].push(site.download(&artifact, "")?);
        copies.push(site.download(&artifact, "")?);
        let (source, to) = (
            format!("{}/", source.display()),
            format!("{}/", copy.display()),
        );
        let peers = [
            (
                "rclone",
                [
                    ["copy", &source, ":s3:meson/rclone"],
                    ["copy", ":s3:meson/rclone", &to],
                ],
            ),
            (
                "s5cmd",
                [
                    ["cp", &source, "s3://meson/s5cmd/"],
                    ["cp", "s3://meson/s5cmd/*", &to],
                ],
            ),
        ];
        for (index, (name, commands)) in (1..).zip(peers) {
            for (times, arguments) in times.iter_mut().zip(commands) {
                times[index].push(alone(|| run(site.peer(name)?.args(arguments)))?);
            }
            ensure!(
                fs::read_dir(&copy)?.count() as u64 == files.0,
                "{name} has lost files"
            );
            fs::remove_dir_all(&copy)?;
        }
    }
    for (direction, times) in ["up", "down"].into_iter().zip(times) {
        let [meson, rclone, s5cmd] = times.map(|mut it| quantile(&mut it, 0.5));
        let ratio = rclone.min(s5cmd).div_duration_f64(meson);
        let [meson, rclone, s5cmd] = [meson, rclone, s5cmd].map(seconds);
        let measured = format!("{ratio:.2} (Meson {meson}, rclone {rclone}, s5cmd {s5cmd})");
        table.add(
            format!("{what} {direction}, times the speed of the faster peer"),
            measured,
            "0.9",
        );
    }
    // The peers write each file once. Meson writes it to its cache, and then copies it for the step.
    let figure = format!("{what}: the part of Meson's download that is a copy from its cache");
    table.add(figure, seconds(quantile(&mut copies, 0.5)), "");
    Ok(())
}

fn changed_folder(table: &mut Table, bytes: u64) -> anyhow::Result<()> {
    let site = Site::start()?;
    write_files(&site.path("source"), (200, bytes / 200))?;
    site.upload(&site.path("source"))?;
    let before = site.stored_bytes()?;
    write_files(&site.path("source"), (1, bytes / 200))?;
    site.upload(&site.path("source"))?;
    let share = (site.stored_bytes()? - before) as f64 / bytes as f64;
    table.add(
        "folder of 2 GB with one of 200 files changed, new bytes in the store",
        format!("{:.2} %", 100.0 * share),
        "2 %",
    );
    Ok(())
}

fn cached(table: &mut Table, bytes: u64) -> anyhow::Result<()> {
    let mut site = Site::start()?;
    site.pool
        .restart_coordinator_with_cache(&site.path("cache"), "20g");
    for (size, bytes) in [("4 kB", 4_000), ("4 GB", bytes)] {
        write_files(&site.path("source"), (1, bytes))?;
        let (artifact, _) = site.upload(&site.path("source/0"))?;
        let first = site.download(&artifact, "")?;
        let median = |options: &str, count: usize| {
            let times = (0..count).map(|_| site.download(&artifact, options));
            anyhow::Ok(quantile(&mut times.collect::<Result<Vec<_>, _>>()?, 0.5).as_millis())
        };
        let (shared, copied) = (median("read_only_inputs = True", 9)?, median("", 3)?);
        let measured = format!(
            "{shared} ms read-only, {copied} ms with a copy, {} ms at first",
            first.as_millis()
        );
        table.add(
            format!("run with an input of {size} in the cache"),
            measured,
            "the same for both sizes",
        );
    }
    Ok(())
}

fn memory(table: &mut Table, sizes: [u64; 2]) -> anyhow::Result<()> {
    for (size, bytes) in ["1 GB", "10 GB"].into_iter().zip(sizes) {
        let site = Site::start()?;
        write_files(&site.path("source"), (1, bytes))?;
        let (artifact, _) = site.upload(&site.path("source/0"))?;
        fs::remove_dir_all(site.path("source"))?;
        site.download(&artifact, "")?;
        let coordinator = processes_of(&site.pool.of_coordinator("node.toml"), "");
        let [executor, coordinator] = [site.pool.left("meson-executor"), coordinator].map(|pids| {
            let peaks = pids.iter().map(|it| meson_procfs::peak_memory(it.as_raw()));
            Some(peaks.flatten().max()? / 1_000_000)
        });
        let (executor, coordinator) = executor.zip(coordinator).context("a process has ended")?;
        let measured = format!("executor {executor} MB, coordinator {coordinator} MB");
        table.add(
            format!("peak memory for {size} up and down"),
            measured,
            "the same for both sizes",
        );
    }
    Ok(())
}
