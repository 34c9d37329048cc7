//! The spellings that users guess from other tools, like `runs list` and `secret rm`.

use std::ffi::OsString;

use clap::Command;

/// A command with one of these names also has the others.
const SYNONYMS: &[&[&str]] = &[
    &["list", "ls"],
    &["show", "status", "view", "describe"],
    &["delete", "remove", "revoke", "rm"],
    &["fetch", "download"],
    &["put", "upload"],
    &["run", "submit"],
    &["retry", "rerun"],
    &["logs", "log"],
    &["alias", "aliases"],
    &["approvals", "approval"],
    &["artifacts", "artifact"],
    &["context", "contexts"],
    &["limit", "limits"],
    &["owner", "owners"],
    &["pool", "pools"],
    &["schedule", "schedules"],
    &["secret", "secrets"],
    &["token", "tokens"],
];
/// The same for flags.
const WAITING: [&str; 3] = ["wait", "watch", "follow"];

pub(super) fn add_synonyms(parent: Command) -> Command {
    // `cluster delete` would not read like the removal of one node.
    let is_cluster = parent.get_name() == "cluster";
    parent.mut_subcommands(|command| {
        let name = command.get_name().to_owned();
        let all = SYNONYMS.iter().find(|it| it.contains(&name.as_str()));
        let all = all.filter(|_| !(is_cluster && name == "remove"));
        let others = all
            .into_iter()
            .flat_map(|it| it.iter())
            .filter(|it| **it != name);
        add_synonyms(command).aliases(others).mut_args(|flag| {
            match WAITING.into_iter().find(|it| flag.get_long() == Some(it)) {
                Some(own) => flag.aliases(WAITING.into_iter().filter(|it| *it != own)),
                None => flag,
            }
        })
    })
}

/// Returns the usual spelling of words that begin with a command. `None`: there is no other one.
pub(super) fn usual(program: &Command, words: &[OsString]) -> Option<Vec<OsString>> {
    let word = |at: usize| {
        words
            .get(at)
            .and_then(|it| it.to_str())
            .filter(|it| !it.starts_with('-'))
    };
    let (first, verb) = (word(0)?, word(1).unwrap_or_default());
    let command = program.find_subcommand(first);
    let noun = command.map_or(first, Command::get_name);
    let has_list = command.is_some_and(|it| it.find_subcommand("list").is_some());
    let takes_run = program
        .find_subcommand(verb)
        .is_some_and(|it| it.get_positionals().any(|it| it.get_id() == "run"));
    let has_only_flags = (1..words.len()).all(|at| word(at).is_none());
    let (replaced, usual) = match (noun, verb) {
        ("run" | "runs", "list" | "ls") => (2, vec!["runs"]),
        ("run" | "runs", "watch") => (2, vec!["status", "--watch"]),
        ("run" | "runs", _) if takes_run => (1, vec![]),
        ("workflow" | "workflows", "list" | "ls") => (2, vec!["workflows"]),
        (
            "workflow" | "workflows",
            "run" | "check" | "deploy" | "days" | "backfill" | "profile",
        ) => (1, vec![]),
        ("workflows", _) if !verb.is_empty() => (1, vec!["workflow"]),
        ("approvals", "list" | "ls") => (2, vec!["approvals"]),
        ("approvals", "approve" | "reject") => (1, vec![]),
        ("list" | "ls", "") => (1, vec!["runs"]),
        ("status" | "logs" | "metrics", "") if has_only_flags => (1, vec![noun, "last"]),
        ("watch", _) => (1, vec!["status", "--watch"]),
        ("promote", _) => match word(2).filter(|it| it.contains('@') && !verb.is_empty()) {
            Some(alias) => (3, vec!["alias", "set", alias, verb]),
            // Its error shows the usage.
            None => (words.len(), vec!["alias", "set"]),
        },
        (_, "") if has_list && first != noun => (1, vec![noun, "list"]),
        _ => return None,
    };
    let usual = usual.into_iter().map(OsString::from);
    Some(usual.chain(words[replaced..].iter().cloned()).collect())
}
