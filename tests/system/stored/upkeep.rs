//! Checks the repaired node, the retired region and the second copy in a recorded cluster.

use std::fs;

use meson_tests::{DEADLINE, text, wait_for};
use serde_json::Value;

use super::artifacts::fetch;
use super::site::{Site, files};

/// The content of the file that both stores have.
const COPIED: &str = "file of us\n";

/// The node must be a voter again, without a further repair.
pub(super) fn repaired_node_keeps_its_folder(site: &Site) {
    wait_for("all replicas are compared", DEADLINE, || {
        let output = site.mesonctl_as(site.admin(), &["cluster", "verify"]);
        // With 3, a replica is behind or does not vote.
        assert!(
            matches!(output.status.code(), Some(0 | 3)),
            "{}",
            text(&output)
        );
        output.status.success().then_some(())
    });
    let status = site.json(&["cluster", "status"]);
    let nodes = status["nodes"].as_array().unwrap().iter();
    let repairs = Vec::from_iter(nodes.map(|it| &it["last_repair"]));
    let expected = [&Value::Null, &site.recorded["repair"], &Value::Null];
    assert_eq!(repairs, expected, "{status:#}");
}

/// The store of the region is gone. The recorded answers have its log.
pub(super) fn artifact_of_retired_region_is_kept(site: &Site) {
    assert_eq!(fetch(site, &["site", "ap"]), "file of ap\n");
}

/// The configuration still has the pool. This does not apply after a restore, which opens all configured pools.
pub(super) fn retired_pool_stays_closed(site: &Site) {
    let workflow = "workflow(name = 'late', flow = command('true', name = 'late', pool = 'ap'))";
    fs::write(site.path("late.star"), workflow).unwrap();
    let refused = site.mesonctl_as(site.admin(), &["run", "late.star"]);
    let is_refused = !refused.status.success() && text(&refused).contains("pool ap is retired");
    assert!(is_refused, "{}", text(&refused));
}

/// Call this before the nodes start, because they would make a second copy that the record lacks.
pub(super) fn delete_first_copy(site: &Site) {
    let mut first = files(&site.path("store-us"));
    first.retain(|_, content| content == COPIED.as_bytes());
    assert_eq!(first.len(), 1, "{first:?}");
    first.keys().for_each(|it| fs::remove_file(it).unwrap());
}

pub(super) fn second_copy_is_read(site: &Site) {
    assert_eq!(fetch(site, &["site", "@champion"]), COPIED);
}
