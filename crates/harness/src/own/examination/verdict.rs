//! Compares the runs with faults with the rehearsals, and writes the verdict.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::{Examination, LOCAL_FILE, Played};
use crate::cluster::{Cluster, LocalFiles};
use crate::history::verdicts::{Hit, Likeness, Mistake, MistakeKind, Reaction, Trial};
use crate::own::aim::{Aim, Habits, Place};
use crate::own::causes::{self, Circumstances};
use crate::own::compare::Comparison;
use crate::own::course::Repetition;
use crate::own::doubts;
use crate::own::judge::{self, Comparisons, Reference};
use crate::own::results::MOST_ITERATIONS;
use crate::own::session::Ending;
use crate::own::subject::is_of_user;

impl Played {
    /// Returns the hits of the step with this name, or of one of its iterations like `fit[3]`.
    fn hits_of<'a>(&'a self, step: &'a str) -> impl Iterator<Item = &'a Hit> {
        let own = self.hits.iter();
        own.filter(move |(place, it)| place.step == step || it.step == step)
            .map(|it| &it.1)
    }

    fn faults_of(&self, step: &str) -> String {
        match BTreeSet::from_iter(self.hits_of(step).map(|it| it.fault.as_str())) {
            own if own.is_empty() => self.name.clone(),
            own => Vec::from_iter(own).join(" and "),
        }
    }

    fn has_resumed(&self, step: &str) -> bool {
        self.hits_of(step)
            .any(|it| it.reaction == Reaction::Resumed)
    }
}

