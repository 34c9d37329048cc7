use clap::CommandFactory;

use super::*;
use crate::Cli;

fn parsed(line: &str) -> Parsed {
    let words = ["mesonctl"].into_iter().chain(line.split(' '));
    parse(Cli::command(), &Vec::from_iter(words.map(OsString::from)))
}

#[test]
fn help_lists_each_command_once_in_a_short_line() {
    let text = parsed("--help").matches.unwrap_err().to_string();
    for command in Cli::command().get_subcommands() {
        let start = format!("  {} ", command.get_name());
        let lines = Vec::from_iter(text.lines().filter(|it| it.starts_with(&start)));
        assert!(
            matches!(lines[..], [line] if line.len() <= 100),
            "{start}: {lines:?}"
        );
    }
    for name in help::GROUPS.iter().flat_map(|it| it.1) {
        assert!(Cli::command().find_subcommand(name).is_some(), "{name}");
    }
}

#[test]
fn examples_are_valid_and_shown() {
    for (name, examples) in help::DAILY {
        let text = parsed(&format!("{name} --help"))
            .matches
            .unwrap_err()
            .to_string();
        for line in examples.iter().map(|it| format!("{name} {it}")) {
            assert!(
                parsed(&line).matches.is_ok() && text.contains(&line),
                "{line}"
            );
        }
    }
}

#[test]
fn guessed_spellings_mean_the_usual_ones() {
    for (guess, usual) in [
        (
            "--context run --json runs list",
            "--context run --json runs",
        ),
        ("run list --limit 3", "runs --limit 3"),
        ("run view last", "status last"),
        ("runs cancel last", "cancel last"),
        ("run watch last", "status --watch last"),
        ("status last --follow", "status last --watch"),
        ("logs last --wait", "logs last --follow"),
        ("status", "status last"),
        ("status --json", "status last --json"),
        ("logs --follow", "logs last --follow"),
        ("workflow list", "workflows"),
        ("workflows view a", "workflow show a"),
        ("workflow run a --watch", "run a --wait"),
        ("schedules", "schedule list"),
        ("secrets delete a", "secret remove a"),
        ("token rm a", "token revoke a"),
        ("promote a@new a@best", "alias set a@best a@new"),
        ("retry last --from-step a", "retry last --from a"),
    ] {
        assert_eq!(
            parsed(guess).matches.unwrap(),
            parsed(usual).matches.unwrap(),
            "{guess}"
        );
    }
}

#[test]
fn workflow_can_have_the_name_of_a_verb() {
    for line in ["run list", "run fetch --wait", "run -- list"] {
        assert_eq!(parsed(line).matches.unwrap().subcommand_name(), Some("run"));
    }
    assert_eq!(parsed("run list").otherwise, parsed("runs").matches.ok());
}

#[test]
fn misunderstood_arguments_of_run_get_a_note() {
    for (line, note) in [
        ("run --timeout 8 -- sleep 12", Some(TIMEOUT)),
        ("run a.py --timeout=2h", Some(TIMEOUT)),
        ("run python3 train.py", Some(SCRIPT)),
        ("run train.py --lr 1", Some(SCRIPT)),
        ("run train.py --k 3", Some(SCRIPT)),
        ("run a.py --search k=1,3", Some(SEARCH)),
        ("--timeout 8 run a.py", None),
        ("run -- a --timeout 8", None),
        ("runs --timeout 8", None),
    ] {
        assert_eq!(parsed(line).note, note, "{line}");
    }
}
