//! Messages in a mailbox: typed for the sender, type-erased for the queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use actix::dev::MessageResponse;
use actix::{Actor, Context, Handler, Message};
use tokio::sync::oneshot;

/// One place in a mailbox. It is released when dropped.
pub(super) struct Permit(Arc<AtomicUsize>);

impl Permit {
    /// Takes one of `capacity` places. Returns `None` if all are taken.
    pub(super) fn take(in_flight: &Arc<AtomicUsize>, capacity: usize) -> Option<Self> {
        in_flight
            .try_update(Ordering::AcqRel, Ordering::Acquire, |n| {
                (n < capacity).then_some(n + 1)
            })
            .ok()
            .map(|_| Self(Arc::clone(in_flight)))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A message without its type, which only the receiving actor knows.
pub(super) trait Envelope<A: Actor>: Send {
    /// Handles the message. Calls `crashed` if the handler panics, before the sender can notice.
    fn deliver(self: Box<Self>, actor: &mut A, ctx: &mut A::Context, crashed: &dyn Fn());
}

/// Calls a function if it is dropped during a panic.
///
/// It is declared after the reply channel, and so is dropped before it. A sender on another thread
/// must not see its reply channel close while the actor still seems to run.
struct OnPanic<'a>(&'a dyn Fn());

impl Drop for OnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (self.0)();
        }
    }
}

/// A message without a reply. It holds its place in the mailbox until the actor takes it.
pub(super) struct Tell<M> {
    pub(super) message: M,
    pub(super) permit: Permit,
}

impl<A, M> Envelope<A> for Tell<M>
where
    A: Actor<Context = Context<A>> + Handler<M>,
    M: Message + Send + 'static,
{
    fn deliver(self: Box<Self>, actor: &mut A, ctx: &mut Context<A>, _: &dyn Fn()) {
        let Self { message, permit } = *self;
        drop(permit);
        actor.handle(message, ctx).handle(ctx, None);
    }
}

/// A message with a reply. Sender and mailbox share its place, which is free again when both have
/// dropped it. So requests that take long to answer are limited too.
pub(super) struct Ask<M: Message> {
    pub(super) message: M,
    pub(super) reply: oneshot::Sender<M::Result>,
    pub(super) permit: Arc<Permit>,
}

impl<A, M> Envelope<A> for Ask<M>
where
    A: Actor<Context = Context<A>> + Handler<M>,
    M: Message + Send + 'static,
    M::Result: Send,
{
    fn deliver(self: Box<Self>, actor: &mut A, ctx: &mut Context<A>, crashed: &dyn Fn()) {
        let Self {
            message,
            reply,
            permit,
        } = *self;
        // If the sender gave up while the message waited, the message is cancelled, as in actix.
        if reply.is_closed() {
            return;
        }
        drop(permit);
        let guard = OnPanic(crashed);
        let response = actor.handle(message, ctx);
        drop(guard);
        response.handle(ctx, Some(reply));
    }
}
