//! `mesonctl chaos` names mistakes in workflows, and does not blame their correct twins.

use meson_tests::{amount, root};
use serde_json::Value;

use super::chaos::installed;
use super::site::Site;

pub(super) const CHAOS: &str = "cd project; env TMPDIR=$OLDPWD/tmp ../bin/mesonctl chaos";

pub(super) fn with_samples(config: &str) -> Site {
    let site = installed(config);
    let samples = root().join("tests/system/operations/mistakes");
    site.run(&format!("mkdir project; cp {samples:?}/* project"));
    site
}

/// Returns the exit code and the report.
pub(super) fn test(site: &Site, arguments: &str) -> (u8, Value) {
    let command = format!(
        "{CHAOS} --json --report ../report {arguments} > ../report.json && echo exit 0 || echo exit $?"
    );
    let printed = site.run(&command);
    let report =
        serde_json::from_str(&site.read("report.json")).unwrap_or_else(|_| panic!("{printed}"));
    let code = printed
        .lines()
        .find_map(|it| it.strip_prefix("exit ")?.parse().ok());
    (code.unwrap(), report)
}

/// Tests a mistake and its twin for each seed, and returns the last two reports.
fn pair(site: &Site, mistaken: &str, correct: &str) -> [Value; 2] {
    let mut reports = [Value::Null, Value::Null];
    for seed in 1..=amount(1, 3) {
        for (report, (arguments, expected)) in reports.iter_mut().zip([(mistaken, 4), (correct, 0)])
        {
            let code;
            (code, *report) = test(site, &format!("--seed {seed} {arguments}"));
            assert_eq!(code, expected, "{arguments}: {report:#}");
        }
    }
    reports
}

fn all<'a>(items: &'a Value, field: &'a str) -> impl Iterator<Item = &'a Value> {
    items.as_array().unwrap().iter().map(move |it| &it[field])
}

/// Returns the text of the only mistake, after checking its kind and its step.
pub(super) fn mistake<'a>(report: &'a Value, kind: &str, step: &str) -> &'a str {
    let found = &report["workflows"][0]["mistakes"][0];
    assert!(
        report["mistakes"] == 1 && found["kind"] == kind && found["step"] == step,
        "{report:#}"
    );
    found["text"].as_str().unwrap()
}

/// Returns the text of the doubt with this name.
pub(super) fn doubt<'a>(report: &'a Value, name: &str) -> &'a str {
    let mut doubts = report["workflows"][0]["unclear"].as_array().unwrap().iter();
    let found = doubts.find(|it| it["name"] == name);
    found.unwrap_or_else(|| panic!("{report:#}"))["text"]
        .as_str()
        .unwrap()
}

fn reactions(report: &Value) -> Vec<&str> {
    let hits = all(&report["workflows"][0]["trials"], "hits");
    hits.flat_map(|it| all(it, "reaction"))
        .filter_map(Value::as_str)
        .collect()
}

