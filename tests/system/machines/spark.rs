//! Spark and Hive with a master, a metastore and two workers, each on its own machine.

use std::fs;
use std::process::Command;

use meson_launcher::machines::{Plan, SparkOptions};
use meson_tests::kubernetes::Spark;
use meson_tests::{DEADLINE, Dev, amount, find_step, root, wait_for};
use serde_json::Value;

use super::{Apart, run, succeeds, until};
use crate::support::works;

/// Doubles numbers with a module of the project, in one task for each worker.
const DOUBLE: &str = r#"
import os, sys
from pyspark.sql import SparkSession
from shop.numbers import double_on_both_workers

spark = SparkSession.builder.getOrCreate()
numbers = spark.sparkContext.textFile(sys.argv[1], 2) if sys.argv[1:] else spark.sparkContext.range(1, 1001, numSlices=2)
rows = spark.createDataFrame(numbers.barrier().mapPartitions(double_on_both_workers), "value INT, host STRING")
target = os.environ["MESON_ARTIFACT_ROWS"]
rows.write.csv(f"file://{target}/all")
rows.where("false").write.partitionBy("host").csv(f"file://{target}/none")
"#;

const NUMBERS: &str = r"
import socket

def double_on_both_workers(numbers):
    return [(2 * int(it), socket.gethostname()) for it in numbers]
";

const ROWS: &str = r#"
make = command(run = "seq 1000 >$MESON_ARTIFACT_NUMBERS", produces = artifact("numbers"), cache = True)
double = spark(app = "double.py", files = ["shop/numbers.py"], args = [make.numbers], produces = artifact("rows"), cache = True, resources = {"mem": "1g"}, retries = 0)
count = command(run = "cat $MESON_INPUT_ROWS/all/part-* | awk -F, '{ sum += $1; hosts[$2] } END { for (it in hosts) n++; print NR, sum, n }'",
                inputs = {"rows": double.rows})
workflow(name = "rows", flow = make >> double >> count)
"#;

/// Appends the number of its attempt to a file five times a second, while its mode is `write` and its attempt is the first.
const JOB: &str = r#"
import java.io.FileWriter
import org.apache.spark.{SparkConf, SparkContext}

object Job {
  def append(file: String, line: String): Unit = { val out = new FileWriter(file, true); out.write(line + "\n"); out.close() }

  def main(args: Array[String]): Unit = {
    val (Array(mode, file), attempt) = (args, sys.env("MESON_ATTEMPT"))
    append(file, attempt)
    val context = new SparkContext(new SparkConf().setAppName("own name"))
    if (mode == "fail") throw new IllegalStateException("bad data")
    val total = context.parallelize(1 to 100, 2).sum().toInt
    while (mode == "write" && attempt == "1") { append(file, attempt); Thread.sleep(200) }
    println("counted on " + java.net.InetAddress.getLocalHost.getHostName)
    append(sys.env("MESON_OUTPUT"), "total=" + total)
    context.stop()
  }
}
"#;

impl Apart {
    fn with_spark(plan: Plan, shares: bool, has_metastore: bool) -> Option<Self> {
        let python = Spark::find()?.files[0].clone().into();
        let apart = Self::start(Plan {
            python: Some(python),
            spark: Some(SparkOptions {
                shares,
                has_metastore,
            }),
            ..plan
        })?;
        apart.write("double.py", DOUBLE);
        apart.write("shop/numbers.py", NUMBERS);
        apart.wait_for_workers();
        until(&apart.cluster.laptop, "mesonctl runs");
        Some(apart)
    }

    fn spark(&self) -> &meson_launcher::machines::Spark {
        self.cluster.spark.as_ref().unwrap()
    }

    /// Returns the state of Spark's master, from its own page.
    fn master(&self) -> Value {
        let page = "curl --silent --fail spark:8080/json/ || echo null";
        serde_json::from_str(&run(&self.cluster.laptop, page)).unwrap()
    }

    fn wait_for_workers(&self) {
        let are_alive = || (self.master()["aliveworkers"] == 2).then_some(());
        wait_for("two workers", DEADLINE, are_alive);
    }

    fn write(&self, name: &str, text: &str) {
        let file = self.cluster.laptop.file("project").join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }

