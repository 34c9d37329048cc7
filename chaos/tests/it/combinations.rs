//! The referee for combinations: its games pass, and they have every construct and every action.

use std::collections::BTreeSet;
use std::process::Command;

use meson_chaos::combinations::cluster::RunRequest;
use meson_chaos::combinations::game::{Game, Key, Kind, Move};
use meson_chaos::combinations::generate::{Means, game};
use meson_chaos::combinations::{real, shrink::shrink, source};

/// The words of the language that no game has, by reason.
const NOT_PLAYED: [&str; 4] = [
    // They only choose the program or its environment.
    "r scala hive spark docker external secret title kind files inputs read_only_inputs one_log warm observe requirements",
    // They only choose its place or its size.
    "auto where prefer spread deadline region pool owner",
    // They start runs. The stories of the simulation have them.
    "cron every after on_signal",
    // The time would decide, and not the referee.
    "timeout max_silence",
];

fn games() -> impl Iterator<Item = Game> {
    (1..400).map(|seed| {
        game(
            seed,
            Means {
                is_real: true,
                expires_in: 50,
            },
        )
    })
}

#[test]
fn games_pass_on_real_coordinators() {
    let mut referee = Command::new(env!("CARGO_BIN_EXE_combinations"));
    let output = referee
        // Seed 7 is dynamic, and seed 11 has an edit.
        .args(["--games", meson_tests::amount("11", "20")])
        .args(["--jobs", "3", "--patience", "180"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", crate::upkeep::text(&output));
}

#[test]
fn games_have_each_function_and_each_argument_of_steps() {
    let reference = include_str!("../../../docs/reference/language.md");
    let headings = reference.lines().filter(|it| it.starts_with("### `"));
    let functions = headings
        .flat_map(|it| it.split('`'))
        .filter_map(|it| Some(it.split_once('(')?.0));
    let table = reference
        .split("### Arguments of every step")
        .nth(1)
        .unwrap()
        .lines();
    let arguments = table
        .take_while(|it| !it.starts_with('#'))
        .filter_map(|it| it.strip_prefix("| `")?.split('`').next());
    let words = BTreeSet::from_iter(functions.chain(arguments));
    assert!(words.contains("for_each") && words.contains("cleanup"));

    let files = games()
        .map(|it| source::files(&it, "game", ""))
        .chain([source::urgent(), source::served("game")]);
    let text =
        String::from_iter(files.flat_map(source::Files::into_values)) + &NOT_PLAYED.join(" ");
    let known = BTreeSet::from_iter(text.split(|it: char| !it.is_alphanumeric() && it != '_'));
    let missing = Vec::from_iter(words.difference(&known));
    assert!(
        missing.is_empty(),
        "add {missing:?} to chaos/src/combinations"
    );
}

#[test]
fn games_have_each_action() {
    let moves = String::from_iter(games().map(|it| format!("{:?}", it.moves)));
    let played = BTreeSet::from_iter(moves.split(|it: char| !it.is_alphabetic()));
    let declared = include_str!("../../src/combinations/game.rs")
        .split("pub enum Move")
        .nth(1)
        .unwrap();
    for line in declared.lines().take_while(|it| !it.starts_with("impl")) {
        let name = line.trim().split(['(', ',']).next().unwrap();
        assert!(
            !name.starts_with(char::is_uppercase) || played.contains(name),
            "no game has {name}"
        );
    }

    let step = Key(1, Vec::new());
    let requests = [
        RunRequest::Pause,
        RunRequest::Resume,
        RunRequest::Delete,
        RunRequest::Cancel { force: true },
        RunRequest::Retry {
            from: None,
            condition: None,
        },
        RunRequest::Skip(step.clone()),
        RunRequest::Decide {
            step,
            approves: true,
        },
    ];
    let used = requests
        .map(real::route)
        .map(|(_, path, _)| path.replace("s1", "{step}"));
    let routes = include_str!("../../../crates/api/src/routes.rs").lines();
    let changing = routes
        .filter_map(|it| it.split_once("(\"/v1/runs/{run}"))
        // These requests do not change the run.
        .filter(|it| {
            !["/stacks", "/verdicts", "/again"]
                .iter()
                .any(|path| it.1.starts_with(path))
        })
        .filter(|it| !it.0.ends_with("get"));
    let changing = changing.map(|it| it.1.split('"').next().unwrap().to_owned());
    assert_eq!(
        BTreeSet::from_iter(changing),
        used.into(),
        "add a move to chaos/src/combinations"
    );
}

#[tokio::test]
async fn shrinking_keeps_only_the_cause() {
    let has_fault = |game: &Game| {
        game.moves.contains(&Move::Cancel)
            && game.flow.all().iter().any(|it| it.kind == Kind::Approval)
    };
    let large = games()
        .find(|it| has_fault(it) && it.flow.all().len() > 12)
        .unwrap();
    let small = shrink(large, async |it| has_fault(it)).await;
    assert_eq!(
        (small.moves, small.flow.all().len()),
        (vec![Move::Cancel], 2)
    );
}
