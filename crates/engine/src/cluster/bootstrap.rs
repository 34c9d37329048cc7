//! Decides how a node without data starts.
//!
//! A node that has lost its data must not vote as if it were new, because it has forgotten its earlier votes
//! and log entries (Raft, sections 3.8 and 11.7.3 of <https://github.com/ongardie/dissertation>). So a node
//! without data first asks the other members for their history:
//!
//! * If a member has a history, the node registers its number with the cluster, together with its
//!   *incarnation*, a random text for the new data folder. The cluster accepts the first incarnation of a
//!   number and refuses all later ones. A registered node then receives all data from the leaders, and a refused one needs a repair.
//! * If enough members have no history, the node starts a new cluster. Enough means: every majority that
//!   could have existed contains one of them. With *n* members, the node needs *n − ⌊n/2⌋* others: all of
//!   three, four of five.
//! * Otherwise the node waits.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_consensus::{ConsensusNode, Members, NetworkError, NodeId, OpenError, StartMode};
use serde::{Deserialize, Serialize};

use super::files::{self, FileError};
pub use super::history::{History, RUNBOOK, new_incarnation};
use super::wire::{newest_topology, register_through};
use crate::foundation::boxed;
use crate::foundation::coordinators::Coordinators;
use crate::foundation::error::EngineError;

/// Interval between two rounds of requests.
const ASK_EVERY: Duration = Duration::from_millis(200);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for a registration, which may need an election and a commit.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of rounds between two log lines with the reason for waiting.
const LOG_EVERY: u64 = 25;
/// The round with the first of these lines.
const FIRST_LOG: u64 = 5;

/// Interval of checks whether a node has data.
const CHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Eq)]
enum NextStep {
    /// Register this node, through that member.
    Register(NodeId),
    /// Start a new cluster.
    StartCluster,
    Wait,
}

/// How a node without data would start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Forecast {
    /// It gets the data of a running cluster, as a new member or in a repair.
    Copies,
    /// It begins a new cluster.
    Founds,
    /// It has this reason.
    Waits(String),
}

struct Answers {
    /// The members that were asked.
    others: BTreeSet<NodeId>,
    answers: Vec<(NodeId, History)>,
    errors: Vec<String>,
}

/// `founders`: number of first members, including this node. `None`: the node joins an existing cluster.
fn next_step(answers: &[(NodeId, History)], founders: Option<usize>) -> NextStep {
    if let Some((member, _)) = answers.iter().find(|(_, age)| *age == History::Exists) {
        return NextStep::Register(*member);
    }
    let empty = answers
        .iter()
        .filter(|(_, age)| *age == History::Empty)
        .count();
    match founders {
        Some(founders) if empty >= others_needed(founders) => NextStep::StartCluster,
        _ => NextStep::Wait,
    }
}

/// Returns how many other members must answer, so that every majority with this node contains one of them.
fn others_needed(founders: usize) -> usize {
    if founders <= 1 {
        0
    } else {
        founders - founders / 2
    }
}

/// Why a node cannot start with its data folder.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("{} holds nothing, but this node had data before", .0.display())]
    DataLost(PathBuf),
    #[error("cannot move the data to {}", .to.display())]
    SetAside { to: PathBuf, source: std::io::Error },
}

impl BootstrapError {
    /// Returns the cause, if a new data folder would help.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        match self {
            Self::File(error) => error.damage(),
            Self::DataLost(_) => Some(self.to_string()),
            Self::Open(error) => error.damage(),
            Self::SetAside { .. } => None,
        }
    }
}

/// A node that is about to open its data.
pub struct Newcomer<'a> {
    pub node: NodeId,
    /// The data folder. The shards are in its folder `shards`.
    pub data: &'a Path,
    /// The same folder, also if another one takes its place while the node waits. The decision is written there.
    pub pinned: &'a Path,
    /// The members in the configuration.
    pub members: &'a Members,
    /// Whether the node joins an existing cluster.
    pub joins: bool,
    pub peers: &'a dyn Coordinators,
}

