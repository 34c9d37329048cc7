//! Checks recorded scripts with hashed records of reads, and with kept files.

use std::fs;

use super::chains::written;
use super::continued::model;
use super::site::Site;

/// The script has looked for `overrides.txt`, and its record has only a keyed hash of that name.
pub(super) fn hashed_names_are_compared(site: &Site) {
    let continue_with = |file: &str| {
        fs::write(site.path("probing").join(file), "tuned\n").unwrap();
        let command = ["run", "pipeline.py", "--from", site.run("probed")];
        site.mesonctl_in("probing", &command).trim().to_owned()
    };
    let [other, probed] = ["notes.txt", "overrides.txt"].map(continue_with);
    site.assert_reused(&site.succeeds(&other), "tune", "probed");
    site.succeeds(&probed);
    assert_eq!(written(site, &probed, "tune", "model.txt"), "tuned\n");
}

/// Two runs with two attempts each have written the first four lines.
pub(super) fn command_resumes_with_its_files(site: &Site) {
    let run = site.run("command resumed again");
    site.mesonctl(&["retry", run]);
    assert_eq!(model(site, run), "attempt\n".repeat(5));
}
