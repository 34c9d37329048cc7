//! The metrics of an attempt: the lines of `MESON_METRICS`, and the scalars in event files of TensorBoard.
//!
//! All values go to a stream beside the logs. Their [`Summary`] is uploaded whenever it has changed. If a value cannot be
//! kept, the attempt [fails](Metrics::failure).

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use meson_artifacts::Digest;
use meson_core::search::{not_logged, returned_score};
use meson_core::text::without_middle;
use meson_protocol::curves::{MAX_METRICS, MAX_NAME_BYTES, Point, Summary, parse_line};
use meson_protocol::files::open_file;
use meson_protocol::task::SaveTraining;
use serde_json::Value;

use crate::attempt::folder::Folder;
use crate::attempt::layout::METRICS;
use crate::attempt::masking::Masker;
use crate::client::coordinators::Coordinators;
use crate::failure::TaskFailure;
use crate::telemetry::curve_names::CurveNames;
use crate::telemetry::logs::Logs;
use crate::telemetry::logs::capture::Log;
use crate::telemetry::scores::Scores;
use crate::telemetry::tensorboard::EventFiles;

/// If this file exists, the step logs the names in its event files too, but at other steps.
const SEPARATE: &str = "metrics.separate";
/// The size of one read. No line may be longer.
const READ_BYTES: usize = 64 << 10;
/// A summary is sent again later if its upload takes longer. Each `SENT_BYTES_PER_SECOND` add a second.
const SEND_WITHIN: Duration = Duration::from_secs(5);
const SENT_BYTES_PER_SECOND: usize = 250_000;
/// After this number of values, the summary is cut to the size of its message. This limits its memory.
const FIT_AFTER: usize = 100_000;
/// The length of the digest that keeps shortened names apart.
const DIGEST_CHARS: usize = 8;

/// An error lists this many names of metrics.
const LISTED_NAMES: usize = 20;

/// What a checkpoint keeps of the metrics.
#[derive(Debug, Clone, Default)]
pub(crate) struct SavedCurves {
    pub(crate) names: CurveNames,
    /// The newest step of the metric of a trial.
    pub(crate) step: Option<i64>,
}

pub(crate) struct Metrics {
    training: Arc<Folder>,
    /// The bytes of `MESON_METRICS` that were read.
    offset: u64,
    /// The folders with event files.
    roots: [PathBuf; 2],
    events: EventFiles,
    values: Values,
}

struct Values {
    /// Of a trial: the metric of its search.
    metric: Option<String>,
    scores: Scores,
    /// The values of TensorBoard whose tag is `metric`. The name of their curve can begin with a folder like `train`.
    tagged: Scores,
    /// See [`SavedCurves::step`].
    step: Option<i64>,
    summary: Summary,
    has_changed: bool,
    /// The number of all values.
    count: usize,
    /// The first reason why a value was not kept.
    failure: Option<TaskFailure>,
    /// The lines for `stream` since the last flush.
    lines: String,
    stream: Log,
    stderr: Log,
    masker: Masker,
    /// The kinds of problems that the log has named.
    noted: BTreeSet<&'static str>,
}

impl Values {
    fn add(&mut self, name: &str, point: Point) {
        if let Some(curve) = self.summary.0.get_mut(name) {
            curve.add(point);
            self.has_changed = true;
            let _ = writeln!(self.lines, "{} {name} {:?}", point.0, point.1);
            self.count += 1;
            if self.count.is_multiple_of(FIT_AFTER) {
                self.flush();
                let _ = self.summary.fit();
            }
            if self.metric.as_deref() == Some(name) {
                self.scores.add(point);
                if self
                    .step
                    .replace(point.0)
                    .is_some_and(|last| point.0 < last)
                {
                    self.note("back", || format!("the step of {name:?} went back, and the search counts only higher steps; continue from the saved epoch"));
                }
            }
            return;
        }
        let clean = shortened(self.masker.mask_values(name).replace(char::is_control, " "));
        if self.summary.0.len() >= MAX_METRICS && !self.summary.0.contains_key(&clean) {
            self.fail(|| format!("cannot log the metric {clean:?}: a step can have at most {MAX_METRICS} metrics; write such values to a file"));
        } else {
            self.summary.0.entry(clean.clone()).or_default();
            self.add(&clean, point);
        }
    }

