//! Spark applications. These tests need Java and pyspark, either in the Python environment `MESON_TEST_SPARK` or in that
//! of the `python3` in `PATH`.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use meson_core::resources::{MilliCpus, Resources};
use meson_core::run::LaunchKind;
use meson_core::units::Bytes;
use meson_mesos::types::TaskState;
use meson_protocol::task::{ExecutorMessage, Started, TaskPayload};
use meson_tests::needs;

use crate::agent::Agent;
use crate::support::{Coordinator, alive, shell, text};

fn has_pyspark(python: &str) -> bool {
    Command::new(python)
        .args([
            "-c",
            "import pyspark; assert pyspark.__version__.startswith('3.5')",
        ])
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Returns the value for `MESON_SPARK_HOMES`, which is empty if Spark is in `PATH`. `None`: there is no Spark.
fn home() -> Option<String> {
    let home = std::env::var("MESON_TEST_SPARK").unwrap_or_default();
    let python = match home.as_str() {
        "" => "python3".to_owned(),
        home => format!("{home}/bin/python3"),
    };
    (needs::program("java") && needs::available("spark", has_pyspark(&python))).then_some(home)
}

fn application(task: &str, file: &std::path::Path) -> TaskPayload {
    let mut payload = shell(task, "");
    payload.spec.kind = LaunchKind::Spark {
        app: text(&file.display().to_string()),
        args: vec![text("6")],
        main_class: None,
        version: Some("3.5".to_owned()),
        master: None,
        conf: [
            ("spark.sql.shuffle.partitions".to_owned(), text("2")),
            // The application is too short to gain from the optimizations of the JVM.
            (
                "spark.driver.extraJavaOptions".to_owned(),
                text("-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"),
            ),
        ]
        .into(),
    };
    payload.spec.resources = Resources {
        cpus: MilliCpus(1000),
        mem: Bytes::from_mib(1024),
        ..Resources::DEFAULT
    };
    payload
}

const APPLICATION: &str = r#"
import json, os, sys, time
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
def slow(n):
    time.sleep(float(os.environ.get("SLOW", "0.5")))
    return n
total = spark.sparkContext.parallelize(range(int(sys.argv[1])), int(sys.argv[1])).map(slow).sum()
with open(os.environ["MESON_OUTPUT"], "a") as f:
    f.write("total=" + json.dumps(total) + "\n")
    f.write("version=" + json.dumps(spark.version) + "\n")
"#;

#[tokio::test]
async fn an_application_runs_and_reports_its_progress() {
    let Some(home) = home() else { return };
    let folder = tempfile::tempdir().unwrap();
    let file: PathBuf = folder.path().join("app.py");
    std::fs::write(&file, APPLICATION).unwrap();
    let agent = Agent::with(&[("MESON_SPARK_HOMES", &home)]).await;
    let coordinator = Coordinator::start().await;
    let mut payload = application("s-1.train.1", &file);
    payload.coordinators = vec![coordinator.server.url()];
    payload.spec.outputs = vec!["total".to_owned(), "version".to_owned()];
    let task = agent.launch(&payload);
    let end = tokio::time::timeout(Duration::from_secs(120), agent.end(&task));
    let status = end.await.unwrap();
    assert_eq!(
        status.state,
        TaskState::Finished,
        "{:?}\n{}",
        status.message,
        coordinator.log(&task, "stderr")
    );
    let outputs = crate::agent::result(&status).outputs;
    assert_eq!(outputs["total"], serde_json::json!(15));
    assert!(outputs["version"].as_str().unwrap().starts_with("3.5"));
    let received = agent.received();
    let running = received
        .updates
        .iter()
        .find(|u| u.state == TaskState::Running)
        .unwrap();
    let url = Started::decode(running.data.as_ref().unwrap())
        .unwrap()
        .url
        .unwrap();
    let seen: Vec<(u8, String)> = received
        .messages
        .iter()
        .filter_map(|message| match message {
            ExecutorMessage::Progress {
                percent,
                url: Some(page),
                message,
                ..
            } if *page == url => Some((*percent, message.clone())),
            _ => None,
        })
        .collect();
    assert!(
        seen.iter()
            .any(|(percent, message)| (1..100).contains(percent) && message.contains("/6 tasks")),
        "{seen:?}"
    );
}

#[tokio::test]
async fn killing_an_application_kills_its_driver() {
    let Some(home) = home() else { return };
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("app.py");
    std::fs::write(
        &file,
        format!("import os; open('pid', 'w').write(str(os.getpid()) + '\\n')\n{APPLICATION}"),
    )
    .unwrap();
    let agent = Agent::with(&[("MESON_SPARK_HOMES", &home), ("SLOW", "600")]).await;
    let task = agent.launch(&application("s-2.train.1", &file));
    let pid = crate::support::pid_in(&agent.sandbox.join("tasks/s-2.train.1/work/pid")).await;
    agent.stop(&task, Duration::from_secs(3)).await;
    assert!(!alive(pid));
}

#[tokio::test]
async fn a_missing_spark_version_is_named_with_the_others() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().join("spark");
    std::fs::create_dir_all(home.join("bin")).unwrap();
    std::fs::write(home.join("bin/spark-submit"), "").unwrap();
    std::fs::write(home.join("RELEASE"), "Spark 2.4.8 built for Hadoop 2.7\n").unwrap();
    let agent = Agent::with(&[("SPARK_HOME", home.to_str().unwrap())]).await;
    let mut payload = application("s-3.train.1", "app.py".as_ref());
    if let LaunchKind::Spark { version, .. } = &mut payload.spec.kind {
        *version = Some("9.9".to_owned());
    }
    let failure = agent.fail(&payload).await;
    assert!(
        failure.message.contains("9.9") && failure.message.contains("2.4.8"),
        "{failure:?}"
    );
    assert!(!failure.retryable);
}

#[test]
fn program_for_the_master_passes_the_lints_of_java() {
    let Some(spark) = meson_tests::kubernetes::Spark::find().filter(|_| needs::program("javac"))
    else {
        return;
    };
    let home = spark.ratings.ancestors().find(|it| it.ends_with("pyspark"));
    let classes = tempfile::tempdir().unwrap();
    let mut javac = Command::new("javac");
    // Spark's libraries name files and annotations that they lack.
    javac
        .args(["-Xlint:all,-path,-classfile", "-proc:none", "-Werror", "-d"])
        .arg(classes.path());
    javac.arg("-cp").arg(home.unwrap().join("jars/*"));
    meson_launcher::run(javac.arg("src/runtimes/spark/Standalone.java")).unwrap();
}

#[tokio::test]
async fn own_command_of_the_kind_hive_finds_spark_sql() {
    if home().is_none() {
        return;
    }
    let find = "import pyspark; print(pyspark.__path__[0], end='')";
    let home = Command::new("python3").args(["-c", find]).output().unwrap();
    let home = String::from_utf8(home.stdout).unwrap();
    let agent = Agent::with(&[("MESON_SPARK_HOMES", &home), ("PATH", "/usr/bin:/bin")]).await;
    let script = r#"test "$(command -v spark-sql)" = "$SPARK_HOME/bin/spark-sql""#;
    let mut payload = shell("s-1.query.1", script);
    payload.spec.role = meson_core::run::Role::Hive;
    let status = agent.end(&agent.launch(&payload)).await;
    assert_eq!(status.state, TaskState::Finished, "{:?}", status.message);
}
