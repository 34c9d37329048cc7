//! The handle that senders hold.

use std::fmt;
use std::future::Future;
use std::sync::Arc;

use actix::{Actor, Context, Handler, Message};
use tokio::sync::{oneshot, watch};

use super::message::{Ask, Tell};
use super::state::{AnyChild, Child, Phase};
use crate::error::{EndReason, SendError};
use crate::key::ChildKey;

/// A handle to a child, which stays valid when the child restarts. It is cheap to clone and keeps
/// nothing alive.
pub struct ChildRef<A: Actor<Context = Context<A>>> {
    child: Arc<Child<A>>,
}

impl<A: Actor<Context = Context<A>>> ChildRef<A> {
    pub(crate) fn new(child: Arc<Child<A>>) -> Self {
        Self { child }
    }

    #[must_use]
    pub fn key(&self) -> &ChildKey {
        self.child.child_key()
    }

    /// Queues a message without waiting for a reply. If the incarnation crashes before it takes the
    /// message, the message is lost without an error.
    ///
    /// # Errors
    /// [`SendError::Busy`], [`SendError::Restarting`] or [`SendError::Gone`].
    pub fn try_send<M>(&self, message: M) -> Result<(), SendError>
    where
        A: Handler<M>,
        M: Message + Send + 'static,
    {
        let permit = self.child.permit()?;
        self.child.push(Box::new(Tell { message, permit }))?;
        Ok(())
    }

    /// Queues a message at once, and returns the future of its reply. If the future is dropped
    /// before the actor takes the message, the message is cancelled.
    ///
    /// # Errors
    /// Any [`SendError`]. See [`SendError::is_retryable`].
    pub fn send<M>(
        &self,
        message: M,
    ) -> impl Future<Output = Result<M::Result, SendError>> + use<A, M>
    where
        A: Handler<M>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        let queued = self.child.permit().map(Arc::new).and_then(|permit| {
            let (reply, answer) = oneshot::channel();
            let envelope = Ask {
                message,
                reply,
                permit: Arc::clone(&permit),
            };
            let incarnation = self.child.push(Box::new(envelope))?;
            Ok((answer, incarnation, permit))
        });
        let child = Arc::clone(&self.child);
        async move {
            let (answer, incarnation, _permit) = queued?;
            match answer.await {
                Ok(reply) => Ok(reply),
                Err(_) => Err(why_no_reply(&child, incarnation).await),
            }
        }
    }

    /// Returns the current phase.
    #[must_use]
    pub fn phase(&self) -> Phase<A> {
        self.child.phase()
    }

    /// Subscribes to the child's phases. They contain the address of each incarnation.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Phase<A>> {
        self.child.subscribe()
    }

    /// Waits until the child has ended and will not be restarted.
    pub async fn ended(&self) -> EndReason {
        let mut phases = self.watch();
        loop {
            if let Phase::Gone(reason) = &*phases.borrow_and_update() {
                return reason.clone();
            }
            if phases.changed().await.is_err() {
                return EndReason::Shutdown;
            }
        }
    }
}

/// Returns why a reply channel was closed. If the incarnation has just crashed, this waits for its
/// supervisor's decision about a restart.
async fn why_no_reply<A: Actor<Context = Context<A>>>(
    child: &Child<A>,
    incarnation: u64,
) -> SendError {
    if let Some(error) = child.fate(incarnation) {
        return error;
    }
    let mut phases = child.subscribe();
    loop {
        phases.mark_unchanged();
        if let Some(error) = child.fate(incarnation) {
            return error;
        }
        if phases.changed().await.is_err() {
            return SendError::Restarting {
                key: child.child_key().clone(),
            };
        }
    }
}

impl<A: Actor<Context = Context<A>>> Clone for ChildRef<A> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.child))
    }
}

impl<A: Actor<Context = Context<A>>> fmt::Debug for ChildRef<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildRef")
            .field("key", self.key())
            .field("phase", &self.phase())
            .finish()
    }
}
