//! What a step keeps from one attempt to the next: its checkpoint, and its scores as a trial of a search.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::definition::{KEPT_FILES, Step};
use crate::expression::ArtifactRef;
use crate::search::{Course, Score};
use crate::units::{Bytes, Timestamp};

/// The stored folder of one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedFolder {
    /// The digest without `sha256:`. With it, the history of the run would keep every checkpoint in the store.
    pub hash: String,
    pub bytes: Bytes,
}

impl SavedFolder {
    pub(super) fn of(folder: &ArtifactRef) -> Self {
        Self {
            hash: folder.digest.trim_start_matches("sha256:").to_owned(),
            bytes: folder.bytes,
        }
    }

    pub(super) fn artifact(&self) -> ArtifactRef {
        ArtifactRef {
            name: "checkpoint".to_owned(),
            digest: format!("sha256:{}", self.hash),
            bytes: self.bytes,
            directory: true,
        }
    }

    pub(super) fn kept_files(&self) -> Box<ArtifactRef> {
        Box::new(ArtifactRef {
            name: KEPT_FILES.to_owned(),
            ..self.artifact()
        })
    }
}

/// A part of a [`StepRecord`](super::record::StepRecord).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Training {
    /// The number of committed checkpoints, of all attempts.
    pub checkpoints: u32,
    /// The folders of the newest one, by rank. Empty after the success of the step.
    pub folders: Vec<ArtifactRef>,
    pub saved_at: Option<Timestamp>,
    /// The folders of the next checkpoint that tasks of the newest attempt have saved, by rank.
    pub next: BTreeMap<u32, ArtifactRef>,
    /// The newest score of a trial, and its score at each rung.
    pub score: Option<Score>,
    pub rungs: Vec<Score>,
    /// Whether the search has stopped the trial.
    pub is_paused: bool,
    /// `None`: it has not reported the steps of its metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub course: Option<Course>,
}

impl Training {
    /// Returns whether an attempt that saves this checkpoint must be replaced. After the restore of a backup, a surviving
    /// attempt may have saved checkpoints that its run does not know. A single task just continues. But a gang could mix
    /// the folders of two checkpoints, and a trial could skip a rung.
    #[must_use]
    pub fn is_out_of_step(&self, step: &Step, number: u32) -> bool {
        number.saturating_sub(self.checkpoints) > 1
            && (step.gang.tasks > 1 || step.search.is_some())
    }

    /// Adds the folder of one of `tasks`. Returns whether it completes a checkpoint.
    pub(super) fn add(
        &mut self,
        number: u32,
        rank: u32,
        tasks: u32,
        folder: &SavedFolder,
        at: Timestamp,
    ) -> bool {
        self.next.insert(rank, folder.artifact());
        let is_complete = self.next.len() >= tasks as usize;
        if is_complete {
            self.folders = std::mem::take(&mut self.next).into_values().collect();
            self.checkpoints = number;
            self.saved_at = Some(at);
        }
        is_complete
    }
}
