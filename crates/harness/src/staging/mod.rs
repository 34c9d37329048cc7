//! Faults in a cluster that the harness has not started. Commands of the operator begin and end them.
//!
//! The steps run on other machines, so only the checks that read histories and responses apply.

mod faults;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meson_protocol::api::{ClusterView, PoolView, ReplicasView};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use self::faults::Fault;
pub use self::faults::Faults;
use crate::availability::Prober;
use crate::check::check;
use crate::cluster::{Directory, Http};
use crate::history::slowness::HostWatch;
use crate::history::verdicts::Verdicts;
use crate::history::{FaultKind, History, Member, Recorder, What};
use crate::load::{Load, Submitter, Workload};
use crate::observe;
use crate::own::{self, Mesonctl, OwnRuns, Subject, examine};
use crate::scenarios::{Outcome, save};
use crate::settings::{LoadSettings, OwnWorkflows};
use crate::waiting::repeat;

/// These workflows of the load store nothing that a workflow of the cluster could read.
const WORKFLOWS: [&str; 4] = ["pair", "diamond", "flaky", "nested"];
const WATCH_EVERY: Duration = Duration::from_millis(500);
/// Time for the deletion of the harness's workflows.
const CLEANUP: Duration = Duration::from_secs(30);

/// A running cluster, and the faults for it.
pub struct Staging {
    /// One for each node.
    pub urls: Vec<String>,
    pub token: Option<String>,
    /// The certificate authority, in PEM.
    pub ca: Option<String>,
    pub faults: Faults,
}

struct Session<'a> {
    staging: &'a Staging,
    folder: &'a Path,
    submitter: Submitter,
    /// Makes the names of runs unique in the cluster.
    seed: u64,
    limit: Duration,
    /// The fault that may have begun, and has not ended.
    active: Cell<Option<&'a Fault>>,
}

impl Staging {
    /// Injects the faults in turn. Ends the current fault before it returns, also after an error or when `stop` completes.
    pub(crate) async fn run(
        &self,
        rounds: Option<u32>,
        own: &OwnWorkflows,
        folder: &Path,
        stop: impl Future<Output = anyhow::Error>,
    ) -> Result<Outcome> {
        let http = Http::with_access(self.token.as_deref(), self.ca.as_deref())?;
        let (directory, view) = self.find_nodes(&http).await?;
        let recorder = Recorder::create(&folder.join("history.jsonl"), true)?;
        let _host = HostWatch::start(&recorder, folder)?;
        let workload = Workload::compile()?.choose(&WORKFLOWS.map(str::to_owned))?;
        let (seed, limit) = (
            recorder.now(),
            Duration::from_secs(self.faults.recovery_limit_s),
        );
        let mut prober = Prober::new(&http, &directory, &recorder, seed, limit);
        let session = Session {
            staging: self,
            folder,
            submitter: Submitter {
                http,
                directory,
                workload,
                recorder,
            },
            seed,
            limit,
            active: Cell::new(None),
        };
        let rounds = rounds.unwrap_or(u32::try_from(self.faults.all.len())?);
        let outcome = tokio::select! {
            outcome = session.test(&mut prober, &view, rounds, own) => outcome,
            reason = stop => Err(reason),
        };
        for result in [
            session.end_fault(0).await,
            prober.finish(Instant::now() + CLEANUP).await,
        ] {
            result.unwrap_or_else(|error| eprintln!("error: {error:#}"));
        }
        outcome
    }

