//! Checkpoints, searches and the cost of a run.

use meson_core::definition::{Builtin, Definition, NodeKind, StepKind};
use meson_core::expression::Template;
use meson_core::ids::{Attempt, Instance};
use meson_core::run::view::{Ledger, Prices};
use meson_core::run::{
    Failure, FailureCause, FailureClass, Input, Outcome, Record, RecordKey, Records, RunEvent,
    RunState, SavedFolder, StepState, Training, launch_spec,
};
use meson_core::search::{Score, Search};
use meson_core::units::{Bytes, Duration};
use serde_json::json;

use crate::flow::{each, noop, numbers, seq, step};
use crate::input;
use crate::world::{World, at};

impl World {
    fn training(&self, instance: &Instance) -> Training {
        let training = self.step_record(instance).unwrap().training;
        *training.unwrap_or_default()
    }

    fn save(
        &mut self,
        instance: &Instance,
        attempt: u32,
        rank: u32,
        number: u32,
        score: Option<f64>,
    ) -> Vec<RunEvent> {
        let folder = SavedFolder {
            hash: format!("{attempt:016}{rank:016}{number:032}"),
            bytes: Bytes(10),
        };
        self.feed(Input::Saved {
            instance: instance.clone(),
            attempt: Attempt(attempt),
            rank,
            folder: Some((number, folder)),
            score: score.map(Score),
            logged: None,
            reads: None,
        })
    }

    /// Returns the number of the checkpoint at which the newest attempt of the only step starts.
    fn start_number(&self) -> Option<u32> {
        let attempt = self.step_record(&at(0, &[])).unwrap().attempt;
        let spec = launch_spec(&self.plan, &self.records, &at(0, &[]), attempt).unwrap();
        spec.checkpoint.map(|it| it.number)
    }
}

#[test]
fn checkpoints_outlast_any_number_of_lost_agents() {
    let (mut world, a) = (World::begin(step("a").define()), at(0, &[]));
    for attempt in 1..=30 {
        assert_eq!(world.save(&a, attempt, 0, attempt, None).len(), 1);
        assert_eq!(world.save(&a, attempt, 0, attempt, None), [], "repeated");
        world.fail("a", FailureClass::Infrastructure);
        assert_eq!(world.save(&a, attempt, 0, attempt + 1, None), [], "ended");
        world.fire("a");
        assert_eq!(world.save(&a, attempt, 0, attempt + 1, None), [], "stale");
        assert_eq!(world.start_number(), Some(attempt));
    }
    world.succeed("a");
    let has_digest = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains("sha256:");
    assert!(!world.log.iter().any(|it| has_digest(it.encode().unwrap())));
    assert!(
        world.training(&a).folders.is_empty(),
        "nothing keeps them in the store"
    );
    assert_eq!(world.replayed(), world.records);
}

#[test]
fn checkpoint_of_a_gang_needs_all_tasks_of_one_attempt() {
    let (mut world, a) = (
        World::begin(step("a").with(|it| it.gang.tasks = 2).define()),
        at(0, &[]),
    );
    world.save(&a, 1, 1, 1, None);
    world.fail("a", FailureClass::Infrastructure);
    world.fire("a");
    world.save(&a, 2, 0, 1, None);
    assert_eq!(world.training(&a).checkpoints, 0);
    world.save(&a, 2, 1, 1, None);
    let folders = world.training(&a).folders;
    assert!(
        folders[1]
            .digest
            .starts_with(&format!("sha256:{:016}{:016}", 2, 1)),
        "{folders:?}"
    );
}

#[test]
fn retry_continues_unless_it_starts_from_the_step() {
    let (mut world, a) = (World::begin(step("a").retries(0).define()), at(0, &[]));
    world.save(&a, 1, 0, 1, None);
    for (from, number) in [(None, Some(1)), (Some(a.node), None)] {
        world.fail("a", FailureClass::Step);
        world.feed(input::retry(from));
        assert_eq!(world.start_number(), number);
    }
}

#[test]
fn displacements_have_no_limit() {
    let mut world = World::begin(step("a").retries(0).define());
    for _ in 0..30 {
        let cause = FailureCause::Preempted(Box::new("w-2.b.1".parse().unwrap()));
        let failure = Failure::new(FailureClass::Infrastructure, "any words").because(cause);
        world.end("a", Outcome::Failed(failure));
        world.fire("a");
    }
    assert_eq!(world.step_record(&at(0, &[])).unwrap().failures, [0; 4]);
}

const EPOCHS: u32 = 20;

fn search(trials: usize, at_once: u32) -> Definition {
    let settings = Search {
        metric: "loss".to_owned(),
        maximize: false,
        first_rung: 1,
        reduction: 3,
        without_checkpoints: false,
        names: Default::default(),
    };
    let trial = step("a").with(|it| it.search = Some(settings));
    let best = noop("best").with(|it| {
        it.kind = StepKind::Builtin(Builtin::BestTrial);
        it.inputs = [("of".to_owned(), Template("${{ a }}".to_owned()))].into();
    });
    let mut definition = seq([each("x", numbers(trials), trial).at_most(at_once), best]).define();
    if let NodeKind::ForEach { zip, .. } = &mut definition.nodes[1].kind {
        *zip = true;
    }
    definition
}

