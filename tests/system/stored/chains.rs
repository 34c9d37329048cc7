//! Checks a recorded chain of scripts in a large project, and the records of what its scripts have read.

use std::fs;

use meson_tests::find_step;

use super::site::Site;

/// Downloads the files of a script, and returns one of them.
pub(super) fn written(site: &Site, run: &str, step: &str, file: &str) -> String {
    let folder = format!("{run}-{step}");
    site.mesonctl(&["fetch", run, step, "--to", &folder]);
    fs::read_to_string(site.path(&folder).join(file)).unwrap()
}

pub(super) fn chain_continues(site: &Site) {
    let failed = site.run("chain failed");
    assert_eq!(written(site, failed, "train", "weights.txt"), "1,2\nhigh\n");

    // The retry comes first, because a new run can upload the recorded chunks again.
    site.mesonctl(&["retry", failed]);
    let ended = site.succeeds(failed);
    assert_eq!(find_step(&ended, "prepare").unwrap()["attempts"], 1);

    let continue_with = |file: &str, content: &str| {
        fs::write(site.path("chain").join(file), content).unwrap();
        let command = ["run", "pipeline.py", "--from", failed];
        site.mesonctl_in("chain", &command).trim().to_owned()
    };
    // The record of `prepare` has only the second of these files.
    let unread = continue_with("rate.txt", "low\n");
    let read = continue_with("rows.csv", "3,4\n");
    site.assert_reused(&site.succeeds(&unread), "prepare", "chain failed");
    site.succeeds(&read);

    for (run, model) in [
        (unread.as_str(), "1,2\nlow\nnotes\n"),
        (read.as_str(), "3,4\nlow\nnotes\n"),
        (failed, "1,2\nhigh\nnotes\n"),
    ] {
        assert_eq!(written(site, run, "evaluate", "model.txt"), model);
    }
}
