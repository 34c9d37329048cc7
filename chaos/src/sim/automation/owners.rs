//! Artifacts, signals and ends of runs reach exactly the owners that the settings allow.
//!
//! All owners use the same names and ids for their artifacts and signals. Each one has these workflows:
//!
//! | workflow | starts for |
//! |---|---|
//! | `make` | a request; it stores the artifact `model` |
//! | `own` | each `model` of its owner |
//! | `borrow` | each `model` of the next owner |
//! | `follow` | the end of each `make` of the next owner |
//! | `hear` | each signal `news` |

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use futures::future::{join_all, try_join_all};
use meson_core::{expression::ArtifactRef, ids::RunId};
use meson_engine::{Engine, OwnerChange};
use meson_protocol::api::RunSummary;
use serde_json::json;
use tokio::time::sleep;

use super::{
    triggers::causes,
    users::{Name, QUIET, Users, compile, have_ended, output},
};
use crate::sim::steps::digest;

/// Other stories have other owners, so these settings do not affect them.
const OWNERS: [Name; 3] = ["bank", "etl", "lab"];
const MOST_ROUNDS: usize = 3;

fn next(owner: Name) -> Name {
    let mut all = OWNERS.into_iter().cycle().skip_while(|it| *it != owner);
    all.nth(1).unwrap_or(owner)
}

#[derive(Debug, Default)]
struct Settings {
    closed: BTreeSet<Name>,
    /// The first one shares with the second one.
    shares: BTreeSet<(Name, Name)>,
}

impl Settings {
    async fn choose(users: &Users) -> Self {
        let mut settings = Self::default();
        for owner in OWNERS {
            let others = OWNERS.into_iter().filter(|it| *it != owner);
            let others: Vec<Name> = others.filter(|_| users.one_in(2)).collect();
            let is_closed = users.one_in(2);
            settings.closed.extend(is_closed.then_some(owner));
            settings.shares.extend(others.iter().map(|to| (owner, *to)));
            let change = OwnerChange {
                private: None,
                closed: Some(is_closed),
                shares_with: Some(others.into_iter().map(Into::into).collect()),
            };
            let set = async |engine: Engine, (owner, change): (Name, OwnerChange)| {
                engine.change_owner(&owner.into(), change).await
            };
            users.request((owner, change), set).await;
        }
        settings
    }

    /// Returns whether signals and ends of runs pass between two owners.
    fn passes(&self, one: Name, other: Name) -> bool {
        let allows = |a, b| !self.closed.contains(a) || self.shares.contains(&(a, b));
        one == other || allows(one, other) && allows(other, one)
    }
}

/// What the owners have done.
#[derive(Default)]
struct Done {
    /// The runs of `make`, by owner and id of the artifact.
    made: BTreeMap<(Name, String), RunId>,
    /// The signals, each with its sender.
    sent: Vec<(Name, String)>,
}

pub(super) async fn story(users: Users) -> Result<String> {
    let settings = Settings::choose(&users).await;
    try_join_all(OWNERS.map(|owner| deploy(&users, owner))).await?;
    let waiting = compile(
        "news = wait_for(signal = 'news', outputs = ['sender'])
         workflow(name = 'listening', flow = news)",
    )?;
    let listen = |owner| users.submit(owner, &waiting, "once", json!({}));
    let listeners = join_all(OWNERS.map(listen)).await;
    let (mut done, mut rounds) = (Done::default(), 0);
    while rounds < MOST_ROUNDS && users.go_on(rounds) {
        let id = format!("v{rounds}");
        for owner in OWNERS {
            let params = json!({ "id": id });
            let run = users.start(&format!("make-{owner}"), &id, params).await;
            done.made.insert((owner, id.clone()), run);
            let cause = users.signal(owner, "news", &id).await;
            done.sent.push((owner, cause));
        }
        rounds += 1;
        users.rest(15_000).await;
    }
    for (owner, run) in OWNERS.into_iter().zip(listeners) {
        let ended = users.succeeded(&run).await?;
        let sender = output(&ended, "news", "sender")?;
        let first = OWNERS.into_iter().find(|it| settings.passes(it, owner));
        ensure!(
            Some(sender) == first,
            "the step of {owner} got the signal of {sender}, with {settings:?}"
        );
    }
    // The first pass waits for the runs that must exist.
    for pause in [QUIET, std::time::Duration::ZERO] {
        for owner in OWNERS {
            let checked = check(&users, &settings, &done, owner).await;
            checked.map_err(|error| error.context(format!("{settings:?}")))?;
        }
        sleep(pause).await;
    }
    check_registry(&users, &done).await?;
    Ok(format!("{} artifacts of three owners", done.made.len()))
}

