//! Runs a scenario: starts cluster and load, injects faults round after round, and checks the history.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result};
use meson_protocol::api::{Loss as Prediction, PartKind};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::Instant;

use super::{
    Scenario,
    absence::long_absence,
    disks::{disk_slow, disk_stall},
    filling::disks_fill,
    freeing::Freeing,
    growth::growth,
    independence::find_artifacts,
    kubernetes::kubernetes,
    layout::{layout, predict},
    networks::{flapping, isolate_leader, lossy, one_way, partition_halves},
    processes::{clock_jump, kill_all, leader_kill, majority_kill, pause, power_cut, random_kill},
    regions::regions,
    resources::{
        SMALL_DISK, agent_kill, disk_full, executor_kill, master_restart, pool_cut, store_cut,
    },
    restore::restore,
    search::search,
    stage::Stage,
    store::store,
    training::{self, training},
    upgrades::upgrade,
    upkeep::{drain, rolling_restart},
};
use crate::{
    availability::Prober,
    check::{Promise, Violation, check},
    cluster::{Cluster, Http},
    history::{
        Automation, End, History, Recorder, What,
        slowness::HostWatch,
        training::{Report, Training},
        verdicts::{PartVerdict, Verdicts, WorkflowVerdict},
    },
    load::{Automated, Load, Submitter, Workload, schedule},
    observe::{self, Followers},
    own::{Mesonctl, OwnRuns, Session, Subject, examine},
    settings::Settings,
};

/// How long killed tasks may take to disappear after the last run has ended.
const SETTLE: Duration = Duration::from_secs(60);

/// Pause between two checks whether all runs have ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// More waiters than the stored queue of a limit has.
const LONG_QUEUE: usize = 100;

/// The automation has one round of requests for this number of other runs.
const RUNS_PER_PACE: f64 = 12.0;

/// The name in the history of a test without a scenario.
pub(crate) const QUICK: &str = "quick";

/// What to run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub scenario: Scenario,
    /// Number of faults, one after the other.
    pub rounds: u32,
    /// Seed of all random choices. The order in which processes work stays random.
    pub seed: u64,
    /// Folder of the programs.
    pub bin: PathBuf,
    /// An empty folder for data and logs.
    pub folder: PathBuf,
    pub settings: Settings,
    /// Print each action.
    pub loud: bool,
}

/// The result of a scenario.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Number of completed faults.
    pub rounds: u32,
    pub history: History,
    pub violations: Vec<Violation>,
    pub verdicts: Verdicts,
}

impl Outcome {
    /// Returns the violations that the speed of the machine cannot explain.
    pub(crate) fn broken(&self) -> impl Iterator<Item = &Violation> {
        self.violations.iter().filter(|it| !it.is_unclear)
    }

    /// Returns the deadlines that were missed on a slow machine.
    pub(crate) fn late(&self) -> impl Iterator<Item = &Violation> {
        self.violations.iter().filter(|it| it.is_unclear)
    }

    /// Returns all violations of one promise.
    pub(crate) fn violations_of(&self, promise: Promise) -> impl Iterator<Item = &Violation> {
        let all = self.violations.iter();
        all.filter(move |it| it.promise == promise)
    }

    pub(crate) fn is_unclear(&self) -> bool {
        let mut workflows = self.verdicts.workflows.iter();
        self.history.abort().is_some()
            || self.late().next().is_some()
            || workflows.any(|it| !it.doubts.0.is_empty())
    }
}

