//! Rehearses a workflow, and then runs it with each kind of aimed fault.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use meson_core::definition::Replication;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep};

use super::aim::{Aim, Course, Habit, Place};
use super::judge::{self, Comparisons, Reference};
use super::moments::Moments;
use super::results::{MOST_ITERATIONS, Results};
use super::session::{Aiming, Ending, Session};
use super::subject::{Subject, is_of_user};
use crate::cluster::{Cluster, LocalFiles};
use crate::history::What;
use crate::history::verdicts::{
    Hit, Likeness, Mistake, MistakeKind, Reaction, Trial, WorkflowVerdict,
};

/// A step that may move has done so this long after `[failover] after_ms`.
const MOVES_WITHIN: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const LEFT_OUT: &str = "\n\na command gets no large files, and none that git ignores; if it needs one, add --data PATH";
const LOCAL_FILE: &str = "each step on another machine";

/// A workflow with its rehearsals, and what is known about it.
pub(crate) struct Examined {
    pub(super) subject: Subject,
    pub(super) reference: Reference,
    pub(crate) verdict: WorkflowVerdict,
}

/// A run with faults.
struct Played {
    run: String,
    name: String,
    course: Course,
    /// Faults that are not in `course`.
    hits: Vec<(Place, Hit)>,
    ending: Ending,
    has_passed_check: bool,
}

struct Examination<'a> {
    session: &'a Session,
    subject: &'a Subject,
    /// `None`: no faults can be aimed.
    cluster: Option<&'a Cluster>,
    verdict: WorkflowVerdict,
}

/// Fails if the workflow does not succeed without a fault, or cannot be repeated. It would then prove nothing about faults.
///
/// Aims faults only if there is a `cluster`.
pub(crate) async fn examine(
    session: &Session,
    subject: Subject,
    cluster: Option<&Cluster>,
    seed: u64,
) -> Result<Examined> {
    let name = subject.name.clone();
    let mut examination = Examination {
        session,
        subject: &subject,
        cluster,
        verdict: WorkflowVerdict {
            name: name.clone(),
            ..WorkflowVerdict::default()
        },
    };
    session
        .recorder
        .progress(&format!("running {name} twice without a fault"));
    let (first, _) = (examination.rehearse(true).await)
        .with_context(|| format!("{name} does not succeed even without a fault"))?;
    let (second, mut habits) = (examination.rehearse(true).await).with_context(|| {
        format!("{name} succeeds only once, even without a fault; make its steps safe to repeat")
    })?;
    let path = format!("/v1/runs/{}/definition", examination.verdict.rehearsals[0]);
    let mut reference = Reference {
        results: vec![first, second],
        definition: session.asker().ask(&path).await?,
    };
    habits.retain(|place, _| reference.is_of_user(place));
    let played = match cluster {
        Some(cluster) => Box::pin(examination.play_all(cluster, &reference, &habits, seed)).await?,
        None => Vec::new(),
    };
    Box::pin(examination.judge(&mut reference, played, &habits)).await?;
    let verdict = examination.verdict;
    Ok(Examined {
        subject,
        reference,
        verdict,
    })
}