    fn add_event(&mut self, name: &str, tag: &str, point: Point) {
        self.add(name, point);
        if self.metric.as_deref() == Some(tag) {
            self.tagged.add(point);
        }
    }

    fn flush(&mut self) {
        if !self.lines.is_empty() {
            self.stream
                .append(std::mem::take(&mut self.lines).as_bytes());
        }
    }

    fn add_line(&mut self, line: &str) {
        match parse_line(line) {
            Some((name, point)) => self.add(name, point),
            None if line.trim().is_empty() => {}
            None => {
                let line = self.masker.mask(line);
                self.fail(|| {
                    format!(
                        "cannot read the line {:?} of $MESON_METRICS: write an integer, a name and a number, like `3 loss 0.4`",
                        &line[..line.floor_char_boundary(80)]
                    )
                });
            }
        }
    }

    fn fail(&mut self, reason: impl FnOnce() -> String) {
        self.failure
            .get_or_insert_with(|| TaskFailure::permanent(reason()));
    }

    /// Names the first problem of each kind in the log.
    fn note(&mut self, kind: &'static str, text: impl FnOnce() -> String) {
        if self.noted.insert(kind) {
            self.stderr.note(&text());
        }
    }
}

/// Cuts the middle out of a name that is too long. The path of a folder with event files can make it so.
fn shortened(name: String) -> String {
    if name.len() <= MAX_NAME_BYTES {
        return name;
    }
    let digest = Digest::of(name.as_bytes()).to_hex();
    let ends = without_middle(&name, MAX_NAME_BYTES - DIGEST_CHARS - 1);
    format!("{ends}~{}", &digest[..DIGEST_CHARS])
}

impl Metrics {
    /// `now` is the start of the step.
    pub(crate) fn new(
        training: Arc<Folder>,
        roots: [PathBuf; 2],
        logs: &Logs,
        masker: Masker,
        now: SystemTime,
        SavedCurves { names, step }: SavedCurves,
        metric: Option<String>,
    ) -> Self {
        let since = now
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        Self {
            training,
            offset: 0,
            roots,
            // Some writers round the time down.
            events: EventFiles::new(since.as_secs() as f64, names),
            values: Values {
                metric,
                step,
                scores: Scores::default(),
                tagged: Scores::default(),
                summary: Summary::default(),
                has_changed: false,
                count: 0,
                failure: None,
                lines: String::new(),
                stream: logs.metrics.clone(),
                stderr: logs.stderr.clone(),
                masker,
                noted: BTreeSet::new(),
            },
        }
    }

    /// Returns the state for a checkpoint.
    pub(crate) fn save(&mut self) -> SavedCurves {
        let values = &mut self.values;
        if let Some(metric) = values.metric.clone().filter(|_| values.step.is_none()) {
            values.note("no score", || {
                format!("the search cannot compare this trial until it logs {metric:?}")
            });
        }
        SavedCurves {
            names: self.events.names.clone(),
            step: values.step,
        }
    }

    /// Reads everything that the step has written since the last call. Blocks the thread.
    ///
    /// After a success, the last line needs no line feed. Otherwise it may be incomplete.
    pub(crate) fn read(&mut self, has_succeeded: bool) {
        if let Err(error) = self.read_lines(has_succeeded)
            && error.kind() != io::ErrorKind::NotFound
        {
            let reason =
                || format!("cannot read $MESON_METRICS: {error}; only append to this file");
            // While the step runs, a later read may succeed.
            match has_succeeded {
                true => self.values.fail(reason),
                false => self.values.note("file", reason),
            }
        }
        let is_separate =
            LazyCell::new(|| self.training.entry(SEPARATE).symlink_metadata().is_ok());
        let mut add = |name: &str, tag: &str, point| match *is_separate {
            true => self
                .values
                .add_event(&format!("tensorboard/{name}"), tag, point),
            false => self.values.add_event(name, tag, point),
        };
        let is_damaged = self.events.read(&self.roots, has_succeeded, &mut add);
        if is_damaged {
            self.values.note("event", || {
                "a damaged record in an event file of TensorBoard is left out".to_owned()
            });
        }
        self.values.flush();
    }

