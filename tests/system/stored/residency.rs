//! Checks that recorded confined data can be used, and that it stays in the region `us`.

use std::fs;

use meson_tests::text;

use super::site::{Site, files};

/// The content of the confined bundle, artifact and logs.
const CONFINED: &str = "made-up diagnosis\n";

/// Returns the shape of the cluster, with the present URLs of its members.
fn shape(site: &Site) -> String {
    let mut urls = site.urls.iter();
    let printed = site.mesonctl(&["cluster", "shape"]);
    let lines = printed.lines().map(|line| {
        if line.starts_with("http") {
            format!("http = {:?}\n", urls.next().unwrap())
        } else {
            format!("{line}\n")
        }
    });
    lines.collect()
}

fn has_confined_data(site: &Site, folder: &str) -> bool {
    let mut contents = files(&site.path(folder)).into_values();
    contents.any(|it| String::from_utf8_lossy(&it).contains(CONFINED))
}

pub(super) fn data_stays_confined(site: &Site) {
    // This precedes all new confined runs, because they would confine the group again.
    let (shape, apply) = (shape(site), ["cluster", "apply", "shape.toml"]);
    let moved = shape.replace("home = \"us\"", "home = \"eu\"");
    fs::write(site.path("shape.toml"), moved).unwrap();
    let refused = site.mesonctl_as(site.admin(), &apply);
    let is_refused = !refused.status.success() && text(&refused).contains("--unconfine");
    assert!(is_refused, "{}", text(&refused));

    // Confined executors use the URLs of the members, and not `http.advertise`.
    fs::write(site.path("shape.toml"), shape).unwrap();
    site.mesonctl(&apply);

    let failed = site.run("confined failed");
    site.mesonctl(&["retry", failed]);
    site.succeeds(failed);
    let start = |key| site.json(&["run", "patients", "--key", key, "--param", "failures=0"]);
    assert_eq!(start("once")["id"], site.run("confined"));
    let started = start("twice");
    let run = started["id"].as_str().unwrap();
    match site.has_unseen_scripts() {
        true => site.assert_doubted(&site.succeeds(run), "admit"),
        false => site.assert_reused(&site.succeeds(run), "admit", "confined"),
    }
    assert_eq!(site.mesonctl(&["logs", run, "read"]), CONFINED);
    assert!(has_confined_data(site, "store-us") && !has_confined_data(site, "store"));
}
