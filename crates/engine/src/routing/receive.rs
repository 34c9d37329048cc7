//! Finds the implementation of a call that another coordinator has sent.

use bytes::Bytes;
use futures::future::BoxFuture;

use super::message::{NamedReply, ReceivedCall};
use super::{Leader, ShardCall};
use crate::cluster::wire::{self, LeaderAnswer, LeaderCall};
use crate::foundation::error::EngineError;

/// Serves a decoded call, and returns the encoded reply.
pub(crate) type Serve =
    Box<dyn FnOnce(Leader) -> BoxFuture<'static, Result<Bytes, EngineError>> + Send>;

/// Reads the requests for one call. Each [`shard_call!`](super::shard_call) registers one.
pub(crate) struct Handler {
    name: &'static str,
    #[cfg(test)]
    reply_name: &'static str,
    read: fn(&[u8]) -> Result<Serve, EngineError>,
}

inventory::collect!(Handler);

impl Handler {
    pub(crate) const fn of<C: ShardCall>() -> Self {
        Self {
            name: C::NAME,
            #[cfg(test)]
            reply_name: C::REPLY_NAME,
            read: read::<C>,
        }
    }
}

/// Decodes a request that contains the call with this name.
pub(crate) fn receive(name: &str, request: &[u8]) -> Result<Serve, EngineError> {
    let mut handlers = inventory::iter::<Handler>.into_iter();
    match handlers.find(|handler| handler.name == name) {
        Some(handler) => (handler.read)(request),
        None => Err(EngineError::Internal {
            action: "serve another coordinator",
            reason: format!("unknown call {name}; run the same release on all coordinators"),
        }),
    }
}

fn read<C: ShardCall>(request: &[u8]) -> Result<Serve, EngineError> {
    let request: LeaderCall<ReceivedCall<C>> = wire::decode("a request of a coordinator", request)?;
    let LeaderCall::Shard { call, .. } = request;
    Ok(Box::new(|leader| {
        Box::pin(async {
            let reply = NamedReply::<C>(call.arguments.serve(leader).await?);
            wire::encode("a reply to a coordinator", &LeaderAnswer::Shard(reply))
        })
    }))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;

    #[test]
    fn calls_have_unique_names_and_keep_them() {
        let mut replies = BTreeMap::new();
        for handler in inventory::iter::<Handler> {
            let other = replies.insert(handler.name, handler.reply_name);
            assert_eq!(other, None, "two calls are named {}", handler.name);
        }
        let recorded = include_str!("names.txt").lines();
        for line in recorded.filter(|line| !line.starts_with('#')) {
            let (call, reply) = line.split_once(' ').unwrap();
            assert_eq!(replies.get(call), Some(&reply), "{call}");
        }
    }

    #[test]
    fn unknown_calls_and_wrong_arguments_are_refused() {
        let error = |name: &str, arguments| {
            let call = json!({name: arguments});
            let request = LeaderCall::Shard { shard: 0, call };
            let request = wire::encode("a test", &request).unwrap();
            receive(name, &request).err().map(|error| error.to_string())
        };
        assert_eq!(
            error("HasBundle", json!({"digest": "d", "new": true})),
            None
        );
        let wrong = error("HasBundle", json!({})).unwrap();
        assert!(wrong.contains("missing field `digest`"), "{wrong}");
        let unknown = error("Future", json!({})).unwrap();
        assert!(unknown.contains("unknown call Future"), "{unknown}");
    }
}
