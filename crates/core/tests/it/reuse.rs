//! Tests of the keys under which results are stored and reused.

use std::collections::BTreeMap;

use meson_core::definition::{Cache, Command, StepKind};
use meson_core::expression::Template;
use meson_core::run::{
    Effect, Input, Outcome, Reads, ResultKey, Reuse, RunHeader, StepState, reads_of, result_key,
    view,
};
use serde_json::json;

use crate::flow::{Flow, each, numbers, seq, step};
use crate::input;
use crate::world::{World, at, outputs};

fn cached(name: &str) -> Flow {
    step(name).with(|step| {
        let files = BTreeMap::from([("fit.py".to_owned(), "00".to_owned())]);
        step.cache = Some(Cache::of_files(files));
        let argv = ["python3", "fit.py", "${{ params.cohort }}"];
        let argv = argv.map(|word| Template(word.to_owned())).into();
        step.kind = StepKind::Command(Command::Argv(argv));
    })
}

fn key_with(flow: Flow, change: impl FnOnce(&mut RunHeader)) -> ResultKey {
    let mut world = World::with(flow.define(), change);
    world.feed(Input::Start);
    key(&world)
}

fn key(world: &World) -> ResultKey {
    let found = world.pending.iter().rev().find_map(|effect| match effect {
        Effect::LookUpArtifacts { key, .. } => key.clone(),
        _ => None,
    });
    *found.unwrap_or_else(|| panic!("{:?}", world.pending))
}

/// Returns the names of the parts that change the key of a step in the same series.
fn changes(flow: Flow, change: impl FnOnce(&mut RunHeader)) -> Vec<String> {
    let before = key_with(cached("fit"), |_| {});
    let after = key_with(flow, change);
    assert_eq!(before.series, after.series);
    assert_eq!(
        before.digest() == after.digest(),
        before.parts == after.parts
    );
    after.changes(&before.parts)
}

#[test]
fn key_names_everything_that_the_step_can_read() {
    assert!(changes(cached("fit"), |header| header.id = "w-2".parse().unwrap()).is_empty());
    let retried = cached("fit")
        .retries(7)
        .with(|step| step.title = "T".into());
    assert!(changes(retried, |_| {}).is_empty());

    let edited = cached("fit").with(|step| {
        let files = &mut step.cache.as_mut().unwrap().files;
        files.insert("fit.py".to_owned(), "01".to_owned());
        files.insert("new.py".to_owned(), "02".to_owned());
        step.env = [("MODE".to_owned(), Template("fast".to_owned()))].into();
        step.inputs = [("ratings".to_owned(), Template("5".to_owned()))].into();
        step.outputs.push("rmse".to_owned());
    });
    let expected = [
        "file fit.py",
        "file new.py",
        "input ratings",
        "outputs",
        "variable MODE",
    ];
    assert_eq!(changes(edited, |_| {}), expected);
    let other_month = |header: &mut RunHeader| {
        header.params.insert("cohort".to_owned(), json!("2026-12"));
    };
    assert_eq!(
        changes(cached("fit"), other_month),
        ["command", "parameter cohort"]
    );
    // The step can read every parameter from its environment.
    let other_flag = |header: &mut RunHeader| {
        header.params.insert("flag".to_owned(), json!(false));
    };
    assert_eq!(changes(cached("fit"), other_flag), ["parameter flag"]);
}

#[test]
fn changed_image_is_named() {
    let docker = |image: &str| {
        let image = Template(image.to_owned());
        cached("fit").with(|step| {
            step.kind = StepKind::Docker {
                image,
                args: Vec::new(),
                entrypoint: None,
                mounts: Vec::new(),
            };
        })
    };
    let (old, new) = (
        key_with(docker("a:1"), |_| {}),
        key_with(docker("a:2"), |_| {}),
    );
    assert_eq!(new.changes(&old.parts), ["image"]);
}

#[test]
fn results_are_not_shared_between_owners() {
    let shared = |shared: bool| {
        step("a")
            .produces("model", "m-1")
            .with(|step| step.produces[0].shared = shared)
    };
    let owner = |header: &mut RunHeader| header.owner = "other".into();
    let workflow = |header: &mut RunHeader| header.workflow = "other".to_owned();
    for (flow, across_workflows) in [
        (cached("a"), false),
        (shared(false), false),
        (shared(true), true),
    ] {
        let definition = flow.define();
        let series = |change: fn(&mut RunHeader)| {
            let mut world = World::with(definition.clone(), change);
            world.feed(Input::Start);
            key(&world).series
        };
        let own = series(|_| {});
        assert_ne!(own, series(owner));
        assert_eq!(own == series(workflow), across_workflows);
    }
}

