//! `mesonctl chaos` passes only what it has compared, and shows each difference.

use meson_tests::{amount, processes, root};

use super::mistakes::{CHAOS, doubt, mistake, test, with_samples};

const FORMATS: &str = "--checkpoint out -- python3 formats.py";

#[test]
fn constant_settings_do_not_outvote_random_weights() {
    let site = with_samples("one-node.toml");
    site.write(
        "project/train.py",
        "import json, random, meson\nmeson.checkpoint()\n\
         json.dump({'weight': random.random(), 'rate': 1, 'penalty': 2, 'epochs': 3}, open('model.json', 'w'))",
    );
    let (code, report) = test(&site, "--strict -- python3 train.py");
    let text = doubt(&report, "not_compared:train");
    assert!(
        code == 3 && text.ends_with("--ignore files/model.json/weight"),
        "{report:#}"
    );
    let (code, report) = test(
        &site,
        "--strict --accept not_compared:train -- python3 train.py",
    );
    assert!(
        code == 0 && report["workflows"][0]["accepted"][0]["text"] == text,
        "{report:#}"
    );
}

#[test]
fn unknown_bytes_and_a_log_are_unclear_until_compared() {
    let site = with_samples("one-node.toml");
    let (code, report) = test(&site, FORMATS);
    let text = doubt(&report, "unreadable:formats");
    assert!(code == 3 && report["mistakes"] == 0, "{report:#}");
    assert!(text.contains("line 2 is \"starting at epoch"), "{text}");
    let paths = text.lines().filter_map(|it| {
        it.split_once(": /")
            .filter(|it| it.1.ends_with("model.bin"))
    });
    let versions =
        Vec::from_iter(paths.map(|(_, path)| std::fs::read(format!("/{path}")).unwrap()));
    assert_eq!(versions, [[0, 7, 0], [0, 7, 2]]);

    let compared = "--strict --ignore notes.txt --compare";
    let (code, report) = test(&site, &format!("{compared} 'cmp -n 2' {FORMATS}"));
    assert_eq!(code, 0, "{report:#}");
    let (_, report) = test(&site, &format!("{compared} 'cmp \"$1\" \"$2\"' {FORMATS}"));
    assert!(mistake(&report, "result_differs", "formats").contains("differ: "));
}

#[test]
fn array_differs_beside_a_comparing_command_that_hangs() {
    let site = with_samples("one-node.toml");
    let hangs = "--workflow-limit 20 --compare 'sleep 86399; cmp'";
    let (code, report) = test(&site, &format!("{hangs} {FORMATS} wrong"));
    let text = mistake(&report, "result_differs", "formats");
    assert!(
        code == 4 && text.contains("1 of 3 numbers, by up to 5.00e-1"),
        "{text}"
    );
    assert!(doubt(&report, "unreadable:formats").contains("does not end within 20 s"));
    assert!(processes().iter().all(|(_, line)| !line.contains("86399")));
}

#[test]
fn report_states_the_checkpoints_that_the_limit_leaves_out() {
    let site = with_samples("one-node.toml");
    let arguments =
        "--max-kills 2 --accept nothing --ignore nothing --quick --workflow training.py";
    let report = site.run(&format!("{CHAOS} {arguments} || echo exit $?"));
    for part in [
        "step fit was killed after 2 of 6 checkpoints",
        "4 of the 6 checkpoints of step fit; to kill it after each, add --max-kills 6",
        "exit 3",
        "--accept nothing fits no finding",
        "--ignore nothing has left nothing out",
    ] {
        assert!(report.contains(part), "{report}");
    }
}

#[test]
fn approval_is_given_only_if_it_is_named() {
    let site = with_samples("one-node.toml");
    site.write(
        "project/ask.star",
        "review = approval('Go on?')\npublish = command('true')\nworkflow(name = 'ask', flow = review >> publish)",
    );
    let asks = "--strict --quick --workflow ask.star";
    let printed = site.run(&format!(
        "{CHAOS} {asks} --approve rev --workflow-limit 3 2>&1 || echo exit $?"
    ));
    assert!(
        printed.contains("add --approve review") && printed.contains("exit 2"),
        "{printed}"
    );
    let (code, report) = test(&site, &format!("{asks} --approve review"));
    assert_eq!(code, 0, "{report:#}");
}

#[test]
fn trial_that_its_search_stops_has_not_failed() {
    let site = with_samples("one-node.toml");
    let (code, report) = test(&site, "--strict --quick --workflow search.py");
    let hits = report["workflows"][0]["trials"].to_string();
    assert!(
        code == 0 && hits.contains("\"finished\"") && !hits.contains("\"failed\""),
        "{report:#}"
    );
}

/// The commands are those of `examples/README.md`.
#[test]
fn examples_pass_a_strict_test() {
    let site = with_samples("one-node.toml");
    site.run(&format!("cp -r {:?} project", root().join("examples")));
    let examples = [
        "regions/regions.star --accept cannot_move:count_eu --accept cannot_move:count_us",
        "regions/training.star",
        "hello/hello.star",
        "sweep/sweep.star",
        "gang/gang.star",
        "dynamic/clusters.py",
        "scripts/pipeline.py",
    ];
    for example in &examples[..amount(1, examples.len())] {
        let (code, report) = test(
            &site,
            &format!("--strict --quick --workflow examples/{example}"),
        );
        assert_eq!(code, 0, "{example}: {report:#}");
    }
}
