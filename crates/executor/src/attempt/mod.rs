//! What all parts know about an attempt: its files, its events and its result.

pub mod changes;
pub(crate) mod folder;
pub mod layout;
pub mod masking;
pub mod outcome;
pub mod progress;
pub mod reads;
pub mod render;
pub mod runner;
