//! Stands in for the Python process of a dynamic function, and sends its requests to the coordinators.

use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use futures::stream::{FuturesUnordered, StreamExt};
use meson_core::definition::{Callee, Command, Definition, Join, Node, NodeKind, Step, StepKind};
use meson_core::expression::Template;
use meson_core::ids::NodeId;
use meson_core::run::calls::Page;
use meson_core::run::journal::{Call, Request, Turn};
use meson_core::run::{Failure, FailureClass};
use meson_core::units::Timestamp;
use meson_engine::{Engine, ErrorKind};
use meson_protocol::calls::Exchange;
use meson_protocol::token::ClusterSecret;
use serde_json::json;
use tokio::time::sleep;

use super::journal::Journal;
use crate::combinations::dynamic::program::{self, Site, State, Statement, Stop};
use crate::combinations::dynamic::source::FUNCTION;
use crate::sim::automation::users::{Users, compile, fields};
use crate::sim::steps::Execution;

/// Returns a workflow with one puppet, and that step.
fn puppet(workflow: &str, options: &str) -> Result<(Definition, Box<Step>)> {
    let definition = compile(&format!(
        "workflow(name = '{workflow}', params = [param('at', default = '')], flow = work('true', unreachable = '1s', {options}))"
    ))?;
    let step = Step::clone(definition.steps().next().context("the step is missing")?.1);
    Ok((definition, Box::new(step)))
}

/// Returns a dynamic workflow, which Starlark cannot express.
pub(super) fn definition(name: &str) -> Result<Definition> {
    let (definition, mut step) = puppet(
        name,
        &format!("name = '{FUNCTION}', retries = 5, outputs = ['result']"),
    )?;
    step.dynamic = Some(meson_core::definition::Dynamic::default());
    let root = NodeId(0);
    let nodes = vec![
        Node {
            parent: None,
            kind: NodeKind::Parallel {
                branches: vec![NodeId(1)],
                join: Join::All,
            },
        },
        Node {
            parent: Some(root),
            kind: NodeKind::Step(step),
        },
    ];
    Ok(Definition {
        nodes,
        root,
        ..definition
    })
}

fn callee(name: String) -> Result<Callee> {
    let (_, mut step) = puppet(
        "callee",
        &format!("name = '{name}', retries = 0, outputs = ['v']"),
    )?;
    let words = ["bash", "puppet", "${{ call.site }}", "${{ call.value }}"];
    step.kind = StepKind::Command(Command::Argv(
        words.map(|it| Template(it.to_owned())).into(),
    ));
    Ok(Callee {
        key: name.clone(),
        format: meson_core::definition::FORMAT,
        nodes: vec![Node {
            parent: None,
            kind: NodeKind::Step(step),
        }],
        result: name,
    })
}

/// Runs each attempt of the function in the workflow `name`, until one finds a fault. A replaced attempt continues beside the new one.
pub(super) async fn serve(users: &Users, name: &str, body: &[Statement]) -> Error {
    let (mut seen, mut attempts) = (0, FuturesUnordered::new());
    loop {
        let new = users.shared.cluster.lock().mesos.executions[seen..].to_vec();
        seen += new.len();
        let is_own = |it: &Execution| {
            it.spec.dynamic.is_some() && it.spec.task.run.as_str().split('-').next() == Some(name)
        };
        attempts.extend(
            new.into_iter()
                .filter(is_own)
                .map(|it| attempt(users, it, body)),
        );
        tokio::select! {
            biased;
            Some(end) = attempts.next() => if let Err(fault) = end {
                return fault;
            },
            () = sleep(Duration::from_millis(50)) => {}
        }
    }
}

fn fingerprint(site: Site, argument: u32) -> String {
    format!("{} {argument}", site.number)
}