    fn mesonctl(&self, arguments: &str) -> String {
        run(
            &self.cluster.laptop,
            &format!("cd project; mesonctl {arguments}"),
        )
    }

    fn submit(&self, workflow: &str) -> String {
        self.write("flow.star", workflow);
        self.mesonctl("run flow.star")
            .lines()
            .next()
            .unwrap()
            .to_owned()
    }

    /// Waits until the status of a run meets a condition. A coordinator may not answer.
    fn status_when(&self, id: &str, is_met: impl Fn(&Value) -> bool) -> Value {
        wait_for(id, 2 * DEADLINE, || {
            let status = format!("mesonctl status {id} --json; true");
            let status = serde_json::from_str(&run(&self.cluster.laptop, &status)).ok();
            status.filter(|it: &Value| it["state"].is_string() && is_met(it))
        })
    }

    #[track_caller]
    fn ends(&self, id: &str, state: &str) -> Value {
        let status = self.status_when(id, |it| it["finished_at"].is_string());
        assert_eq!(
            status["state"],
            state,
            "{status:#}\n{}",
            self.mesonctl(&format!("logs {id}"))
        );
        status
    }

    /// Returns the last line of the run's error.
    #[track_caller]
    fn fails(&self, workflow: &str) -> String {
        let status = self.ends(&self.submit(workflow), "failed");
        status["error"]
            .as_str()
            .unwrap()
            .lines()
            .last()
            .unwrap()
            .to_owned()
    }

    fn compile_job(&self) {
        self.write("Job.scala", JOB);
        let compiler = "scala.tools.nsc.Main -usejavacp -d job.jar Job.scala";
        let jars = self.spark().home.join("jars/*");
        let script = format!("cd project; java -XX:TieredStopAtLevel=1 -cp {jars:?} {compiler}");
        run(&self.cluster.laptop, &script);
    }

    /// Returns the workflow with [`JOB`], and the file to which its drivers write.
    fn job(&self, deploy: &str, mode: &str, more: &str) -> (String, std::path::PathBuf) {
        let count = fs::read_dir(&self.spark().warehouse).unwrap().count();
        let file = self.spark().warehouse.join(format!("lines-{count}"));
        fs::write(&file, "").unwrap();
        let workflow = format!(
            r#"job = spark(app = "job.jar", main_class = "Job", args = [{mode:?}, {file:?}], outputs = ["total"], retries = 0,
                conf = {{"spark.submit.deployMode": {deploy:?}}}, resources = {{"mem": "1g"}}, {more})
workflow(name = "job", flow = job)"#
        );
        (workflow, file)
    }

    /// Starts a job that writes forever. Returns its run, its file and its agent.
    fn start_writing(&self, deploy: &str, more: &str) -> (String, std::path::PathBuf, String) {
        let (workflow, file) = self.job(deploy, "write", more);
        let id = self.submit(&workflow);
        let status = self.status_when(&id, |it| {
            assert_eq!(it["state"], "running", "{it:#}");
            it["live"][0]["url"].is_string()
                && fs::read_to_string(&file).unwrap().lines().count() > 2
        });
        let live = &status["live"][0];
        let page = format!(
            "curl --silent --fail {}/api/v1/applications | grep 'own name'",
            live["url"].as_str().unwrap()
        );
        assert!(succeeds(&self.cluster.laptop, &page), "{live:#}");
        (id, file, live["host"].as_str().unwrap().to_owned())
    }

    fn has_no_driver(&self) -> bool {
        let machines = self.spark().workers.iter().chain(&self.cluster.agents);
        machines
            .into_iter()
            .all(|it| !succeeds(it, "grep --silent 'lines-[0-9]' /proc/[0-9]*/cmdline"))
    }

    fn assert_shared_folder_is_empty(&self) {
        let left = Vec::from_iter(fs::read_dir(&self.spark().shared).unwrap());
        assert!(left.is_empty(), "{left:?}");
    }
}

