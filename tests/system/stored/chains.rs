//! Checks a recorded chain of scripts in a large project, and the records of what its scripts have read.

use std::fs;

use meson_tests::{find_step, text};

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

    let continue_with = |flags: &[&str]| {
        let command = [&["run", "pipeline.py", "--from", failed], flags].concat();
        site.mesonctl_in("chain", &command).trim().to_owned()
    };
    // The record of `prepare` has only the second of these files, so the first one is no change.
    fs::write(site.path("chain/rate.txt"), "low\n").unwrap();
    let unread = match site.has_unseen_scripts() {
        true => {
            let file = site.path("chain/pipeline.py");
            let command = ["run", file.to_str().unwrap(), "--from", failed];
            let refusal = text(&site.mesonctl_as(site.admin(), &command));
            assert!(refusal.contains("step prepare is in doubt"), "{refusal}");
            continue_with(&["--reuse", "prepare"])
        }
        false => continue_with(&[]),
    };
    fs::write(site.path("chain/rows.csv"), "3,4\n").unwrap();
    let read = continue_with(&[]);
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
