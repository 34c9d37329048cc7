//! Names and ids. Each kind of id has its own type, which checks its text.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum length of a workflow, step or artifact name, in bytes. It keeps task ids below the limit
/// of 255 bytes in Mesos (<https://github.com/apache/mesos/blob/master/src/common/validation.cpp>).
pub const MAX_NAME_BYTES: usize = 64;

/// An invalid name or id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// The name is empty or too long, or has a character that is not allowed.
    #[error(
        "invalid {what} name {text:?}: use 1 to {MAX_NAME_BYTES} letters, digits, `_` or `-`, starting with a letter or `_`"
    )]
    Name {
        /// The kind of name, such as `step`.
        what: &'static str,
        text: String,
    },
    /// The task id has the wrong form. Meson did not create it.
    #[error("invalid task id {0:?}: expected run.step[.iteration].attempt[-rank]")]
    TaskId(String),
}

/// Returns whether `text` is a valid name for a workflow, step, parameter or output.
pub fn is_name(text: &str) -> bool {
    let mut bytes = text.bytes();
    text.len() <= MAX_NAME_BYTES
        && bytes
            .next()
            .is_some_and(|b| b.is_ascii_alphabetic() || b == b'_')
        && bytes.all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
}

/// The id of a run: `{workflow}-{suffix}`. After a delete, an idempotency key gives the same id again.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
#[schema(pattern = "^[A-Za-z0-9_][A-Za-z0-9_-]*$", max_length = 91)]
pub struct RunId(String);

impl RunId {
    /// Maximum length in bytes: a workflow's name, a dash and a suffix.
    pub const MAX_BYTES: usize = MAX_NAME_BYTES + 27;

    /// Creates the id for a run of `workflow`. The suffix has lower-case letters and digits, and
    /// makes the id unique.
    pub fn new(workflow: &str, suffix: &str) -> Result<Self, IdError> {
        format!("{workflow}-{suffix}").parse()
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for RunId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let ok = text.len() <= Self::MAX_BYTES
            && text
                .bytes()
                .next()
                .is_some_and(|b| b.is_ascii_alphanumeric() || b == b'_')
            && text
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-');
        if ok {
            Ok(Self(text.to_owned()))
        } else {
            Err(IdError::Name {
                what: "run",
                text: text.to_owned(),
            })
        }
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Index of a node in [`Definition::nodes`](crate::definition::Definition::nodes).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(transparent)]
pub struct NodeId(pub u32);

/// Position in the enclosing loops, the outermost first: the index of the iteration for a
/// `for_each`, and of the round for a `repeat`. Empty outside of loops.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IterPath(pub Box<[u32]>);

impl IterPath {
    /// Returns the path of iteration `index` of a loop at this path.
    pub fn child(&self, index: u32) -> Self {
        Self(self.0.iter().copied().chain([index]).collect())
    }

    /// Returns the first `depth` levels of this path.
    pub fn prefix(&self, depth: usize) -> Self {
        Self(self.0[..depth.min(self.0.len())].into())
    }
}

/// Formats the path as `2-17`. The empty path gives an empty text.
impl fmt::Display for IterPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (level, index) in self.0.iter().enumerate() {
            if level > 0 {
                f.write_str("-")?;
            }
            write!(f, "{index}")?;
        }
        Ok(())
    }
}

impl FromStr for IterPath {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        Ok(Self(
            text.split('-')
                .map(str::parse)
                .collect::<Result<Vec<_>, _>>()?
                .into(),
        ))
    }
}

/// One execution of a node in a run. A node inside a loop has one instance for each iteration.
///
/// It is encoded as a pair without field names, because nearly every event contains one. It will
/// not get more fields.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(from = "(NodeId, IterPath)")]
pub struct Instance {
    pub node: NodeId,
    /// The position in the enclosing loops.
    pub path: IterPath,
}

impl Instance {
    pub fn new(node: NodeId, path: IterPath) -> Self {
        Self { node, path }
    }

    /// Returns the instance of a node in an iteration of this loop.
    pub(crate) fn inside(&self, node: NodeId, index: u32) -> Self {
        Self::new(node, self.path.child(index))
    }

    /// Returns the instance of another node in the same iteration.
    #[must_use]
    pub fn at(&self, node: NodeId) -> Self {
        Self {
            node,
            path: self.path.clone(),
        }
    }
}

impl From<(NodeId, IterPath)> for Instance {
    fn from((node, path): (NodeId, IterPath)) -> Self {
        Self { node, path }
    }
}

