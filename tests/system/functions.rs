//! Steps that call functions in Python and R.

use meson_tests::{DEADLINE, Dev, find_step, needs, text};

const WORKFLOW: &str = r#"
size = param(default = 3)
split = python(call = "steps.py:split", outputs = ["parts", "table"])
fit = r(call = "fit.R:fit", inputs = {"scale": 0.5, "table": split.table}, outputs = ["score"])
best = python(call = "steps.py:best", inputs = {"scores": fit.score}, outputs = ["top"])
script = command(run = "python3 script.py", files = ["script.py"], outputs = ["sum"])
workflow(
    name = "functions",
    params = [size],
    flow = split >> for_each(over = {"part": split.parts}, do = fit) >> (best | script),
)
"#;

const STEPS: &str = r#"
from pathlib import Path
from common import numbers

def split(size):
    Path("table.csv").write_text("a,b\n1,2\n")
    return {"parts": numbers(size), "table": Path("table.csv")}

def best(scores):
    return max(scores)

"#;

const R: &str = r#"
fit <- function(part, scale, table) part * scale * read.csv(table)$b
"#;

#[test]
fn values_pass_between_functions_in_python_and_r() {
    if !needs::program("Rscript") {
        return;
    }
    let dev = Dev::start(&[]);
    let script = "import meson\nmeson.output(sum = meson.params['size'] + 1)\n";
    let common = "def numbers(size):\n    return list(range(size))\n";
    let files = [
        ("functions.star", WORKFLOW),
        ("steps.py", STEPS),
        ("common.py", common),
        ("fit.R", R),
        ("script.py", script),
    ];
    let id = dev.submit(&dev.workflow("functions", &files), &[]);
    let run = dev.succeeds(&id);
    assert_eq!(find_step(&run, "best").unwrap()["outputs"]["top"], 2);
    assert_eq!(find_step(&run, "script").unwrap()["outputs"]["sum"], 4);
}

#[test]
fn a_wrong_result_fails_once_with_its_line_and_a_remedy() {
    let dev = Dev::start(&[]);
    let workflow = r#"
wrong = python(call = "steps.py:wrong", inputs = {"x": 1}, outputs = ["y"])
workflow(name = "wrong", flow = wrong)
"#;
    let files = [
        ("wrong.star", workflow),
        ("steps.py", "def wrong(x):\n    return open(__file__)\n"),
    ];
    let id = dev.submit(&dev.workflow("wrong", &files), &[]);
    let run = dev.ended(&id, DEADLINE);
    assert_eq!(run["state"], "failed", "{run:#}");
    let status = text(&dev.mesonctl(&["status", &id]));
    assert!(
        status.contains("steps.py:1: wrong() returned a wrong value")
            && status.contains("cannot store `y`"),
        "{status}"
    );
    assert_eq!(find_step(&run, "wrong").unwrap()["attempts"], 1, "{run:#}");
}
