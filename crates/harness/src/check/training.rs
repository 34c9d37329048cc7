//! No committed checkpoint is lost, and a training ends with the weights of an undisturbed one.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};

use super::{Findings, Promise};
use crate::{
    history::{
        History,
        training::{Progress, Report},
    },
    load::TRAININGS,
};

/// The only reason to refuse a save of the load.
const STALE: &str = "a later attempt has replaced this one";

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Checkpoints);
    let mut steps: BTreeMap<_, Vec<&Report>> = BTreeMap::new();
    for report in &history.end.training.reports {
        let place = (report.run.as_str(), report.trial);
        steps.entry(place).or_default().push(report);
    }
    let committed = committed(history);
    for (place, reports) in &steps {
        let committed = committed.get(place).map_or(&[][..], Vec::as_slice);
        for report in reports {
            if let Some(problem) = problem(report, reports, committed) {
                findings.add(name(report), problem);
            }
        }
    }
    for (run, tasks) in TRAININGS {
        if let Some(at_end) = history.end.runs.get(run) {
            for event in at_end
                .events
                .iter()
                .filter(|it| it.kind == "attempt_failed")
            {
                let failure = event.failure.as_ref();
                if failure.is_none_or(|it| it.class == "step" && it.signal != Some(9)) {
                    findings.add(run, format!("failed by itself: {}", event.text));
                }
            }
            let reports = steps.get(&(run, None)).map_or(&[][..], Vec::as_slice);
            (0..tasks).for_each(|rank| weights(history, (run, rank), reports, &mut findings));
        }
    }
    findings
}

/// Returns the number of attempts and tasks that have started from a checkpoint.
pub(super) fn evidence(history: &History) -> usize {
    let reports = history.end.training.reports.iter();
    let resumed = reports.filter(|it| it.progress == Progress::Start && it.epoch > 0);
    resumed.count()
}

fn name(report: &Report) -> String {
    let trial = report
        .trial
        .map_or(String::new(), |it| format!(", trial {it}"));
    let (run, attempt, rank) = (&report.run, report.attempt, report.rank);
    format!("{run}{trial}, attempt {attempt}, task {rank}")
}

/// Returns the attempt of each complete checkpoint according to the histories, by run and trial.
fn committed(history: &History) -> BTreeMap<(&str, Option<u32>), Vec<u32>> {
    let mut parts: BTreeMap<_, u32> = BTreeMap::new();
    let mut committed: BTreeMap<_, Vec<u32>> = BTreeMap::new();
    for (id, run) in &history.end.runs {
        let gang = TRAININGS.iter().find(|(name, _)| name == id);
        let tasks = gang.map_or(1, |(_, tasks)| *tasks);
        for event in run.events.iter().filter(|it| it.kind == "checkpoint_saved") {
            let trial = event.iteration.as_ref().and_then(|it| it.parse().ok());
            let (place, attempt) = ((id.as_str(), trial), event.attempt.unwrap_or(0));
            let saved = parts.entry((place, attempt)).or_default();
            *saved += 1;
            if saved.is_multiple_of(tasks) {
                committed.entry(place).or_default().push(attempt);
            }
        }
    }
    committed
}

/// Compares a report with the others of its step, and with the attempts of the step's checkpoints.
fn problem(report: &Report, all: &[&Report], committed: &[u32]) -> Option<String> {
    let epoch = report.epoch;
    match report.progress {
        Progress::Start => {
            let earlier = all.iter().filter(|it| it.attempt < report.attempt);
            let saved = earlier.filter(|it| it.progress == Progress::Saved);
            let saved = saved.map(|it| it.epoch).max().unwrap_or(0);
            let known = committed.iter().filter(|it| **it < report.attempt).count();
            (epoch < saved || epoch as usize != known).then(|| {
                format!(
                    "starts after epoch {epoch}, but epoch {saved} was acknowledged, and the history has {known} checkpoints"
                )
            })
        }
        Progress::Saved => {
            let attempt = committed.get((epoch as usize).wrapping_sub(1));
            (attempt != Some(&report.attempt)).then(|| {
                format!("its checkpoint {epoch} was acknowledged, but is not in the history")
            })
        }
        Progress::Refused => (!report.detail.contains(STALE)).then(|| report.detail.clone()),
        Progress::Process | Progress::Done => None,
    }
}

