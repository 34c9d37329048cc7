//! Turns a [`Submission`] into the header of a run. The leaders that a stage waits for can be in another region.
//!
//! | stage | waits for | without an answer |
//! |---|---|---|
//! | [`NewRun::check`] | no other node | |
//! | [`NewRun::find_references`] | a replica of the secrets, and the leader of the earlier run, if it has them | fails |
//! | [`NewRun::learn`] | the leaders of the run's group for `auto` resources; replicas of the first group for signals | continues after seconds |
//! | [`NewRun::place`] | the leader of the bundle; that of the topology, for the first confined run of a group; a second store for a global run | fails |
//!
//! Before them, [`complete`] adds edges and steps to the definition of a client, and [`Submission::repeat`] what a repeat keeps.
//! `actors::submit` calls the stages, and then waits until the leader of the run's shard has committed the header.
//! [`refused`] describes the run that stands for a refused start.

mod definition;
pub(crate) mod dynamic;
pub(crate) mod refused;
pub(crate) mod repeat;
pub(crate) mod residency;
mod stages;
mod submission;

pub(crate) use self::definition::{
    accept, choose_format, complete, is_repeated_request, refuse_bundles,
};
pub(crate) use self::stages::{NewRun, fits_header};
pub(crate) use self::submission::Submission;
