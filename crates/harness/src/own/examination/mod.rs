//! Rehearses a workflow, and then runs it with each kind of aimed fault.
//!
//! * `region`: the run without a region. * `verdict`: judges all runs.

mod region;
mod verdict;

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use meson_core::definition::Replication;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use super::aim::{self, Aim, Habits, Place};
use super::course::{Course, Repetition};
use super::inject::Injector;
use super::judge::{self, Reference};
use super::moments::Moments;
use super::results::Results;
use super::session::{Ending, Session};
use super::subject::Subject;
use crate::cluster::Cluster;
use crate::history::slowness;
use crate::history::verdicts::{Doubt, Hit, WorkflowVerdict, short_name};

const NO_SECCOMP: &str = "this system does not allow seccomp filters with a listener";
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
    /// `None`: the user's check has not run.
    has_passed_check: Option<bool>,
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
    let name = short_name(&subject.name);
    let mut examination = Examination {
        session,
        subject: &subject,
        cluster,
        verdict: WorkflowVerdict {
            name: subject.name.clone(),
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
        Some(cluster) => {
            Box::pin(examination.play_all(cluster, &reference, &mut habits, seed)).await?
        }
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
        let mut injector = None;
        if let Some(cluster) = self.cluster {
            let moments = Moments::listen(&cluster.moments_socket())?;
            let files = (cluster.local_files().unwrap_or_default(), hides_files);
            injector = Some(Injector::new(self.session, moments, course, files));
        }
        let run = self.session.submit(self.subject).await?;
        let limit = async {
            match injector {
                Some(injector) => injector.serve(&run).await?,
                None => sleep(self.session.own.limit).await,
            }
            Ok(())
        };
        let beside = async {
            beside(&run).await;
            std::future::pending().await
        };
        let ending = tokio::select! {
            ending = Box::pin(self.session.follow(&run, limit)) => ending?,
            never = beside => never,
        };
        Ok((run, ending))
    }

    async fn rehearse(&mut self, checks: bool) -> Result<(Results, Habits)> {
        let mut course = Course::default();
        let (run, results) = match self.run(&mut course, false, async |_| ()).await? {
            (run, Ending::Succeeded(results)) => (run, results),
            (_, Ending::Failed { error, .. }) => bail!(
                "\n{error}{}",
                if self.subject.definition.is_none() {
                    LEFT_OUT
                } else {
                    ""
                }
            ),
            (_, Ending::Hung { why, at }) => {
                let saves = course.habits().values().map(|it| it.saves).sum();
                let slow = slowness::excuse(&self.session.recorder.entries(), at);
                let cause = match (slow, saves) {
                    (Some(slow), _) => format!("{slow}, or"),
                    (None, 0..=1_u32) => "if it needs longer,".to_owned(),
                    (None, _) => format!(
                        "it has committed {saves} checkpoints in that time; choose parameters with fewer, or"
                    ),
                };
                let seconds = self.session.own.limit.as_secs();
                bail!("it took more than {seconds} s; {cause} raise --workflow-limit\n{why}")
            }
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
        habits: &mut Habits,
        seed: u64,
    ) -> Result<Vec<Played>> {
        let passed = cluster.local_files().map(|it| it.passed());
        self.doubt_files(cluster, habits);
        let (mut random, mut played) = (StdRng::seed_from_u64(seed), Vec::new());
        played.extend(self.aim(Aim::End, habits, &mut random).await?);
        played
            .iter_mut()
            .for_each(|it| it.course.learn_saves(habits));
        let after_end = played
            .first()
            .map(|it| it.course.repetitions())
            .unwrap_or_default();
        played.extend(self.aim(Aim::Saves, habits, &mut random).await?);
        let saves_at_start = |(place, found): &(Place, Repetition)| {
            played.last().is_some_and(|it| it.course.is_stuck(place))
                && !reference.is_trial(place)
                && found.repeated <= 2
                && !found.is_everything()
        };
        let stuck = Vec::from_iter(
            after_end
                .into_iter()
                .filter(saves_at_start)
                .map(|it| it.0.step),
        );
        if !stuck.is_empty() {
            for (place, habit) in habits.iter_mut() {
                habit.saves_at_start = stuck.contains(&place.step);
            }
            played.extend(self.aim(Aim::Saves, habits, &mut random).await?);
        }
        self.verdict.coverage = played
            .last()
            .map(|it| it.course.coverage())
            .unwrap_or_default();
        for aim in [Aim::Writes, Aim::Notice] {
            played.extend(self.aim(aim, habits, &mut random).await?);
        }
        match passed {
            Some(passed) if passed.is_empty() => {}
            Some(_) => played.push(
                self.play(LOCAL_FILE, Course::default(), true, async |_| ())
                    .await?,
            ),
            None if habits.len() > 1 => {
                let reason = format!("files that pass through the disk of an agent: {NO_SECCOMP}");
                self.verdict.not_tested.push(reason);
            }
            None => {}
        }
        if reference.definition.replication == Replication::Global {
            played.extend(self.lose_region(cluster, reference).await?);
        }
        Ok(played)
    }

    /// Names the writes that no fault can meet. The last run must be the second rehearsal.
    fn doubt_files(&mut self, cluster: &Cluster, habits: &mut Habits) {
        let Some(files) = cluster.local_files() else {
            for (Place { step, .. }, habit) in habits.iter_mut().filter(|(_, it)| it.resumes) {
                habit.resumes = false;
                let text = format!("the test cannot see the saves of step {step}: {NO_SECCOMP}");
                self.verdict.doubt(Doubt::new("saves_unseen", step, text));
            }
            return;
        };
        for (place, path) in files.left_over() {
            let text = format!(
                "step {place} has created {} in the first run, and later runs only read it, so no fault meets that write; delete it with --check",
                path.display()
            );
            let step = place.split('[').next().unwrap_or_default();
            self.verdict.doubt(Doubt::new("outside_file", step, text));
        }
    }

    /// `None`: these faults apply to no step.
    async fn aim(
        &mut self,
        aim: Aim,
        habits: &Habits,
        random: &mut StdRng,
    ) -> Result<Option<Played>> {
        let targets = aim::targets(aim, habits, self.session.own.most_kills, random);
        if targets.is_empty() {
            return Ok(None);
        }
        let played = self.play(aim.name(), Course::aimed(aim, targets), false, async |_| ());
        played.await.map(Some)
    }

    async fn play(
        &mut self,
        name: &str,
        mut course: Course,
        hides_files: bool,
        beside: impl AsyncFnOnce(&str),
    ) -> Result<Played> {
        self.session.recorder.progress(&format!(
            "running {} with {name}",
            short_name(&self.subject.name)
        ));
        let (run, ending) = self.run(&mut course, hides_files, beside).await?;
        let mut has_passed_check = None;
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
            let problem = self.session.check(&run).await?;
            has_passed_check = Some(problem.is_none());
            if let Some(problem) = problem {
                self.verdict
                    .blame(judge::failed_check(&run, &faults, &problem));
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
}
