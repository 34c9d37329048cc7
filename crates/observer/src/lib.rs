//! A library that each process of a step preloads. It appends the paths and variables that the process uses to a log of [`entry`] values.
//!
//! It must not change a program:
//!
//! * It removes its two variables at the start of a process, and adds them only for a [`program`] that it can enter.
//! * It keeps no descriptor, takes no lock, allocates nothing, and leaves `errno` as it is. So it also works in a signal
//!   handler, and between `vfork` and `exec`.
//! * It calls the next definition of each function, so other preloaded libraries still work.
//!
//! `build.rs` compiles the module `preload` into [`LIBRARY`]. The executor shares the other modules.

#![no_std]
#![expect(unsafe_code, reason = "it replaces functions of the C library")]

pub mod entry;
#[cfg(any(preload, clippy))]
#[cfg_attr(not(preload), expect(dead_code))]
mod preload;
pub mod program;
mod sys;

/// The variable with the path of the log.
pub const LOG: &str = "MESON_OBSERVER";
/// The library is the last entry of this variable.
pub const PRELOAD: &str = "LD_PRELOAD";

/// The content of the shared library.
#[cfg(not(preload))]
pub static LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/libmeson_observer.so"));
