//! `mesonctl step` runs one step of a workflow file alone.

use meson_tests::{Dev, text};

use crate::support::assert_prints;

const FILE: &str = r#"
split = command(run = "echo 'rows=[1,2,3]' >> $MESON_OUTPUT", outputs = ["rows"])
scale = command(run = "echo factor=${#MESON_ITEM_REGION} >> $MESON_OUTPUT", outputs = ["factor"])
fit = command(
    run = "echo fitting $MESON_ITEM_REGION; echo 'n=${{ size(split.rows) * scale.factor }}' >> $MESON_OUTPUT",
    outputs = ["n"],
)
total = command(run = "echo 'sum=${{ fit.n[0] + fit.n[1] }}' >> $MESON_OUTPUT", outputs = ["sum"])
bad = command(run = "echo it hurts >&2; exit 3")

workflow(name = "alone", flow = split >> for_each({"region": ["eu", "apac"]}, scale >> fit) >> total >> when("false", bad))
"#;

#[test]
fn step_runs_alone_with_given_values_or_those_of_a_run() {
    let dev = Dev::start(&[]);
    let path = dev.file("alone", FILE);
    let file = path.display().to_string();
    let step = |args: &[&str]| dev.mesonctl(&[&["step", &file], args].concat());

    let output = step(&[
        "fit",
        "--set",
        "region=eu",
        "--set",
        "split.rows=[7]",
        "--set",
        "scale.factor=5",
    ]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(printed.lines().collect::<Vec<_>>(), ["fitting eu", "n = 5"]);

    let run = dev.submit(&path, &[]);
    dev.succeeds(&run);
    // `scale` has another value for each region, and `total` reads a list.
    let output = step(&["fit", "--set", "region=apac", "--from", &run]);
    assert_prints(&output, "n = 12");
    let output = step(&["total", "--from", &run]);
    assert_prints(&output, "sum = 18");

    let output = step(&["fit", "--set", "region=eu"]);
    assert_eq!(output.status.code(), Some(2), "{}", text(&output));
    assert_prints(&output, "add --set scale.factor=… --set split.rows=…");
    let output = step(&["bad"]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
    assert_prints(&output, "it hurts");
}