impl Serialize for Instance {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.node, &self.path).serialize(serializer)
    }
}

/// The number of an attempt of a step instance: 1, 2, … Numbers are never reused within a run, also
/// not after a retry of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Attempt(pub u32);

/// The id of a task, as the resource manager knows it:
/// `{run}.{step}[.{iteration}].{attempt}[-{rank}]`.
///
/// An attempt of a gang has several tasks. The first one, with rank 0, has no `-{rank}`, so its id
/// is also the id of the attempt.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TaskId {
    pub run: RunId,
    pub step: String,
    /// The position in the enclosing loops. Empty outside of loops.
    pub path: IterPath,
    /// The attempt number. It works as a fencing token: an update from an older attempt changes
    /// nothing.
    pub attempt: Attempt,
    /// The number of the task within its attempt, from 0.
    pub rank: u32,
}

impl TaskId {
    /// Returns the id of the first task of an attempt.
    #[must_use]
    pub fn of_attempt(run: &RunId, step: &str, path: &IterPath, attempt: Attempt) -> Self {
        Self {
            run: run.clone(),
            step: step.to_owned(),
            path: path.clone(),
            attempt,
            rank: 0,
        }
    }

    /// Returns the id of the task with this rank in the same attempt.
    #[must_use]
    pub fn member(&self, rank: u32) -> Self {
        Self {
            rank,
            ..self.clone()
        }
    }

    /// Returns the id of the first task, which is also the id of the attempt.
    #[must_use]
    pub fn first(&self) -> Self {
        self.member(0)
    }

    /// Returns whether both tasks belong to the same attempt.
    #[must_use]
    pub fn is_same_attempt(&self, other: &Self) -> bool {
        self.attempt == other.attempt
            && self.path == other.path
            && self.step == other.step
            && self.run == other.run
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.run, self.step)?;
        if !self.path.0.is_empty() {
            write!(f, ".{}", self.path)?;
        }
        write!(f, ".{}", self.attempt.0)?;
        if self.rank > 0 {
            write!(f, "-{}", self.rank)?;
        }
        Ok(())
    }
}

impl FromStr for TaskId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let bad = || IdError::TaskId(text.to_owned());
        let parts: Vec<&str> = text.split('.').collect();
        let (run, step, path, attempt) = match parts[..] {
            [run, step, attempt] => (run, step, "", attempt),
            [run, step, path, attempt] if !path.is_empty() => (run, step, path, attempt),
            _ => return Err(bad()),
        };
        if !is_name(step) {
            return Err(bad());
        }
        let (attempt, rank) = match attempt.split_once('-') {
            None => (attempt, 0),
            Some((attempt, rank)) => (attempt, rank.parse().map_err(|_| bad())?),
        };
        Ok(Self {
            run: run.parse().map_err(|_| bad())?,
            step: step.to_owned(),
            path: path.parse().map_err(|_| bad())?,
            attempt: Attempt(attempt.parse().map_err(|_| bad())?),
            rank,
        })
    }
}

impl TryFrom<String> for TaskId {
    type Error = IdError;

    fn try_from(text: String) -> Result<Self, IdError> {
        text.parse()
    }
}

impl From<TaskId> for String {
    fn from(id: TaskId) -> Self {
        id.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_id_parses_its_own_output() {
        for text in [
            "recs-k3x9.train_all.1",
            "recs-k3x9.train_one.2-17.3",
            "recs-k3x9.train_one.2-17.3-1",
        ] {
            assert_eq!(text.parse::<TaskId>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn tasks_of_a_gang_differ_in_rank_only() {
        let first: TaskId = "recs-k3x9.train.2".parse().unwrap();
        let third = first.member(2);
        assert_eq!(third.to_string(), "recs-k3x9.train.2-2");
        assert_eq!(third.first(), first);
        assert!(third.is_same_attempt(&first));
        assert!(!third.is_same_attempt(&"recs-k3x9.train.1-2".parse().unwrap()));
    }

    #[test]
    fn foreign_task_ids_are_rejected() {
        for text in [
            "",
            "a",
            "a.b",
            "a.b..1",
            "a.b.c.1",
            "a.b.1.x",
            "a/b.c.1",
            "a.b.1.2.3",
            "a.b.1-",
            "a.b.1-2-3",
        ] {
            assert!(text.parse::<TaskId>().is_err(), "{text}");
        }
    }
}
