//! Tests of the automation of a shard, with plain values.

mod days;
mod notifications;
mod schedules;
mod shard;
mod signals;
mod triggers;
