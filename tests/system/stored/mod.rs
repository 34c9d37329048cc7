//! The present release continues with the data of each earlier one. `crates/engine/tests/recorded/README.md` describes
//! the data.

mod artifacts;
mod chains;
mod checks;
mod continued;
mod deployments;
mod dynamic;
mod regions;
mod residency;
mod scripts;
mod site;
mod training;
mod upkeep;

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use meson_core::version::ClusterVersion;
use meson_tests::{DEADLINE, amount, wait_for};

use self::checks::{answers_are_the_same, everything_is_there, opens};
use self::site::{Site, files, releases_since, sampled};

/// The release whose data needs a conversion.
const POSITIONAL: &str = "0.0.0";
/// The first release with `mesonctl backup`.
const FIRST_BACKUP: &str = "0.2.0";
const ORIGINAL: &str = "coordinator/shards/node";
const JOURNAL: &str = "coordinator/shards/node/db/0.jnl";

/// Starts node 1, which must end by itself and leave its data as it is. Returns the exit code and the message.
fn refused(site: &mut Site) -> (Option<i32>, String) {
    let (before, earlier) = (files(&site.path(ORIGINAL)), site.log().len());
    let printed = site.path("node-1.out");
    let process = site.start(1);
    let status = wait_for("it ends by itself", DEADLINE, || {
        let status = process.status();
        // A coordinator that serves prints a line.
        let ready = fs::read_to_string(&printed).unwrap();
        assert_eq!(ready, "", "{}", process.log());
        status
    });
    site.kill();
    assert!(
        files(&site.path(ORIGINAL)) == before,
        "the data has changed"
    );
    assert!(!site.path("coordinator/shards/converting").exists());
    (status.code(), site.log().split_off(earlier))
}

#[test]
fn data_folder_of_each_release_continues() {
    for (release, is_sample) in sampled(releases_since(POSITIONAL)) {
        let mut site = Site::unpack(&release);
        let original = files(&site.path(ORIGINAL));
        site.start(1);
        opens(&mut site, ClusterVersion::NEWEST);
        if !is_sample {
            continue;
        }
        everything_is_there(&site);
        site.kill();
        site.start(1);
        site.wait_until_ready();
        site.succeeds(site.run("active"));
        let conversions = site.log().matches("data converted").count();
        assert_eq!(conversions, usize::from(release == POSITIONAL));
        assert!(conversions == 0 || files(&site.path(ORIGINAL)) == original);
    }
}

#[test]
fn backup_of_each_release_continues() {
    for release in releases_since(FIRST_BACKUP) {
        let mut site = Site::unpack(&release);
        site.configure("restored", &[]);
        site.restore(2, "backup");
        site.start(2);
        opens(&mut site, ClusterVersion::NEWEST);
        // The next test uses the restored data in each run.
        if amount(false, true) {
            everything_is_there(&site);
        }
    }
}

#[test]
fn backup_of_one_node_continues_as_a_cluster() {
    let samples = sampled(releases_since(FIRST_BACKUP)).filter(|(_, is_sample)| *is_sample);
    for (release, _) in samples {
        let mut site = Site::unpack(&release);
        site.create_certificates();
        continues_on_three_nodes(&mut site, "backup");
    }
}

fn continues_on_three_nodes(site: &mut Site, backup: &str) {
    site.configure("data-{node}", &[4, 5, 6]);
    for node in 4..=6 {
        site.restore(node, backup);
        site.start(node);
    }
    opens(site, ClusterVersion::FLOOR);
    everything_is_there(site);
    site.upgrade();
}

/// No release has made a backup at cluster version 1. Only the conversion writes one.
#[test]
fn cluster_continues_from_one_converted_node() {
    let mut site = Site::unpack(POSITIONAL);
    site.create_certificates();
    site.configure("coordinator", &[1, 2, 3]);
    let (code, message) = refused(&mut site);
    assert_eq!(code, Some(2), "{message}");
    assert!(message.contains("mesond restore"), "{message}");

    continues_on_three_nodes(&mut site, "coordinator/converted-backup");
}

