//! The files in `cluster-config`, used as an operator does.
//!
//! * `site`: starts a file. * `shell`: runs scripts on its machines. * `shipped`: its example. * `disasters`: the runbooks.
//! * `growth`: changes of its shape. * `chaos`, `layouts`, `mistakes`, `verdicts`: `mesonctl chaos`.
//! * `stores`: a store for each region. * `residency`: data that stays in its region.
//! * `independence`: a region that is cut off, and one that is destroyed.
//! * `backups`: those in the stores. * `verification`: damaged data. * `local_reads`: what a region sees. * `nightly`: the referee for a nightly job.

mod backups;
mod chaos;
mod copies;
mod disasters;
mod growth;
mod independence;
mod layouts;
mod local_reads;
mod mistakes;
mod nightly;
mod residency;
mod shell;
mod shipped;
mod site;
mod stores;
mod verdicts;
mod verification;