/// Runs a scenario.
///
/// # Errors
/// The cluster does not start. After a later error, the outcome has what was found until then, and no promise is kept or broken.
pub async fn run(plan: &Plan) -> Result<Outcome> {
    let mut settings = plan.scenario.settings(plan.settings.clone());
    if !plan.scenario.needs_previous() {
        settings.previous = None;
    }
    std::fs::create_dir_all(&plan.folder)
        .with_context(|| format!("make {}", plan.folder.display()))?;
    let recorder = Recorder::create(&plan.folder.join("history.jsonl"), plan.loud)?;
    let _host = HostWatch::start(&recorder, &plan.folder)?;
    for text in plan.scenario.left_out(&settings) {
        recorder.note(What::LeftOut { text });
    }
    let program = plan.bin.join("mesonctl");
    let subjects = Subject::compile(&settings.own, program.clone()).await?;
    // The Pods of Kubernetes do not pass on the moments of attempts.
    settings.own.gets_aimed_faults &= !subjects.is_empty() && settings.kubernetes.is_none();
    settings.watches_files = settings.own.gets_aimed_faults
        && subjects.iter().any(|it| it.needs_file_watch(&settings.own));
    settings.has_cache = subjects.iter().any(|it| it.resumes(&settings.own));
    let mut workload = Workload::compile()?
        .of_regions(&settings.pool_regions())?
        .choose(&settings.load.workflows)?;
    match plan.scenario {
        Scenario::Training | Scenario::Growth => workload = workload.with_trainings(1)?,
        Scenario::Search => workload = workload.with_trainings(plan.rounds)?,
        _ => {}
    }
    let disks = match plan.scenario {
        Scenario::DiskFull => Some(vec![SMALL_DISK]),
        Scenario::DisksFill => Some(Vec::from_iter(1..=settings.nodes)),
        _ => None,
    };
    recorder.progress(&format!(
        "starting {} coordinators and {} agents",
        settings.founders(),
        settings.agents
    ));
    let mut cluster = Cluster::start(
        &plan.bin,
        &plan.folder,
        &settings,
        plan.seed,
        disks.as_deref(),
        &recorder,
    )
    .await?;
    let http = Http::new()?;
    let directory = cluster.directory();
    let mut workload = workload.placed(&http, &directory).await?;
    if settings.previous.is_some() {
        workload = workload.in_format_1();
    }
    let every = Duration::from_millis(settings.timing.election_min_ms * 2 / 3);
    // A restored cluster uses terms again.
    let watching = (plan.scenario != Scenario::Restore)
        .then(|| observe::watch(&http, &directory, &recorder, every));
    let submitter = Submitter {
        http: http.clone(),
        directory: directory.clone(),
        workload: workload.clone(),
        recorder: recorder.clone(),
    };
    let limit = Duration::from_millis(settings.recover_ms);
    let mut predictions = Vec::new();
    if settings.is_copy()
        || matches!(
            plan.scenario,
            Scenario::Layout | Scenario::Regions | Scenario::Failovers
        )
    {
        predictions = predict(&http, &directory, limit).await?;
    }
    for region in predictions
        .iter()
        .filter(|it| it.kind == PartKind::Region && it.remedy.is_some() && it.stops_cluster)
    {
        let text = format!("your layout does not survive the loss of {}", region.part());
        recorder.note(What::FatalRegion { text });
    }
    let (variables, mut examined) = (Vec::new(), Vec::new());
    let outside = (&http, &directory, &recorder);
    let session = Session::open(
        outside,
        Mesonctl { program, variables },
        &settings.own,
        &plan.folder,
    )
    .await?;
    for subject in subjects {
        let aimed_in = settings.own.gets_aimed_faults.then_some(&cluster);
        examined.push(Box::pin(examine(&session, subject, aimed_in, plan.seed)).await?);
    }
    cluster.stop_watching_files().await?;
    let mut prober = plan
        .scenario
        .checks_availability()
        .then(|| Prober::new(&http, &directory, &recorder, plan.seed, limit));
    if let Some(prober) = &mut prober {
        recorder.progress("trying each operation without a fault");
        prober.learn().await?;
    }
    let aimed = Vec::from_iter(examined.iter().map(|it| it.verdict.clone()));
    let own = OwnRuns::start(session, examined);
    schedule::begin(&http, &directory).await?;
    let mut automated = None;
    if settings.load.automation {
        let (outside, patience) = (
            (&http, &directory, &recorder),
            Duration::from_millis(settings.end_ms),
        );
        let pace = Duration::from_secs_f64(RUNS_PER_PACE / settings.load.runs_per_second);
        automated =
            Some(Automated::start(outside, waiters(plan, &settings), patience, pace).await?);
    }
    let load_seed = plan.seed ^ ((plan.scenario as u64) << 32);
    let load = Load::start(&submitter, settings.load.clone(), load_seed);
    let mut stage = Stage {
        cluster,
        random: StdRng::seed_from_u64(plan.seed),
        recorder: recorder.clone(),
        submitter,
        followers: Followers::default(),
        settings,
        seed: plan.seed,
        round: 0,
        turn: 0,
        prober,
        predictions,
        produced: Vec::new(),
        champions: Vec::new(),
        last: false,
    };

    let freeing = match plan.scenario {
        Scenario::Store | Scenario::Training => Some(Freeing::start(&stage).await?),
        _ => None,
    };
    let mut rounds = 0;
    let played = Box::pin(async {
        for round in 1..=plan.rounds {
            (stage.round, stage.turn) = (round, round);
            recorder.progress(&format!("round {round} of {}", plan.rounds));
            stage.last = round == plan.rounds;
            let steady = stage.settings.steady_ms;
            stage.pass(Duration::from_millis(steady / 2)).await?;
            stage.a_while(steady).await?;
            stage.load_is_on().await?;
            one_round(plan.scenario, &mut stage).await?;
            rounds = round;
            if !stage.recovers().await? {
                break;
            }
            find_artifacts(&mut stage).await;
        }
        if let Some(freeing) = freeing {
            freeing.finish(&stage);
        }
        if plan.scenario == Scenario::Training {
            training::count_kills(&stage);
        }
        if matches!(plan.scenario, Scenario::Training | Scenario::Growth) {
            training::finish(&stage)?;
        }
        if let Err(error) = schedule::end(&http, &directory).await {
            let text = format!("cannot pause the schedule: {error:#}");
            recorder.note(What::NotRecovered { text });
        }
        if let Some(prober) = &stage.prober
            && let Err(error) = prober.finish(Instant::now() + limit).await
        {
            recorder.note(What::NotRecovered {
                text: format!("{error:#}"),
            });
        }
        recorder.progress("waiting for the last runs, and reading their histories");
        end(&mut stage, (load, own), automated).await
    });
    let (end, workflows) = played.await.unwrap_or_else(|error| {
        let text = format!("after {rounds} rounds: {error:#}");
        recorder.note(What::Aborted { text });
        (End::default(), aimed)
    });
    drop(watching);
    let history = History {
        scenario: plan.scenario.name(),
        seed: plan.seed,
        nodes: stage.cluster.members(),
        shards: stage.settings.all_shards(),
        entries: recorder.entries(),
        workflows: workload.definitions().clone(),
        end,
        is_untraced: false,
    };
    let tried = |loss: Prediction| {
        let results = history.pick(|what| match what {
            What::PartTried { part, problem } if *part == loss.part() => Some(problem.is_none()),
            _ => None,
        });
        let confirmed = results.min();
        PartVerdict {
            loss,
            confirmed,
            is_accepted: false,
        }
    };
    // Otherwise the layout is not that of the user.
    let of_user = stage
        .predictions
        .into_iter()
        .filter(|_| stage.settings.is_copy());
    let layout = of_user.map(tried).collect();
    stage.cluster.stop().await;
    save(&plan.folder, &history)?;
    Ok(Outcome {
        rounds,
        violations: match history.abort() {
            Some(_) => Vec::new(),
            None => check(&history),
        },
        history,
        verdicts: Verdicts { layout, workflows },
    })
}

