//! Compiles workflow files, which are written in Starlark, to a [`Definition`].
//!
//! ```text
//!   file ─► source: parse, limit the nesting ─► evaluate: run Starlark with the functions of `builtins`
//!        ─► steps, references and flows (values, model, flow)
//!        ─► lower: resolve names, check references ─► Definition
//!        ─► warnings, draw
//! ```
//!
//! A file is evaluated once, on the machine that submits it. A definition contains no Starlark.
//! Every error is a [`Diagnostic`] with file, line, column, the source line and a remedy.
//! `docs/reference/language.md` describes the language.
//!
//! Modules import only modules further down in this list:
//!
//! | modules | purpose |
//! |---|---|
//! | `compile` | the entry point |
//! | `builtins` | the functions of the language |
//! | `evaluate`, `warnings` | run a file; find probable mistakes |
//! | `lower`, `order`, `scope`, `shape` | turn a flow into a definition |
//! | `starlark_errors`, `locate` | find the place of an error in the file |
//! | `session` | state shared by all files of a compilation |
//! | `arguments`, `names`, `values` | read arguments of calls; the values of the language |
//! | `flow`, `model` | steps, parameters, flows, workflows |
//! | `scripts` | read Python and R files |
//! | `fault`, `suggest`, `signatures` | errors of calls, with suggestions |
//! | `source`, `files`, `options`, `diagnostic`, `draw`, `sampling` | independent of the others |

mod arguments;
mod builtins;
mod compile;
mod diagnostic;
pub mod draw;
mod evaluate;
mod fault;
mod files;
mod flow;
mod locate;
mod lower;
mod memory;
mod model;
mod names;
mod options;
mod order;
mod sampling;
mod scope;
mod scripts;
mod session;
mod shape;
mod signatures;
mod source;
mod starlark_errors;
mod suggest;
mod values;
mod warnings;

pub use self::compile::{Compiled, compile, compile_path};
pub use self::diagnostic::{Diagnostic, Diagnostics, Label, Severity, Warning};
pub use self::draw::{DrawOptions, draw};
pub use self::files::{Files, Folder, Memory};
pub use self::memory::LimitedAllocator;
pub use self::options::{History, Limits, Options};

#[doc(no_inline)]
pub use meson_core::definition::Definition;