#[test]
fn files_and_modules_reach_the_workers() {
    let Some(apart) = Apart::with_spark(Plan::default(), true, false) else {
        return;
    };
    apart.write("shop/numbers.py", &format!("import meson{NUMBERS}"));
    let id = apart.submit(ROWS);
    let status = apart.ends(&id, "succeeded");
    assert_eq!(
        apart.mesonctl(&format!("logs {id} count")),
        "1000 1001000 2"
    );
    assert!(!status.to_string().contains("warning"), "{status:#}");
    apart.assert_shared_folder_is_empty();
}

#[test]
fn tables_stay_in_the_warehouse_of_the_site() {
    let Some(apart) = Apart::with_spark(Plan::default(), true, true) else {
        return;
    };
    let id = apart.submit(
        r#"
build = hive(query = "CREATE DATABASE shop; CREATE TABLE shop.users USING parquet AS SELECT id FROM range(100)",
             resources = {"mem": "2g"}, where = "hostname == 'agent-1'", retries = 0)
count = hive(query = "SELECT count(*) AS n FROM shop.users", conf = {"spark.master": "local"},
             resources = {"mem": "2g"}, where = "hostname == 'agent-2'", retries = 0)
workflow(name = "tables", flow = build >> count)
"#,
    );
    apart.ends(&id, "succeeded");
    let rows = apart.mesonctl(&format!("logs {id} count"));
    assert!(rows.ends_with("n\n100"), "{rows}");
    assert!(
        apart
            .spark()
            .warehouse
            .join("shop.db/users/_SUCCESS")
            .exists()
    );
    // The second query has named a master of its own.
    assert_eq!(apart.master()["completedapps"].as_array().unwrap().len(), 1);
    apart.assert_shared_folder_is_empty();
}

#[test]
fn without_a_shared_folder_lost_rows_fail_the_step() {
    let Some(apart) = Apart::with_spark(Plan::default(), false, false) else {
        return;
    };
    let workflow = r#"double = spark(app = "double.py", files = ["shop/numbers.py"], produces = artifact("rows"), cache = True, resources = {"mem": "1g"})
workflow(name = "lost", flow = double)"#;
    let error = apart.fails(workflow);
    assert!(
        error.contains("files of rows/all are lost") && error.contains("0 of 2 files"),
        "{error}"
    );
    let status = apart.mesonctl("status last 2>&1; true");
    assert!(
        status.contains("may not see the files") && status.contains("[pool.spark]"),
        "{status}"
    );
    assert!(!apart.mesonctl("artifacts list 2>&1").contains("rows"));
}

/// Writes its artifact with the master, and in the way, that its arguments name.
const OWN_MASTER: &str = r#"
import os, sys
from pyspark.sql import SparkSession

master, way = sys.argv[1:]
spark, target = SparkSession.builder.master(master).getOrCreate(), os.environ["MESON_ARTIFACT_ROWS"]
rows = spark.range(1000, numPartitions=2)
if way == "table":
    rows.write.csv(f"file://{target}")
elif way == "driver":
    os.mkdir(target)
    open(f"{target}/part-0", "w").write("".join(f"{it.id}\n" for it in rows.collect()))
else:
    rows.rdd.saveAsTextFile(f"file://{target}")
"#;

/// Returns a workflow that counts the rows of [`OWN_MASTER`]. `more` has further arguments of the step.
fn own_master(master: &str, way: &str, more: &str) -> String {
    format!(
        r#"write = spark(app = "own.py", args = [{master:?}, {way:?}], produces = artifact("rows"), cache = True, resources = {{"mem": "1g"}}, {more})
count = command(run = "cat $MESON_INPUT_ROWS/part-* | wc -l", inputs = {{"rows": write.rows}})
workflow(name = "own", flow = write >> count)"#
    )
}

