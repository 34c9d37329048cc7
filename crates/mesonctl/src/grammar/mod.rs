//! Reads the command line, with the grouped help and the other spellings of commands.

mod help;
mod spellings;

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, Command};

const TIMEOUT: &str = "--timeout limits each request to the cluster, not the run; limit a command with \
                       `--option timeout=2h`, or a step with its argument `timeout`";
const SCRIPT: &str = "write a command after `--`, like `mesonctl run -- python3 train.py --lr 0.1`; \
                      a workflow takes `--param lr=0.1`";
const SEARCH: &str =
    "--search needs a command after `--`; in a workflow, call `search()` or `map()` of a step";

pub(crate) struct Parsed {
    pub(crate) matches: Result<ArgMatches, clap::Error>,
    /// A second meaning of valid words: `run list` lists runs, unless a workflow has the name `list`.
    pub(crate) otherwise: Option<ArgMatches>,
    /// Explains a likely misunderstanding.
    pub(crate) note: Option<&'static str>,
}

/// Adds the help and the synonyms to the commands.
pub(crate) fn complete(program: Command) -> Command {
    help::add(spellings::add_synonyms(program))
}

/// Parses the words of a command line. Another spelling never replaces a valid meaning.
pub(crate) fn parse(program: Command, words: &[OsString]) -> Parsed {
    let mut program = complete(program);
    let (before, own) = words.split_at(command_position(&program, words));
    let name = own.first().and_then(|it| program.find_subcommand(it));
    let starts_run = name.is_some_and(|it| matches!(it.get_name(), "run" | "step"));
    let usual = spellings::usual(&program, own);
    let usual = usual.map(|it| program.try_get_matches_from_mut([before, &it].concat()));
    let mut matches = program.try_get_matches_from_mut(words);
    let note = note(own, &matches).filter(|_| starts_run && usual.is_none());
    if let (Err(error), Some(SCRIPT)) = (&mut matches, note) {
        // This tip would put only the unknown flag after `--`.
        error.remove(ContextKind::Suggested);
    }
    let (matches, otherwise) = match (matches, usual) {
        (Err(error), Some(usual)) if error.use_stderr() => (usual, None),
        (matches, usual) => (matches, usual.and_then(Result::ok)),
    };
    Parsed {
        matches,
        otherwise,
        note,
    }
}

/// Returns the position of the first word after the global options.
fn command_position(program: &Command, words: &[OsString]) -> usize {
    let mut at = 1;
    while let Some(flag) = words.get(at).and_then(|it| it.to_str()?.strip_prefix("--")) {
        let known = program
            .get_arguments()
            .find(|it| it.get_long() == Some(flag));
        at += 1 + usize::from(known.is_some_and(|it| it.get_action().takes_values()));
    }
    at.min(words.len())
}

/// Returns the note for a command that starts a run. `words` begin with its name.
fn note(words: &[OsString], matches: &Result<ArgMatches, clap::Error>) -> Option<&'static str> {
    let has_file = words
        .get(1)
        .is_some_and(|it| it.to_string_lossy().ends_with(".py"));
    if let Err(error) = matches {
        match error.kind() {
            ErrorKind::UnknownArgument => {
                return (has_file || error.get(ContextKind::SuggestedArg).is_none())
                    .then_some(SCRIPT);
            }
            ErrorKind::ArgumentConflict if words.iter().any(|it| it == "--search") && has_file => {
                return Some(SEARCH);
            }
            _ => {}
        }
    }
    let mut flags = words
        .iter()
        .filter_map(|it| it.to_str())
        .take_while(|it| *it != "--");
    flags
        .any(|it| it.split('=').next() == Some("--timeout"))
        .then_some(TIMEOUT)
}

#[cfg(test)]
mod tests;
