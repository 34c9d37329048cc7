//! The first page of the help: commands in groups, and examples of the daily ones.

use clap::Command;

/// The daily commands with the arguments of their examples. The first page shows the first example.
pub(super) const DAILY: &[(&str, &[&str])] = &[
    (
        "run",
        &[
            "-- python3 train.py --lr 0.1",
            "pipeline.py --param lr=0.1 --wait",
            "pipeline.py --from last",
            "--gpus 1 --option timeout=2h -- python3 train.py",
        ],
    ),
    ("status", &["last", "last --watch", "model@champion"]),
    ("logs", &["last --follow", "last train --errors"]),
    (
        "runs",
        &[
            "--lowest loss",
            "--workflow train --highest evaluate.r2",
            "--state failed",
        ],
    ),
    ("metrics", &["last"]),
    (
        "fetch",
        &["last", "last train", "model@champion --to model"],
    ),
    (
        "alias",
        &[
            "set model@champion last",
            "set model@champion model@challenger",
            "back model@champion",
        ],
    ),
    ("cancel", &["last"]),
];

/// The other commands. `tests/released/record.py` finds the groups by the word "commands" in their titles.
pub(super) const GROUPS: &[(&str, &[&str])] = &[
    (
        "Commands to examine runs",
        &["explain", "compare", "history", "stacks", "profile", "cost"],
    ),
    (
        "Commands to control runs",
        &[
            "retry",
            "pause",
            "resume",
            "skip",
            "delete",
            "approvals",
            "approve",
            "reject",
            "signal",
        ],
    ),
    (
        "Commands for workflows",
        &[
            "check",
            "step",
            "deploy",
            "workflows",
            "workflow",
            "schedule",
            "days",
            "backfill",
        ],
    ),
    ("Commands for data", &["artifacts", "checkpoint", "secret"]),
    (
        "Commands for your setup",
        &["local", "context", "login", "completions"],
    ),
    (
        "Commands for operators",
        &[
            "cluster", "pool", "store", "limit", "owner", "token", "certs", "backup", "chaos",
        ],
    ),
];

const NAMES: &str = "Name a run by its id, its short id, `last`, or an alias of its result like `model@champion`.\n\
                     `mesonctl COMMAND --help` describes a command.";

pub(super) fn add(program: Command) -> Command {
    let (header, literal) = (
        program.get_styles().get_header(),
        program.get_styles().get_literal(),
    );
    let title = |text: &str| format!("{header}{text}:{header:#}\n");
    let line = |name: &str| {
        let about = program.find_subcommand(name).and_then(Command::get_about);
        let about = about.map(ToString::to_string).unwrap_or_default();
        let summary = about.split(['.', ':']).next().unwrap_or_default();
        format!("  {literal}{name:<12}{literal:#} {summary}\n")
    };
    let mut list = title("Daily commands");
    for (name, examples) in DAILY {
        list += &format!("{}{:17}$ mesonctl {name} {}\n", line(name), "", examples[0]);
    }
    list += &format!("\n{NAMES}\n");
    for (group, names) in GROUPS {
        list += &format!("\n{}", title(group));
        list.extend(names.iter().map(|name| line(name)));
    }
    let (options, heading) = (title("Options"), title("Examples"));
    program
        .help_template(format!(
            "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{list}\n{options}{{options}}"
        ))
        .mut_subcommands(|command| {
            let Some((name, examples)) = DAILY.iter().find(|it| it.0 == command.get_name()) else {
                return command;
            };
            let lines = String::from_iter(
                examples
                    .iter()
                    .map(|it| format!("  $ mesonctl {name} {it}\n")),
            );
            command.help_template(format!(
                "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{heading}{lines}\n{{all-args}}"
            ))
        })
}