#[test]
fn master_in_the_code_gives_all_rows_or_a_failure() {
    const MASTER: &str = meson_launcher::machines::Spark::MASTER;
    let Some(apart) = Apart::with_spark(Plan::default(), true, false) else {
        return;
    };
    apart.write("own.py", OWN_MASTER);
    let has_all_rows = |workflow: String| {
        let id = apart.submit(&workflow);
        apart.ends(&id, "succeeded");
        assert_eq!(apart.mesonctl(&format!("logs {id} count")), "1000");
    };
    // With this master, the folder of the step is not in the shared folder.
    let local = "master = 'local'";
    let error = apart.fails(&own_master(MASTER, "table", local));
    assert!(
        error.contains("0 of 2 files") && error.contains("pass it as `master`"),
        "{error}"
    );
    // The site has the events, so nothing counts the files.
    let of_site = format!(
        "{local}, conf = {{'spark.eventLog.enabled': 'true', 'spark.eventLog.dir': '/tmp', 'spark.metrics.namespace': 'shop'}}"
    );
    has_all_rows(own_master("local", "rdd", &of_site));
    let cluster = "master = 'yarn', conf = {'spark.submit.deployMode': 'cluster'}";
    let error = apart.fails(&own_master("yarn", "table", cluster));
    assert!(error.contains("cannot follow or end a driver"), "{error}");
    if amount(false, true) {
        has_all_rows(own_master(MASTER, "table", ""));
        has_all_rows(own_master(MASTER, "driver", local));
        let error = apart.fails(&own_master(MASTER, "rdd", &of_site));
        assert!(error.contains("files of rows are lost"), "{error}");
    }
}

#[test]
fn bad_input_gets_its_cause() {
    let Some(mut apart) = Apart::with_spark(Plan::default(), true, true) else {
        return;
    };
    let step = |step: &str| {
        format!(
            "bad = {step}, resources = {{'mem': '2g'}}, retries = 0)\nworkflow(name = 'bad', flow = bad)"
        )
    };
    let wrong = apart.submit(&step(
        "spark(app = 'double.py', files = ['shop/numbers.py'], master = 'spark://spark:7078'",
    ));
    let in_own_folder = "hive(query = 'CREATE DATABASE lost; CREATE TABLE lost.rows USING csv AS SELECT 1', conf = {'spark.master': 'local', 'spark.sql.warehouse.dir': 'spark-warehouse'}";
    apart.write("numbers.txt", "1\nx\n");
    for (step, cause) in [
        (
            step("hive(query = 'SELECT * FROM missing'"),
            "[TABLE_OR_VIEW_NOT_FOUND] The table or view `missing`",
        ),
        (step(in_own_folder), "hive.metastore.warehouse.dir"),
        (
            step(
                "spark(app = 'double.py', args = ['numbers.txt'], files = ['numbers.txt', 'shop/numbers.py'], produces = artifact('rows'), cache = True",
            ),
            "ValueError: invalid literal for int()",
        ),
    ] {
        let error = apart.fails(&step);
        assert!(error.contains(cause), "{error}");
    }
    let error = apart.ends(&wrong, "failed")["error"].to_string();
    assert!(
        error.contains("no Spark master answers at spark://spark:7078"),
        "{error}"
    );

    let id = apart.submit(&step(
        "hive(query = 'SELECT concat(1, chr(9), 2) AS pair', outputs = ['rows'], conf = {'spark.master': 'local'}",
    ));
    let status = apart.ends(&id, "failed").to_string();
    assert!(status.contains("different numbers of columns"), "{status}");

    let shared = apart.spark().shared.clone();
    let worker = apart.cluster.machine("worker-2").unwrap();
    worker.cut_power().unwrap();
    worker.setup.mounts.retain(|it| *it != shared);
    worker.power_on().unwrap();
    let address = worker.setup.address.unwrap();
    let has_returned = || {
        let master = apart.master();
        (master["workers"].as_array()?.len() == 3 && master["aliveworkers"] == 2).then_some(())
    };
    wait_for("the master has replaced the worker", DEADLINE, has_returned);
    let error = apart.fails(ROWS);
    let cause = format!(
        "the Spark worker {address} cannot read the shared folder {}",
        shared.display()
    );
    assert!(error.contains(&cause), "{error}");
    apart.assert_shared_folder_is_empty();
}

#[test]
fn remote_driver_decides_and_ends_with_its_step() {
    let Some(apart) = Apart::with_spark(Plan::default(), true, false) else {
        return;
    };
    apart.compile_job();
    fails_and_is_cancelled(&apart, "cluster");
}

fn fails_and_is_cancelled(apart: &Apart, deploy: &str) {
    let error = apart.fails(&apart.job(deploy, "fail", "").0);
    assert!(
        error.ends_with("java.lang.IllegalStateException: bad data"),
        "{error}"
    );

    let (id, ..) = apart.start_writing(deploy, "");
    assert!(!apart.has_no_driver());
    apart.mesonctl(&format!("cancel {id}"));
    apart.ends(&id, "cancelled");
    assert!(apart.has_no_driver());
    apart.assert_shared_folder_is_empty();
}

