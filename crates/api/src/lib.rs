//! The HTTP API of a coordinator: JSON over HTTP, in front of the engine.
//!
//! [`routes`] lists every route with the permission that it needs. [`access`] checks the permission. Then a
//! handler converts the request into one call to the engine or a store, and the result into JSON. An error
//! becomes an [`ErrorBody`](meson_protocol::api::ErrorBody). To add a route, write a handler and one line in
//! [`routes::table`].
//!
//! Imports point down this list:
//!
//! * [`server`]: starts and stops the HTTP server. [`starting`]: answers requests while the coordinator starts.
//! * [`routes`].
//! * Handlers: [`runs`], [`sweeps`] (iterations of loops), [`pause`], [`workflows`], [`gates`] (signals and approvals), [`artifacts`],
//!   [`bundles`] (files of workflows), [`logs`], [`log_search`], [`reports`],
//!   [`inputs`], [`uploads`], [`content`] (stored files), [`tasks`] (progress, gangs), [`secrets`], [`owners`],
//!   [`slots`] (limits of steps), [`stream`] (changes as they happen), [`pools`], [`cluster`] (nodes, health,
//!   metrics), [`tokens`], [`sign_in`] (cookies), [`sign_on`] (OpenID Connect).
//! * [`destination`]: the owner and the place of an upload. [`local_space`]: the files of `mesond dev` beside its store.
//! * [`headers`]: headers for browsers, compression. [`interface`]: files of the web interface.
//! * [`openapi`]: describes all routes in the OpenAPI format.
//! * [`access`]: tokens, permissions, private owners, audit log. [`requests`]: metrics of requests. [`extractors`]: errors of
//!   invalid requests.
//! * [`forward`]: passes requests on while this node lacks a store.
//! * [`limits`]: time and memory for request bodies.
//! * [`options`], [`error`].

mod access;
mod aliases;
mod artifacts;
mod bundles;
mod cluster;
mod content;
mod destination;
mod error;
mod extractors;
mod forward;
mod gates;
mod headers;
mod inputs;
mod interface;
mod limits;
mod local_space;
mod log_search;
mod log_uploads;
mod logs;
mod openapi;
mod options;
mod owners;
mod pause;
mod pools;
mod projects;
#[cfg(test)]
#[path = "../../../docs/reference/generate.rs"]
mod reference;
mod reports;
mod requests;
mod routes;
mod run_names;
mod runs;
mod secrets;
mod server;
mod sign_in;
mod sign_on;
mod slots;
mod stacks;
mod starting;
mod store;
mod stream;
mod sweeps;
mod tasks;
#[cfg(test)]
mod tests;
mod tokens;
mod training;
mod uploads;
mod whose;
mod workflows;

pub use error::ApiError;
pub use options::{AccessOptions, ApiOptions, LocalFolders, Separation, WebFile};
pub use server::Api;
pub use starting::Starting;
