//! Injects faults into Meson and checks the promises of its design.
//!
//! * [`combinations`]: compares random workflows under random actions with an interpreter.
//! * [`crash`]: kills one process that commits under load, optionally damages its journal as a power loss
//!   does, and compares the data with the acknowledged commands.
//! * [`sim`]: simulates clusters in one thread, so that a seed repeats a failure.
//! * [`servers`]: a real Kubernetes cluster and an S3 server for [`meson_harness`], which `mesonctl chaos` runs without them.
//!
//! See `README.md`.

pub mod combinations;
pub mod crash;
pub mod servers;
pub mod sim;