impl Newcomer<'_> {
    /// Returns how the node starts, and its incarnation. A node without data waits until other members have answered, and passes
    /// the reason to `report`.
    ///
    /// # Errors
    /// The node has lost its data, or its record cannot be read or written.
    pub async fn decide(
        &self,
        report: impl Fn(String),
    ) -> Result<(StartMode, String), BootstrapError> {
        let mut record = NodeRecord::read_or_create(self.data)?;
        let is_empty = ConsensusNode::is_new(self.data.join(SHARDS));
        record.had_data |= record.opened && is_empty;
        record.check(is_empty, self.data)?;
        let mode = match record.decision() {
            // The node had data before. An empty shard must be filled by the others, not start a new history.
            Some(_) if record.had_data => StartMode::Join,
            Some(mode) => mode,
            None if is_empty => {
                let mode = self.ask(&record.incarnation, report).await?;
                record.founder = Some(mode == StartMode::Bootstrap);
                record.write(self.pinned)?;
                mode
            }
            // Data from the time before the node had a `[cluster]` section.
            None => StartMode::Join,
        };
        Ok((mode, record.incarnation))
    }

    /// Keeps the newest topology of these members, so that this node opens the shards of a change at once.
    async fn copy_topology(&self, members: BTreeSet<NodeId>) -> Result<(), BootstrapError> {
        match newest_topology(self.peers, Vec::from_iter(members), ANSWER_TIMEOUT).await {
            Some(it) if !it.folder_of(self.node).is_first() => {
                Err(BootstrapError::DataLost(self.data.to_owned()))
            }
            Some(it) => Ok(it.write(self.pinned)?),
            None => Ok(()),
        }
    }

    fn founders(&self) -> Option<usize> {
        (!self.joins).then_some(self.members.len())
    }

    /// Asks each other member once.
    async fn survey(&self) -> Answers {
        // The member that adds this node may be younger than its configuration.
        let linked = self.peers.links().into_iter().filter(|_| self.joins);
        let others = linked
            .map(|link| link.node)
            .chain(self.members.keys().copied());
        let others: BTreeSet<NodeId> = others.filter(|id| *id != self.node).collect();
        let requests = others.iter().map(|other| async {
            let answer = self.peers.history(*other, ANSWER_TIMEOUT).await;
            (*other, answer)
        });
        let (mut answers, mut errors) = (Vec::new(), Vec::new());
        for (other, answer) in futures::future::join_all(requests).await {
            match answer {
                Ok(bytes) => answers.push((other, History::decode(&bytes))),
                Err(NetworkError::Unreachable { reason, .. }) => {
                    errors.push(format!("cannot reach node {other}: {reason}"));
                }
                Err(NetworkError::Interrupted { reason, .. }) => errors.push(reason),
            }
        }
        Answers {
            others,
            answers,
            errors,
        }
    }

    /// Returns what [`Self::decide`] would do now without data, and changes nothing.
    #[boxed]
    pub async fn forecast(&self) -> Forecast {
        let Answers {
            answers, errors, ..
        } = self.survey().await;
        match next_step(&answers, self.founders()) {
            NextStep::Register(_) => Forecast::Copies,
            NextStep::StartCluster => Forecast::Founds,
            NextStep::Wait => Forecast::Waits(waiting_reason(self.node, self.joins, &errors)),
        }
    }

    /// Asks the other members until it is clear how the node starts.
    async fn ask(
        &self,
        incarnation: &str,
        report: impl Fn(String),
    ) -> Result<StartMode, BootstrapError> {
        let node = self.node;
        let mut round = 0;
        loop {
            round += 1;
            let Answers {
                others,
                answers,
                errors,
            } = self.survey().await;
            let reason = match next_step(&answers, self.founders()) {
                NextStep::StartCluster => {
                    tracing::info!(nodes = self.members.len(), "starting a new cluster");
                    return Ok(StartMode::Bootstrap);
                }
                NextStep::Register(via) => {
                    let asked = tokio::time::Instant::now();
                    let registered =
                        register_through(self.peers, via, node, incarnation, REGISTER_TIMEOUT);
                    match registered.await {
                        Ok(()) => {
                            self.copy_topology(others).await?;
                            return Ok(StartMode::Join);
                        }
                        Err(EngineError::NodeTaken { .. }) => {
                            return Err(BootstrapError::DataLost(self.data.to_owned()));
                        }
                        Err(error) => {
                            unregistered_reason(self.data, via, asked.elapsed(), &error.to_string())
                        }
                    }
                }
                NextStep::Wait => waiting_reason(node, self.joins, &errors),
            };
            if round % LOG_EVERY == FIRST_LOG {
                tracing::warn!(reason, "this coordinator is waiting");
            }
            report(reason);
            tokio::time::sleep(ASK_EVERY).await;
        }
    }
}

