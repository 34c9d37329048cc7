use meson_core::automation::news::NewsEvent;
use meson_core::automation::outbox::MAX_DEPTH;
use meson_core::automation::workflows::WorkflowChange;
use meson_core::definition::Automation;
use meson_core::owner::OwnerSettings;
use meson_core::trigger::{EndState, Trigger};
use meson_core::units::Duration;
use proptest::prelude::*;

use super::shard::Shard;

fn on(trigger: Trigger) -> Automation {
    Automation {
        triggers: vec![trigger],
        ..Automation::default()
    }
}

fn set(shard: &mut Shard, owner: &str, closed: bool, shares_with: &[&str]) {
    let shares_with = shares_with.iter().map(|it| (*it).into()).collect();
    let settings = OwnerSettings {
        private: false,
        closed,
        shares_with,
    };
    shard.owners.0.insert(owner.into(), settings);
}

fn model() -> NewsEvent {
    NewsEvent::ArtifactStored {
        name: "model".to_owned(),
        id: "v1".to_owned(),
        run: None,
    }
}

fn trained() -> NewsEvent {
    NewsEvent::RunEnded {
        time: None,
        run: "train-1".parse().unwrap(),
        workflow: "train".to_owned(),
        state: "succeeded".to_owned(),
    }
}

fn after_train() -> Automation {
    on(Trigger::After {
        workflow: "train".to_owned(),
        state: EndState::Succeeded,
    })
}

#[test]
fn artifact_crosses_owners_only_if_both_name_the_other() {
    let mut shard = Shard::new();
    let shared = Trigger::SharedArtifact {
        name: "model".to_owned(),
        owner: "ml".into(),
    };
    shard.deploy("own", "ads", on(Trigger::Artifact("model".to_owned())));
    shard.deploy("shared", "ads", on(shared));
    let counts = |shard: &Shard| (shard.runs("own").len(), shard.runs("shared").len());
    shard.announce(model(), "ml", Some(0));
    assert_eq!(counts(&shard), (0, 0));
    set(&mut shard, "ml", false, &["ads"]);
    set(&mut shard, "etl", false, &["ads"]);
    shard.announce(model(), "etl", Some(0));
    shard.announce(model(), "ml", None);
    assert_eq!(counts(&shard), (0, 0), "another owner, and a run of a file");
    shard.announce(model(), "ml", Some(0));
    assert_eq!(counts(&shard), (0, 1));
    shard.announce(model(), "ads", Some(0));
    assert_eq!(counts(&shard), (1, 1));
}

#[test]
fn workflow_can_watch_one_name_of_several_owners() {
    let mut shard = Shard::new();
    let of = |owner: &str| Trigger::SharedArtifact {
        name: "model".to_owned(),
        owner: owner.into(),
    };
    let mut definition = crate::flow::step("a").define();
    definition.automation.triggers =
        vec![Trigger::Artifact("model".to_owned()), of("ml"), of("etl")];
    assert!(meson_core::validate::validate(&definition).is_ok());
    shard.deploy("serve", "ads", definition.automation);
    for owner in ["ads", "ml", "etl", "other"] {
        set(&mut shard, owner, false, &["ads"]);
        shard.announce(model(), owner, Some(0));
    }
    assert_eq!(shard.runs("serve"), ["serve/0-1", "serve/0-2", "serve/0-3"]);
}

#[test]
fn closed_owner_neither_gives_nor_gets_events() {
    for closed in ["ml", "ads"] {
        let mut shard = Shard::new();
        shard.deploy("next", "ads", after_train());
        shard.deploy("listen", "ads", on(Trigger::Signal("go".to_owned())));
        let mut round = |id: &str, is_closed: bool, shares_with: &[&str]| {
            set(&mut shard, closed, is_closed, shares_with);
            shard.signal("ml", id);
            shard.announce(trained(), "ml", Some(0));
            shard.restart(false);
            shard.settle();
            (shard.runs("next").len(), shard.runs("listen").len())
        };
        assert_eq!(round("1", false, &[]), (1, 1));
        assert_eq!(round("2", true, &[]), (1, 1));
        assert_eq!(round("3", true, &["ml", "ads"]), (2, 2));
    }
}

#[test]
fn long_chain_of_triggers_ends_with_a_problem() {
    let mut shard = Shard::new();
    shard.deploy("next", "", after_train());
    shard.announce(trained(), "", Some(MAX_DEPTH - 1));
    // The engine stores this one as a refused run. Its failure starts nothing.
    shard.announce(trained(), "", Some(MAX_DEPTH));
    shard.announce(trained(), "", Some(MAX_DEPTH + 1));
    assert_eq!(shard.runs("next").len(), 2);
    assert!(shard.workflow("next").problem.unwrap().contains("circle"));
}

#[test]
fn late_deployment_does_not_take_a_workflow_from_its_owner() {
    let mut shard = Shard::new();
    let late = shard.deployment("w", "ads", after_train(), "");
    shard.deploy("w", "ml", Automation::default());
    let error = shard.try_decide(late).unwrap_err();
    assert!(error.to_string().contains("another owner"), "{error}");
    assert_eq!(shard.workflow("w").owner, "ml");
}

proptest! {
    #[test]
    fn each_signal_outside_of_pauses_starts_one_run(
        actions in prop::collection::vec(0..12_u8, 0..120),
    ) {
        let mut shard = Shard::new();
        shard.deploy("w", "", on(Trigger::Signal("go".to_owned())));
        let (mut expected, mut is_paused) = (Vec::new(), false);
        for (id, action) in actions.into_iter().enumerate() {
            shard.now = shard.now.after(Duration(1));
            match action {
                0 | 1 => shard.restart(action == 0),
                2 => {
                    // A pause drops the events that have no run yet.
                    shard.settle();
                    shard.change("w", WorkflowChange::Pause { note: String::new() });
                    is_paused = true;
                }
                3 => {
                    shard.change("w", WorkflowChange::Resume);
                    is_paused = false;
                }
                5 | 6 => {
                    shard.signal("", &id.to_string());
                    expected.extend((!is_paused).then(|| format!("w/0-{}", shard.news.len())));
                }
                _ => drop(shard.step()),
            }
        }
        shard.settle();
        expected.sort();
        prop_assert_eq!(shard.runs("w"), expected);
        let is_left = |key: &String| key.starts_with("outbox/") || key.starts_with("cause/");
        prop_assert!(!shard.stored.entries.keys().any(is_left));
    }
}
