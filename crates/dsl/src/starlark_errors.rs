//! Explains Starlark's own errors in terms of workflow files.

use starlark::codemap::FileSpan;
use starlark::{Error, ErrorKind};

use crate::diagnostic::Diagnostic;
use crate::fault::{Fault, Focus, missing_keyword, out_of_memory, unknown_keyword, unknown_output};
use crate::locate::into_diagnostic;
use crate::session::Session;
use crate::signatures;
use crate::source::{CallSite, find_in, is_internal};
use crate::suggest;

/// Converts a Starlark error. An error without a place is reported at `last`, the last statement that ran.
pub(crate) fn diagnose(session: &Session<'_>, last: FileSpan, error: &Error) -> Vec<Diagnostic> {
    let mut site = CallSite::from_stack(error.call_stack());
    let place = error.span().filter(|span| !is_internal(span)).cloned();
    if let (None, Some(place)) = (site.place(), &place) {
        site = CallSite(std::sync::Arc::from(vec![place.clone()]), None);
    }
    let raised = match error.kind() {
        ErrorKind::Other(inner) | ErrorKind::Native(inner) => inner.downcast_ref::<Fault>(),
        _ => None,
    };
    let mut fault = match raised {
        Some(fault) if !fault.nested.is_empty() => return fault.nested.clone(),
        Some(fault) => fault.clone(),
        None => translate(session, error, &site, place.as_ref()),
    };
    // An operator like `==` has a place inside of the call.
    if let (Focus::Call, Some(place)) = (&fault.focus, place) {
        fault.focus = Focus::Place(place);
    }
    if raised.is_none() && site.place().is_none() && !matches!(fault.focus, Focus::Place(_)) {
        fault.focus = Focus::Place(last);
    }
    vec![into_diagnostic(fault, session, &site)]
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    let rest = text.split_once(before)?.1;
    Some(rest.split_once(after)?.0)
}

fn translate(
    session: &Session<'_>,
    error: &Error,
    site: &CallSite,
    place: Option<&FileSpan>,
) -> Fault {
    let text = error.without_diagnostic().to_string();
    let text = text.trim_start_matches("fail:").trim();
    if let ErrorKind::Fail(_) = error.kind() {
        return Fault::new("fail", text);
    }
    if text.starts_with("Execution duration limit") {
        return Fault::new(
            "endless",
            format!("the file made more than {} function calls and loop iterations; does a loop never end?", session.options.limits.ticks),
        )
        .help("a workflow file only describes steps; loop over data with for_each(...), which runs on the cluster");
    }
    if matches!(error.kind(), ErrorKind::StackOverflow(_)) || text.contains("call stack overflow") {
        return Fault::new(
            "recursion",
            format!(
                "functions call each other more than {} levels deep",
                session.options.limits.call_depth
            ),
        )
        .help("use a `for` loop over a list, or end the recursion with a condition");
    }
    if text.to_lowercase().contains("heap") && text.contains("limit") {
        return out_of_memory(session.options.limits.heap_bytes);
    }
    if let Some(rest) = text.strip_prefix("Variable `") {
        let name = rest.split('`').next().unwrap_or_default();
        let mut names = session.names(place.map_or("", FileSpan::filename));
        // Starlark also knows the parameters of functions, but suggests names that are not similar.
        names.extend(between(text, "did you mean `", "`").map(str::to_owned));
        let near = suggest::nearest(name, names.iter().map(String::as_str));
        let help = near.map_or_else(
            || {
                format!(
                    "define it first, like {name} = python(script = \"{name}.py\"), or load() it"
                )
            },
            |near| format!("did you mean `{near}`?"),
        );
        return Fault::new("unknown-name", format!("`{name}` is not defined")).help(help);
    }
    if let Some(name) = text
        .strip_prefix("Local variable `")
        .and_then(|rest| rest.split('`').next())
    {
        return Fault::new(
            "unknown-name",
            format!("`{name}` is used before it is defined"),
        )
        .help("move its definition above this line");
    }
    if let Some(attribute) = between(text, "has no attribute `", "`") {
        return no_attribute(session, text, attribute, place);
    }
    if text.contains("extra named parameter") {
        let names: Vec<&str> = between(text, "Found `", "` extra")
            .map(|n| n.split("` `").collect())
            .unwrap_or_default();
        let name = names.first().copied().unwrap_or_default();
        let function = text.rsplit("call to ").next().unwrap_or_default();
        return unknown_keyword(function, name, arguments_of(function));
    }
    if let Some(name) = between(text, "Argument `", "` occurs more than once") {
        // The caller passed on an argument that the called function also sets.
        let callee = site.0.iter().find_map(|span| {
            let places = session.index(span.filename())?.call(span.span).cloned()?;
            places
                .named
                .iter()
                .any(|(known, ..)| known == name)
                .then_some(places.callee)
        });
        let function = callee.unwrap_or_default();
        return unknown_keyword(&function, name, arguments_of(&function));
    }
    if text.contains("extra positional argument") {
        let function = text.rsplit("call to ").next().unwrap_or_default();
        let mut fault = Fault::new(
            "arguments",
            format!("too many positional arguments for {function}()"),
        );
        if !arguments_of(function).is_empty() {
            fault = fault.help(format!(
                "give these arguments by name: {}",
                arguments_of(function).join(", ")
            ));
        }
        return fault;
    }
    if text.starts_with("Missing ") {
        return missing_argument(session, text, site);
    }
    if let Some(name) = between(text, "Type of parameter `", "`") {
        let expected = between(text, "expected `", "`").unwrap_or("another type");
        let actual = between(text, "actual `", "`").unwrap_or("this");
        return Fault::new("type", format!("`{name}` must be {expected}, not {actual}")).arg(name);
    }
    if let Some(op) = between(text, "Operation `", "`") {
        let fault = Fault::new(
            "type",
            text.replace("Operation `", "the operator `")
                .replace("not supported for types", "cannot join"),
        );
        if op == ">>" || op == "|" {
            return fault.help("`>>` and `|` join steps and flows");
        }
        return fault;
    }
    let code = if matches!(error.kind(), ErrorKind::Parser(_)) {
        "syntax"
    } else {
        "evaluation"
    };
    Fault::new(code, text.to_owned())
}

