//! Errors in a call, as the functions of the language raise them.
//!
//! A [`Fault`] names the part of the call that is wrong. [`locate`](crate::locate) finds its place in the file.

use std::path::Path;

use meson_core::definition::Step;
use starlark::codemap::{CodeMap, FileSpan, Span};

use crate::diagnostic::Diagnostic;
use crate::files::PathProblem;
use crate::signatures::argument_for;
use crate::suggest;

#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Fault {
    pub(crate) code: &'static str,
    pub(crate) message: String,
    pub(crate) help: Option<String>,
    pub(crate) focus: Focus,
    /// Errors in another file that caused this one. If there are any, only they are reported.
    pub(crate) nested: Vec<Diagnostic>,
}

/// The part of a call that is wrong.
#[derive(Debug, Clone)]
pub(crate) enum Focus {
    /// The whole call.
    Call,
    /// The value of an argument.
    Argument(String),
    /// The name of an argument.
    Keyword(String),
    /// A positional argument, counted from 0.
    Position(usize),
    /// A piece of text within the call.
    Text(String),
    /// A place that is already known.
    Place(FileSpan),
}

impl Fault {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            help: None,
            focus: Focus::Call,
            nested: Vec::new(),
        }
    }

    /// Reports the errors of another file as the reason why a call failed.
    pub(crate) fn nested(nested: Vec<Diagnostic>) -> Self {
        let message = nested
            .first()
            .map_or_else(String::new, |first| first.message.clone());
        Self {
            nested,
            ..Self::new("nested", message)
        }
    }

    pub(crate) fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    pub(crate) fn maybe_help(mut self, help: Option<String>) -> Self {
        self.help = help.or(self.help);
        self
    }

    pub(crate) fn on(mut self, focus: Focus) -> Self {
        self.focus = focus;
        self
    }

    pub(crate) fn arg(self, name: &str) -> Self {
        self.on(Focus::Argument(name.to_owned()))
    }

    /// Reports it at a known place, whatever its focus.
    pub(crate) fn at(self, place: &FileSpan) -> Diagnostic {
        Diagnostic::at(place, self.code, self.message, self.help)
    }

    /// Reports a problem with a file that could not be read. There is no source line to show.
    pub(crate) fn about_file(self, file: &Path) -> Diagnostic {
        let empty = CodeMap::new(file.display().to_string(), String::new());
        let mut diagnostic = self.at(&empty.file_span(Span::default()));
        file.clone_into(&mut diagnostic.file);
        diagnostic
    }
}

impl From<PathProblem> for Fault {
    fn from(problem: PathProblem) -> Self {
        let (message, help) = problem.explain();
        Self::new("path", message).help(help)
    }
}

impl From<Fault> for starlark::Error {
    fn from(fault: Fault) -> Self {
        Self::new_other(fault)
    }
}

/// The file's Starlark heap is larger than `limit` bytes.
pub(crate) fn out_of_memory(limit: usize) -> Fault {
    Fault::new(
        "memory",
        format!("the file needs more than {} MiB of memory to evaluate", limit >> 20),
    )
    .help("a workflow file only describes steps; let a step write large lists as an output, and loop over it with for_each(...)")
}

pub(crate) fn missing_keyword(function: &str, name: &str) -> Fault {
    let message = format!("{function}() needs the argument `{name}`");
    Fault::new("arguments", message).help(format!("add {name} = …"))
}

pub(crate) fn unknown_keyword(function: &str, name: &str, known: &[&str]) -> Fault {
    let help = match argument_for(name) {
        argument if known.contains(&argument) => Some(format!("did you mean `{argument}`?")),
        _ => suggest::remedy(name, "its arguments are", known),
    };
    Fault::new(
        "unknown-argument",
        format!("{function}() has no argument `{name}`"),
    )
    .maybe_help(help)
    .on(Focus::Keyword(name.to_owned()))
}

/// `step.output` where the step does not declare that output.
pub(crate) fn unknown_output(step: &str, output: &str, declared: Option<&Step>) -> Fault {
    let names: Vec<&str> = declared.into_iter().flat_map(Step::output_names).collect();
    Fault::new(
        "unknown-output",
        format!("step `{step}` has no output `{output}`"),
    )
    .help(
        suggest::remedy(output, "its outputs are", &names)
            .unwrap_or_else(|| format!("declare it: {step} = …(…, outputs = [\"{output}\"])")),
    )
}