#[test]
fn unchecked_files_of_spark_are_not_reused() {
    let spark = |outputs: &[&str]| {
        cached("fit").with(|step| {
            step.kind =
                serde_json::from_value(json!({"spark": {"app": "fit.py", "args": [], "conf": {}}}))
                    .unwrap();
            step.outputs = outputs.iter().map(|it| (*it).to_owned()).collect();
        })
    };
    let part = "the check of Spark's files";
    assert!(key_with(spark(&["rows"]), |_| {}).parts.contains_key(part));
    // A repeat would only repeat the effects of this job.
    assert!(!key_with(spark(&[]), |_| {}).parts.contains_key(part));
}

#[test]
fn each_iteration_has_its_own_series() {
    let mut world = World::begin(each("x", numbers(2), cached("fit")).define());
    let series = |world: &World, path: u32| {
        let key = result_key(&world.plan, &world.records, &at(1, &[path]));
        key.unwrap().unwrap().series
    };
    assert_ne!(series(&world, 0), series(&world, 1));
    world.feed(Input::ArtifactsLookedUp {
        instance: at(1, &[1]),
        found: Some(outputs(json!(5))),
        reuse: Some(Reuse::From("w-0".to_owned())),
        reads: None,
    });
    let page = view::iterations(&world.plan, &world.records, world.node("fit"), None, 9);
    let reused: Vec<_> = page.items.iter().map(|it| it.reuse.as_deref()).collect();
    assert_eq!(reused, [None, Some("reused from run w-0")]);
}

#[test]
fn reason_is_kept_while_the_step_runs() {
    let mut world = World::begin(seq([cached("fit"), step("end")]).define());
    let reuse = Reuse::changed(vec!["input ratings".to_owned(), "file a.py".to_owned()]);
    world.feed(Input::ArtifactsLookedUp {
        instance: at(1, &[]),
        found: None,
        reuse: Some(reuse),
        reads: None,
    });
    let shown = |world: &World| view::run(&world.plan, &world.records).unwrap().steps[0].clone();
    let reason = Some("not reused: input ratings and file a.py changed".to_owned());
    assert_eq!(shown(&world).reuse, reason);
    world.succeed("fit");
    assert_eq!(
        (shown(&world).reuse, shown(&world).state.as_str()),
        (reason, "succeeded")
    );
}

#[test]
fn result_without_the_declared_outputs_is_not_used() {
    let mut world = World::begin(cached("fit").define());
    world.feed(Input::ArtifactsLookedUp {
        instance: at(0, &[]),
        found: Some(BTreeMap::new()),
        reuse: Some(Reuse::From("w-0".to_owned())),
        reads: None,
    });
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(record.state, StepState::Ready);
    assert!(matches!(record.reuse.as_deref(), Some(Reuse::Not(_))));
}

#[test]
fn each_iteration_gets_its_own_reads_back() {
    let reads = |file: &str| {
        let mut reads = Reads::default();
        reads.files.add(file);
        reads.packages.insert("numpy".to_owned(), "1".to_owned());
        reads
    };
    for files in [["a", "a", "b", ""], ["", "a", "a", "b"]] {
        let mut world = World::begin(each("n", numbers(4), step("fit")).define());
        let node = world.node("fit").0;
        for (index, file) in (0..).zip(files) {
            world.feed(Input::Ended {
                instance: at(node, &[index]),
                attempt: meson_core::ids::Attempt(1),
                outcome: Outcome::Succeeded {
                    outputs: outputs(json!(1)),
                },
                usage: None,
                reads: (!file.is_empty()).then(|| reads(file).into()),
            });
        }
        for (index, file) in (0..).zip(files) {
            let found = reads_of(&world.records, &at(node, &[index])).unwrap();
            match file {
                "" => assert!(found.files.covers("any"), "{files:?}: {found:?}"),
                _ => assert_eq!(found, reads(file)),
            }
        }
    }
}

#[test]
fn id_of_an_artifact_is_derived_from_the_key() {
    let id_of = |content: &str| {
        let flow = cached("fit").produces("model", "").with(|step| {
            let files = &mut step.cache.as_mut().unwrap().files;
            files.insert("fit.py".to_owned(), content.to_owned());
        });
        let mut world = World::begin(flow.define());
        world.feed(input::looked_up(at(0, &[]), None));
        let attempt = meson_core::ids::Attempt(1);
        let spec = world.launch_spec(&at(0, &[]), attempt).unwrap();
        spec.produces[0].id.clone()
    };
    assert_eq!(id_of("00"), id_of("00"));
    assert_ne!(id_of("00"), id_of("01"));
}

#[test]
fn function_depends_only_on_its_listed_parameters() {
    for (list, counts) in [("", false), ("flags", false), ("a flag", true), ("*", true)] {
        let flow = cached("fit").with(|step| {
            let names = list.split(' ').map(str::to_owned).collect();
            step.cache.as_mut().unwrap().parameters = Some(names);
        });
        let key = key_with(flow, |header| {
            header.params.insert("flag".to_owned(), json!(true));
        });
        assert_eq!(key.parts.contains_key("parameter flag"), counts, "{list}");
    }
}