/// Returns the number of runs that wait under `max_runs`. A long queue must continue after an upgrade.
fn waiters(plan: &Plan, settings: &Settings) -> usize {
    let is_upgraded = plan.scenario == Scenario::Upgrade && !plan.rounds.is_multiple_of(2);
    let least = if is_upgraded { LONG_QUEUE } else { 0 };
    settings.load.waiters.max(least)
}

async fn one_round(scenario: Scenario, stage: &mut Stage) -> Result<()> {
    match scenario {
        Scenario::LeaderKill => leader_kill(stage).await,
        Scenario::RandomKill => random_kill(stage).await,
        Scenario::KillAll => kill_all(stage).await,
        Scenario::PowerCut => power_cut(stage).await,
        Scenario::Pause => pause(stage).await,
        Scenario::ClockJump => clock_jump(stage).await,
        Scenario::PartitionHalves => partition_halves(stage).await,
        Scenario::OneWay => one_way(stage).await,
        Scenario::IsolateLeader => isolate_leader(stage).await,
        Scenario::Flapping => flapping(stage).await,
        Scenario::Lossy => lossy(stage).await,
        Scenario::AgentKill => agent_kill(stage).await,
        Scenario::ExecutorKill => executor_kill(stage).await,
        Scenario::BrokenAgent => super::broken_agent::broken_agent(stage).await,
        Scenario::MasterRestart => master_restart(stage).await,
        Scenario::DiskFull => disk_full(stage).await,
        Scenario::DisksFill => disks_fill(stage).await,
        Scenario::LongAbsence | Scenario::PurgedAbsence => long_absence(stage).await,
        Scenario::Regions => Box::pin(regions(stage)).await,
        Scenario::Upgrade => upgrade(stage).await,
        Scenario::Kubernetes => kubernetes(stage).await,
        Scenario::Store => store(stage).await,
        Scenario::Replace => super::replace::replace(stage).await,
        Scenario::Training => training(stage).await,
        Scenario::Search => search(stage).await,
        Scenario::Workers => super::workers::workers(stage).await,
        Scenario::Burst => super::burst::burst(stage).await,
        Scenario::Drain => drain(stage).await,
        Scenario::RollingRestart => rolling_restart(stage).await,
        Scenario::MajorityKill => majority_kill(stage).await,
        Scenario::DiskStall => disk_stall(stage).await,
        Scenario::DiskSlow => disk_slow(stage).await,
        Scenario::PoolCut => pool_cut(stage).await,
        Scenario::StoreCut => store_cut(stage).await,
        Scenario::Growth => growth(stage).await,
        Scenario::DataLoss => Box::pin(super::data_loss::data_loss(stage)).await,
        Scenario::Layout => Box::pin(layout(stage)).await,
        Scenario::Restore => restore(stage).await,
        Scenario::Partitions | Scenario::Mixed | Scenario::Failovers => {
            let parts = scenario.parts(&stage.settings).unwrap_or_default();
            let mut index = stage.random.random_range(0..parts.len());
            if scenario == Scenario::Failovers {
                let (done, count) = (stage.round - 1, u32::try_from(parts.len())?);
                // The first pass has the second form of each fault: a region is lost with everything in it.
                (index, stage.turn) = ((done % count) as usize, done / count + 2);
            }
            Box::pin(one_round(parts[index], stage)).await
        }
    }
}

