//! Publishes which node leads a shard, for the actors that run on the leader.

use std::sync::atomic::{AtomicU64, Ordering};

use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;
use tracing::debug;

use crate::{
    failure::FailureReport,
    ids::{NodeId, ShardId, Term},
    raft::{is_leader, term_of},
    raft_types::ServerMetricsWatch,
};

/// The leadership of a shard, as this node knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The highest known term. While `local` is true, it is the fence for proposals.
    pub term: Term,
    pub leader: Option<NodeId>,
    /// This node leads the shard, and its state is complete: it has applied the first entry of its
    /// own term, and so everything that earlier leaders committed. See also
    /// [`Options::may_lead`](crate::Options::may_lead).
    pub local: bool,
}

/// Combines openraft's view of a shard with the state store's view, and publishes the result.
///
/// A new leader first appends an empty entry in its own term. So its state is complete when an
/// entry of that term has been applied. `applied_term` is the term of the last applied entry.
/// `changes` counts new leaders.
pub(crate) async fn follow(
    shard: ShardId,
    mut server: ServerMetricsWatch,
    mut applied_term: watch::Receiver<u64>,
    mut may_lead: watch::Receiver<bool>,
    mut closing: watch::Receiver<bool>,
    failures: FailureReport,
    (out, changes): (&watch::Sender<Leadership>, &AtomicU64),
) {
    let mut last = None;
    loop {
        let next = {
            let server = server.borrow_and_update();
            let term = term_of(&server);
            let is_allowed =
                *may_lead.borrow_and_update() || server.membership_config.voter_ids().count() == 1;
            Leadership {
                term: Term::new(term),
                leader: server.current_leader.map(NodeId::new),
                local: is_leader(&server)
                    && *applied_term.borrow_and_update() == term
                    && is_allowed,
            }
        };
        if next.leader.is_some() && last != Some((next.term, next.leader)) {
            last = Some((next.term, next.leader));
            changes.fetch_add(1, Ordering::Relaxed);
        }
        let changed = out.send_if_modified(|current| {
            let changed = *current != next;
            *current = next;
            changed
        });
        if changed {
            debug!(%shard, term = %next.term, leader = ?next.leader, local = next.local, "leadership changed");
        }
        let open = tokio::select! {
            _ = closing.wait_for(|closing| *closing) => break,
            changed = server.changed() => changed.is_ok(),
            changed = applied_term.changed() => changed.is_ok(),
            Ok(()) = may_lead.changed() => true,
        };
        if !open {
            if !*closing.borrow() {
                failures.report(
                    format!("replicate shard {shard}"),
                    "its consensus task ended; the log contains the reason",
                );
            }
            break;
        }
    }
    out.send_modify(|current| {
        current.local = false;
        current.leader = None;
    });
}
