//! Checks recorded pieces, aliases and the data of a private owner.

use std::fs;

use meson_tests::{DEADLINE, text, wait_for};

use super::site::Site;

/// Downloads an artifact, and returns its content.
pub(super) fn fetch(site: &Site, arguments: &[&str]) -> String {
    site.mesonctl(&[&["artifacts", "fetch", "--to", "fetched"], arguments].concat());
    let content = fs::read_to_string(site.path("fetched")).unwrap();
    fs::remove_file(site.path("fetched")).unwrap();
    content
}

pub(super) fn pieces_are_complete(site: &Site) {
    let corpus = fetch(site, &["corpus", "v1"]);
    assert!(
        corpus == "corpus\n".repeat(1_300_000),
        "the content differs"
    );
    assert_eq!(fetch(site, &["shards", "v1", "--file", "last"]), "7\n");

    // The step compares the file with its copy in the folder.
    let run = site.run("large");
    site.mesonctl(&["retry", run, "--from", "read"]);
    site.succeeds(run);
    assert_eq!(
        site.mesonctl(&["logs", run, "read", "--attempt", "2"]),
        "7\n"
    );
}

pub(super) fn alias_resolves_and_moves(site: &Site) {
    assert_eq!(fetch(site, &["ranker", "@champion"]), "promoted\n");
    let runs = || {
        let page = site.json(&["runs", "--workflow", "serve"]);
        let runs = page["items"].as_array().unwrap().iter();
        runs.map(|run| run["id"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let recorded = runs();
    assert_eq!(recorded.len(), 2, "{recorded:?}");
    site.mesonctl(&["alias", "back", "ranker@champion"]);
    let run = wait_for("the move starts a run", DEADLINE, || {
        runs().into_iter().find(|run| !recorded.contains(run))
    });
    site.succeeds(&run);
    assert_eq!(site.mesonctl(&["logs", &run, "show"]), "uploaded\n");
}

pub(super) fn owner_stays_private(site: &Site) {
    let run = site.run("private");
    for (command, cause) in [
        (&["status", run][..], "private owner"),
        (&["logs", run, "book"], "private owner"),
        (
            &["artifacts", "fetch", "ledger", "v1", "--owner", "finance"],
            "does not exist",
        ),
    ] {
        let other = site.mesonctl_as(site.token("author"), command);
        let is_refused = !other.status.success() && text(&other).contains(cause);
        assert!(is_refused, "{command:?}: {}", text(&other));
        let own = site.mesonctl_as(site.token("finance"), command);
        assert!(own.status.success(), "{command:?}: {}", text(&own));
    }
    assert_eq!(
        fs::read_to_string(site.path("ledger")).unwrap(),
        "salaries\n"
    );
}