    /// Returns why the attempt must fail, if it has logged a value that cannot be kept.
    pub(crate) fn failure(&self) -> Option<TaskFailure> {
        self.values.failure.clone()
    }

    fn read_lines(&mut self, has_succeeded: bool) -> io::Result<()> {
        let file = open_file(&self.training.entry(METRICS))?;
        let (size, mut block) = (file.metadata()?.len(), vec![0; READ_BYTES]);
        if size < self.offset {
            self.offset = 0;
        }
        while self.offset < size {
            let count = file.read_at(&mut block, self.offset)?;
            let end = match block[..count].iter().rposition(|it| *it == b'\n') {
                Some(last) => last + 1,
                None if count == READ_BYTES || has_succeeded && count > 0 => count,
                None => break,
            };
            self.offset += end as u64;
            for line in String::from_utf8_lossy(&block[..end]).lines() {
                self.values.add_line(line);
            }
            self.values.flush();
        }
        Ok(())
    }

    /// Returns a request with the scores of a trial since the last call.
    pub(crate) fn take_scores(&mut self) -> SaveTraining {
        match self.values.metric {
            Some(_) => self.values.scores.take(),
            None => SaveTraining::default(),
        }
    }

    /// Returns the last scores of a trial that has succeeded. If no curve has the name of the metric, the tag counts.
    ///
    /// With several folders, the tag could mean another curve in each trial.
    pub(crate) fn take_last_scores(&mut self) -> SaveTraining {
        let values = &mut self.values;
        if values.step.is_none() && self.events.are_in_one_folder() {
            values.scores = std::mem::take(&mut values.tagged);
        }
        self.take_scores()
    }

    /// Returns the error of a trial that has logged only other names than that of its metric, and has not returned it.
    pub(crate) fn wrong_names(&self, outputs: &BTreeMap<String, Value>) -> Option<String> {
        let (values, metric) = (&self.values, self.values.metric.as_ref()?);
        let has_score = values.scores.has_any() || returned_score(metric, outputs).is_some();
        if has_score || values.summary.0.is_empty() {
            return None;
        }
        let mut names = Vec::from_iter(values.summary.0.keys().map(String::as_str));
        names.sort_by_key(|it| !it.contains(metric.as_str()));
        let others = match names.len().saturating_sub(LISTED_NAMES) {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        names.truncate(LISTED_NAMES);
        let (problem, names) = (not_logged(metric, "at all"), names.join(", "));
        Some(format!("{problem}; it has logged {names}{others}"))
    }

    /// Uploads the summary if it has changed, and returns the number of sent bytes.
    pub(crate) async fn upload(&mut self, coordinators: &Coordinators) -> usize {
        match self.changed_summary() {
            Some(body) => self.send(coordinators, body).await,
            None => 0,
        }
    }

    /// Does the same after the end of the step. The summary of a short attempt goes with its logs.
    pub(crate) async fn upload_last(&mut self, coordinators: &Coordinators, logs: &Logs) {
        match self.changed_summary() {
            Some(body) if logs.hold_summary(&body) => self.values.has_changed = false,
            Some(body) => drop(self.send(coordinators, body).await),
            None => {}
        }
    }

    fn changed_summary(&mut self) -> Option<Bytes> {
        let body = self.values.has_changed.then(|| self.values.summary.fit());
        body?.ok().map(Bytes::from)
    }

    async fn send(&mut self, coordinators: &Coordinators, body: Bytes) -> usize {
        let path = format!("/v1/tasks/{}/curves", coordinators.task());
        let limit = SEND_WITHIN + Duration::from_secs((body.len() / SENT_BYTES_PER_SECOND) as u64);
        let sent = coordinators.request(limit, |client, url| {
            client.put(format!("{url}{path}")).body(body.clone())
        });
        // A refused summary is not sent again.
        self.values.has_changed = sent.await.is_err();
        body.len()
    }

    pub(crate) fn is_uploaded(&self) -> bool {
        !self.values.has_changed
    }
}
