//! Second copies, on one coordinator with three stores.

use nix::sys::signal::Signal::SIGTERM;

use super::site::Site;

const HEALTHY: &str =
    "curl -s $MESON_URL/health > health; grep -q problems health; ! grep -q 'copy\\|copies' health";

/// Registers an artifact whose content is `weights-` and its id.
fn put(site: &Site, id: &str) {
    site.run(&format!(
        "echo weights-{id} > file; mesonctl artifacts put model {id} file"
    ));
}

#[test]
fn missing_copies_are_reported_and_made_up() {
    let mut site = Site::prepare("one-node.toml");
    let folder = site.stores().folder.display().to_string();
    // The region of a store needs a node or a pool.
    let pool = site.config[site.config.find("[[pool]]").unwrap()..].to_owned();
    let store = |region: &str| {
        let pool = pool.replace("\"default\"", &format!("{region:?}\nregion = {region:?}"));
        format!("\n{pool}\n[store.{region}]\nurl = \"file://{folder}/store-{region}\"\n")
    };
    site.start_all();
    put(&site, "old");

    // The coordinator starts although the folder of its new store fails. A promotion does not wait for that store.
    site.config += "\n[failover]\nafter_ms = 5000\n";
    site.config += &store("us");
    site.configure(&site.config);
    site.stores().write("store-us", "");
    site.restart_node(1, SIGTERM);
    site.node(1)
        .refuses("mesond check --config cluster.toml", "store-us");
    put(&site, "early");
    site.run("mesonctl alias set model@champion early");
    site.until_page(1, "/health", "lack a second copy");
    site.prints("mesonctl --json cluster status", "lack a second copy");
    site.run("curl -s $MESON_URL/metrics | grep '^meson_copies_missing [1-9]'");

    site.stores().run("rm store-us");
    site.stores().until(
        "grep -r weights-old store-us; grep -r weights-early store-us",
        "",
    );
    site.until(HEALTHY, "");
    put(&site, "listed");
    site.stores().until("grep -r weights-listed store-us", "");
    put(&site, "best");
    site.run("mesonctl alias set model@champion best");
    site.stores().run("grep -r weights-best store-us");

    // The return of a lost mount would hide a new file.
    site.node(1)
        .until("cat data/one-node/cluster.json", "\"store\"");
    site.stores().run("mv store away");
    site.until_page(1, "/health", "it has lost its content");
    site.write(
        "late.star",
        "fit = command(run = 'echo weights-late > $MESON_ARTIFACT_MODEL', produces = artifact('model', id = 'late'))\n\
         workflow(name = 'late', flow = fit)",
    );
    let run = site.submit("late.star");
    site.until(
        &format!("mesonctl explain {run}"),
        "it has lost its content or its mount",
    );
    site.stores()
        .run("mkdir -p store; ! grep -r weights-late store");
    site.stores().run("cp -a away/. store");
    site.until(&format!("mesonctl status {run}"), "succeeded");
    site.stores().until(
        "grep -r weights-late store/blobs; grep -r weights-late store-us",
        "",
    );

    // The first store loses all files, and the second one loses one. Only the history of the alias names `early`.
    site.run("mesonctl artifacts delete model early");
    site.stop_node(1, SIGTERM);
    site.stores()
        .run("rm -r store/blobs $(grep -rl weights-listed store-us)");
    site.config += &store("asia");
    site.configure(&site.config);
    site.start_all();
    site.stores().until(
        "for id in old early best; do grep -r weights-$id store-asia; done",
        "",
    );
    site.until_page(1, "/health", "have no copy left: 1");
    site.until(
        "mesonctl --json cluster status",
        r#"artifact model \"listed\""#,
    );
    site.run("mesonctl artifacts delete model listed");
    site.until(HEALTHY, "");
}

#[test]
fn global_runs_go_on_after_the_removal_of_a_lost_region() {
    let mut site = Site::prepare("three-regions.toml");
    // Only two stores are left, and one group, which has a majority without `eu`.
    let is_left_out = |it: &&str| {
        let parts = ["\nhome = ", "[store.asia]\n"];
        parts.iter().any(|part| it.contains(part))
    };
    let kept = site.config.split("\n\n").filter(|it| !is_left_out(it));
    site.config = Vec::from_iter(kept).join("\n\n");
    site.replace("/store\"", "/store-us\"");
    site.start_all();
    let save = "date +%N > $MESON_CHECKPOINT/state; touch $MESON_SAVE; while test -e $MESON_SAVE; do sleep 0.1; done";
    let workflow = "workflow(name = 'training', flow = fit, replication = 'global')";
    site.write(
        "fit.star",
        &format!("fit = command(run = '{save}', region = 'us')\n{workflow}"),
    );
    site.succeeds("fit.star");

    site.kill_nodes([1, 2]);
    site.stores().run("mv store-eu away; touch store-eu");
    for node in [1, 2] {
        site.until(
            &format!("mesonctl cluster remove {node} && echo gone"),
            "gone",
        );
    }
    site.succeeds("fit.star");
}
