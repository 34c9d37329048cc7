//! Starts clusters of real processes on this machine, for tests, benchmarks and `mesonctl chaos`.
//!
//! [`Programs`] makes the commands, and [`config`] the parts of a configuration. A [`Group`] runs the commands in a
//! folder, each as a [`Process`] with a log. The programs may be of an earlier release. On [`machines`], they share
//! no disk, address or variable.

pub mod config;
mod group;
pub mod http;
pub mod left;
pub mod machines;
mod ports;
mod process;
mod programs;

pub use self::group::Group;
pub use self::ports::{Device, free as free_ports};
pub use self::process::{Process, end_of_log};
pub use self::programs::{Programs, run, text};
