//! What trainings and trials have reported, and what a client has seen of their runs.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use meson_protocol::api::EventView;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The evidence of the scenarios `training` and `search`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Training {
    pub reports: Vec<Report>,
    /// The events of each run, as a client first received them during the faults.
    pub seen: BTreeMap<String, Vec<EventView>>,
    /// The outputs of each run's last step.
    pub outputs: BTreeMap<String, Value>,
}

/// The occasion of a [`Report`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Progress {
    /// The process exists. The detail is its id and `$MESON_SAVE`.
    Process,
    /// It has read its checkpoint. The detail of a training is the hash of its weights.
    Start,
    /// Meson has acknowledged a checkpoint, and lets the step continue.
    Saved,
    /// Meson has answered a save with the error in the detail.
    Refused,
    /// The last epoch is over. The detail of a training is the hash of its weights.
    Done,
}

/// A line that a step's process wrote. Meson does not know the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub progress: Progress,
    pub run: String,
    /// The number of the trial. `None` outside of a search.
    pub trial: Option<u32>,
    pub attempt: u32,
    pub rank: u32,
    /// The number of finished epochs. Each epoch has one checkpoint.
    pub epoch: u32,
    pub detail: String,
}

/// Returns the path of a file that steps find as `$MESON_PARAM_TRACES.<name>`.
pub(crate) fn beside(traces: &Path, name: &str) -> PathBuf {
    traces.with_extension(name)
}

impl Report {
    /// Parses `saved run trial attempt rank epoch detail`. The trial is `-` outside of a search.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(7, ' ');
        Some(Self {
            progress: serde_json::from_value(words.next()?.into()).ok()?,
            run: words.next()?.to_owned(),
            trial: words.next()?.parse().ok(),
            attempt: words.next()?.parse().ok()?,
            rank: words.next()?.parse().ok()?,
            epoch: words.next()?.parse().ok()?,
            detail: words.next().unwrap_or_default().to_owned(),
        })
    }

    /// Reads all complete lines.
    pub(crate) fn read(traces: &Path) -> Result<Vec<Self>> {
        let path = beside(traces, "training");
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other.with_context(|| format!("read {}", path.display()))?,
        };
        text.split_inclusive('\n')
            .filter_map(|line| line.strip_suffix('\n'))
            .map(|line| {
                Self::parse(line).with_context(|| format!("a step wrote the line {line:?}"))
            })
            .collect()
    }
}
