//! Tests of all routes against a coordinator that serves them over HTTP.

mod access;
mod artifacts;
mod bad_input;
mod errors;
mod interface;
mod log_search;
mod logs;
mod metrics;
mod openapi;
mod privacy;
mod reference;
mod reports;
mod secrets;
mod server;
mod sign_in;
mod sign_on;
mod stream;
mod sweeps;