fn missing_argument(session: &Session<'_>, text: &str, site: &CallSite) -> Fault {
    let name = between(text, "`", "`").unwrap_or_default();
    let function = text
        .rsplit("call to ")
        .next()
        .unwrap_or_default()
        .trim_matches('`');
    // If a similar keyword was given, that one is misspelled.
    let misspelled = site.0.iter().find_map(|span| {
        let index = session.index(span.filename())?;
        let places = index.call(span.span)?;
        let known = arguments_of(&places.callee);
        let (typed, ..) = places.named.iter().find(|(typed, ..)| {
            !known.contains(&typed.as_str()) && suggest::nearest(typed, [name]).is_some()
        })?;
        Some(typed.clone())
    });
    if let Some(typed) = misspelled {
        return unknown_keyword(function, &typed, &[name]);
    }
    missing_keyword(function, name)
}

fn no_attribute(
    session: &Session<'_>,
    text: &str,
    attribute: &str,
    place: Option<&FileSpan>,
) -> Fault {
    let kind = between(text, "type `", "`").unwrap_or("value");
    let focus = |fault: Fault| match place.and_then(|place| find_in(place, attribute)) {
        Some(found) => fault.on(Focus::Place(found)),
        None => fault,
    };
    let owner = place.and_then(|place| {
        let text = place.source_span();
        text.rsplit_once('.')
            .map(|(owner, _)| owner.trim().to_owned())
    });
    if kind != "step" {
        let fault = Fault::new(
            "unknown-attribute",
            format!("a {kind} has no `{attribute}`"),
        );
        let help = match kind {
            "param" => Some("use the parameter itself, or write \"${{ params.name }}\"".to_owned()),
            "flow" => Some(
                "a flow only has the outputs of its last step; use the variable of the step"
                    .to_owned(),
            ),
            _ => between(text, "did you mean `", "`").map(|near| format!("did you mean `{near}`?")),
        };
        return focus(fault.maybe_help(help));
    }
    let step = owner.as_deref().and_then(|owner| session.step_named(owner));
    let name = owner.as_deref().unwrap_or("the step");
    focus(unknown_output(
        name,
        attribute,
        step.as_ref().map(|it| &it.step),
    ))
}

fn arguments_of(function: &str) -> &'static [&'static str] {
    signatures::signature(function).unwrap_or_default()
}
