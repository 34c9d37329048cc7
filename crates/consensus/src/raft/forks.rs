//! Keeps replicas with different histories apart.
//!
//! Raft assumes that a leader has all commits. This fails if a majority has forgotten some, or if nodes were restored from
//! different backups. So a leader sends nothing to a replica before it has checked the replica's [`Report`], once for each
//! term and process. The answer to a candidate contains the report, so a failover takes no further round trip.
//!
//! If the histories differ, votes do not count, and both nodes show a [`Fork`]. The replica's node fails only if a majority
//! still follows the leader. So a single node that returns cannot stop the others.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use openraft::Instant as _;

use super::message::{Answer, ForkNotice, Report};
use crate::{
    failure::FailureReport,
    ids::{NodeId, ShardId},
    network::Network,
    options::Options,
    raft_types::{RaftInstant, Vote},
    status::{Fork, ForkCause},
    store::{History, SharedHistory, WeakLog, lock},
};

/// What is known about the replica on another node.
#[derive(Clone, Copy)]
enum Finding {
    /// It may follow this node in this term.
    Agrees(u64),
    /// Since this time.
    Differs(ForkCause, RaftInstant),
}

/// The circumstances of a request for a report. Its result holds only for them.
#[derive(Clone, Copy)]
pub(super) struct Inquiry {
    node: NodeId,
    process: Option<u64>,
    /// The vote of this node.
    vote: Option<Vote>,
}

/// The result of a comparison.
pub(super) enum Verdict {
    /// Raft's own rules are enough.
    Proceed,
    /// The replica has commits that this node lacks, which is normal unless this node leads.
    Behind,
    /// The replica must get this notice, and nothing else.
    Forked(ForkNotice),
}

/// Compares one replica with the others of its shard.
pub(super) struct ForkGuard {
    shard: ShardId,
    node: NodeId,
    network: Arc<dyn Network>,
    failures: FailureReport,
    log: WeakLog,
    pub(super) history: Arc<SharedHistory>,
    /// Each with the process of the other node.
    findings: Mutex<BTreeMap<NodeId, (Option<u64>, Finding)>>,
}

fn term(vote: Option<Vote>) -> u64 {
    vote.map_or(0, |it| it.leader_id.term)
}

impl ForkGuard {
    pub(super) fn new(
        shard: ShardId,
        options: &Options,
        failures: FailureReport,
        log: WeakLog,
        history: Arc<SharedHistory>,
    ) -> Self {
        Self {
            shard,
            node: options.node_id,
            network: Arc::clone(&options.network),
            failures,
            log,
            history,
            findings: Mutex::default(),
        }
    }

    pub(super) fn report(&self) -> Answer<Report> {
        let mut history = self.history.recent();
        if let Some(last) = &mut history.last
            && let Ok(Some(entry)) = self.log.point(last.index)
            && entry.term == last.term
        {
            *last = entry;
        }
        // Read last, so that no entry of the history was committed in a later term.
        let term = term(self.log.vote()?);
        Ok(Report { term, history })
    }

    /// Must be called before a report is requested.
    pub(super) fn inquire(&self, node: NodeId) -> Answer<Inquiry> {
        Ok(Inquiry {
            node,
            process: self.network.process(node),
            vote: self.log.vote()?,
        })
    }

    pub(super) fn is_settled(&self, inquiry: Inquiry) -> bool {
        match lock(&self.findings).get(&inquiry.node) {
            Some(&(process @ Some(_), Finding::Agrees(agreed))) => {
                process == inquiry.process && agreed == term(inquiry.vote)
            }
            _ => false,
        }
    }

    /// Judges the report in the answer to a candidate. `None`: the other release sends none.
    pub(super) fn judge_voter(&self, inquiry: Inquiry, report: Option<Report>) -> Answer<Verdict> {
        let Some(report) = report else {
            return Ok(self.settle(inquiry));
        };
        Ok(match self.compare(inquiry, &report.history, None)? {
            // In another term, it may still get commits from another leader.
            Verdict::Proceed if report.term == term(inquiry.vote) => self.settle(inquiry),
            verdict => verdict,
        })
    }