    /// Finds the node behind each URL, and compares the faults with the cluster.
    async fn find_nodes(&self, http: &Http) -> Result<(Directory, ClusterView)> {
        let mut nodes = BTreeMap::new();
        for url in self.urls.iter().map(|url| url.trim_end_matches('/')) {
            let replicas: ReplicasView = get(http, url, "/v1/cluster/replicas").await?;
            nodes.insert(replicas.node, url.to_owned());
        }
        let url = nodes.values().next().context("there is no URL")?;
        let (view, pools): (ClusterView, Vec<PoolView>) = (
            get(http, url, "/v1/cluster").await?,
            get(http, url, "/v1/pools").await?,
        );
        for node in &view.nodes {
            ensure!(
                nodes.contains_key(&node.id),
                "no URL leads to node {}, and each node is checked; add {} to --url",
                node.id,
                node.addr
            );
        }
        for (name, loss) in self.faults.all.iter().map(|it| (&it.name, it.loss())) {
            for node in loss.nodes {
                ensure!(
                    nodes.contains_key(&node),
                    "the fault {name:?} names node {node}, but the nodes are {:?}",
                    nodes.keys()
                );
            }
            for pool in loss.pools {
                ensure!(
                    pools.iter().any(|it| it.name == pool),
                    "the fault {name:?} names the unknown pool {pool}; see `mesonctl pool`"
                );
            }
        }
        Ok((
            Directory {
                nodes,
                masters: Vec::new(),
                traces: "/dev/null".into(),
            },
            view,
        ))
    }
}

async fn get<T: DeserializeOwned>(http: &Http, url: &str, path: &str) -> Result<T> {
    let answer = http
        .send(
            reqwest::Method::GET,
            &format!("{url}{path}"),
            Vec::new(),
            CLEANUP,
        )
        .await;
    let answer = answer.with_context(|| format!("cannot reach {url}"))?;
    answer
        .json()
        .with_context(|| format!("cannot use {url}: {}", answer.text()))
}

impl<'a> Session<'a> {
    async fn test(
        &self,
        prober: &mut Prober,
        view: &ClusterView,
        rounds: u32,
        own: &OwnWorkflows,
    ) -> Result<Outcome> {
        let Submitter {
            http,
            directory,
            recorder,
            workload,
        } = &self.submitter;
        recorder.progress("trying each operation without a fault");
        self.recovered(0)
            .await
            .context("the cluster is not healthy before the first fault")?;
        prober.learn().await?;
        let has_failed = recorder.count(|it| matches!(it, What::Unavailable { .. })) > 0;
        ensure!(
            !has_failed,
            "the operations above fail without any fault; correct that first"
        );
        let (program, mut examined) = (std::env::current_exe()?, Vec::new());
        let subjects = Subject::compile(own, program.clone()).await?;
        let variables = self.variables()?;
        let session = own::Session::open(
            (http, directory, recorder),
            Mesonctl { program, variables },
            own,
            self.folder,
        )
        .await?;
        for subject in subjects {
            examined.push(Box::pin(examine(&session, subject, None, self.seed)).await?);
        }
        let own_runs = OwnRuns::start(session, examined);
        directory
            .nodes
            .keys()
            .for_each(|node| recorder.note(What::Up { node: *node }));
        let _watching = observe::watch(http, directory, recorder, WATCH_EVERY);
        let light = LoadSettings {
            runs_per_second: 0.5,
            most_open: 8,
            ..LoadSettings::default()
        };
        let load = Load::start(&self.submitter, light, self.seed);

        let mut done = 0;
        for (round, fault) in (1..=rounds).zip(self.staging.faults.all.iter().cycle()) {
            recorder.progress(&format!("round {round} of {rounds}"));
            self.inject(prober, fault, round).await?;
            done = round;
            let began = recorder.now();
            if let Err(error) = self.recovered(round).await {
                recorder.note(What::NotRecovered {
                    text: format!("{error:#}"),
                });
                break;
            }
            recorder.note(What::Recovered {
                after_ms: recorder.now() - began,
            });
        }

        recorder.progress("waiting for the last runs, and reading their histories");
        let ((), workflows) = tokio::join!(load.stop(), own_runs.stop());
        let mut history = History {
            scenario: "staging".to_owned(),
            seed: self.seed,
            nodes: view
                .nodes
                .iter()
                .map(|it| Member {
                    id: it.id,
                    region: it.region.clone(),
                })
                .collect(),
            shards: u16::try_from(view.shards.len())?,
            entries: recorder.entries(),
            workflows: workload.definitions().clone(),
            is_untraced: true,
            ..History::default()
        };
        let runs: Vec<String> = history
            .acknowledged()
            .into_keys()
            .map(str::to_owned)
            .collect();
        let deadline = Instant::now() + self.limit + own.limit;
        for run in &runs {
            // The checks report a run that does not end.
            let _ = repeat(deadline, async || self.end_of(run).await).await;
        }
        history.end = observe::fetch_runs(http, directory, &runs).await?;
        save(self.folder, &history)?;
        Ok(Outcome {
            rounds: done,
            violations: check(&history),
            history,
            verdicts: Verdicts {
                layout: Vec::new(),
                workflows: workflows?,
            },
        })
    }

