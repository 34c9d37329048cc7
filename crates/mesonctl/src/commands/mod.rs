//! The commands, by subject. Imports point from [`data`] to [`workflows`] to [`runs`], and from [`admin`] to [`access`].

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod code_diff;
pub(crate) mod data;
pub(crate) mod runs;
pub(crate) mod workflows;