/// Checks the folder of one task at each start and at the end, and the output of the run.
fn weights(history: &History, (run, rank): (&str, u32), all: &[&Report], findings: &mut Findings) {
    let has_hash = |it: &Report| matches!(it.progress, Progress::Start | Progress::Done);
    let own = all.iter().filter(|it| it.rank == rank && has_hash(it));
    let chain = undisturbed(rank, own.clone().map(|it| it.epoch).max().unwrap_or(0));
    for report in own.filter(|it| it.detail != chain[it.epoch as usize]) {
        let text = format!("its weights after epoch {} are wrong", report.epoch);
        findings.add(name(report), text);
    }
    let done = all.iter().filter(|it| it.progress == Progress::Done);
    let epochs: BTreeSet<u32> = done.clone().map(|it| it.epoch).collect();
    if epochs.len() != 1 || !done.clone().any(|it| it.rank == rank) {
        return findings.add(run, format!("task {rank} has not reached the last epoch"));
    }
    let output = history.end.training.outputs.get(run);
    let output = output.and_then(|it| it["weights"].as_str());
    if rank == 0 && output != chain.last().map(String::as_str) {
        findings.add(run, format!("its output has the wrong weights: {output:?}"));
    }
}

/// Returns the hash of the weights after 0 to `epochs` epochs, as `training.star` computes it.
fn undisturbed(rank: u32, epochs: u32) -> Vec<String> {
    let mut hash = hex::encode(Sha256::digest(""));
    let mut chain = vec![hash.clone()];
    for epoch in 1..=epochs {
        let large = format!("{hash}\n").repeat(4_000);
        let files = format!("{epoch}\n{rank} {hash}\n{large}{hash} {epoch}\n");
        hash = hex::encode(Sha256::digest(files));
        chain.push(hash.clone());
    }
    chain
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{check::samples::event, history::RunAtEnd};

    /// Checks a training whose first attempt saves one checkpoint, after a change of its reports.
    fn found(change: impl FnOnce(&mut Vec<Report>)) -> Vec<String> {
        let (mut history, chain) = (History::default(), undisturbed(0, 2));
        let saved = |attempt| event("checkpoint_saved", Some("train"), Some(attempt), "");
        let run = RunAtEnd {
            events: vec![saved(1), saved(2)],
            ..RunAtEnd::default()
        };
        history.end.runs.insert("training".to_owned(), run);
        let lines = [
            format!("start training - 1 0 0 {}", chain[0]),
            "saved training - 1 0 1".to_owned(),
            format!("start training - 2 0 1 {}", chain[1]),
            "saved training - 2 0 2".to_owned(),
            format!("done training - 2 0 2 {}", chain[2]),
        ];
        let training = &mut history.end.training;
        training.reports = lines.iter().filter_map(|it| Report::parse(it)).collect();
        let output = json!({"weights": chain[2]});
        training.outputs.insert("training".to_owned(), output);
        change(&mut training.reports);
        let found = check(&history).found.into_iter();
        found.map(|it| it.text).collect()
    }

    #[test]
    fn resumed_training_has_no_violation() {
        assert!(found(|_| {}).is_empty());
    }

    #[test]
    fn start_before_a_checkpoint_is_reported() {
        assert!(found(|it| it[2].epoch = 0)[0].contains("epoch 1 was acknowledged"));
    }

    #[test]
    fn acknowledged_save_of_a_stale_attempt_is_reported() {
        assert!(
            found(|it| it[3].attempt = 1)
                .concat()
                .contains("not in the history")
        );
    }

    #[test]
    fn mixed_folder_is_reported() {
        assert!(found(|it| it[2].detail.push('0'))[0].contains("are wrong"));
    }

    #[test]
    fn missing_end_is_reported() {
        assert!(found(|it| it.truncate(4))[0].contains("last epoch"));
    }
}