#[test]
fn two_drivers_never_write_at_once() {
    let Some(mut apart) = Apart::with_spark(Plan::default(), true, false) else {
        return;
    };
    apart.compile_job();
    fails_and_is_cancelled(&apart, "client");
    for (deploy, place) in [("client", "agent"), ("cluster", "worker")] {
        let (id, file, agent) = apart.start_writing(deploy, "unreachable = '5s'");
        apart.cluster.machine(&agent).unwrap().cut_power().unwrap();
        let status = apart.ends(&id, "succeeded");
        assert_eq!(find_step(&status, "job").unwrap()["outputs"]["total"], 5050);
        let lines = fs::read_to_string(file).unwrap();
        assert!(lines.ends_with("1\n2\n"), "{lines}");
        assert!(
            apart
                .mesonctl(&format!("logs {id} job"))
                .contains(&format!("counted on {place}-"))
        );
        assert_eq!(apart.master()["activeapps"], serde_json::json!([]));
        apart.assert_shared_folder_is_empty();
        apart.cluster.machine(&agent).unwrap().power_on().unwrap();
    }
    let error = apart.fails(&apart.job("cluster", "write", "timeout = '45s'").0);
    assert!(
        error.contains("timeout") && apart.has_no_driver(),
        "{error}"
    );
}

#[test]
fn recommendations_equal_those_of_one_machine() {
    if !works("docker", "docker", &["info"]) {
        return;
    }
    let plan = Plan {
        is_replicated: true,
        has_docker: true,
        ..Plan::default()
    };
    let Some(Spark { ratings, .. }) = Spark::find() else {
        return;
    };
    let example = root().join("examples/recommendations");
    let ratings = format!("ratings={}", ratings.display());
    let expected = {
        let dev = Dev::start(&[]);
        dev.succeeds(&dev.submit(&example.join("recommendations.star"), &[&ratings]))
    };
    let Some(mut apart) = Apart::with_spark(plan, true, true) else {
        return;
    };
    let mut copy = Command::new("cp");
    copy.arg("-r")
        .arg(example.join("."))
        .arg(apart.cluster.laptop.file("project"));
    meson_launcher::run(&mut copy).unwrap();
    let submit = format!("run recommendations.star --param {ratings}");
    let id = apart.mesonctl(&submit).lines().next().unwrap().to_owned();
    assert_same_models(&apart.ends(&id, "succeeded"), &expected);

    let id = apart
        .mesonctl(&format!("{submit} --force"))
        .lines()
        .next()
        .unwrap()
        .to_owned();
    let trains = |status: &Value| {
        let live = &status["live"][0];
        live["step"] == "train_all"
            && live["message"]
                .as_str()
                .is_some_and(|it| it.starts_with("stage"))
    };
    let leader = apart.status_when(&id, trains)["coordinator"].clone();
    for name in [&format!("node-{leader}"), "worker-1"] {
        apart.cluster.machine(name).unwrap().cut_power().unwrap();
    }
    let status = apart.ends(&id, "succeeded");
    assert_same_models(&status, &expected);
    assert_eq!(find_step(&status, "publish").unwrap()["state"], "succeeded");
    apart.assert_shared_folder_is_empty();
}

fn assert_same_models(found: &Value, expected: &Value) {
    let [found, expected] =
        [found, expected].map(|it| &find_step(it, "select").unwrap()["outputs"]);
    assert_eq!(found["winner"].as_str().unwrap(), expected["winner"]);
    let [found, expected] = [found, expected].map(|it| it["scores"].as_array().unwrap());
    assert_eq!(found.len(), expected.len());
    for (found, expected) in found.iter().zip(expected) {
        assert_eq!(
            [&found["model"], &found["ratings"]],
            [&expected["model"], &expected["ratings"]]
        );
        let difference = found["rmse"].as_f64().unwrap() - expected["rmse"].as_f64().unwrap();
        assert!(difference.abs() < 1e-4, "{found} {expected}");
    }
}
