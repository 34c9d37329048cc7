//! Calls and replies with their names, as coordinators send them.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::UnitDeserializer;
use serde::de::{
    DeserializeOwned, EnumAccess, Error as _, IntoDeserializer, VariantAccess, Visitor,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A call in a message: a map from its name to its arguments, as serde encodes an enum.
pub(super) struct NamedCall<'c, C>(pub(super) &'c C);

impl<C: Declared> Serialize for NamedCall<'_, C> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_newtype_variant("ShardCall", 0, C::NAME, self.0)
    }
}

/// A [`NamedCall`] as it is read. With `IgnoredAny` as `A`, only the name is read.
pub(crate) struct ReceivedCall<A> {
    pub(crate) name: String,
    pub(super) arguments: A,
}

impl<'de, A: Deserialize<'de>> Deserialize<'de> for ReceivedCall<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("ShardCall", &[], CallVisitor(PhantomData))
    }
}

struct CallVisitor<A>(PhantomData<A>);

impl<'de, A: Deserialize<'de>> Visitor<'de> for CallVisitor<A> {
    type Value = ReceivedCall<A>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a call to the leader of a shard")
    }

    fn visit_enum<E: EnumAccess<'de>>(self, call: E) -> Result<Self::Value, E::Error> {
        let (name, value) = call.variant()?;
        let arguments = value.newtype_variant()?;
        Ok(ReceivedCall { name, arguments })
    }
}

/// A reply in a message: a map from its name to its value, or only the name [`DONE`].
pub(super) struct NamedReply<C: Declared>(pub(super) C::Reply);

impl<C: Declared> Serialize for NamedReply<C> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match C::REPLY_NAME {
            DONE => serializer.serialize_unit_variant("ShardReply", 0, DONE),
            name => serializer.serialize_newtype_variant("ShardReply", 0, name, &self.0),
        }
    }
}

impl<'de, C: Declared> Deserialize<'de> for NamedReply<C> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("ShardReply", &[], ReplyVisitor(PhantomData))
    }
}

struct ReplyVisitor<C>(PhantomData<C>);

impl<'de, C: Declared> Visitor<'de> for ReplyVisitor<C> {
    type Value = NamedReply<C>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the reply {}", C::REPLY_NAME)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, reply: A) -> Result<Self::Value, A::Error> {
        let (name, value) = reply.variant::<String>()?;
        if name != C::REPLY_NAME {
            return Err(A::Error::custom(format!("unexpected reply {name}")));
        }
        if name == DONE {
            value.unit_variant()?;
            let unit: UnitDeserializer<A::Error> = ().into_deserializer();
            return C::Reply::deserialize(unit).map(NamedReply);
        }
        value.newtype_variant().map(NamedReply)
    }
}

/// Name of the reply of calls that return nothing.
pub(crate) const DONE: &str = "Done";

/// The form of a call in messages. [`shard_call!`](super::shard_call) implements it.
pub(crate) trait Declared: Clone + Serialize + Send + Sync + 'static {
    type Reply: Serialize + DeserializeOwned + Send;
    const NAME: &'static str;
    const REPLY_NAME: &'static str;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::wire::{self, LeaderAnswer};
    use crate::foundation::error::EngineError;
    use crate::routing::{Leader, ShardCall, shard_call};

    /// Calls and replies in the form in which release 0.1 defines them.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum OldCall {
        HasFile { digest: String },
        Unit(Vec<u32>),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum OldReply {
        Done,
        HasFile(bool),
    }

    shard_call! {
        struct HasFile {
            digest: String,
        } -> bool;
    }

    impl ShardCall for HasFile {
        const ACTION: &'static str = "read a file";

        async fn serve(self, _: Leader) -> Result<bool, EngineError> {
            Ok(true)
        }
    }

    shard_call! {
        /// A call with a list as its only argument, and without a result.
        struct Numbers as Unit(Vec<u32>);
    }

    impl ShardCall for Numbers {
        const ACTION: &'static str = "store numbers";

        async fn serve(self, _: Leader) -> Result<(), EngineError> {
            Ok(())
        }
    }

    fn bytes(message: &impl Serialize) -> Vec<u8> {
        wire::encode("a test", message).unwrap().to_vec()
    }

    #[test]
    fn calls_have_the_encoding_of_release_0_1() {
        let digest = "sha256:00".to_owned();
        let old = OldCall::HasFile {
            digest: digest.clone(),
        };
        assert_eq!(bytes(&NamedCall(&HasFile { digest })), bytes(&old));
        let numbers = vec![1, 2];
        let old = OldCall::Unit(numbers.clone());
        assert_eq!(bytes(&NamedCall(&Numbers(numbers))), bytes(&old));
        let read: ReceivedCall<Numbers> = wire::decode("", &bytes(&old)).unwrap();
        assert_eq!((&*read.name, read.arguments.0), ("Unit", vec![1, 2]));
    }

    #[test]
    fn replies_have_the_encoding_of_release_0_1() {
        let old = LeaderAnswer::Shard(OldReply::HasFile(true));
        let new = LeaderAnswer::Shard(NamedReply::<HasFile>(true));
        assert_eq!(bytes(&new), bytes(&old));
        let read: LeaderAnswer<NamedReply<HasFile>> = wire::decode("", &bytes(&old)).unwrap();
        assert!(matches!(read, LeaderAnswer::Shard(NamedReply(true))));

        let old = LeaderAnswer::Shard(OldReply::Done);
        let new = LeaderAnswer::Shard(NamedReply::<Numbers>(()));
        assert_eq!(bytes(&new), bytes(&old));
        let read: LeaderAnswer<NamedReply<Numbers>> = wire::decode("", &bytes(&old)).unwrap();
        assert!(matches!(read, LeaderAnswer::Shard(NamedReply(()))));
        assert!(wire::decode::<LeaderAnswer<NamedReply<HasFile>>>("", &bytes(&old)).is_err());
    }
}
