//! The example of `docs/guides/nightly.md`. The agents and the laptop share only the folder with its data and its output.

use std::fs;
use std::process::Command;

use meson_launcher::machines::{Machine, Plan};
use meson_tests::{DEADLINE, root, wait_for};
use serde_json::Value;

use super::{Apart, run, succeeds, until};

const WEEK: &str = "nightly --from 2026-03-01 --to 2026-03-07";
const CHAMPION: &str = "recommender@champion";

fn json(laptop: &Machine, arguments: &str) -> Value {
    serde_json::from_str(&run(laptop, &format!("mesonctl --json {arguments}"))).unwrap()
}

/// Waits until the week has this number of ended runs, which must have succeeded. Returns the run of each day.
fn runs_of_week(laptop: &Machine, count: u64) -> Vec<Value> {
    let days = wait_for("the runs of the week end", DEADLINE, || {
        let days = json(laptop, &format!("days {WEEK}"))["days"].take();
        let days = days.as_array()?;
        let ended = days
            .iter()
            .filter(|it| it["state"] == "succeeded" || it["state"] == "failed");
        let runs: u64 = ended.map(|it| 1 + it["repeats"].as_u64().unwrap()).sum();
        (runs >= count).then(|| days.clone())
    });
    for day in &days {
        let status = json(laptop, &format!("status {}", day["run"]));
        assert_eq!(status["state"], "succeeded", "{status:#}");
    }
    days.iter().map(|it| it["run"].clone()).collect()
}

#[test]
fn example_repeats_one_day_and_traces_its_champion() {
    let shared = tempfile::tempdir().unwrap();
    let plan = Plan {
        is_replicated: true,
        mounts: vec![shared.path().to_owned()],
        ..Plan::default()
    };
    let Some(apart) = Apart::start(plan) else {
        return;
    };
    let (laptop, folder) = (&apart.cluster.laptop, shared.path().display());
    for (source, target) in [
        ("examples/recommendations", "example"),
        ("sdk/python/src", "package"),
    ] {
        let mut copy = Command::new("cp");
        copy.arg("-r")
            .arg(root().join(source))
            .arg(laptop.file(target));
        meson_launcher::run(&mut copy).unwrap();
    }
    until(
        laptop,
        "test $(mesonctl cluster status | grep -c ' up ') = 3",
    );
    let make_ratings = format!("python3 example/make_ratings.py {folder}/ratings");
    run(
        laptop,
        &format!(
            "{make_ratings} 2026-03-01 7
            PYTHONPATH=$PWD/package python3 example/recommendations.py {folder}/ratings {folder}/out
            mesonctl backfill {WEEK}"
        ),
    );
    let first = runs_of_week(laptop, 7);
    let written = || {
        Vec::from_iter((1..=7).map(|day| {
            let file = shared.path().join(format!("out/2026-03-0{day}.txt"));
            fs::metadata(file).unwrap().modified().unwrap()
        }))
    };
    let written_first = written();

    run(laptop, &format!("{make_ratings} 2026-03-03 1 42"));
    let started = run(
        laptop,
        &format!("mesonctl backfill {WEEK} --repeat stale 2>&1"),
    );
    assert!(started.contains("1 to start, 6 to skip"), "{started}");
    let (second, written_second) = (runs_of_week(laptop, 8), written());
    for day in 0..7 {
        let has_changed = [
            first[day] != second[day],
            written_first[day] != written_second[day],
        ];
        assert_eq!(has_changed, [day == 2; 2], "March {}", day + 1);
    }
    let days = run(laptop, &format!("mesonctl days {WEEK} --stale 2>&1"));
    assert!(days.ends_with("\n7 succeeded"), "{days}");

    let maker = json(laptop, &format!("artifacts show {CHAMPION}"))["run"].take();
    let day = 1 + first.iter().position(|it| *it == maker).unwrap();
    let show = format!("mesonctl artifacts show {CHAMPION}");
    let record = run(laptop, &show);
    let data = format!("data: {folder}/ratings/day=2026-03-0{day}, version ");
    assert!(record.contains(&data), "{record}");
    run(laptop, &format!("mesonctl delete {maker}"));
    assert!(!succeeds(laptop, &format!("mesonctl status {maker}")));
    assert_eq!(run(laptop, &show), record);
    run(
        laptop,
        &format!(
            "mesonctl artifacts fetch {CHAMPION} --code --to code
            cmp code/recommendations.py example/recommendations.py"
        ),
    );
}