/// Fails if the shards are empty although the node had data. Must be called before they answer other nodes.
///
/// # Errors
/// The data is lost, or the record of the node cannot be read.
pub fn check_data(consensus: &ConsensusNode, data: &Path) -> Result<(), BootstrapError> {
    // The folder of a repair begins empty.
    let is_empty = consensus.opened_empty() && consensus.folder().is_first();
    let mut record = NodeRecord::read_or_create(data)?;
    record.check(is_empty, data)?;
    if std::mem::replace(&mut record.opened, true) {
        return Ok(());
    }
    record.write(data)
}

/// Records on disk that this node has data, as soon as a shard has applied an entry.
#[boxed]
pub async fn record_first_data(consensus: ConsensusNode, data: PathBuf) {
    let has_data = || {
        let shards = consensus.status().shards;
        shards.iter().any(|shard| shard.applied_index.is_some())
    };
    while !has_data() {
        tokio::time::sleep(CHECK_EVERY).await;
    }
    let recorded = NodeRecord::read_or_create(&data).and_then(|mut record| {
        if std::mem::replace(&mut record.had_data, true) {
            return Ok(());
        }
        record.write(&data)
    });
    if let Err(error) = recorded {
        tracing::error!(%error, "cannot record that this node has data");
    }
}

/// The member `via` has just answered another request. So if it takes the whole time limit, it waits for a majority itself.
fn unregistered_reason(data: &Path, via: NodeId, waited: Duration, error: &str) -> String {
    let cause = if waited < REGISTER_TIMEOUT {
        format!("node {via} cannot register this node yet: {error}")
    } else {
        format!("node {via} runs, but has no majority")
    };
    format!(
        "{} has no data, and it waits for a majority of the cluster ({cause}); mount its disk, or start the other nodes; if most nodes have lost their data, see {RUNBOOK}",
        data.display()
    )
}

/// `errors`: why the other members did not answer. A member also refuses a node that has not joined yet.
fn waiting_reason(node: NodeId, joins: bool, errors: &[String]) -> String {
    let mut text = if joins {
        format!(
            "it waits to join the cluster; run mesonctl cluster apply FILE, or mesonctl cluster join {node} --addr HOST:PORT"
        )
    } else {
        "it waits for other coordinators before a new cluster begins".to_owned()
    };
    if !errors.is_empty() {
        text.push_str(&format!(" ({})", errors.join("; ")));
    }
    text
}

/// A file in the data folder that records how the node started. It is written before any other data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct NodeRecord {
    /// Random text that identifies this data folder.
    incarnation: String,
    /// `true`: the node started a new cluster; `false`: it joined one; `None`: not decided yet.
    founder: Option<bool>,
    /// Whether the shards of this node have had data. If they are empty later, the data was lost.
    #[serde(default, rename = "grown")]
    had_data: bool,
    /// Whether the shards were opened. They may have voted from then on.
    #[serde(default)]
    opened: bool,
}

impl NodeRecord {
    /// Reads the record, or creates it. A new record is on disk before the node registers, so that an
    /// interrupted start continues with the same incarnation.
    fn read_or_create(data: &Path) -> Result<Self, BootstrapError> {
        let path = data.join(FILE);
        if let Some(record) = files::read(&path)? {
            return Ok(record);
        }
        let record = Self {
            incarnation: new_incarnation(),
            founder: None,
            had_data: false,
            opened: false,
        };
        record.write(data)?;
        Ok(record)
    }

    fn decision(&self) -> Option<StartMode> {
        self.founder.map(|founder| {
            if founder {
                StartMode::Bootstrap
            } else {
                StartMode::Join
            }
        })
    }

    fn check(&self, is_empty: bool, data: &Path) -> Result<(), BootstrapError> {
        if self.had_data && is_empty {
            return Err(BootstrapError::DataLost(data.join(SHARDS)));
        }
        Ok(())
    }

    fn write(&self, data: &Path) -> Result<(), BootstrapError> {
        Ok(files::write(&data.join(FILE), self)?)
    }
}