    fn variables(&self) -> Result<Vec<(&'static str, String)>> {
        let mut variables = Vec::from_iter(
            self.staging
                .token
                .clone()
                .map(|token| ("MESON_TOKEN", token)),
        );
        if let Some(ca) = &self.staging.ca {
            let path = self.folder.join("ca.pem");
            std::fs::write(&path, ca)?;
            variables.push(("MESON_CA", path.display().to_string()));
        }
        Ok(variables)
    }

    async fn inject(&self, prober: &Prober, fault: &'a Fault, round: u32) -> Result<()> {
        let (loss, name) = (fault.loss(), &fault.name);
        let Submitter {
            http,
            directory,
            recorder,
            ..
        } = &self.submitter;
        recorder.note(What::Fault {
            kind: FaultKind::Command,
            nodes: loss.nodes.clone(),
            text: name.clone(),
        });
        self.active.set(Some(fault));
        let log = self.folder.join(format!("begin-{round}.log"));
        self.staging
            .faults
            .run(&fault.begin, &log)
            .await
            .with_context(|| format!("cannot begin the fault {name:?}"))?;
        // A fault that differs from its description says nothing about the promises.
        let is_as_described = async || {
            for (node, url) in &directory.nodes {
                let status = http.status(&format!("{url}/readyz")).await.ok();
                match loss.nodes.contains(node) {
                    true => ensure!(
                        status != Some(200),
                        "node {node} is still ready during the fault {name:?}; correct its `begin` or its `nodes`"
                    ),
                    false => ensure!(
                        status.is_some(),
                        "node {node} does not answer during the fault {name:?}; if that is intended, add it to its `nodes`"
                    ),
                }
            }
            Ok(())
        };
        let check = async {
            prober.check(&loss, name).await;
            Ok(())
        };
        tokio::try_join!(
            repeat(Instant::now() + self.limit / 2, is_as_described),
            check
        )?;
        self.end_fault(round).await
    }

    async fn end_fault(&self, round: u32) -> Result<()> {
        let Some(Fault { name, end, .. }) = self.active.get() else {
            return Ok(());
        };
        let ended = self
            .staging
            .faults
            .run(end, &self.folder.join(format!("end-{round}.log")))
            .await;
        self.active.set(None);
        ended.with_context(|| {
            format!("the fault {name:?} may still be active, so end it yourself")
        })?;
        self.submitter.recorder.note(What::Healed {
            text: format!("{name}: ended"),
        });
        Ok(())
    }

    /// Waits until every node is healthy and a new run succeeds.
    async fn recovered(&self, round: u32) -> Result<()> {
        let (deadline, nodes) = (Instant::now() + self.limit, &self.submitter.directory.nodes);
        for (node, url) in nodes {
            repeat(deadline, async || {
                let answer = self.submitter.http.get(&format!("{url}/health")).await;
                let answer = answer.with_context(|| format!("node {node} does not answer"))?;
                ensure!(
                    answer.is_healthy(),
                    "node {node} is not healthy: {}",
                    answer.text()
                );
                Ok(())
            })
            .await?;
        }
        let (run, nodes) = (
            format!("pair-{:x}r{round}", self.seed),
            Vec::from_iter(nodes.keys().copied()),
        );
        ensure!(
            self.submitter.submit(&run, "pair", &nodes).await?,
            "no node accepts a run; use a token with the role admin"
        );
        let state = repeat(deadline, async || self.end_of(&run).await).await?;
        ensure!(
            state == "succeeded",
            "the run {run} has {state}; see `mesonctl status {run}`"
        );
        Ok(())
    }

    async fn end_of(&self, run: &str) -> Result<String> {
        let state = self.submitter.state(run).await.filter(|it| it != "running");
        state.with_context(|| format!("the run {run} does not end; see `mesonctl explain {run}`"))
    }
}
