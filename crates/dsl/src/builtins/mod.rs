//! The functions of the language that are written in Rust. The step functions `python`, `r`, `scala` and `hive` are
//! written in Starlark, in `prelude/steps.star`, and call these.
//!
//! Each function reads its arguments with [`Arguments`](crate::arguments::Arguments), and returns a value of `values`.

mod aliases;
mod bundle;
mod common;
mod environments;
mod flows;
mod gang;
mod gates;
mod limits;
mod notifications;
mod operators;
mod resources;
mod schedules;
mod search;
mod secrets;
mod steps;
mod triggers;
mod workflows;

use std::sync::Arc;

use starlark::environment::{Globals, GlobalsBuilder, LibraryExtension};
use starlark::eval::Evaluator;

use crate::flow::Flow;
use crate::source::CallSite;
use crate::values::FlowValue;

/// Returns all names that a file can use without `load()`, except those of the prelude.
pub(crate) fn globals() -> Globals {
    let base = GlobalsBuilder::extended_by(&[
        LibraryExtension::StructType,
        LibraryExtension::Map,
        LibraryExtension::Filter,
        LibraryExtension::Partial,
        LibraryExtension::Json,
        LibraryExtension::Print,
    ])
    .build();
    let mut builder = GlobalsBuilder::new();
    builder.frozen_heap().add_reference(base.heap());
    for (name, value) in base.iter() {
        // Functions of the language with the same name call these.
        let name = match name {
            "range" => "__meson_range",
            "zip" => "__meson_zip",
            other => other,
        };
        builder.set(name, value);
    }
    builder.set("start", FlowValue(Arc::new(Flow::start())));
    builder.set("end", FlowValue(Arc::new(Flow::end())));
    builder
        .with(steps::functions)
        .with(resources::functions)
        .with(gang::functions)
        .with(gates::functions)
        .with(triggers::functions)
        .with(schedules::functions)
        .with(secrets::functions)
        .with(flows::functions)
        .with(search::functions)
        .with(aliases::functions)
        .with(workflows::functions)
        .with(operators::functions)
        .build()
}

/// Returns the place where the running function was called.
fn site(eval: &Evaluator<'_, '_, '_>) -> CallSite {
    CallSite::from_stack(&eval.call_stack())
}
