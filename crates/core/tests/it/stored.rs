//! Tests that renamed fields and variants keep the names of stored data.

use meson_core::definition::NodeKind;
use meson_core::run::record::KillReason;
use meson_core::run::{FailureClass, Input, RunEvent};
use meson_core::sizing::{Samples, UsageSummary};
use meson_core::units::Duration;
use serde_json::{Value, json};

use crate::flow::{each, numbers, step};
use crate::world::{World, at};

#[test]
fn definitions_keep_the_names_of_release_0_1() {
    let body = step("a").with(|step| {
        step.deadline = Some(Duration(5));
        step.label = "python".to_owned();
        step.gang.tasks = 2;
    });
    let definition = each("x", numbers(1), body).max_failures(0.5).define();
    let json = serde_json::to_value(&definition).unwrap();
    assert_eq!(json["nodes"][0]["kind"]["for_each"]["tolerate"], 0.5);
    let stored = &json["nodes"][1]["kind"]["step"];
    assert_eq!(
        (&stored["sla"], &stored["flavour"], &stored["gang"]),
        (
            &json!(5),
            &json!("python"),
            &json!({ "tasks": 2, "apart": false, "one_zone": false })
        )
    );
    let NodeKind::Step(read) = serde_json::from_value(json["nodes"][1]["kind"].clone()).unwrap()
    else {
        panic!("{json}")
    };
    assert_eq!(read.deadline, Some(Duration(5)));
}

#[test]
fn records_and_events_keep_the_names_of_release_0_1() {
    let mut world = World::begin(step("a").define());
    let event = world.feed(Input::PoolChanged {
        instance: at(0, &[]),
        attempt: meson_core::ids::Attempt(1),
        from: "eu".to_owned(),
        to: "us".to_owned(),
        reason: String::new(),
    });
    let name = |event: &RunEvent| serde_json::to_value(event).unwrap().as_object().cloned();
    assert!(name(&event[0]).unwrap().contains_key("AttemptSpilled"));
    let record = serde_json::to_value(world.step_record(&at(0, &[])).unwrap()).unwrap();
    assert_eq!(record["spent"], json!([]));
    let names: [Value; 2] = [
        serde_json::to_value(FailureClass::Infrastructure).unwrap(),
        serde_json::to_value(KillReason::OtherBranchWon).unwrap(),
    ];
    assert_eq!(names, [json!("platform"), json!("lost")]);
    for usage in [
        serde_json::to_value(Samples::default()).unwrap(),
        serde_json::to_value(UsageSummary::default()).unwrap(),
    ] {
        assert!(usage.get("starved").is_some() && usage.get("starved_at").is_some());
    }
}
