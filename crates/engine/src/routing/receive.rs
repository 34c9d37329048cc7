//! Finds the implementation of a call that another coordinator has sent.

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use serde::de::DeserializeOwned;

use super::message::{Declared, NamedReply, ReceivedCall};
use super::read::{ReadCall, Replica};
use super::{Leader, ShardCall};
use crate::cluster::wire::{self, LeaderAnswer, LeaderCall};
use crate::foundation::error::EngineError;

/// Serves a decoded call, and returns the encoded reply.
pub(crate) type Serve<L> =
    Box<dyn FnOnce(L) -> BoxFuture<'static, Result<Bytes, EngineError>> + Send>;

/// Reads the requests for one call. Each [`shard_call!`](super::shard_call) registers one.
pub(crate) struct Handler<L> {
    name: &'static str,
    #[cfg(test)]
    reply_name: &'static str,
    read: fn(&[u8]) -> Result<Serve<L>, EngineError>,
}

inventory::collect!(Handler<Leader>);
inventory::collect!(Handler<Replica>);

impl<L: Send + 'static> Handler<L> {
    pub(crate) const fn of<C: ShardCall<L> + DeserializeOwned>() -> Self {
        Self {
            name: C::NAME,
            #[cfg(test)]
            reply_name: C::REPLY_NAME,
            read: read::<L, C>,
        }
    }
}

impl Handler<Replica> {
    pub(crate) const fn of_read<C: ReadCall + DeserializeOwned>() -> Self {
        Self {
            name: C::NAME,
            #[cfg(test)]
            reply_name: C::REPLY_NAME,
            read: |request| {
                let call: C = arguments(request)?;
                Ok(Box::new(|replica| {
                    Box::pin(ready(replica.serve(call).and_then(encode::<C>)))
                }))
            },
        }
    }
}

/// Decodes a request that contains the call with this name. `None`: no call for an `L` has this name.
pub(crate) fn receive<L>(name: &str, request: &[u8]) -> Option<Result<Serve<L>, EngineError>>
where
    Handler<L>: inventory::Collect,
{
    let mut handlers = inventory::iter::<Handler<L>>.into_iter();
    Some((handlers.find(|it| it.name == name)?.read)(request))
}

fn read<L: Send + 'static, C>(request: &[u8]) -> Result<Serve<L>, EngineError>
where
    C: ShardCall<L> + DeserializeOwned,
{
    let call: C = arguments(request)?;
    Ok(Box::new(|leader| {
        Box::pin(async { encode::<C>(call.serve(leader).await?) })
    }))
}

fn arguments<C: DeserializeOwned>(request: &[u8]) -> Result<C, EngineError> {
    let request: LeaderCall<ReceivedCall<C>> = wire::decode("a request of a coordinator", request)?;
    let LeaderCall::Shard { call, .. } = request;
    Ok(call.arguments)
}

fn encode<C: Declared>(reply: C::Reply) -> Result<Bytes, EngineError> {
    let reply = LeaderAnswer::Shard(NamedReply::<C>(reply));
    wire::encode("a reply to a coordinator", &reply)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn calls_have_unique_names_and_keep_them() {
        let mut replies = BTreeMap::new();
        let plain = inventory::iter::<Handler<Leader>>().map(|it| (it.name, it.reply_name));
        let of_actors = inventory::iter::<Handler<crate::actors::ActorLeader>>();
        for (name, reply) in plain.chain(of_actors.map(|it| (it.name, it.reply_name))) {
            let other = replies.insert(name, reply);
            assert_eq!(other, None, "two calls are named {name}");
        }
        let recorded = include_str!("names.txt").lines();
        for line in recorded.filter(|line| !line.starts_with('#')) {
            let (call, reply) = line.split_once(' ').unwrap();
            assert_eq!(replies.get(call), Some(&reply), "{call}");
        }
    }
}
