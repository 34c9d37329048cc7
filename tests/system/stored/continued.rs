//! Checks that runs take over recorded results and checkpoints, also those of commands.

use std::fs;

use serde_json::json;

use super::dynamic::{AWAITING, result};
use super::site::Site;

/// These runs wait at their first step, so the present release decides what they take over.
pub(super) fn waiting_runs_take_over(site: &Site) {
    let run = site.run("continuing");
    site.mesonctl(&["approve", run, "review"]);
    if site.has_unseen_functions() {
        let error = site.ended(run)["error"].to_string();
        assert!(error.contains("step prepare is in doubt"), "{error}");
        return;
    }
    let ended = site.succeeds(run);
    site.assert_reused(&ended, "prepare", "broken");
    assert_eq!(result(&ended, "train"), "found 2 epochs", "{ended:#}");
    let metrics = site.json(&["metrics", run]);
    assert_eq!(metrics["curves"][0]["values"], json!([6.0, 3.0, 2.0]));

    let run = site.run("continuing calls");
    site.mesonctl(&["resume", run]);
    site.approve(run);
    let ended = site.succeeds(run);
    for step in ["double", "square"] {
        site.assert_reused(&ended, step, "awaiting failed");
    }
    assert_eq!(result(&ended, "workflow"), AWAITING, "{ended:#}");
}

/// Waits for the success of a command, and returns the file that it has written.
pub(super) fn model(site: &Site, run: &str) -> String {
    site.succeeds(run);
    site.mesonctl(&["fetch", run, "--to", run]);
    fs::read_to_string(site.path(run).join("model.txt")).unwrap()
}

pub(super) fn commands_continue(site: &Site) {
    assert_eq!(
        model(site, site.run("command searched")),
        "--optimizer.lr=1\n"
    );

    let failed = site.run("command failed");
    let answer = " --reuse resume".repeat(site.has_unseen_scripts().into());
    let command = format!(
        "run --detach --from {failed}{answer} --checkpoint out --data rows.csv -- sh resume.sh"
    );
    let continued = site.mesonctl_in("project", &Vec::from_iter(command.split(' ')));
    assert_eq!(model(site, continued.trim()), "saved\n1,2\n");
    site.mesonctl(&["retry", failed]);
    assert_eq!(model(site, failed), "saved\n1,2\n");
}