async fn deploy(users: &Users, owner: Name) -> Result<()> {
    let next = next(owner);
    let make = "id = param()
                step = work('true', name = 'make', produces = artifact('model', id = '${{ params.id }}'))
                params = [id]";
    let read = "model = param(type = 'any', default = 'none')
                step = work('true', name = 'read', inputs = {'model': model})
                params = [model]";
    let idle = "step = noop()
                params = []";
    for (name, body, trigger) in [
        ("make", make, String::new()),
        ("own", read, "on_artifact('model')".to_owned()),
        (
            "borrow",
            read,
            format!("on_artifact('model', owner = '{next}')"),
        ),
        ("follow", idle, format!("after('make-{next}')")),
        ("hear", idle, "on_signal('news')".to_owned()),
    ] {
        let text = format!(
            "{body}
             workflow(name = '{name}-{owner}', params = params, flow = step, triggers = [{trigger}])"
        );
        users.deploy(owner, compile(&text)?).await;
    }
    Ok(())
}

/// Waits for the triggered runs of an owner, and checks them.
async fn check(users: &Users, settings: &Settings, done: &Done, owner: Name) -> Result<()> {
    let next = next(owner);
    let made = |by: Name, counts: bool| {
        let all = done.made.iter();
        all.filter(move |((maker, _), _)| counts && *maker == by)
    };
    let heard = done
        .sent
        .iter()
        .filter(|(by, _)| settings.passes(by, owner));
    let heard = heard.map(|(_, cause)| cause.clone()).collect();
    let ends = made(next, settings.passes(next, owner)).map(|(_, run)| run.to_string());
    for (name, mut expected) in [("hear", heard), ("follow", Vec::from_iter(ends))] {
        expected.sort();
        let workflow = format!("{name}-{owner}");
        let are_there = |runs: &[RunSummary]| runs.len() >= expected.len() && have_ended(runs);
        let runs = users.until_runs("all runs", &workflow, are_there).await;
        let found = causes(&runs, owner)?;
        ensure!(
            found == expected,
            "{workflow} has runs for {found:?} instead of {expected:?}"
        );
    }
    let is_shared = settings.shares.contains(&(next, owner));
    for (name, makers) in [
        ("own", made(owner, true)),
        ("borrow", made(next, is_shared)),
    ] {
        let makers: Vec<&RunId> = makers.map(|(_, run)| run).collect();
        check_readers(users, &format!("{name}-{owner}"), owner, &makers).await?;
    }
    Ok(())
}

/// Checks that the runs of a workflow have read the artifacts of these runs, and no others.
async fn check_readers(
    users: &Users,
    workflow: &str,
    owner: Name,
    makers: &[&RunId],
) -> Result<()> {
    let are_there = |runs: &[RunSummary]| runs.len() >= makers.len() && have_ended(runs);
    let runs = users.until_runs("all runs", workflow, are_there).await;
    causes(&runs, owner)?;
    let (reads, makes) = (users.executions("read"), users.executions("make"));
    let mut digests = Vec::new();
    for run in &runs {
        let read = reads.iter().find(|it| it.spec.task.run == run.id);
        let model = read.and_then(|it| ArtifactRef::from_value(it.spec.inputs.get("model")?));
        digests.push(model.map(|model| model.digest));
    }
    for maker in makers {
        let made = Some(digest(maker.as_str()));
        let readers = digests.extract_if(.., |digest| *digest == made).count();
        // An attempt can be lost after it has stored its artifact. Then the next one stores another.
        let attempts = makes.iter().filter(|it| it.spec.task.run == **maker);
        ensure!(
            (1..=attempts.count()).contains(&readers),
            "{readers} runs of {workflow} have read the artifact of {maker}"
        );
    }
    ensure!(
        digests.is_empty(),
        "{workflow} has read artifacts that it must not get: {digests:?}"
    );
    Ok(())
}

/// Checks that no artifact has replaced that of another owner.
async fn check_registry(users: &Users, done: &Done) -> Result<()> {
    for ((owner, id), run) in &done.made {
        let find = async |engine: Engine, id: String| engine.artifacts_with("model", &id).await;
        let all = users.request(id.clone(), find).await.0;
        let found = all.into_iter().find(|it| it.owner == *owner);
        ensure!(
            found.as_ref().map(|it| &it.digest) == Some(&digest(run.as_str())),
            "model/{id} of {owner} is {found:?}"
        );
    }
    Ok(())
}