impl Examination<'_> {
    /// Submits a run, and follows it. `beside` gets its id, and ends with it.
    async fn run(
        &self,
        course: &mut Course,
        hides_files: bool,
        beside: impl AsyncFnOnce(&str),
    ) -> Result<(String, Ending)> {
        let moments = self
            .cluster
            .map(|it| Moments::listen(&it.moments_socket()))
            .transpose()?;
        let files = self
            .cluster
            .and_then(Cluster::local_files)
            .unwrap_or_default();
        let _hidden = files.watch(hides_files);
        let run = self.session.submit(self.subject).await?;
        let aiming = moments.map(|moments| Aiming {
            moments,
            course,
            files: &files,
        });
        let beside = async {
            beside(&run).await;
            std::future::pending().await
        };
        let ending = tokio::select! {
            ending = Box::pin(self.session.follow(&run, aiming, sleep(self.session.own.limit))) => ending?,
            never = beside => never,
        };
        Ok((run, ending))
    }

    async fn rehearse(&mut self, checks: bool) -> Result<(Results, BTreeMap<Place, Habit>)> {
        let mut course = Course::default();
        let (run, results) = match self.run(&mut course, false, async |_| ()).await? {
            (run, Ending::Succeeded(results)) => (run, results),
            (run, Ending::Failed { .. }) => bail!(
                "\n{}{}",
                self.session.status(&run).await?.trim_end(),
                if self.subject.definition.is_none() {
                    LEFT_OUT
                } else {
                    ""
                }
            ),
            (_, Ending::Hung(why)) => bail!(
                "it took more than {} s; if it needs longer, raise --workflow-limit\n{why}",
                self.session.own.limit.as_secs()
            ),
        };
        if checks && let Some(problem) = self.session.check(&run).await? {
            bail!(
                "the run succeeds, but {problem}\nthe check must pass after each run, and gets its id in $MESON_RUN"
            );
        }
        self.verdict.rehearsals.push(run);
        Ok((results, course.habits()))
    }

    async fn play_all(
        &mut self,
        cluster: &Cluster,
        reference: &Reference,
        habits: &BTreeMap<Place, Habit>,
        seed: u64,
    ) -> Result<Vec<Played>> {
        let passed = cluster.local_files().map(|it| it.passed());
        let (mut random, mut played) = (StdRng::seed_from_u64(seed), Vec::new());
        for (aim, name) in [
            (Aim::End, "SIGKILL before the end"),
            (Aim::Saves, "SIGKILL during the work"),
            (Aim::Notice, "a notice to stop"),
        ] {
            if habits
                .values()
                .any(|it| aim != Aim::Notice || it.gets_notice())
            {
                let course = Course::aimed(aim, habits, &mut random);
                played.push(self.play(name, course, false, async |_| ()).await?);
            }
        }
        match passed {
            Some(passed) if passed.is_empty() => {}
            Some(_) => played.push(
                self.play(LOCAL_FILE, Course::default(), true, async |_| ())
                    .await?,
            ),
            None if habits.len() > 1 => {
                let reason = "files that pass through the disk of an agent: this system does not allow seccomp filters with a listener";
                self.verdict.not_tested.push(reason.to_owned());
            }
            None => {}
        }
        if reference.definition.replication == Replication::Global {
            played.extend(self.lose_region(cluster, reference).await?);
        }
        Ok(played)
    }

    async fn play(
        &mut self,
        name: &str,
        mut course: Course,
        hides_files: bool,
        beside: impl AsyncFnOnce(&str),
    ) -> Result<Played> {
        self.session
            .recorder
            .progress(&format!("running {} with {name}", self.subject.name));
        let (run, ending) = self.run(&mut course, hides_files, beside).await?;
        let mut has_passed_check = false;
        if matches!(ending, Ending::Succeeded(_))
            && self.session.own.check.is_some()
            && !self.verdict.has_failed_check()
            && !hides_files
        {
            let steps =
                BTreeSet::from_iter(course.hits(&[]).into_iter().map(|(place, _)| place.step));
            let faults = match Vec::from_iter(steps).join(", ") {
                steps if steps.is_empty() => name.to_owned(),
                steps => format!("{name} of {steps}"),
            };
            match self.session.check(&run).await? {
                Some(problem) => self
                    .verdict
                    .blame(judge::failed_check(&run, &faults, &problem)),
                None => has_passed_check = true,
            }
        }
        let (name, hits) = (name.to_owned(), Vec::new());
        Ok(Played {
            run,
            name,
            course,
            hits,
            ending,
            has_passed_check,
        })
    }

    /// Runs a global workflow without the pools of the region in which it begins. They return when a step waits for them.
    async fn lose_region(
        &mut self,
        cluster: &Cluster,
        reference: &Reference,
    ) -> Result<Option<Played>> {
        let (settings, usual) = (cluster.settings(), &reference.results[0]);
        let (regions, session) = (settings.pools(), self.session);
        let region_of = |pool: &String| {
            Some(&regions[(0..regions.len()).find(|it| settings.pool_name(*it) == *pool)?])
        };
        let first = usual
            .values()
            .filter(|it| it.pool.is_some())
            .min_by_key(|it| &it.finished_at);
        let region = first
            .and_then(|it| region_of(it.pool.as_ref()?))
            .filter(|it| !it.is_empty());
        let Some(region) = region.filter(|_| settings.pool_regions().len() > 1) else {
            let reason = "the loss of a region: the workflow is global, but this test has pools in fewer than two regions";
            self.verdict.not_tested.push(reason.to_owned());
            return Ok(None);
        };
        let is_lost = |pool: &Option<String>| pool.as_ref().and_then(region_of) == Some(region);
        let cut = |is_cut| {
            let mut pools = (0..regions.len()).filter(|it| regions[*it] == *region);
            pools.try_for_each(|pool| cluster.cut_pool(pool, is_cut))
        };
        let (name, mut waiting) = (format!("the loss of region {region}"), BTreeSet::new());
        cut(true)?;
        session.recorder.note(What::Aimed {
            text: format!("the pools of region {region} are unreachable"),
        });
        let may_move_at = Instant::now() + Duration::from_millis(settings.spill_ms);
        let find_waiting = async |run: &str| {
            let mut since = BTreeMap::new();
            while waiting.is_empty() {
                sleep(CHECK_INTERVAL).await;
                for attempt in session
                    .detail(run)
                    .await
                    .map(|it| it.live)
                    .unwrap_or_default()
                {
                    let (step, iteration) = (attempt.step, attempt.iteration.unwrap_or_default());
                    let place = Place { step, iteration };
                    let pool = attempt.pool.or_else(|| usual.get(&place)?.pool.clone());
                    if attempt.state == "requested" && is_lost(&pool) {
                        let since = *since.entry(place.clone()).or_insert_with(Instant::now);
                        waiting.extend(
                            (since.max(may_move_at) + MOVES_WITHIN < Instant::now())
                                .then_some(place),
                        );
                    }
                }
            }
            let _ = cut(false);
        };
        let mut played = self
            .play(&name, Course::default(), false, find_waiting)
            .await?;
        cut(false)?;
        let mut reactions = Vec::from_iter(waiting.into_iter().map(|it| (it, Reaction::Waited)));
        if let Ending::Succeeded(results) = &played.ending {
            let has_moved = |place: &Place, pool: &Option<String>| {
                pool.is_some()
                    && !is_lost(pool)
                    && usual.get(place).is_some_and(|it| is_lost(&it.pool))
            };
            let moved = results
                .iter()
                .filter(|(place, it)| reference.is_of_user(place) && has_moved(place, &it.pool));
            reactions.extend(moved.map(|(place, _)| (place.clone(), Reaction::Moved)));
        }
        reactions.dedup_by(|a, b| (&a.0.step, a.1) == (&b.0.step, b.1));
        for (place, reaction) in reactions {
            if reaction == Reaction::Waited {
                self.verdict.blame(Mistake {
                    kind: MistakeKind::CannotMove,
                    step: place.step.clone(),
                    run: played.run.clone(),
                    text: format!("the workflow is global, but step {place} cannot leave region {region}: it waits until that region returns"),
                    remedy: format!("give each step several regions, like region = [{region:?}, …], and no `pool`"),
                });
            }
            let (step, fault) = (place.to_string(), name.clone());
            played.hits.push((
                place,
                Hit {
                    step,
                    fault,
                    reaction,
                    lost_ms: 0,
                    result: Likeness::Nothing,
                },
            ));
        }
        Ok(Some(played))
    }

    async fn compare_all(
        &self,
        reference: &Reference,
        played: &[Played],
    ) -> Result<Vec<Comparisons>> {
        let mut all = Vec::new();
        for it in played {
            all.push(match &it.ending {
                Ending::Succeeded(results) => reference.compare(self.session, results).await?,
                _ => Vec::new(),
            });
        }
        Ok(all)
    }

    async fn judge(
        &mut self,
        reference: &mut Reference,
        played: Vec<Played>,
        habits: &BTreeMap<Place, Habit>,
    ) -> Result<()> {
        let passed = self
            .cluster
            .and_then(Cluster::local_files)
            .as_ref()
            .map(LocalFiles::hidden)
            .unwrap_or_default();
        let mut all = self.compare_all(reference, &played).await?;
        let mut stable = reference
            .compare(self.session, &reference.results[1])
            .await?;
        let differs = all
            .iter()
            .flatten()
            .any(|(_, it)| !it.differences.is_empty());
        if differs && stable.iter().any(|(_, it)| !it.unstable.is_empty()) {
            // Some results are random, so others may have agreed by chance.
            self.session.recorder.progress(
                "running it a third time without a fault, because some results are random",
            );
            reference.results.push(self.rehearse(false).await?.0);
            all = self.compare_all(reference, &played).await?;
            stable = reference
                .compare(self.session, &reference.results[1])
                .await?;
        }
        self.verdict.not_comparable =
            judge::not_comparable(stable.iter().chain(all.iter().flatten()));

        let starting_over = Vec::from_iter(played.iter().flat_map(|it| it.course.starting_over()));
        let mut mistakes = Vec::new();
        for (mut played, comparisons) in played.into_iter().zip(all) {
            played.hits.extend(played.course.hits(&starting_over));
            let faults = |step: &str| {
                let own = played
                    .hits
                    .iter()
                    .filter(|(place, _)| place.step == step || place.to_string() == step);
                let own = BTreeSet::from_iter(own.map(|(_, it)| it.fault.as_str()));
                if own.is_empty() {
                    played.name.clone()
                } else {
                    Vec::from_iter(own).join(" and ")
                }
            };
            let failed = match &played.ending {
                Ending::Failed { step, .. } => faults(step),
                _ => played.name.clone(),
            };
            let mistake = reference.failure(self.session, &played.run, &played.ending, &failed);
            let mistake = mistake.or_else(|| {
                let found =
                    judge::difference(&played.run, &comparisons, |it| faults(&it.to_string()))?;
                let remedy = reference.remedy(&found.step, &found.remedy);
                Some(Mistake { remedy, ..found })
            });
            let weight: usize = comparisons.iter().map(|(_, it)| it.differences.len()).sum();
            match (mistake, passed.first().filter(|_| played.name == LOCAL_FILE)) {
                (Some(mistake), Some(file)) => self.verdict.blame(Mistake {
                    kind: MistakeKind::LocalFile,
                    step: file.reader.clone(),
                    text: format!(
                        "step {} reads {}, which step {} has left on the disk of its agent\n{}",
                        file.reader, file.path.display(), file.writer, mistake.text
                    ),
                    remedy: "another agent does not have this file; return it as a Path, or use shared storage".to_owned(),
                    ..mistake
                }),
                (Some(mistake), None) => mistakes.push((weight, mistake)),
                (None, _) => {}
            }
            for place in played.course.starting_over() {
                self.verdict.blame(Mistake {
                    kind: MistakeKind::CheckpointIgnored,
                    run: played.run.clone(),
                    text: format!("step {place} does not load its checkpoint: it had all its work saved, and restarted from its beginning"),
                    remedy: "read meson.checkpoint_dir(), or $MESON_CHECKPOINT, when the step starts; for a command, name its folder with --checkpoint".to_owned(),
                    step: place.step,
                });
            }
            if let Ending::Succeeded(results) = &played.ending {
                reference.plot(&mut self.verdict, &played.name, results, &comparisons);
            }
            let with_result = |(place, hit): (Place, Hit)| {
                // The view of a step in a `repeat` has the outputs of its last round.
                let of_step =
                    |it: &Place| *it == place || (it.step == place.step && it.iteration.is_empty());
                let results = comparisons
                    .iter()
                    .filter(|(it, _)| of_step(it))
                    .map(|(_, it)| it.likeness());
                let result =
                    results.min_by_key(|it| (*it != Likeness::Differs, *it == Likeness::Nothing));
                Hit {
                    result: result.unwrap_or(Likeness::Nothing),
                    ..hit
                }
            };
            self.verdict.trials.push(Trial {
                compared: comparisons
                    .iter()
                    .map(|(_, it)| it.same + it.differences.len())
                    .sum::<usize>()
                    + usize::from(played.has_passed_check),
                hits: played.hits.into_iter().map(with_result).collect(),
                run: played.run,
                name: played.name,
            });
        }
        // Of several runs that show the same mistake, the one with the most differences explains it best.
        mistakes.sort_by_key(|(weight, _)| std::cmp::Reverse(*weight));
        mistakes
            .into_iter()
            .for_each(|(_, it)| self.verdict.blame(it));
        if self.cluster.is_some() {
            self.verdict.doubts = judge::doubts(&self.verdict, habits);
        }
        self.name_untested(reference, habits);
        Ok(())
    }

    fn name_untested(&mut self, reference: &Reference, habits: &BTreeMap<Place, Habit>) {
        let untested = &mut self.verdict.not_tested;
        if self.cluster.is_none() {
            untested.push(
                "aimed faults: they need the agents of a copy, so add --quick or --config"
                    .to_owned(),
            );
        }
        let mut steps = BTreeMap::<&str, (usize, u32)>::new();
        for (place, habit) in habits {
            let (iterations, saves) = steps.entry(&place.step).or_default();
            (*iterations, *saves) = (*iterations + 1, habit.saves.max(*saves));
        }
        for (step, (iterations, saves)) in &steps {
            if *saves == 1 {
                untested.push(format!(
                    "whether step {step} loads its checkpoint: it saves only once"
                ));
            }
            if *iterations > MOST_ITERATIONS {
                untested.push(format!(
                    "the results of step {step} after its first {MOST_ITERATIONS} iterations"
                ));
            }
        }
        let tasks = reference
            .definition
            .steps()
            .filter(|(_, it)| it.kind.has_task() && is_of_user(it) && self.cluster.is_some());
        for (_, step) in tasks.filter(|(_, it)| !steps.contains_key(it.name.as_str())) {
            untested.push(format!(
                "step {}: it did not run in the rehearsals",
                step.name
            ));
        }
    }
}
