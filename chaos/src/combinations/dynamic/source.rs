//! Writes a game in Python.

use std::fmt;

use super::model::Game;
use super::program::{STEPS, Site, Statement};

/// The file to submit.
pub(crate) const SCRIPT: &str = "main.py";
/// The name of the step with the function.
pub(crate) const FUNCTION: &str = "workflow";

const PRELUDE: &str = r#"import os, subprocess, sys, threading
from meson import step, workflow

def puppet(*words):
    env = {**os.environ, "MESON_OUTPUT": os.devnull}
    return int(subprocess.check_output(["bash", "PUPPET", *map(str, words)], env=env))

def crash_on_order():
    try:
        puppet()
    finally:
        os._exit(1)

def begin():
    # A game cannot wait half a minute for each suspension.
    sys.modules["meson._dynamic.remote"]._IDLE = 0
    threading.Thread(target=crash_on_order, daemon=True).start()
"#;

/// Returns the file of a game. `puppet` is the path of the steps' script.
pub(super) fn script(game: &Game, name: &str, puppet: &str) -> String {
    let step = |it| {
        format!("\n@step(retries=0)\ndef s{it}(site, value):\n    return puppet(site, value)\n")
    };
    format!(
        "{}{}\n{}",
        PRELUDE.replace("PUPPET", puppet),
        String::from_iter((0..STEPS).map(step)),
        function(game, name)
    )
}

fn function(game: &Game, name: &str) -> String {
    let body = format!(
        "begin()\nresults = [0]\n{}return results",
        block(&game.body)
    );
    format!("@workflow(dynamic=True)\ndef {name}():\n{}", indent(&body))
}

fn indent(text: &str) -> String {
    text.lines().flat_map(|it| ["    ", it, "\n"]).collect()
}

fn block(statements: &[Statement]) -> String {
    let guarded = |body: &[Statement], clause: &str, site: Site| {
        format!(
            "try:\n{}{clause}:\n{}",
            indent(&block(body)),
            indent(&call(site, &[]))
        )
    };
    let text = |statement: &Statement| match statement {
        Statement::Call(site, meanwhile) => call(*site, meanwhile),
        Statement::IfEven(body) => format!("if results[-1] % 2 == 0:\n{}", indent(&block(body))),
        Statement::Except(body, site) => {
            guarded(body, "except subprocess.CalledProcessError", *site)
        }
        Statement::Finally(body, site) => guarded(body, "finally", *site),
    };
    statements.iter().map(text).collect()
}

fn call(site: Site, meanwhile: &[Statement]) -> String {
    let Site { number, step, .. } = site;
    let value = if site.passes_result {
        "results[-1]"
    } else {
        "0"
    };
    match meanwhile {
        [] => format!("results.append(s{step}({number}, {value}))\n"),
        _ => format!(
            "f{number} = s{step}.start({number}, {value})\n{}results.append(f{number}.result())\n",
            block(meanwhile)
        ),
    }
}

impl fmt::Display for Game {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}moves: {:?}",
            function(self, "game"),
            self.moves
        )
    }
}
