//! Tests of the engine with a scripted broker.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

mod automation;
mod filters;
mod flows;
mod gates;
mod history;
mod limits;
mod notifications;
mod overload;
mod pausing;
mod pipeline;
mod regions;
mod registry;
mod restart;
mod retention;
mod reuse;
mod scripted;
mod secrets;
mod sessions;
mod steering;
mod stream;
mod time_left;
mod traces;
mod world;
