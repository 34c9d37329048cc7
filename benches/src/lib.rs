//! The results of the benchmarks. The program `bench` measures them.
//!
//! * [`table`]: figures and their ratios.
//! * [`results`]: the committed file with the last run of each part.
//! * [`pages`]: the tables of the manual, which are generated from that file. `headlines` and `plot` are parts of them.

mod headlines;
pub mod pages;
mod plot;
pub mod results;
pub mod table;
