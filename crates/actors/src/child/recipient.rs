//! A child as the receiver of one message.

use actix::{Actor, Context, Handler, Message};
use futures::future::BoxFuture;

use super::handle::ChildRef;
use crate::error::SendError;

/// A [`ChildRef`] without the type of its actor, so that a sender needs to import only the message.
pub trait Recipient<M: Message>: Send + Sync {
    /// See [`ChildRef::try_send`].
    fn try_send(&self, message: M) -> Result<(), SendError>;

    /// See [`ChildRef::send`].
    fn send(&self, message: M) -> BoxFuture<'static, Result<M::Result, SendError>>;
}

impl<A, M> Recipient<M> for ChildRef<A>
where
    A: Actor<Context = Context<A>> + Handler<M>,
    M: Message<Result: Send> + Send + 'static,
{
    fn try_send(&self, message: M) -> Result<(), SendError> {
        Self::try_send(self, message)
    }

    fn send(&self, message: M) -> BoxFuture<'static, Result<M::Result, SendError>> {
        Box::pin(Self::send(self, message))
    }
}