impl Examination<'_> {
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

    pub(super) async fn judge(
        &mut self,
        reference: &mut Reference,
        mut played: Vec<Played>,
        habits: &Habits,
    ) -> Result<()> {
        let mut all = self.compare_all(reference, &played).await?;
        let mut stable = reference
            .compare(self.session, &reference.results[1])
            .await?;
        let differs = all
            .iter()
            .flatten()
            .any(|(_, it)| !it.differences.is_empty());
        if differs && stable.iter().any(|(_, it)| it.random().next().is_some()) {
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
            doubts::not_comparable(stable.iter().chain(all.iter().flatten()));

        let ignored = stable
            .iter()
            .chain(all.iter().flatten())
            .flat_map(|(_, it)| it.ignored.iter().cloned());
        self.verdict.ignored = ignored.collect();

        let starting_over = self.blame_repetitions(reference, &played, habits);
        for it in &mut played {
            if let Ending::Succeeded(results) = &it.ending {
                let intact = results.iter().filter(|(_, left)| !left.has_failed);
                for (place, _) in intact.filter(|(place, _)| reference.is_trial(place)) {
                    it.course.end_trial(place);
                }
            }
            it.hits.extend(it.course.hits(&starting_over));
        }
        self.blame_runs(reference, &played, &all);
        self.doubt_results(&played, &all);
        for (played, comparisons) in played.into_iter().zip(all) {
            if let Ending::Succeeded(results) = &played.ending {
                reference.plot(&mut self.verdict, &played.name, results, &comparisons);
            }
            self.verdict.trials.push(trial(played, &comparisons));
        }
        if self.cluster.is_some() {
            for doubt in doubts::of_faults(&self.verdict, habits) {
                self.verdict.doubt(doubt);
            }
        }
        self.name_untested(reference, habits);
        Ok(())
    }

    /// Blames the steps that had checkpoints, and did not load the last one. Returns those that load none.
    fn blame_repetitions(
        &mut self,
        reference: &Reference,
        played: &[Played],
        habits: &Habits,
    ) -> Vec<Place> {
        let mut starting_over = Vec::new();
        for played in played.iter().filter(|it| it.course.aim() == Some(Aim::End)) {
            for (place, mut found) in played.course.repetitions() {
                if reference.is_trial(&place) {
                    let trials = habits.iter().filter(|(it, _)| it.step == place.step);
                    let longest = trials.map(|(_, it)| it.saves).max().unwrap_or(0);
                    found.repeated = (found.repeated + found.usual).saturating_sub(longest);
                }
                let habit = habits.get(&place).cloned().unwrap_or_default();
                let Repetition { repeated, usual } = found;
                let (text, remedy) = match () {
                    () if found.is_everything() => {
                        starting_over.push(place.clone());
                        let remedy = match habit.resumes {
                            true => {
                                "let the command load its last save if there is one; some scripts need a flag for that"
                            }
                            false => {
                                "read meson.checkpoint_dir(), or $MESON_CHECKPOINT, when the step starts; for a command, name its folder with --checkpoint"
                            }
                        };
                        ("does not load its checkpoint: it had all its work saved, and restarted from its beginning".to_owned(), remedy)
                    }
                    // A step may save once more at its end.
                    () if repeated > 1 + u32::from(habit.saves_at_start) => (
                        format!(
                            "loads an older checkpoint: it had all its work saved, and repeated {repeated} of its {usual} saves"
                        ),
                        "load the newest checkpoint; if their names have numbers, sort them as numbers, because as text 9 follows 10",
                    ),
                    () => continue,
                };
                self.verdict.blame(Mistake {
                    kind: MistakeKind::CheckpointIgnored,
                    run: played.run.clone(),
                    text: format!("step {place} {text}"),
                    remedy: remedy.to_owned(),
                    step: place.step,
                });
            }
        }
        for played in played
            .iter()
            .filter(|it| it.course.aim() == Some(Aim::Saves))
        {
            for place in played
                .course
                .without_state()
                .filter(|it| !reference.is_trial(it))
            {
                starting_over.push(place.clone());
                self.verdict.blame(Mistake {
                    kind: MistakeKind::CheckpointIgnored,
                    run: played.run.clone(),
                    text: format!("step {place} found no checkpoint after a kill between its saves, and restarted from its beginning each time"),
                    remedy: "delete an old checkpoint only after the next one is complete".to_owned(),
                    step: place.step.clone(),
                });
            }
        }
        starting_over
    }

    /// Blames the runs that have failed, or have another result.
    fn blame_runs(&mut self, reference: &Reference, played: &[Played], all: &[Comparisons]) {
        let files = self.cluster.and_then(Cluster::local_files);
        let passed = files.as_ref().map(LocalFiles::hidden).unwrap_or_default();
        let differs_only_with = |aim: Aim, place: &Place| {
            let differs = |all: &Comparisons| {
                all.iter()
                    .any(|(at, it)| at == place && !it.differences.is_empty())
            };
            played
                .iter()
                .zip(all)
                .all(|(it, all)| it.course.aim() == Some(aim) || !differs(all))
        };
        let mut mistakes = Vec::new();
        for (played, comparisons) in played.iter().zip(all) {
            let faults = match &played.ending {
                Ending::Failed { step, .. } => played.faults_of(step),
                _ => played.name.clone(),
            };
            let ended = (played.run.as_str(), &played.ending);
            let mut mistake = reference.failure(self.session, &mut self.verdict, ended, &faults);
            if let Some(mistake) = mistake
                .as_mut()
                .filter(|_| played.course.aim() == Some(Aim::Writes))
            {
                causes::HALF_WRITTEN.clone_into(&mut mistake.remedy);
            }
            let circumstances = |place: &Place| {
                let name = place.to_string();
                let circumstances = Circumstances {
                    reaction: match played.has_resumed(&name) {
                        true => Some(Reaction::Resumed),
                        false => played.hits_of(&name).next().map(|it| it.reaction),
                    },
                    has_repeated_saves: played
                        .course
                        .repetitions()
                        .get(place)
                        .is_some_and(|it| it.repeated > 1),
                    is_by_notice: differs_only_with(Aim::Notice, place),
                    is_by_writes: differs_only_with(Aim::Writes, place),
                };
                (played.faults_of(&name), circumstances)
            };
            let mistake = mistake.or_else(|| {
                let found = judge::difference(&played.run, comparisons, circumstances)?;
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
        }
        // Of several runs that show the same mistake, the one with the most differences explains it best.
        mistakes.sort_by_key(|(weight, _)| std::cmp::Reverse(*weight));
        mistakes
            .into_iter()
            .for_each(|(_, it)| self.verdict.blame(it));
    }

    fn doubt_results(&mut self, played: &[Played], all: &[Comparisons]) {
        let mut steps = BTreeMap::<&str, (Vec<&Comparison>, bool)>::new();
        for (played, comparisons) in played.iter().zip(all) {
            for (place, comparison) in comparisons {
                let (own, has_resumed) = steps.entry(&place.step).or_default();
                own.push(comparison);
                *has_resumed |= played.has_resumed(&place.step);
            }
        }
        for (step, (comparisons, has_resumed)) in steps {
            for doubt in doubts::of_results(step, &comparisons, has_resumed, &self.session.own) {
                self.verdict.doubt(doubt);
            }
        }
    }

    fn name_untested(&mut self, reference: &Reference, habits: &Habits) {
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
                    "whether step {step} repeats the work before its checkpoint: it saves only once"
                ));
            }
            if *iterations > MOST_ITERATIONS {
                untested.push(format!(
                    "the results of step {step} after its first {MOST_ITERATIONS} iterations"
                ));
            }
        }
        for it in self
            .verdict
            .coverage
            .iter()
            .filter(|it| it.killed_after < it.checkpoints)
        {
            let (step, all, rest) = (&it.step, it.checkpoints, it.checkpoints - it.killed_after);
            untested.push(match all > self.session.own.most_kills {
                true => format!("{rest} of the {all} checkpoints of step {step}; to kill it after each, add --max-kills {all}"),
                false => format!("{rest} of the {all} checkpoints of step {step}: the run with faults has not reached them"),
            });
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

fn trial(played: Played, comparisons: &Comparisons) -> Trial {
    let with_result = |(place, hit): (Place, Hit)| {
        // The view of a step in a `repeat` has the outputs of its last round.
        let of_step =
            |it: &Place| *it == place || (it.step == place.step && it.iteration.is_empty());
        let results = comparisons
            .iter()
            .filter(|(it, _)| of_step(it))
            .map(|(_, it)| it.likeness());
        let result = results.min_by_key(|it| {
            (
                *it != Likeness::Differs,
                *it == Likeness::Nothing,
                *it == Likeness::Same,
            )
        });
        Hit {
            result: result.unwrap_or(Likeness::Nothing),
            ..hit
        }
    };
    let compared = comparisons
        .iter()
        .map(|(_, it)| it.same + it.differences.len());
    Trial {
        compared: compared.sum::<usize>() + usize::from(played.has_passed_check == Some(true)),
        hits: played.hits.into_iter().map(with_result).collect(),
        end: played.ending.kind(),
        has_passed_check: played.has_passed_check,
        run: played.run,
        name: played.name,
    }
}