    /// Judges the report that a leader has requested. `followed`: when a majority has last acknowledged this leader.
    pub(super) fn judge_follower(
        &self,
        inquiry: Inquiry,
        report: Option<Report>,
        followed: Option<RaftInstant>,
    ) -> Answer<Verdict> {
        let Some(report) = report else {
            return Ok(self.settle(inquiry));
        };
        let leads = inquiry
            .vote
            .is_some_and(|it| it.committed && it.leader_id.voted_for == self.node.get());
        Ok(match self.compare(inquiry, &report.history, followed)? {
            Verdict::Proceed => self.settle(inquiry),
            // This leader is deposed, and learns it from the replica's refusal.
            Verdict::Behind if report.term > term(inquiry.vote) => self.settle(inquiry),
            Verdict::Behind if leads && self.log.vote()? == inquiry.vote => {
                self.forked(inquiry, ForkCause::LostCommits, followed)
            }
            verdict => verdict,
        })
    }

    fn compare(
        &self,
        inquiry: Inquiry,
        other: &History,
        followed: Option<RaftInstant>,
    ) -> Answer<Verdict> {
        let Some(last) = other.last else {
            return Ok(Verdict::Proceed);
        };
        // Read first, so that the history covers an entry that is purged.
        let entry = self.log.point(last.index)?;
        let own = self.history.whole();
        if own.has_other_origin(other) {
            return Ok(self.forked(inquiry, ForkCause::Origin, followed));
        }
        if own.contradicts(other)
            || entry.is_some_and(|it| it.term == last.term && it.contradicts(last))
        {
            return Ok(self.forked(inquiry, ForkCause::LostCommits, followed));
        }
        let has_last = match entry {
            Some(entry) => entry.term == last.term,
            None => own.last.is_some_and(|it| it.index >= last.index),
        };
        Ok(if has_last {
            Verdict::Proceed
        } else {
            Verdict::Behind
        })
    }

    fn settle(&self, inquiry: Inquiry) -> Verdict {
        let finding = Finding::Agrees(term(inquiry.vote));
        lock(&self.findings).insert(inquiry.node, (inquiry.process, finding));
        Verdict::Proceed
    }

    fn forked(&self, inquiry: Inquiry, cause: ForkCause, followed: Option<RaftInstant>) -> Verdict {
        let since = self.note(inquiry.node, cause);
        let is_same_process = self.network.process(inquiry.node) == inquiry.process;
        Verdict::Forked(ForkNotice {
            from: self.node,
            cause,
            must_stop: is_same_process && followed > Some(since),
        })
    }

    /// Records a fork, and returns since when it is known.
    fn note(&self, node: NodeId, cause: ForkCause) -> RaftInstant {
        let (shard, process) = (self.shard, self.network.process(node));
        let mut findings = lock(&self.findings);
        if let Some(&(known, Finding::Differs(_, since))) = findings.get(&node)
            && known == process
        {
            return since;
        }
        let (problem, now) = (Fork { shard, node, cause }, RaftInstant::now());
        tracing::error!(%problem, "replicas have different histories");
        findings.insert(node, (process, Finding::Differs(cause, now)));
        now
    }

    pub(super) fn take_notice(&self, notice: ForkNotice) {
        self.note(notice.from, notice.cause);
        if notice.must_stop {
            let action = format!("follow node {} in shard {}", notice.from, self.shard);
            let cause = match notice.cause {
                ForkCause::Origin => "the other nodes were restored from another backup",
                ForkCause::LostCommits => "the other nodes have lost commits that this node has",
            };
            self.failures.diverged(action, cause);
        }
    }

    /// Returns the known forks. One ends when the other node leaves the shard, or returns as another process.
    pub(super) fn forks(&self, is_member: impl Fn(NodeId) -> bool) -> Vec<Fork> {
        let (shard, findings) = (self.shard, lock(&self.findings).clone());
        let forks = findings.into_iter().filter_map(|(node, (known, finding))| {
            let Finding::Differs(cause, _) = finding else {
                return None;
            };
            let is_same = self
                .network
                .process(node)
                .is_none_or(|it| Some(it) == known);
            (is_same && is_member(node)).then_some(Fork { shard, node, cause })
        });
        forks.collect()
    }
}