/// Waits until all runs have ended, then reads the final state.
async fn end(
    stage: &mut Stage,
    (load, own): (Load, OwnRuns),
    automated: Option<Automated>,
) -> Result<(End, Vec<WorkflowVerdict>)> {
    let deadline =
        Instant::now() + Duration::from_millis(stage.settings.end_ms) + stage.settings.own.limit;
    let submitter = stage.submitter.clone();
    let (http, directory) = (&submitter.http, &submitter.directory);
    automated.iter().for_each(Automated::stop);
    let ((), verdicts) = tokio::join!(load.stop(), own.stop());
    let verdicts = verdicts?;
    let mut automation = Automation::default();
    if let Some(automated) = automated {
        while !automated.has_ended() && Instant::now() < deadline {
            stage.pass(CHECK_INTERVAL).await?;
        }
        automation = automated.result().await?;
    }
    // Includes runs that were not acknowledged, and child runs.
    while submitter.still_running().await != Some(0) && Instant::now() < deadline {
        stage.pass(CHECK_INTERVAL).await?;
    }
    stage.recorder.note(What::Over);
    let mut training = Training {
        seen: std::mem::take(&mut stage.followers).seen(),
        reports: Report::read(&directory.traces)?,
        ..Training::default()
    };
    for run in training.seen.keys() {
        let outputs = observe::last_outputs(http, directory, run).await?;
        training.outputs.insert(run.clone(), outputs);
    }
    // A cluster that has not recovered is a finding already, which an error would hide.
    let members = match stage.recorder.count(What::is_failed_recovery) {
        0 => stage.others(&[]),
        _ => Vec::new(),
    };
    let deadline = Instant::now() + SETTLE;
    loop {
        let mut end = observe::fetch(
            http,
            directory,
            submitter.workload.definitions(),
            !stage.settings.own.files.is_empty(),
            &members,
        )
        .await?;
        end.processes = stage.cluster.step_processes();
        end.tasks.extend(stage.cluster.pods());
        let quiet = end.tasks.is_empty() && end.processes.is_empty();
        if quiet || Instant::now() > deadline {
            (end.automation, end.training) = (automation, training);
            return Ok((end, verdicts));
        }
        stage.pass(CHECK_INTERVAL).await?;
    }
}

pub(crate) fn save(folder: &Path, history: &History) -> Result<()> {
    let path = folder.join("history.json");
    let file =
        std::fs::File::create(&path).with_context(|| format!("create {}", path.display()))?;
    serde_json::to_writer(std::io::BufWriter::new(file), history)
        .with_context(|| format!("write {}", path.display()))
}
