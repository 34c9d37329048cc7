//! A small result of the load, for the tests of the checks.

use crate::{
    check::{Promise, samples},
    history::{
        Automation, Effect, Moment,
        automation::{AutomatedRun, BRIEF_MS, PRODUCERS, Signal, Started},
    },
};

fn workflow(run: &str) -> String {
    run.rsplit_once('-').unwrap().0.to_owned()
}

pub(super) fn run(id: &str, owner: &str, cause: Option<&str>) -> AutomatedRun {
    AutomatedRun {
        id: id.to_owned(),
        workflow: workflow(id),
        owner: owner.to_owned(),
        state: "succeeded".to_owned(),
        cause: cause.map(str::to_owned),
    }
}

pub(super) fn execution(run: &str, step: &str) -> [Effect; 2] {
    [Moment::Start, Moment::End].map(|moment| Effect {
        moment,
        at: 2_000,
        run: run.to_owned(),
        step: step.to_owned(),
        iteration: None,
        attempt: 1,
    })
}

/// Returns two runs of the queue, three with a cached step, one that has expired, and a signal with its runs.
pub(in crate::check) fn good() -> Automation {
    let mut runs = vec![
        run("queue-1", "ads", None),
        run("queue-2", "ads", None),
        run("cached-1", "ml", None),
        run("cached-2", "ads", None),
        run("cached-3", "ml", None),
        run("brief-1", "ml", None),
    ];
    let started = runs.iter().map(|run| Started {
        run: run.id.clone(),
        workflow: run.workflow.clone(),
        owner: run.owner.clone(),
        asked_at: 1_000,
        is_deleted: false,
    });
    let started = started.collect();
    runs.pop();
    runs.extend([
        run("producer-ml-1", "ml", Some("go/1")),
        run("follower-1", "ads", Some("producer-ml-1")),
        run("consumer-1", "ml", Some("weights/a")),
    ]);
    let effects = [
        execution("queue-1", "turn"),
        execution("queue-2", "turn"),
        execution("cached-1", "costly"),
        execution("cached-2", "costly"),
        execution("producer-ml-1", "fit"),
    ];
    Automation {
        started,
        signals: vec![Signal {
            word: "a".to_owned(),
            cause: "go/1".to_owned(),
            receivers: vec![PRODUCERS[0].to_owned()],
        }],
        released_at: 1_500,
        runs,
        read_at: 1_000 + BRIEF_MS,
        effects: effects.concat(),
        problem: None,
    }
}

/// Breaks the good result, and asserts that exactly this promise is reported.
pub(super) fn broken(promise: Promise, how: impl FnOnce(&mut Automation)) {
    samples::broken(promise, |history| how(&mut history.end.automation));
}