/// Trial 11 is the best one, and each seventh diverges in its second epoch.
fn loss(trial: u32, epoch: u32) -> f64 {
    match trial.is_multiple_of(7) && epoch > 1 {
        true => f64::NAN,
        false => f64::from((trial + 90) * 37 % 101) + 1.0 / f64::from(epoch),
    }
}

/// Runs a search in the order of a seed, with lost attempts, repeated requests and one retry. Returns all epochs.
fn simulate(world: &mut World, seed: u64) -> u32 {
    let (mut state, mut epochs) = (seed, 0);
    let mut chance = move |below: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) as usize % below
    };
    let mut is_retried = seed.is_multiple_of(2);
    while world.state() == RunState::Running {
        let live = world.live_names();
        let place = &live[chance(live.len())];
        let instance = world.instance(place);
        let record = world.step_record(&instance).unwrap();
        let known = world.training(&instance);
        if record.retry_at().is_some() {
            world.fire(place);
        } else if !is_retried && epochs > 30 {
            is_retried = true;
            world.feed(Input::Cancel {
                reason: String::new(),
            });
            world
                .live_names()
                .iter()
                .for_each(|it| drop(world.end(it, Outcome::Killed)));
            world.feed(input::retry(None));
        } else if place == "best" || known.is_paused || known.checkpoints == EPOCHS {
            world.succeed_with(place, json!(instance.path.to_string()));
        } else if chance(10) == 0 {
            world.fail(place, FailureClass::Infrastructure);
        } else {
            let epoch = known.checkpoints + 1;
            let score = Some(loss(instance.path.0[0], epoch));
            world.save(&instance, record.attempt.0, 0, epoch, score);
            assert_eq!(world.save(&instance, record.attempt.0, 0, epoch, score), []);
            epochs += 1;
        }
    }
    epochs
}

#[test]
fn search_finds_the_best_trial_in_any_order() {
    for seed in 0..40 {
        let mut world = World::begin(search(54, [1, 4, 100][seed as usize % 3]));
        let epochs = simulate(&mut world, seed);
        assert_eq!(world.state(), RunState::Succeeded, "{seed}");
        assert!(epochs < 54 * EPOCHS / 4, "{seed}: {epochs}");
        let outputs = world
            .records
            .get(&RecordKey::Outputs(world.instance("best")));
        let Some(Record::Outputs(best)) = outputs.as_deref() else {
            panic!("{seed}")
        };
        assert_eq!(
            (&best["out"], &best["params"]),
            (&json!("11"), &json!({"x": 11})),
            "{seed}"
        );
        assert_eq!(best["score"], json!(loss(11, EPOCHS)));
        let scores = best["scores"].as_array().unwrap();
        for (trial, score) in (0..).zip(scores) {
            let known = world.training(&at(2, &[trial]));
            assert_eq!(
                *score,
                json!(loss(trial, known.checkpoints)),
                "{seed} {trial}"
            );
        }
        assert_eq!(world.replayed(), world.records);
    }
}

#[test]
fn trial_without_its_metric_fails_with_the_name() {
    for saves in [true, false] {
        let (mut world, trial) = (World::begin(search(1, 1)), at(2, &[0]));
        if saves {
            world.save(&trial, 1, 0, 1, None);
        }
        world.succeed("a:0");
        let record = world.step_record(&trial).unwrap();
        assert_eq!(record.state, StepState::Failed);
        assert!(record.failure.unwrap().message.contains("metric \"loss\""));
    }
}

#[test]
fn cost_counts_every_attempt_from_its_launch() {
    let mut world = World::begin(
        step("a")
            .retries(1)
            .with(|it| it.resources.cpus.0 = 2_000)
            .define(),
    );
    for attempt in 1..=2 {
        world.feed(input::launching(
            at(0, &[]),
            Attempt(attempt),
            "gpu",
            "1",
            "",
        ));
        world.now = world.now.after(Duration::from_secs(1_800));
        if attempt == 1 {
            world.end_using("a", Outcome::Killed, 64);
            world.fire("a");
        }
    }
    let mut ledger = Ledger::new(world.plan.definition());
    world.log.iter().for_each(|event| ledger.add(event));
    let prices = Prices {
        cpu: 3.0,
        ..Prices::default()
    };
    let cost = ledger.finish(&[("gpu".to_owned(), prices)].into(), world.now);
    assert_eq!((cost.cost, cost.steps[0].attempts), (Some(6.0), 2));
    // The first attempt has used 0.9 seconds. The second one still runs.
    assert!((cost.unused_cost.unwrap() - 3.0 * (1.0 - 0.9 / 3_600.0)).abs() < 1e-9);
}
