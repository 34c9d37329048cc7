//! Takes the limits of an attempt or a run, and releases them.

use std::sync::Arc;
use std::time::Duration;

use meson_core::automation::limits::LimitChange;
use tokio::sync::{oneshot, watch};
use tracing::warn;

use super::calls::{ChangeLimit, ReadLimit};
use super::claim::Claim;
use super::lines::{Lines, Place};
use crate::foundation::layout::ShardKey;
use crate::routing::Node;

/// How often a request checks whether it has its slots, if too many calls wait.
const CHECK: Duration = Duration::from_secs(2);
/// Pause after an error.
const RETRY: Duration = Duration::from_secs(1);

/// The slots of an attempt or a run, or its wait for them.
///
/// If this value is dropped without [`release`](Self::release), the slots are kept: the next actor of
/// the same attempt or run takes them over.
pub(crate) struct Hold {
    taken: watch::Receiver<bool>,
    release: oneshot::Sender<()>,
}

/// An error means that the actor has ended without a release.
type Released = oneshot::Receiver<()>;

impl Hold {
    /// Begins to take these slots, in this order.
    pub(crate) fn take(node: &Node, lines: &Arc<Lines>, claims: Vec<Claim>) -> Self {
        let (has_taken, taken) = watch::channel(claims.is_empty());
        let (release, released) = oneshot::channel();
        let (node, lines) = (node.clone(), Arc::clone(lines));
        if !claims.is_empty() {
            tokio::spawn(async move {
                tokio::select! {
                    () = node.closed() => {}
                    () = hold(&node, &lines, &claims, &has_taken, released) => {}
                }
            });
        }
        Self { taken, release }
    }

    /// Returns whether all slots are taken.
    pub(crate) fn is_taken(&self) -> bool {
        *self.taken.borrow()
    }

    /// Waits until all slots are taken. Never completes if that does not happen.
    pub(crate) fn taken(&self) -> impl Future<Output = ()> + use<> {
        let mut taken = self.taken.clone();
        async move {
            if taken.wait_for(|taken| *taken).await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Releases the slots, or stops waiting for them.
    pub(crate) fn release(self) {
        // Without a receiver, there is nothing to release.
        let _ = self.release.send(());
    }
}

async fn hold(
    node: &Node,
    lines: &Lines,
    claims: &[Claim],
    has_taken: &watch::Sender<bool>,
    mut released: Released,
) {
    for (taken, claim) in claims.iter().enumerate() {
        let place = tokio::select! {
            place = lines.enter(claim) => place,
            released = &mut released => return leave(node, &claims[..taken], released.is_ok()).await,
        };
        // Must not be interrupted: a release could overtake the request.
        while !join(node, claim).await {
            tokio::select! {
                () = wait(node, claim, &place) => {}
                released = &mut released => {
                    return leave(node, &claims[..=taken], released.is_ok()).await;
                }
            }
        }
    }
    has_taken.send_replace(true);
    let released = released.await;
    leave(node, claims, released.is_ok()).await;
}

/// Requests slots. Returns whether they are taken.
async fn join(node: &Node, claim: &Claim) -> bool {
    let call = ChangeLimit {
        limit: claim.limit.clone(),
        change: LimitChange::Join(claim.request.clone()),
    };
    loop {
        match node
            .call(&ShardKey::limit(&claim.limit), call.clone())
            .await
        {
            Ok(taken) => return taken,
            Err(error) => {
                warn!(limit = claim.limit, %error, "cannot take slots, trying again");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// Waits until a request has left the stored queue.
async fn wait(node: &Node, claim: &Claim, place: &Place<'_>) {
    loop {
        let mut call = ReadLimit::now(&claim.limit);
        let permit = place.waiting_call();
        // After a restart, a request in the line may have slots already. So the first read does not wait.
        if place.knows_limit() {
            call.holder.clone_from(&claim.request.holder);
            match permit {
                Some(_) => call.wait = node.timing().long_poll,
                None => tokio::time::sleep(CHECK).await,
            }
        }
        match node.call(&ShardKey::limit(&claim.limit), call).await {
            Ok(limit) if limit.position(&claim.request.holder).is_none() => return,
            Ok(limit) => place.learn(&limit),
            Err(error) => {
                warn!(limit = claim.limit, %error, "cannot wait for slots, trying again");
                return tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// Releases slots, if the actor has asked for it.
async fn leave(node: &Node, claims: &[Claim], is_released: bool) {
    for claim in claims.iter().filter(|_| is_released) {
        let call = ChangeLimit {
            limit: claim.limit.clone(),
            change: LimitChange::Leave(vec![claim.request.holder.clone()]),
        };
        if let Err(error) = node.call(&ShardKey::limit(&claim.limit), call).await {
            warn!(limit = claim.limit, %error, "cannot release slots; the limit's leader does it later");
        }
    }
}