/// Records that the node has shards from a backup or for a repair, so that it starts without asking other members.
///
/// # Errors
/// The record cannot be written.
pub fn write_filled_record(data: &Path, incarnation: String) -> Result<(), BootstrapError> {
    let record = NodeRecord {
        incarnation,
        founder: Some(true),
        had_data: true,
        opened: true,
    };
    record.write(data)
}

/// Name of the record in the data folder. Released versions have written it.
const FILE: &str = "birth.json";
/// The folder for all shards.
pub(super) const SHARDS: &str = "shards";

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(histories: &[History]) -> Vec<(NodeId, History)> {
        (2..)
            .map(NodeId::new)
            .zip(histories.iter().copied())
            .collect()
    }

    #[test]
    fn new_cluster_starts_if_no_majority_can_be_hidden() {
        use History::{Empty, Unknown};
        for (founders, replies, expected) in [
            (1, vec![], NextStep::StartCluster),
            (2, vec![Empty], NextStep::StartCluster),
            (2, vec![], NextStep::Wait),
            (3, vec![Empty], NextStep::Wait),
            (3, vec![Empty, Empty], NextStep::StartCluster),
            (3, vec![Empty, Unknown], NextStep::Wait),
            (5, vec![Empty; 2], NextStep::Wait),
            (5, vec![Empty; 3], NextStep::StartCluster),
        ] {
            assert_eq!(
                next_step(&answers(&replies), Some(founders)),
                expected,
                "{founders} {replies:?}"
            );
        }
    }

    #[test]
    fn waiting_reason_contains_the_errors_of_members() {
        let refused = "cannot reach node 2: it closed the connection: node 4 is not a member";
        let silent = "cannot reach node 3: no answer within 2s";
        for (join, errors, expected) in [
            (false, vec![], "before a new cluster begins".to_owned()),
            (false, vec![silent], format!("begins ({silent})")),
            (
                true,
                vec![refused, silent],
                format!("cluster join 4 --addr HOST:PORT ({refused}; {silent})"),
            ),
        ] {
            let errors: Vec<String> = errors.into_iter().map(str::to_owned).collect();
            let text = waiting_reason(NodeId::new(4), join, &errors);
            assert!(text.ends_with(&expected), "{text}");
        }
    }

    #[test]
    fn every_majority_contains_a_member_that_answered() {
        for founders in 2..10 {
            let majority = founders / 2 + 1;
            let silent = founders - 1 - others_needed(founders);
            assert!(silent < majority - 1, "{founders}");
        }
    }

    #[test]
    fn one_member_with_history_is_enough_to_register() {
        let grown = answers(&[History::Empty, History::Exists]);
        assert_eq!(
            next_step(&grown, Some(3)),
            NextStep::Register(NodeId::new(3))
        );
        assert_eq!(next_step(&grown, None), NextStep::Register(NodeId::new(3)));
        assert_eq!(
            next_step(&answers(&[History::Empty; 4]), None),
            NextStep::Wait
        );
    }

    #[test]
    fn member_without_a_majority_is_not_blamed() {
        let after = |waited| unregistered_reason(Path::new("d"), NodeId::new(1), waited, "refused");
        assert!(after(REGISTER_TIMEOUT).contains("(node 1 runs, but has no majority)"));
        assert!(after(Duration::ZERO).contains("refused"));
    }

    #[test]
    fn record_keeps_incarnation_and_decision() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        let mut record = NodeRecord::read_or_create(data).unwrap();
        assert_eq!((record.incarnation.len(), record.decision()), (32, None));
        record.founder = Some(true);
        record.write(data).unwrap();
        assert_eq!(NodeRecord::read_or_create(data).unwrap(), record);
        assert_eq!(record.decision(), Some(StartMode::Bootstrap));
        assert!(
            record.check(true, data).is_ok(),
            "the node may not have received data yet"
        );
        record.had_data = true;
        assert!(record.check(false, data).is_ok());
        let error = record.check(true, data).unwrap_err();
        assert!(error.to_string().contains("holds nothing"), "{error}");
        std::fs::write(data.join(FILE), b"{").unwrap();
        let error = NodeRecord::read_or_create(data).unwrap_err();
        assert!(error.damage().unwrap().contains("damaged"), "{error}");
    }
}
