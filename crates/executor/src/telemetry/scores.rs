//! The values of a trial's metric that its search does not have yet.

use meson_protocol::curves::Point;
use meson_protocol::task::{LoggedScore, SaveTraining};

/// Beyond this number, each second value is dropped. The search then takes the last one before the step of a rung.
const MAX_WAITING: usize = 4_096;

#[derive(Debug, Default)]
pub(crate) struct Scores {
    waiting: Vec<Point>,
    last: Option<Point>,
}

impl Scores {
    pub(crate) fn add(&mut self, point: Point) {
        if self.waiting.len() >= MAX_WAITING {
            self.waiting = self.waiting.iter().copied().skip(1).step_by(2).collect();
        }
        self.waiting.push(point);
        self.last = Some(point);
    }

    pub(crate) fn has_any(&self) -> bool {
        self.last.is_some()
    }

    /// Returns a request with the newest score and the waiting values.
    pub(crate) fn take(&mut self) -> SaveTraining {
        let logged = self.waiting.drain(..).map(|(step, score)| LoggedScore {
            step,
            score: score.to_string(),
        });
        SaveTraining {
            checkpoint: None,
            left: None,
            reads: None,
            score: self.last.map(|it| it.1.to_string()),
            logged: Some(logged.collect()),
        }
    }
}
