//! A Spark step on separate machines, beside `spark-submit` with the same job on an agent. Also the start of a machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use meson_launcher::machines::{self, Cluster, Machine, Network, Setup, Spark, SparkOptions};
use meson_tests::{DEADLINE, wait_for};

use crate::cluster::Plan;
use crate::figures::{Table, quantile, timed};

/// Writes about 40 MB.
const JOB: &str = r#"
import os
from pyspark.sql import SparkSession
rows = SparkSession.builder.getOrCreate().range(1_000_000, numPartitions=2).selectExpr("id", "md5(string(id)) AS text")
rows.write.csv("file://" + os.environ["MESON_ARTIFACT_ROWS"])
"#;

const WORKFLOW: &str = r#"
job = spark(app = "job.py", produces = artifact("rows", id = "${{ run.id }}"), resources = {"mem": "1g"})
workflow(name = "job", flow = job)
"#;

fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]);
    shell
}

fn time_of(machine: &Machine, script: &str) -> anyhow::Result<Duration> {
    let (result, time) = timed(|| machine.run(&shell(script)));
    result.map(|_| time)
}

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    measure_start(table, &folder.path().join("start"))?;
    let python = std::env::var_os("MESON_SPARK_PYTHON").map(PathBuf::from);
    let machines = machines::Plan {
        programs: plan.bin.clone(),
        python: Some(python.context("cannot find pyspark; use `cargo xtask bench`")?),
        spark: Some(SparkOptions {
            shares: true,
            has_metastore: false,
        }),
        ..machines::Plan::default()
    };
    let cluster = Cluster::start(folder.path(), &machines)?;
    let (laptop, agent) = (&cluster.laptop, &cluster.agents[0]);
    fs::write(laptop.file("job.star"), WORKFLOW)?;
    for machine in [laptop, agent] {
        fs::write(machine.file("job.py"), JOB)?;
    }
    let is_ready =
        shell("mesonctl runs; curl --silent spark:8080/json/ | grep '\"aliveworkers\" : 2'");
    wait_for("two workers", DEADLINE, || laptop.run(&is_ready).ok());
    let rows = cluster
        .spark
        .as_ref()
        .context("no Spark")?
        .shared
        .join("rows");
    let submit = format!(
        "MESON_ARTIFACT_ROWS={rows:?} spark-submit --master {} --driver-memory 640m job.py",
        Spark::MASTER
    );
    let (mut step, mut plain, mut copy) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..plan.rounds {
        plain.push(time_of(agent, &submit)?);
        copy.push(time_of(
            agent,
            &format!("cp -r {rows:?} copy; sync copy/*"),
        )?);
        agent.run(&shell(&format!("rm -r {rows:?} copy")))?;
        step.push(time_of(laptop, "mesonctl run job.star --wait")?);
    }
    let [step, plain, copy] =
        [step, plain, copy].map(|mut it| quantile(&mut it, 0.5).as_secs_f64());
    table.add(
        "a Spark step on two workers, times `spark-submit` and one copy of its 40 MB",
        format!(
            "{:.2} ({step:.1} s / {plain:.1} s + {copy:.2} s)",
            step / (plain + copy)
        ),
        &format!("{:.2}", (1.1 * plain + copy) / (plain + copy)),
    );
    Ok(())
}

fn measure_start(table: &mut Table, folder: &Path) -> anyhow::Result<()> {
    let network = Network::new(folder, &[])?;
    let start = |number| {
        let (machine, time) =
            timed(|| Machine::start(&network, &format!("machine-{number}"), Setup::default()));
        machine.map(|_| time)
    };
    let mut times = (0..9).map(start).collect::<anyhow::Result<Vec<_>>>()?;
    let median = quantile(&mut times, 0.5).as_secs_f64();
    table.add(
        "start of a separate machine for tests",
        format!("{median:.2} s"),
        "1 s",
    );
    Ok(())
}