#[test]
fn wrong_resume_of_a_training_is_named() {
    let site = with_samples("one-node.toml");
    let training = |mistake| format!("--quick --workflow training.py --param mistake={mistake}");
    let correct = format!("--ignore result/time.txt {}", training("none"));
    let [wrong, right] = pair(&site, &training("momentum"), &correct);
    let text = mistake(&wrong, "result_differs", "fit");
    for part in [
        "the curve loss differs from step 2 on",
        "result/weights.json/weight differs",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(reactions(&right), ["resumed"; 4]);
    assert_eq!(right["verdict"], "passed");
    assert!(
        site.read("report/junit.xml")
            .contains("name=\"step fit after a notice to stop\"></testcase>")
    );
    assert_eq!(
        site.read("report/quick-1.html")
            .matches("<polyline")
            .count(),
        2
    );

    let (code, report) = test(&site, &training("none"));
    assert!(code == 3 && report["verdict"] == "unclear", "{report:#}");
    assert_eq!(
        report["workflows"][0]["not_comparable"][0],
        "step fit: the output result/time.txt"
    );
    assert!(doubt(&report, "not_compared:fit").ends_with("add --ignore result/time.txt"));

    let (code, report) = test(&site, &training("never-loaded"));
    mistake(&report, "checkpoint_ignored", "fit");
    assert_eq!((code, reactions(&report)), (4, vec!["restarted"; 4]));
    // These take the same way through the harness as the first mistake.
    for seed in 1..=amount(1, 3) {
        for planted in ["random-state", "repeated-epoch"] {
            let (_, report) = test(&site, &format!("--seed {seed} {}", training(planted)));
            mistake(&report, "result_differs", "fit");
        }
    }
}

#[test]
fn mistakes_of_public_trainings_are_named_with_their_cause() {
    let site = with_samples("one-node.toml");
    let selection = |seed, mistake| {
        format!("--strict --seed {seed} --quick --workflow selection.py --param mistake={mistake}")
    };
    // The mistake, its kind, a part of its text, and a part of its remedy.
    let planted = [
        [
            "best-score",
            "result_differs",
            "result/best differs: 12 instead of 8",
            "the curves are equal",
        ],
        [
            "text-order",
            "checkpoint_ignored",
            "repeated 3 of its 12 saves",
            "sort them as numbers",
        ],
        [
            "overwritten",
            "result_differs",
            "line 1 is ",
            "overwrites the file",
        ],
        [
            "doubled-rows",
            "result_differs",
            "line 13 is \"12,1.32\"",
            "appends them again",
        ],
        [
            "schedule",
            "result_differs",
            "the curve weight differs from step 2",
            "its schedule",
        ],
        [
            "patience",
            "result_differs",
            "result/waited differs",
            "a patience",
        ],
        [
            "average",
            "result_differs",
            "result/average differs",
            "an average",
        ],
        ["unset", "run_fails", "UnboundLocalError", "let it end"],
        [
            "notice",
            "result_differs",
            "after a notice to stop",
            "only a notice",
        ],
    ];
    for seed in 1..=amount(1, 3) {
        for [name, kind, text, remedy] in &planted[..amount(2, planted.len())] {
            let (code, report) = test(&site, &selection(seed, *name));
            assert!(
                code == 4 && mistake(&report, kind, "fit").contains(text),
                "{name}: {report:#}"
            );
            let advice = report["workflows"][0]["mistakes"][0]["remedy"].as_str();
            assert!(advice.unwrap().contains(remedy), "{name}: {report:#}");
        }
        let (code, report) = test(&site, &selection(seed, "none"));
        let coverage = &report["workflows"][0]["coverage"][0];
        let counts = ["checkpoints", "killed_after", "repeated_saves"].map(|it| &coverage[it]);
        assert!(code == 0 && counts == [12, 12, 0], "{report:#}");
    }
}

#[test]
fn shared_file_is_unclear_until_the_check_deletes_it() {
    let site = with_samples("one-node.toml");
    let table = site.laptop().folder.join("table").display().to_string();
    let shared = format!("--strict --quick --workflow shared.py --param table={table}");
    let (code, report) = test(&site, &format!("{shared} --param mistake=true"));
    assert!(
        code == 3 && doubt(&report, "outside_file:prepare").contains(&table),
        "{report:#}"
    );

    site.run("rm table");
    let shared = format!("{shared} --check 'rm {table}'");
    let [wrong, _] = pair(&site, &format!("{shared} --param mistake=true"), &shared);
    assert!(mistake(&wrong, "result_differs", "prepare").contains("instead of 40"));
}

#[test]
fn script_that_resumes_by_itself_is_tested_unchanged() {
    let site = with_samples("one-node.toml");
    let script = |words| format!("--strict --resume -- python3 unchanged.py {words}");
    let [wrong, right] = pair(&site, &script("in-place"), &script("saves-at-start"));
    let text = mistake(&wrong, "run_fails", "unchanged");
    assert!(
        text.contains("SIGKILL during save") && text.contains("JSONDecodeError"),
        "{text}"
    );
    assert_eq!(
        right["workflows"][0]["coverage"][0]["killed_after"], 5,
        "{right:#}"
    );

    let (code, report) = test(&site, &script("never-saves"));
    assert!(code == 3 && doubt(&report, "never_saves:unchanged").contains("no save"));
    for (planted, kind) in &[
        ("momentum", "result_differs"),
        ("deletes-first", "checkpoint_ignored"),
        ("never-loads", "checkpoint_ignored"),
    ][..amount(2, 3)]
    {
        mistake(&test(&site, &script(planted)).1, kind, "unchanged");
    }
}

#[test]
fn second_entry_in_a_ledger_fails_the_check() {
    let site = with_samples("one-node.toml");
    let ledger = site.laptop().folder.join("ledger").display().to_string();
    let check = format!("test $(grep -c \"$MESON_RUN 17-euros\" {ledger}) = 1");
    let options = format!(
        "--quick --workflow ledger.star --param ledger={ledger} --secret amount=17-euros --check"
    );
    let [wrong, right] = pair(
        &site,
        &format!("{options} '{check}' --param careful=0"),
        &format!("{options} '{check}'"),
    );
    assert!(mistake(&wrong, "check_fails", "").starts_with("after SIGKILL before the end of book"));
    assert!(
        right["command"]
            .as_str()
            .unwrap()
            .contains("--secret amount --check")
    );

    let error = site.refuses(
        &format!("{CHAOS} --quick --check 'echo no table; false' -- true"),
        "even without a fault",
    );
    assert!(
        error.contains("no table") && !error.contains("MISTAKE"),
        "{error}"
    );
}

#[test]
fn clock_in_a_dynamic_function_is_named() {
    let (site, clock) = (with_samples("one-node.toml"), "--quick --workflow clock.py");
    let [wrong, _] = pair(&site, &format!("{clock} --param mistake=true"), clock);
    assert!(mistake(&wrong, "run_fails", "workflow").contains("clock.py"));
}

#[test]
fn file_on_the_disk_of_an_agent_is_named() {
    let (site, folder) = (
        with_samples("one-node.toml"),
        tempfile::tempdir_in("/tmp").unwrap(),
    );
    let file = folder.path().join("rows").display().to_string();
    let handover = format!("--quick --workflow handover.py --param file={file}");
    let [wrong, _] = pair(
        &site,
        &format!("{handover} --param mistake=true"),
        &handover,
    );
    assert!(
        mistake(&wrong, "local_file", "total")
            .contains(&format!("{file}, which step prepare has left"))
    );
    assert_eq!(folder.path().read_dir().unwrap().count(), 1);
}

#[test]
fn global_step_that_cannot_move_is_named() {
    let site = with_samples("one-node.toml");
    for (file, regions) in [("bound", "'eu'"), ("free", "['eu', 'us']")] {
        let step = format!(
            "a = command(run = 'echo n=1 > $MESON_OUTPUT', outputs = ['n'], region = {regions})"
        );
        let workflow = "workflow(name = 'w', region = 'eu', replication = 'global', flow = a)";
        site.write(
            &format!("project/{file}.star"),
            &format!("{step}\n{workflow}"),
        );
    }
    let [wrong, right] = pair(
        &site,
        "--quick --workflow bound.star",
        "--quick --workflow free.star",
    );
    assert!(mistake(&wrong, "cannot_move", "a").contains("cannot leave region eu"));
    assert_eq!(
        (reactions(&wrong).pop(), reactions(&right).pop()),
        (Some("waited"), Some("moved"))
    );
}

#[test]
fn command_that_never_commits_its_checkpoint_is_unclear() {
    let site = with_samples("one-node.toml");
    let command = "--checkpoint out --ignore time -- sh -c 'echo 1 > out/n; date +%N > time'";
    let (code, report) = test(&site, command);
    let workflow = &report["workflows"][0];
    let doubt = workflow["doubts"][0].as_str().unwrap_or_default();
    assert!(code == 3 && doubt.contains("never commits"), "{report:#}");
    assert!(workflow["not_comparable"][0].is_null(), "{report:#}");
}

#[test]
fn command_with_random_results_is_not_comparable() {
    let site = with_samples("one-node.toml");
    let (code, report) = test(&site, "-- sh -c 'date +%N > result'");
    assert!(code == 3 && report["mistakes"] == 0, "{report:#}");
    let error = site.refuses(
        &format!("{CHAOS} --workflow-limit 1 -- sleep 900"),
        "raise --workflow-limit",
    );
    assert!(!error.contains("MISTAKE"), "{error}");
}
