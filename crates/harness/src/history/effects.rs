//! Reads the lines that the steps' own processes wrote: one when an execution starts and one when it ends.
//! Meson does not know this file, so executions are counted independently.

use std::{fmt, path::Path};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::Millis;

/// Whether a line is about the start or the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Moment {
    /// The process has started its work.
    Start,
    /// The process has finished its work and will exit with 0.
    End,
}

/// A line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effect {
    pub moment: Moment,
    /// By the machine's clock.
    pub at: Millis,
    pub run: String,
    pub step: String,
    /// `None` outside of loops.
    pub iteration: Option<String>,
    pub attempt: u32,
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.run, self.step)?;
        if let Some(iteration) = &self.iteration {
            write!(f, ".{iteration}")?;
        }
        write!(f, ".{}", self.attempt)
    }
}

impl Effect {
    /// Parses `start 1700000000000 run step iteration attempt`. The iteration is `-` outside of loops.
    fn parse(line: &str) -> Option<Self> {
        let words: Vec<&str> = line.split(' ').collect();
        let [moment, at, run, step, iteration, attempt] = words[..] else {
            return None;
        };
        Some(Self {
            moment: match moment {
                "start" => Moment::Start,
                "end" => Moment::End,
                _ => return None,
            },
            at: at.parse().ok()?,
            run: run.to_owned(),
            step: step.to_owned(),
            iteration: (iteration != "-").then(|| iteration.to_owned()),
            attempt: attempt.parse().ok()?,
        })
    }

    /// Reads all lines. Each was appended by one write, so all are complete.
    pub(crate) fn read(path: &Path) -> Result<Vec<Self>> {
        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other.with_context(|| format!("read {}", path.display()))?,
        };
        text.lines()
            .map(|line| {
                Self::parse(line).with_context(|| format!("a step wrote the line {line:?}"))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_line_is_parsed() {
        let effect = Effect::parse("end 17 chain-1 fit 2-7 3").unwrap();
        assert_eq!(effect.to_string(), "chain-1.fit.2-7.3");
        assert_eq!((effect.moment, effect.at), (Moment::End, 17));
        assert_eq!(Effect::parse("start 17 a b - 1").unwrap().iteration, None);
    }

    #[test]
    fn incomplete_line_is_refused() {
        assert_eq!(Effect::parse("end 17 chain-1 fit 2-7"), None);
        assert_eq!(Effect::parse("en 17 chain-1 fit - 1"), None);
    }
}
