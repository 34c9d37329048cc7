//! Compiles whole workflow files.

mod arguments;
mod batches;
mod diagnostics;
mod environments;
mod equality;
mod examples;
mod functions;
mod gates;
mod language;
mod limits;
mod loops;
mod order;
mod reference;
mod renamed;
mod rules;
mod secrets;
mod support;
mod warnings;
