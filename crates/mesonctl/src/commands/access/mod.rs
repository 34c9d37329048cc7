//! Commands that choose a cluster and give access to it.

pub(crate) mod contexts;
pub(crate) mod local;
pub(crate) mod login;
pub(crate) mod target;
pub(crate) mod tokens;
