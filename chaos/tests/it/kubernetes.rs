//! The recommendation pipeline on a real Kubernetes cluster, while parts of it and of Meson fail.

use std::path::Path;

use meson_harness::settings::Settings;
use meson_tests::kubernetes::{Kubernetes, Spark};
use meson_tests::{find_step, root};
use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::task::block_in_place;

use crate::{
    cluster::alone,
    regions::until,
    upkeep::{Three, json, mesonctl, succeeds, text},
};

/// Copies the pipeline. Its last step uses the image that the nodes have.
fn pipeline(folder: &Path) -> String {
    let source = root().join("examples/recommendations");
    let copied = std::process::Command::new("cp")
        .arg("-r")
        .arg(&source)
        .arg(folder)
        .status();
    assert!(copied.is_ok_and(|status| status.success()));
    let file = folder.join("recommendations/recommendations.star");
    let star = std::fs::read_to_string(&file).expect("a file");
    let published = "image = \"model-publisher\"";
    assert!(star.contains(published));
    let script = std::fs::read_to_string(source.join("publisher/publish.sh")).expect("a file");
    let here = format!(
        "image = \"localhost/steps:1\", entrypoint = [\"/bin/sh\", \"-c\", {script:?}, \"publish\"]"
    );
    std::fs::write(&file, star.replace(published, &here)).expect("a file");
    file.display().to_string()
}

fn state<'a>(run: &'a Value, step: &str) -> &'a str {
    let step = find_step(run, step);
    step.and_then(|step| step["state"].as_str())
        .unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recommendation_pipeline_survives_failures() {
    let Some(spark) = Spark::find() else { return };
    if !Kubernetes::available() {
        return;
    }
    let _alone = alone();
    let mut three = Three::start_with(&Settings {
        agents: 0,
        kubernetes: Some(spark.files),
        ..Settings::default()
    })
    .await;
    let file = pipeline(three.folder.path());
    let ratings = format!("ratings={}", spark.ratings.display());
    let submitted = succeeds(&three.urls, &["run", &file, "--param", &ratings]).await;
    let run = meson_tests::run_id(&submitted);
    let urls = three.urls.clone();
    let show = async || json(&urls, &["status", &run]).await;

    until("Spark trains a model", async || {
        let run = show().await;
        assert_eq!(run["state"], "running", "{run:#}");
        state(&run, "train_all") == "running"
    })
    .await;
    let leader = show().await["coordinator"]
        .as_u64()
        .expect("it has a leader");
    three.cluster.kill_node(leader).await.expect("it ran");
    until("another coordinator leads the run", async || {
        show().await["coordinator"] != leader
    })
    .await;
    let kubernetes = three.cluster.kubernetes().expect("it was requested");
    block_in_place(|| {
        kubernetes.kubectl(&[
            "drain",
            "node-1",
            "--delete-emptydir-data",
            "--grace-period=1",
        ]);
        kubernetes.kubectl(&["uncordon", "node-1"]);
    });
    kubernetes.signal("kube-apiserver", Signal::SIGKILL);
    three.cluster.start_node(leader).expect("it starts");

    let ended = three.ended(&run).await;
    let logs = mesonctl(&three.urls, &["logs", &run, "train_one"]).await;
    assert_eq!(ended["state"], "succeeded", "{ended:#}{}", text(&logs));
    for step in ended["steps"].as_array().into_iter().flatten() {
        assert_eq!(
            step["retries_used"]["step"].as_u64().unwrap_or(0),
            0,
            "{step:#}"
        );
    }
    until("no Pod is left", async || three.cluster.pods().is_empty()).await;
    three.cluster.stop().await;
}
