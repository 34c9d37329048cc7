//! Makes each job of a real coordinator panic.

use std::time::Duration;

use anyhow::Result;
use meson_certs::{Authority, SealingKey};
use meson_protocol::api::{HealthView, JobState, JobView};
use serde_json::json;

use crate::config::Config;
use crate::coordinator::Coordinator;
use crate::system;
use crate::watchdog::Watchdog;

const CONFIG: &str = r#"
    node = { id = 1, cluster = "test", data = "data", secret = "secret", shards = 1 }
    http = { listen = "127.0.0.1:0", tls = true }
    store.url = "file://FOLDER/store"
    traces.endpoint = "http://COLLECTOR"
    pool = [{ user = "meson", masters = ["http://MASTER"], executor.command = "/usr/bin/meson-executor" }]
    cluster = { listen = "127.0.0.1:0", certificates = "coordinators", member = [{ id = 1, addr = "127.0.0.1:9" }] }
"#;
const JOBS: &str = "monitor the cluster; compare settings; follow addresses; identify the store; \
    erase replicas; grant repairs; change the shape of the cluster; migrate old data; merge logs; \
    mark incomplete logs; delete old data; free replaced checkpoints; back up the cluster; \
    close former ids; follow signals (0); \
    register artifacts; trace runs (0); run schedules, triggers and limits (0); stream events (0); verify data; \
    open new groups; record versions; tidy the records of versions; check the store; claim stores; send traces; \
    record first data; follow members; renew certificates; write the audit log";

async fn until(is_reached: impl Fn() -> bool) {
    while !is_reached() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[test]
fn each_job_comes_back_and_repeated_panics_are_visible() {
    let limit = Duration::from_secs(60);
    system::run(async { tokio::time::timeout(limit, Box::pin(crash_jobs())).await? }).unwrap();
}

async fn crash_jobs() -> Result<()> {
    let (folder, client) = (tempfile::tempdir()?, meson_http::client_builder());
    let (dir, now) = (folder.path(), system::system_time());
    let secret = meson_protocol::secret::read_or_create(&dir.join("secret"), rand::random())?;
    let seal = SealingKey::new(&secret.derive(SealingKey::PURPOSE));
    Authority::new("test", now)?.write_intermediate(&dir.join("coordinators"), &seal, now)?;
    let ca = reqwest::Certificate::from_pem(&std::fs::read(dir.join("coordinators/ca.pem"))?)?;
    let client = client.tls_certs_only([ca]).build()?;
    let collector = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let config = CONFIG.replace("COLLECTOR", &collector.local_addr()?.to_string());
    let master = std::net::TcpListener::bind("127.0.0.1:0")?;
    let config = config.replace("MASTER", &master.local_addr()?.to_string());
    let path = dir.join("node.toml");
    std::fs::write(&path, config.replace("FOLDER", &dir.to_string_lossy()))?;
    let coordinator = Coordinator::start(Config::read(&path, None)?, &[]).await?;
    let (engine, metrics) = (&coordinator.engine, coordinator.engine.metrics());
    let url = |path: &str| format!("{}/{path}", coordinator.url());
    let all = |test: fn(&JobView) -> bool| engine.health().jobs.iter().all(test);
    let crash_until = |test: fn(&JobView) -> bool| {
        until(move || {
            engine.jobs().crash_all();
            all(test)
        })
    };

    crash_until(|it| it.state == JobState::Restarting || it.restarts > 0).await;
    metrics.store_up.set(0);
    metrics.certificates.clear();
    // The test has no influence on the disk of its machine.
    let is_well = || {
        engine
            .health()
            .problems
            .iter()
            .all(|it| it.contains("is nearly full"))
    };
    until(|| all(|it| it.restarts > 0) && is_well()).await;
    until(|| metrics.store_up.get() == 1 && metrics.text().contains("{certificate=")).await;
    until(|| dir.join("store/cluster.json").exists()).await;
    // This run needs the jobs for automation, signals, the stream, traces and the audit log.
    let mut stream = client.get(url("v1/stream?all=true")).send().await?;
    let step = json!({"name": "wait", "kind": {"signal": {"name": "go"}}});
    let definition =
        json!({"format": 1, "name": "w", "root": 0, "nodes": [{"kind": {"step": step}}]});
    let deploy = json!({"definition": definition});
    for request in [
        client.put(url("v1/workflows/w")).json(&deploy),
        client.post(url("v1/workflows/w/runs")).json(&json!({})),
        client.post(url("v1/signals/go")).json(&json!({})),
    ] {
        request.send().await?.error_for_status()?;
    }
    let mut events = String::new();
    while !events.contains(r#""state":"succeeded""#) {
        events += &String::from_utf8_lossy(&stream.chunk().await?.expect("an open stream"));
    }
    collector.accept().await?;
    assert!(std::fs::read_to_string(dir.join("data/audit.log"))?.contains("/v1/signals"));

    crash_until(|it| it.state == JobState::Failed).await;
    assert!(coordinator.failed().await.contains("crashed too often"));
    let health: HealthView = client.get(url("health")).send().await?.json().await?;
    let names = Vec::from_iter(health.jobs.iter().map(|it| it.name.as_str()));
    assert_eq!((health.ready, names.join("; ").as_str()), (false, JOBS));
    assert_eq!(metrics.jobs_failed.get(), 30);
    for name in names {
        assert!(health.problems.iter().any(|it| it.contains(name)), "{name}");
        let line = format!("meson_job_crashes_total{{name={name:?}}} 6");
        assert!(metrics.text().contains(&line), "{line}");
    }
    drop((stream, client));
    coordinator.stop(&Watchdog::start()).await;
    Ok(())
}
