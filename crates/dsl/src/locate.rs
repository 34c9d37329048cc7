//! Finds the place in a file that an error is about.

use starlark::codemap::{CodeMap, FileSpan, Span};

use crate::diagnostic::Diagnostic;
use crate::fault::{Fault, Focus};
use crate::session::Session;
use crate::signatures::signature;
use crate::source::{CallSite, find_in};

/// Converts a fault of the call at `site`. The diagnostic points at the part that is wrong.
pub(crate) fn into_diagnostic(fault: Fault, session: &Session<'_>, site: &CallSite) -> Diagnostic {
    let place = locate(session, site, &fault.focus);
    let diagnostic = fault.at(&place);
    // If the place is inside a function, the call in the workflow file is shown too.
    match site.0.last() {
        Some(outer) if site.0.len() > 1 && !is_within(&place, outer) => {
            diagnostic.label(outer, "called from here")
        }
        _ => diagnostic,
    }
}

fn is_within(inner: &FileSpan, outer: &FileSpan) -> bool {
    inner.filename() == outer.filename()
        && outer.span.begin() <= inner.span.begin()
        && inner.span.end() <= outer.span.end()
}

/// Returns the place of `focus` in the innermost call of `site` that contains it.
pub(crate) fn locate(session: &Session<'_>, site: &CallSite, focus: &Focus) -> FileSpan {
    if let Focus::Place(place) = focus {
        return place.clone();
    }
    let part = |span: &FileSpan| -> Option<FileSpan> {
        let at = |inner: Span| span.file.file_span(inner);
        let index = session.index(span.filename());
        let places = index.as_ref().and_then(|index| index.call(span.span));
        let named = |wanted: &str| {
            let mut all = places?.named.iter();
            all.find(|(name, ..)| name == wanted)
        };
        match focus {
            Focus::Call | Focus::Place(_) => None,
            Focus::Argument(name) => named(name).map(|(_, _, value)| at(*value)),
            Focus::Keyword(name) => named(name).map(|(_, key, _)| at(*key)),
            Focus::Position(n) => places
                .and_then(|p| p.positional.get(*n))
                .map(|value| at(*value)),
            Focus::Text(needle) => find_in(span, needle),
        }
    };
    site.0
        .iter()
        .find_map(part)
        .or_else(|| positional_argument(session, site, focus))
        .or_else(|| site.place().cloned())
        .unwrap_or_else(|| CodeMap::new(String::new(), String::new()).file_span(Span::default()))
}

/// Finds an argument that was given by position instead of by name.
fn positional_argument(session: &Session<'_>, site: &CallSite, focus: &Focus) -> Option<FileSpan> {
    let Focus::Argument(name) = focus else {
        return None;
    };
    site.0.iter().find_map(|span| {
        let index = session.index(span.filename())?;
        let places = index.call(span.span)?;
        let n = signature(&places.callee)?
            .iter()
            .position(|argument| argument == name)?;
        Some(span.file.file_span(*places.positional.get(n)?))
    })
}
