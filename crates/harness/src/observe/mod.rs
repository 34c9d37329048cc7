//! Reads the state of a running cluster for the history: `watch` records the leaders during a scenario,
//! `follow` the events of runs, and `fetch` reads everything at its end.

mod fetch;
mod follow;
mod watch;

pub(crate) use self::{
    fetch::{Asker, fetch, fetch_runs, last_outputs},
    follow::Followers,
    watch::watch,
};
