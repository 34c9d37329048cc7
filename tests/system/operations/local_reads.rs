//! Secrets, deployments and bundles, as a region sees them with and without the others.

use nix::sys::signal::Signal;

use super::site::Site;

/// Writes a workflow in `us` that prints this text from its bundle, and the length of a secret.
fn write_workflow(site: &Site, text: &str) {
    site.write("text", text);
    site.write(
        "w.star",
        "say = command(run = 'echo $(cat text) $(printf %s $KEY | wc -c)', files = ['text'], env = {'KEY': secret('key')})\n\
         workflow(name = 'w', region = 'us', flow = say)",
    );
}

fn run_prints(site: &Site, arguments: &str, text: &str) {
    let run = site.succeeds(arguments);
    site.until(&format!("mesonctl logs {run}"), text);
}

/// Deploys a confined workflow, first with files that all regions have.
fn backup_has_confined_code(site: &Site) {
    site.write(
        "confined.star",
        "a = command(run = 'true', files = ['text'])\n\
         workflow(name = 'confined', region = 'us', residency = ['us', 'eu-west'], flow = a)",
    );
    let warning = "all regions have its files";
    site.prints("mesonctl deploy confined.star", warning);
    site.write("text", "patients");
    assert!(!site.run("mesonctl deploy confined.star").contains(warning));
    let versions = site.json("workflow versions confined");
    let digest = versions[0]["bundle"].as_str().unwrap();
    site.run(&format!(
        "mesonctl backup saved; grep -rq bun/{digest} saved"
    ));
}

#[test]
fn lone_region_has_each_acknowledged_change() {
    let mut site = Site::start("three-regions.toml");
    let in_eu = format!("mesonctl --url {}", site.urls[&1]);
    site.variables = vec![("MESON_URL", site.urls[&3].clone())];
    let change = |site: &Site, text: &str| {
        write_workflow(site, text);
        site.run(&format!(
            "printf {text} | tr a-z A-Z | {in_eu} secret set key; {in_eu} deploy w.star"
        ));
    };
    change(&site, "earlier");
    run_prints(&site, "w", "earlier 7");
    backup_has_confined_code(&site);
    site.run(&format!("{in_eu} workflow delete confined"));
    site.refuses("mesonctl run confined", "confined");

    // This node misses a change.
    site.stop_node(3, Signal::SIGKILL);
    change(&site, "meanwhile");
    site.start_node(3);
    site.wait_ready(3);
    run_prints(&site, "w", "meanwhile 9");

    site.kill_nodes([1, 2, 5, 6, 7]);
    site.until_page(3, "/v1/workflows/other/versions", "cannot know");
    site.until_page(3, "/readyz", "not_ready");
    site.until("curl -fsk \"$MESON_URL/readyz?local=true\"", "");
    run_prints(&site, "w", "meanwhile 9");
    write_workflow(&site, "alone");
    run_prints(&site, "w.star", "alone 9");
}
