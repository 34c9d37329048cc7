//! Declares calls to shard leaders.

/// Declares a call with its arguments and its reply, and registers it for requests of other coordinators.
///
/// ```text
/// shard_call! {
///     /// Checks whether a bundle is stored.
///     pub(crate) struct HasBundle {
///         pub(crate) digest: String,
///     } -> bool;
/// }
/// ```
///
/// A call without `->` returns nothing. In messages, a call has the name of its struct, and a reply has the name of
/// its call. Released names must stay, so `as` sets other ones: `struct ChangeRun as Tell`, `-> Vec<String> as GangHosts`.
macro_rules! shard_call {
    ($(#[$meta:meta])* $vis:vis struct $Call:ident $(as $Name:ident)? { $($fields:tt)* } $($reply:tt)+) => {
        $(#[$meta])*
        #[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
        $vis struct $Call { $($fields)* }

        shard_call!(@declare $Call [$($Name)? $Call] $($reply)+);
    };
    ($(#[$meta:meta])* $vis:vis struct $Call:ident $(as $Name:ident)? ($($fields:tt)*) $($reply:tt)+) => {
        $(#[$meta])*
        #[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
        $vis struct $Call($($fields)*);

        shard_call!(@declare $Call [$($Name)? $Call] $($reply)+);
    };
    // The first name in the brackets counts.
    (@declare $Call:ident [$Name:ident $($Other:ident)?];) => {
        shard_call!(@register $Call, $Name, (), $crate::routing::DONE);
    };
    (@declare $Call:ident [$Name:ident $($Other:ident)?] -> $Reply:ty;) => {
        shard_call!(@register $Call, $Name, $Reply, stringify!($Name));
    };
    (@declare $Call:ident [$Name:ident $($Other:ident)?] -> $Reply:ty as $ReplyName:ident;) => {
        shard_call!(@register $Call, $Name, $Reply, stringify!($ReplyName));
    };
    (@register $Call:ident, $Name:ident, $Reply:ty, $reply_name:expr) => {
        impl $crate::routing::Declared for $Call {
            type Reply = $Reply;
            const NAME: &'static str = stringify!($Name);
            const REPLY_NAME: &'static str = $reply_name;
        }

        inventory::submit!($crate::routing::Handler::of::<$Call>());
    };
}

/// Registers a [`ReadCall`](super::ReadCall) for the requests of other coordinators to a replica.
///
/// ```text
/// on_replicas!(ReadBundle, action: "read a bundle", bulk: true);
/// ```
///
/// With `action`, it also implements [`ShardCall`](super::ShardCall): the leader does the same read, with everything that was
/// committed before. Omit `action` if the leader must do more.
macro_rules! on_replicas {
    ($Call:ident, action: $action:literal $(, bulk: $bulk:literal)?) => {
        impl $crate::routing::ShardCall for $Call {
            const ACTION: &'static str = $action;
            $(const BULK: bool = $bulk;)?

            async fn serve(
                self,
                leader: $crate::routing::Leader,
            ) -> Result<Self::Reply, $crate::foundation::error::EngineError> {
                leader.serve_read(self).await
            }
        }

        on_replicas!($Call);
    };
    ($Call:ident) => {
        impl $crate::routing::OnReplicas for $Call {}

        inventory::submit!($crate::routing::Handler::of_read::<$Call>());
    };
}

pub(crate) use {on_replicas, shard_call};
