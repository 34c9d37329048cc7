//! The present release continues with the data of a cluster that has groups of shards in two regions.

use meson_core::version::ClusterVersion;

use super::checks::{answers_are_the_same, opens};
use super::residency::data_stays_confined;
use super::site::{Site, releases_since, sampled};
use super::training::resumes_from_checkpoint;
use super::upkeep;

/// The first release that has recorded a cluster.
const FIRST: &str = "0.3.0";

/// One registered workflow for each group.
const WORKFLOWS: [&str; 4] = ["eu_regional", "eu_global", "us_regional", "us_global"];

#[test]
fn data_folders_of_each_cluster_continue() {
    for (release, is_sample) in sampled(releases_since(FIRST)) {
        let mut site = Site::unpack_cluster(&release);
        site.configure("data-{node}", &[1, 2, 3]);
        cluster_continues(&mut site, &[1, 2, 3], is_sample);
        if is_sample && site.recorded["repair"].is_object() {
            upkeep::repaired_node_keeps_its_folder(&site);
            upkeep::retired_pool_stays_closed(&site);
        }
    }
}

#[test]
fn backup_of_each_cluster_continues() {
    for (release, is_sample) in sampled(releases_since(FIRST)) {
        let (mut site, nodes) = (Site::unpack_cluster(&release), [4, 5, 6]);
        site.configure("data-{node}", &nodes);
        for node in nodes {
            site.restore(node, "backup");
        }
        cluster_continues(&mut site, &nodes, is_sample);
    }
}

/// Starts the nodes, and reads their data. For a sample, it also finishes their work and upgrades them.
fn cluster_continues(site: &mut Site, nodes: &[u64], is_sample: bool) {
    let has_upkeep = site.recorded["runs"]["copied"].is_string();
    if has_upkeep {
        upkeep::delete_first_copy(site);
    }
    for node in nodes {
        site.start(*node);
    }
    opens(site, ClusterVersion::FLOOR);
    if has_upkeep {
        upkeep::artifact_of_retired_region_is_kept(site);
        upkeep::second_copy_is_read(site);
    }
    if !is_sample {
        return;
    }
    for workflow in WORKFLOWS {
        resumes_from_checkpoint(site, site.run(&format!("{workflow} training")));
    }

    site.upgrade();
    answers_are_the_same(site);
    let started = WORKFLOWS.map(|workflow| {
        let start = |key| site.json(&["run", workflow, "--key", key, "--param", "hold=0"]);
        assert_eq!(start("once")["id"], site.run(&format!("{workflow} ended")));
        start("twice")
    });
    for (workflow, run) in WORKFLOWS.into_iter().zip(started) {
        site.succeeds(run["id"].as_str().unwrap());
        let runs = site.json(&["runs", "--workflow", workflow]);
        assert_eq!(runs["items"].as_array().unwrap().len(), 3, "{runs:#}");
    }
    if site.recorded["runs"]["confined"].is_string() {
        data_stays_confined(site);
    }
}
