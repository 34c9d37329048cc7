//! Parts of URL paths, and folders of the user. Names are checked here, so that a typing mistake does not address another
//! route.

use std::path::PathBuf;

use meson_core::owner::Owner;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::failure::Failure;

/// Returns `text` if it is a valid name of a run, step, workflow, artifact, token or context.
pub(crate) fn valid_name(text: &str) -> Result<&str, Failure> {
    let valid = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    if !text.is_empty() && text.bytes().all(valid) {
        return Ok(text);
    }
    Err(Failure::input(format!(
        "invalid name {text:?}: use letters, digits, `_`, `-` and `.`"
    )))
}

/// Returns any name, like that of an owner, as one part of a path.
pub(crate) fn segment(text: &str) -> Result<String, Failure> {
    if matches!(text, "" | "." | "..") {
        return Err(Failure::input(format!(
            "invalid name {text:?}: it needs a letter or a digit"
        )));
    }
    Ok(utf8_percent_encode(text, NON_ALPHANUMERIC).to_string())
}

pub(crate) fn workflow_path(workflow: &str) -> Result<String, Failure> {
    Ok(format!("/v1/workflows/{}", valid_name(workflow)?))
}

pub(crate) fn run_path(run: &str) -> Result<String, Failure> {
    Ok(format!("/v1/runs/{}", valid_name(run)?))
}

/// Returns the folder that `variable` names, or `default` in the user's home folder.
pub(crate) fn user_folder(
    get: impl Fn(&str) -> Option<String>,
    variable: &str,
    default: &str,
) -> PathBuf {
    let get = |name: &str| get(name).filter(|value| !value.is_empty());
    match get(variable) {
        Some(folder) => PathBuf::from(folder),
        None => PathBuf::from(get("HOME").unwrap_or_default()).join(default),
    }
}

/// Returns the query that selects the object of one owner.
pub(crate) fn owner_query(owner: Option<Owner>) -> Vec<(&'static str, String)> {
    Vec::from_iter(owner.map(|owner| ("owner", owner.to_string())))
}

/// Percent-encodes a part of a path or a query, such as the id of an artifact.
pub(crate) fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
