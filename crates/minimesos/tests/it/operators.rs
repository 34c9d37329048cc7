//! Operator calls over HTTP, with a real agent and its tasks.

use serde_json::{Value, json};

use crate::support::{Agent, Scheduler, custom, http, master, master_state, until};

async fn ask(url: &str, body: Value) -> Value {
    let answer = http()
        .post(url)
        .header("Content-Type", "application/json")
        .body(body.to_string())
        .send()
        .await
        .unwrap();
    assert_eq!(answer.status(), 200, "{body}");
    let text = answer.text().await.unwrap();
    serde_json::from_str(&text).unwrap_or(Value::Null)
}

#[actix_rt::test]
async fn draining_kills_the_tasks_of_an_agent() {
    let master = master().await;
    let folder = tempfile::tempdir().unwrap();
    let agent = Agent::start(
        &master.url(),
        &folder.path().join("agent"),
        &["--resources", "cpus:4;mem:1024"],
    );
    let scheduler = Scheduler::subscribe_as(&master.url(), json!({})).await;
    scheduler.launch(&[custom("t", "t", "hold")]).await;
    let running = scheduler.status("t", "TASK_RUNNING").await;
    let api = format!("{}/api/v1", master.url());
    let agent_id = running["agent_id"].clone();
    let drain = json!({"agent_id": agent_id, "max_grace_period": {"seconds": 1}});
    ask(&api, json!({"type": "DRAIN_AGENT", "drain_agent": drain})).await;
    let killed = scheduler.status("t", "TASK_KILLED").await;
    assert_eq!(killed["reason"], "REASON_AGENT_DRAINING");
    let state = master_state(&master.url()).await;
    assert_eq!(state["slaves"][0]["active"], false);
    let before = scheduler.events().len();
    let back = json!({"type": "REACTIVATE_AGENT", "reactivate_agent": {"agent_id": agent_id}});
    ask(&api, back).await;
    until("an offer", || {
        scheduler.events()[before..]
            .iter()
            .any(|event| event["type"] == "OFFERS")
            .then_some(())
    })
    .await;
    drop(agent);
    master.stop().await;
}

#[actix_rt::test]
async fn machines_going_down_end_their_agents_and_tasks() {
    let master = master().await;
    let folder = tempfile::tempdir().unwrap();
    let mut agent = Agent::start(
        &master.url(),
        &folder.path().join("agent"),
        &["--resources", "cpus:4;mem:1024", "--hostname", "rack-7"],
    );
    let scheduler = Scheduler::subscribe_as(&master.url(), json!({})).await;
    scheduler.launch(&[custom("t", "t", "hold")]).await;
    scheduler.status("t", "TASK_RUNNING").await;
    let machine = json!({"hostname": "rack-7", "ip": "127.0.0.1"});
    let start = json!({"nanoseconds": 1_795_453_902_192_002_816_i64});
    let schedule =
        json!({"windows": [{"machine_ids": [machine], "unavailability": {"start": start}}]});
    let api = format!("{}/api/v1", master.url());
    let plan = json!({ "schedule": schedule });
    ask(
        &api,
        json!({"type": "UPDATE_MAINTENANCE_SCHEDULE", "update_maintenance_schedule": plan}),
    )
    .await;
    let inverse = scheduler
        .event("an inverse offer", |event| {
            event["type"] == "INVERSE_OFFERS"
        })
        .await;
    let inverse = &inverse["inverse_offers"]["inverse_offers"][0];
    assert_eq!(
        inverse["unavailability"]["start"]["nanoseconds"],
        start["nanoseconds"]
    );
    let down = json!({ "machines": [machine] });
    ask(
        &api,
        json!({"type": "START_MAINTENANCE", "start_maintenance": down}),
    )
    .await;
    let lost = scheduler.status("t", "TASK_LOST").await;
    assert_eq!(
        lost["message"],
        "Agent rack-7 removed: Operator initiated 'Machine DOWN'"
    );
    agent.ended().await;
    until("the end of its processes", || {
        agent.processes().is_empty().then_some(())
    })
    .await;
    master.stop().await;
}