#[test]
fn killed_conversion_starts_again() {
    let mut site = Site::unpack(POSITIONAL);
    let original = files(&site.path(ORIGINAL));
    let (work, done) = (
        "coordinator/shards/converting",
        "coordinator/shards/converted",
    );
    site.start(1);
    wait_for("the conversion starts", DEADLINE, || {
        (site.path(work).exists() || site.path(done).exists()).then_some(())
    });
    site.kill();
    assert!(files(&site.path(ORIGINAL)) == original);
    // On a fast machine, the conversion has ended before the signal.
    fs::create_dir_all(site.path(work).join("node/db")).unwrap();

    site.start(1);
    site.wait_until_ready();
    answers_are_the_same(&site);
    assert!(site.log().contains("interrupted conversion"));
    assert!(!site.path(work).exists());
}

#[test]
fn damaged_old_data_is_not_converted() {
    type Damage = fn(&Path) -> std::io::Result<()>;
    let overwrite: Damage = |path| {
        let file = fs::File::options().write(true).open(path)?;
        file.write_all_at(&[0x55; 100], 20_000)
    };
    let (empty, remove): (Damage, Damage) = (|it| fs::write(it, ""), |it| fs::remove_file(it));
    let remove_folder: Damage = |it| fs::remove_dir_all(it);
    for (part, damage, cause) in [
        (
            "0.jnl",
            overwrite,
            "shards/node/db/0.jnl is damaged at byte",
        ),
        ("0.jnl", empty, "no shard has a vote"),
        ("0.jnl", remove, "shards/node/db has no journal"),
        ("version", remove, "shards/node/db/version is missing"),
        (
            "keyspaces/0/tables/3",
            remove,
            "tables of the database are missing",
        ),
        (
            "keyspaces/2",
            remove_folder,
            "\"meta\" of the database is missing",
        ),
        (
            "keyspaces/3",
            remove_folder,
            "\"state\" of the database is missing",
        ),
    ] {
        let mut site = Site::unpack(POSITIONAL);
        damage(&site.path(ORIGINAL).join("db").join(part)).unwrap();
        let (_, message) = refused(&mut site);
        assert!(
            message.contains(cause) && message.contains("from a backup"),
            "{message}"
        );
        assert!(!site.path("coordinator/shards/converted").exists());
    }
}

#[test]
fn original_that_changes_after_its_conversion_is_reported() {
    let mut site = Site::unpack(POSITIONAL);
    // The first start finds the data as it was a little earlier.
    let journal = fs::read(site.path(JOURNAL)).unwrap();
    let end = journal.iter().rposition(|byte| *byte != 0).unwrap();
    fs::write(site.path(JOURNAL), &journal[..end]).unwrap();
    site.start(1);
    site.wait_until_ready();
    site.kill();
    fs::write(site.path(JOURNAL), journal).unwrap();
    let (code, message) = refused(&mut site);
    assert_eq!(code, Some(2), "{message}");
    assert!(message.contains("after its conversion"), "{message}");

    fs::remove_dir_all(site.path(ORIGINAL)).unwrap();
    site.start(1);
    site.wait_until_ready();
    answers_are_the_same(&site);
}

#[test]
fn data_folder_of_a_newer_release_is_refused() {
    let mut site = Site::unpack("0.2.0");
    let path = site.path(ORIGINAL).join("identity");
    let identity = fs::read_to_string(&path).unwrap();
    fs::write(path, identity.replace("\"format\": 1", "\"format\": 99")).unwrap();
    let (code, message) = refused(&mut site);
    assert_eq!(code, Some(2), "{message}");
    for part in ["has format 99", "install the release that wrote it"] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn backup_of_a_newer_release_is_refused() {
    let mut site = Site::unpack("0.2.0");
    let path = site.path("backup/backup.json");
    let manifest = fs::read_to_string(&path).unwrap();
    fs::write(path, manifest.replacen('{', "{\"version\": 99,", 1)).unwrap();
    site.configure("restored", &[]);
    let refusal = site.try_restore(2, "backup").unwrap_err().to_string();
    assert!(refusal.contains("cluster version 99"), "{refusal}");
    assert!(!site.path("node-1/restored").exists());
}
