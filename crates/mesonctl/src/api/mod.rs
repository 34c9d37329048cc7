//! Requests to the HTTP API of a cluster.

pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod members;
pub(crate) mod paths;
pub(crate) mod patience;
pub(crate) mod replies;
pub(crate) mod transfers;
pub(crate) mod whose;
