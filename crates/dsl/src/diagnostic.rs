//! Errors and warnings about a file, with place and remedy, and their display in a terminal.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

pub use miette::Severity;
use miette::{LabeledSpan, NamedSource, SourceCode, SourceSpan};
use starlark::codemap::FileSpan;

/// A second place that belongs to a diagnostic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label {
    /// Byte offset in the file.
    pub offset: usize,
    /// In bytes.
    pub length: usize,
    pub text: String,
}

#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Diagnostic {
    /// A stable identifier, like `unknown-output`.
    pub code: &'static str,
    /// After an error, the workflow cannot be submitted.
    pub severity: Severity,
    pub message: String,
    /// The remedy.
    pub help: Option<String>,
    /// The file, relative to the root of the compilation.
    pub file: PathBuf,
    /// From 1.
    pub line: usize,
    /// From 1, in characters.
    pub column: usize,
    /// Byte offset in the file.
    pub offset: usize,
    /// Length of the underlined text in bytes.
    pub length: usize,
    /// Other places in the same file.
    pub labels: Vec<Label>,
    file_text: Arc<NamedSource<String>>,
}

fn length(span: &FileSpan) -> usize {
    (span.span.end().get() - span.span.begin().get()) as usize
}

/// A diagnostic with [`Severity::Warning`].
pub type Warning = Diagnostic;

impl Diagnostic {
    pub(crate) fn at(
        span: &FileSpan,
        code: &'static str,
        message: impl Into<String>,
        help: Option<String>,
    ) -> Self {
        let begin = span.resolve_span().begin;
        let offset = span.span.begin().get() as usize;
        Self {
            code,
            severity: Severity::Error,
            message: message.into(),
            help,
            file: PathBuf::from(span.filename()),
            line: begin.line + 1,
            column: begin.column + 1,
            offset,
            length: length(span),
            labels: Vec::new(),
            file_text: Arc::new(
                NamedSource::new(span.filename(), span.file.source().to_owned())
                    .with_language("Python"),
            ),
        }
    }

    /// Adds a second place. If it is in another file, it is added to the help text.
    pub(crate) fn label(mut self, span: &FileSpan, text: impl Into<String>) -> Self {
        let text = text.into();
        if span.filename() == self.file_text.name() {
            let offset = span.span.begin().get() as usize;
            if offset != self.offset {
                self.labels.push(Label {
                    offset,
                    length: length(span),
                    text,
                });
            }
        } else {
            let place = format!("{text}: {span}");
            self.help = Some(
                self.help
                    .map_or_else(|| place.clone(), |help| format!("{help}\n{place}")),
            );
        }
        self
    }

    pub(crate) fn warning(mut self) -> Self {
        self.severity = Severity::Warning;
        self
    }

    /// Formats the message, the place, the underlined source line and the remedy for a terminal.
    pub fn render(&self, color: bool, width: usize) -> String {
        let theme = if color {
            miette::GraphicalTheme::unicode()
        } else {
            miette::GraphicalTheme::unicode_nocolor()
        };
        let handler = miette::GraphicalReportHandler::new_themed(theme)
            .with_width(width)
            .with_context_lines(1);
        let mut out = String::new();
        match handler.render_report(&mut out, self) {
            Ok(()) => out,
            Err(_) => self.to_string(),
        }
    }
}

impl miette::Diagnostic for Diagnostic {
    fn code<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        Some(Box::new(self.code))
    }

    fn severity(&self) -> Option<Severity> {
        Some(self.severity)
    }

    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.help
            .as_ref()
            .map(|help| Box::new(help) as Box<dyn fmt::Display>)
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        (!self.file_text.inner().is_empty()).then_some(&*self.file_text as &dyn SourceCode)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        if self.file_text.inner().is_empty() {
            return None;
        }
        let span = |offset: usize, length: usize| SourceSpan::new(offset.into(), length);
        let here = LabeledSpan::new_primary_with_span(None, span(self.offset, self.length));
        let others = self.labels.iter().map(move |label| {
            LabeledSpan::new_with_span(Some(label.text.clone()), span(label.offset, label.length))
        });
        Some(Box::new(std::iter::once(here).chain(others)))
    }
}

/// All errors in a file, ordered by their place.
#[derive(Debug, Clone)]
pub struct Diagnostics {
    /// Never empty.
    pub list: Vec<Diagnostic>,
}

impl Diagnostics {
    pub fn render(&self, color: bool, width: usize) -> String {
        self.list
            .iter()
            .map(|diagnostic| diagnostic.render(color, width))
            .collect::<Vec<_>>()
            .join("\n")
    }
}

impl From<Vec<Diagnostic>> for Diagnostics {
    fn from(list: Vec<Diagnostic>) -> Self {
        Self { list }
    }
}

impl fmt::Display for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, diagnostic) in self.list.iter().enumerate() {
            if n > 0 {
                f.write_str("\n")?;
            }
            let Diagnostic {
                file,
                line,
                column,
                message,
                ..
            } = diagnostic;
            write!(f, "{}:{line}:{column}: {message}", file.display())?;
            if let Some(help) = &diagnostic.help {
                write!(f, " ({help})")?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for Diagnostics {}