async fn attempt(users: &Users, process: Execution, body: &[Statement]) -> Result<()> {
    let (mut journal, mut next, task) =
        (Journal::default(), Exchange::default(), &process.spec.task);
    while let Some(page) = Box::pin(exchange(users, &process, next)).await? {
        let mut undone = page.undone.into_iter().flatten();
        for (entry, result) in page.entries {
            journal.add(entry, result, &mut undone);
        }
        next = Exchange {
            seen: journal.seen,
            ..Exchange::default()
        };
        ensure!(
            journal.seen == page.total,
            "wrong journal: {task} has read {} of {} entries",
            journal.seen,
            page.total
        );
        ensure!(
            journal
                .moments
                .iter()
                .zip(0..)
                .all(|(it, number)| *it == number),
            "wrong turns: {task} has read {:?}",
            journal.moments
        );
        let trace = program::trace(body, &|site, argument| {
            let recorded = journal
                .calls
                .iter()
                .find(|it| it.fingerprint == fingerprint(site, argument));
            recorded.map_or(State::Running, |it| journal.states[&it.id])
        });
        let mut made = trace
            .calls
            .iter()
            .map(|it| fingerprint(it.site, it.argument));
        ensure!(
            journal
                .calls
                .iter()
                .all(|it| made.next().as_ref() == Some(&it.fingerprint)),
            "wrong replay: {task} makes the calls {:?} instead of {:?}",
            trace.calls,
            journal.calls
        );
        if let (Err(Stop::Waits(position)), false) = (&trace.end, page.is_suspended) {
            if let Some(call) = trace.calls.get(journal.calls.len()) {
                let request = request_for(&journal, call)?;
                next.request = Some(match (page.now, &request) {
                    (Some(_), Request::Start { .. }) => {
                        Request::Group(vec![turn(&journal), request])
                    }
                    _ => request,
                });
            } else if users.one_in(4) {
                let until = users.one_in(2).then_some(journal.calls[*position].id);
                next.request = Some(Request::Suspend {
                    seen: journal.seen,
                    until,
                    timer: page
                        .now
                        .filter(|_| until.is_none())
                        .map(|it| Timestamp(it.0 + 700)),
                });
            } else {
                next.wait_ms = 2_000;
            }
            continue;
        }
        // Meanwhile, the call of a suspended function may end.
        users.rest(300).await;
        let end = if page.is_suspended {
            Err(Stop::Left)
        } else {
            trace.end
        };
        users.shared.cluster.lock().mesos.finish(task, |result| {
            result.outputs = fields(json!({ "result": end.as_ref().ok() }));
            result.failure = (end == Err(Stop::Raised))
                .then(|| Failure::new(FailureClass::Step, "a call has failed").retryable(false));
        });
        sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

/// Returns the next turn. It cancels a call that has ended, which must change nothing.
fn turn(journal: &Journal) -> Request {
    let ended = journal
        .calls
        .iter()
        .rfind(|it| journal.states[&it.id] != State::Running);
    let number = journal.moments.len() as u32;
    let turn = Turn {
        moments: vec![[0, number.into(), 0, -1]],
        cancelled: vec![(0, ended.map(|it| it.id))],
    };
    Request::Turn {
        number: 2 * number,
        turn,
    }
}

/// Returns the request that starts a call, or that defines its callee first.
fn request_for(journal: &Journal, call: &program::Call) -> Result<Request> {
    let step = format!("s{}", call.site.step);
    let Some(known) = journal.callees.iter().position(|it| *it == step) else {
        return Ok(Request::Define {
            number: journal.callees.len() as u32,
            callee: callee(step)?,
        });
    };
    let (number, fingerprint) = (
        journal.calls.len() as u32,
        fingerprint(call.site, call.argument),
    );
    // No call has returned the number of the site, so Python reports the first call as its source.
    let sources = journal
        .calls
        .first()
        .filter(|_| call.cleans_up)
        .map(|it| it.id);
    Ok(Request::Start {
        number,
        arguments: fields(json!({ "site": call.site.number, "value": call.argument })),
        call: Call {
            id: journal.id_for(known as u32, &fingerprint),
            position: number,
            fingerprint,
            place: String::new(),
            is_in_handler: call.is_in_handler,
            releases: Vec::from_iter(sources),
            is_guarded: true,
        },
    })
}

/// Repeats a request until it is answered, as an executor does. `None`: the run does not wait for this process.
async fn exchange(users: &Users, process: &Execution, exchange: Exchange) -> Result<Option<Page>> {
    let request = (
        process.spec.task.clone(),
        ClusterSecret::entered_at(process.token.expose()),
        exchange,
    );
    let send = async |engine: Engine, (task, entered_at, exchange)| match Box::pin(
        engine.call_steps(task, entered_at, exchange),
    )
    .await
    {
        Err(error) if error.kind() == ErrorKind::Unavailable => Err(error),
        Err(error) if error.code() == "run_not_found" => Ok(Ok(None)),
        answer => Ok(answer),
    };
    let (answer, _) = users.request(request, send).await;
    Ok(answer.context("refusal")?.map(|it| it.page))
}
