//! A coordinator with a large history: many registered workflows, and many finished runs.

mod copies;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::{StreamExt, TryStreamExt};
use meson_core::definition::{Definition, Param, ParamType};
use meson_core::ids::RunId;
use meson_engine::{Coverage, RunFilter, StreamEvent, Submitter, Watched};
use meson_protocol::api::{DeployWorkflow, StartRun};
use serde_json::json;
use tokio::time::Instant;

use self::copies::Recorder;
use crate::engine::Bench;
use crate::figures::{Table, ms, quantile};
use crate::usage::{memory_mb, resident_memory, temporary};
use crate::workflows::chain;

const WORKFLOWS: usize = 10_000;
/// Requests that run at the same time while the history is created.
const CLIENTS: usize = 64;
/// Copies of a run that are committed at the same time.
const COPIES: usize = 512;
/// Milliseconds between the starts of two copies.
const INTERVAL_MS: u64 = 100;
/// The history grows in this number of parts. Real runs follow each part.
const PARTS: usize = 4;
/// How often each request is measured.
const ROUNDS: usize = 50;
const PAGE: usize = 50;

pub(crate) fn measure(table: &mut Table, data: Option<&Path>, runs: usize) -> anyhow::Result<()> {
    actix_rt::System::new().block_on(run(table, data, runs))
}

async fn run(table: &mut Table, data: Option<&Path>, runs: usize) -> anyhow::Result<()> {
    let recorder = Arc::new(Recorder::default());
    let bench = Bench::open_in(temporary(data)?, recorder.clone(), |_| {}).await?;
    register(&bench).await?;
    grow(table, &bench, &recorder, runs).await?;
    let engine = bench.engine();
    let about = format!("{WORKFLOWS} workflows, {runs} finished runs");

    let list = || async { engine.workflows(None, PAGE).await.map(drop) };
    add(table, format!("{about}: list {PAGE} workflows"), list).await?;
    for (what, condition) in [
        ("newest runs", None),
        ("runs of a workflow", Some("workflow == 'w7'")),
        ("running runs", Some("state == 'running'")),
        ("runs by parameter", Some("params.n < 10")),
    ] {
        let filter = RunFilter {
            condition: condition.map(str::to_owned),
            ..RunFilter::default()
        };
        let list = || async {
            let page = engine.find_runs(filter.clone(), None, PAGE, Coverage::Whole);
            page.await.map(drop)
        };
        add(table, format!("list {PAGE} {what}"), list).await?;
    }
    let mut delays = Vec::new();
    for round in 0..ROUNDS {
        delays.push(event_delay(&bench, round).await?);
    }
    let delay = ms(quantile(&mut delays, 0.5));
    table.add("start of a run until its event arrives", delay, "");

    let folder = bench.close().await;
    let started = Instant::now();
    let bench = Bench::open_in(folder, recorder, |_| {}).await?;
    run_once(&bench, 0).await?;
    let took = format!("{:.1} s", started.elapsed().as_secs_f64());
    table.add("restart, until a new run has ended", took, "");
    bench.close().await;
    Ok(())
}

async fn register(bench: &Bench) -> anyhow::Result<()> {
    let mut deployed = futures::stream::iter(0..WORKFLOWS)
        .map(|number| async move {
            let request = DeployWorkflow {
                code: Default::default(),
                tags: Default::default(),
                definition: definition(number),
                bundle: None,
                note: String::new(),
            };
            let engine = bench.engine();
            engine.deploy(request, Submitter::default()).await
        })
        .buffer_unordered(CLIENTS);
    while let Some(result) = deployed.next().await {
        result?;
    }
    println!("{WORKFLOWS} workflows are registered");
    Ok(())
}

/// Adds finished runs, and measures their effect on new runs, the disk and the memory.
async fn grow(
    table: &mut Table,
    bench: &Bench,
    recorder: &Recorder,
    runs: usize,
) -> anyhow::Result<()> {
    let original = &recorder.record(run_once(bench, 0)).await?;
    let copy = |number: usize| async move {
        let workflow = format!("w{}", number % WORKFLOWS);
        let id = format!("{workflow}-{number:012}").parse()?;
        let copied = original.copy(bench.node(), |header| {
            header.id = id;
            header.workflow = workflow;
            header.params.insert("n".to_owned(), json!(number));
            header.created_at.0 -= (runs - number) as u64 * INTERVAL_MS;
        });
        copied.await
    };
    let mut stored = 0;
    for part in 0..=PARTS {
        let numbers = stored..runs * part / PARTS;
        stored = numbers.end;
        let numbers = futures::stream::iter(numbers).map(Ok);
        numbers.try_for_each_concurrent(COPIES, copy).await?;
        let mut times = Vec::new();
        for number in (0..WORKFLOWS).step_by(10) {
            let started = Instant::now();
            run_once(bench, number).await?;
            times.push(started.elapsed());
        }
        let memory = memory_mb(std::process::id().cast_signed(), resident_memory)
            .context("cannot read the memory of this process")?;
        for (figure, value) in [
            ("time of a new run", ms(quantile(&mut times, 0.5))),
            ("data folder", format!("{:.0} MB", bench.disk_mb()?)),
            ("memory", format!("{memory:.0} MB")),
        ] {
            table.add(format!("{figure}, {stored} runs"), value, "");
        }
    }
    Ok(())
}

async fn run_once(bench: &Bench, number: usize) -> anyhow::Result<()> {
    bench.wait(&start(bench, number).await?).await
}

async fn start(bench: &Bench, number: usize) -> anyhow::Result<RunId> {
    let request = StartRun {
        params: BTreeMap::from([("n".to_owned(), json!(number))]),
        ..StartRun::default()
    };
    let workflow = format!("w{}", number % WORKFLOWS);
    let started = bench
        .engine()
        .start_run(&workflow, request, Submitter::default());
    Ok(started.await?.id)
}

fn definition(number: usize) -> Definition {
    let mut definition = chain(1);
    definition.name = format!("w{number}");
    definition.params = vec![Param {
        is_given: false,
        name: "n".to_owned(),
        kind: ParamType::Int,
        default: Some(json!(0)),
        optional: None,
        declared: None,
        doc: String::new(),
    }];
    definition
}

/// Measures from the request to start a run until the event stream reports it.
async fn event_delay(bench: &Bench, number: usize) -> anyhow::Result<Duration> {
    let watched = Watched {
        all: true,
        ..Watched::default()
    };
    let mut stream = bench.engine().watch(watched, None).await?;
    // The first batch has the position.
    stream.next().await.context("the stream is open")?;
    let started = Instant::now();
    let run = start(bench, number).await?;
    loop {
        let batch = stream.next().await.context("the stream is open")?;
        let is_run =
            |event: &StreamEvent| matches!(event, StreamEvent::Run(summary) if summary.id == run);
        if batch.events.iter().any(is_run) {
            return Ok(started.elapsed());
        }
    }
}

/// Adds the median time of a request.
async fn add<R: Future<Output = Result<(), E>>, E: Into<anyhow::Error>>(
    table: &mut Table,
    figure: String,
    request: impl Fn() -> R,
) -> anyhow::Result<()> {
    let mut times = Vec::with_capacity(ROUNDS);
    for _ in 0..ROUNDS {
        let started = Instant::now();
        request().await.map_err(Into::into)?;
        times.push(started.elapsed());
    }
    table.add(figure, ms(quantile(&mut times, 0.5)), "milliseconds");
    Ok(())
}
