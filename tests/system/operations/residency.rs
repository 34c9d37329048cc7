//! Puts a marker into each kind of data of a run, and searches the disks of all regions for it.

use std::collections::BTreeSet;

use meson_tests::{DEADLINE, wait_for};
use serde_json::{Value, json};

use super::growth::start_small_regions;
use super::site::Site;

const KINDS: [&str; 11] = [
    "parameter",
    "upload",
    "bundle",
    "output",
    "log",
    "curve",
    "report",
    "checkpoint",
    "artifact",
    "called",
    "failure",
];

/// The steps join each marker from parts, so the code has none.
const STEPS: &str = r#"
mark = param()
data = param(type = "any")
work = command(cache = True, files = ["bundled"], inputs = {"data": data}, outputs = ["value"], produces = artifact("model"), run = """
    m=${MESON_PARAM_MARK%-parameter}
    cat bundled $MESON_INPUT_DATA > /dev/null
    echo $m-log
    echo "1 $m-curve 0.5" >> $MESON_METRICS
    echo $m-report > $MESON_REPORT
    echo $m-checkpoint > $MESON_CHECKPOINT/state; touch $MESON_SAVE; while [ -e $MESON_SAVE ]; do sleep 0.1; done
    echo $m-artifact > $MESON_ARTIFACT_MODEL
    echo "value=\\"$m-output\\"" >> $MESON_OUTPUT
""")
crown = promote(work.model, "model@champion")
call  = run_workflow("inner.star", params = {"mark": mark})
"#;

const INNER: &str = r#"
mark = param()
say  = command(retries = 1, outputs = ["value"], run = """
    m=${MESON_PARAM_MARK%-parameter}
    [ $MESON_ATTEMPT -gt 1 ] || { echo $m-failure >&2; exit 1; }
    echo "value=\\"$m-called\\"" >> $MESON_OUTPUT
""")
workflow(name = "inner", params = [mark], flow = say)
"#;

/// Writes a workflow with these settings, and returns the arguments for its run.
fn marked(site: &Site, mark: &str, settings: &str) -> String {
    site.write("bundled", &format!("{mark}-bundle"));
    site.write("uploaded", &format!("{mark}-upload"));
    site.write("inner.star", INNER);
    site.write(
        "w.star",
        &format!(
            "{STEPS}workflow(name = 'w', params = [mark, data], flow = [crown, call], {settings})"
        ),
    );
    format!("w.star --param mark={mark}-parameter --param data=@uploaded")
}

/// Writes all keys and values in the database of a stopped node to a file in its data folder.
fn decode(site: &Site, node: u64) {
    let (folder, mut all) = (
        site.node(node).folder.join(format!("data/{node}")),
        Vec::new(),
    );
    let database = fjall::Database::builder(folder.join("shards/node/db"))
        .open()
        .unwrap();
    for name in database.list_keyspace_names() {
        for entry in database.keyspace(&name, Default::default).unwrap().iter() {
            let (key, value) = entry.into_inner().unwrap();
            all.extend(key.iter().chain(value.iter()));
        }
    }
    assert!(all.len() > 1_000, "node {node} has no data");
    std::fs::write(folder.join("decoded"), all).unwrap();
}

/// Prints the markers in all files below its arguments, and in the compressed bundles inside of them.
const SEARCH: &str = r#"
import pathlib, re, sys, zlib
for top in map(pathlib.Path, sys.argv[1:]):
    assert top.exists(), top
    for file in filter(pathlib.Path.is_file, [top, *top.rglob("*")]):
        parts = [file.read_bytes().rstrip(b"\0") + b"\0" * 8]
        for start in re.finditer(b"\x1f\x8b\x08", parts[0]):
            try:
                parts.append(zlib.decompressobj(31).decompress(parts[0][start.start():]))
            except zlib.error:
                pass
        for found in {it for part in parts for it in re.findall(rb"MARK[A-Z]+-[a-z]+", part)}:
            print(found.decode())
"#;

/// Returns the command for the host that prints the markers in these paths.
fn search(site: &Site, paths: &str) -> String {
    site.host().write("search.py", SEARCH);
    format!("python3 search.py {paths}")
}

/// Returns the paths with all files of some machines. Unless the host stands in for them, they have disks of their own.
fn of_machines(names: &str) -> String {
    format!("{names} $(cd network/machines 2> /dev/null && realpath {names} || true)")
}

fn refuses_what_it_cannot_keep(site: &Site) {
    let eu = "residency = ['eu', 'eu-west']";
    for (step, workflow, reason) in [
        (
            "",
            "residency = 'eu'".to_owned(),
            "replicas on node 7 in region eu-west",
        ),
        (
            "",
            "residency = ['eu', 'eu-wset']".to_owned(),
            "no region \"eu-wset\"",
        ),
        (
            "",
            format!("{eu}, replication = 'global'"),
            "replicas on node 3 in region us",
        ),
        ("", format!("{eu}, region = 'us'"), "at home in us"),
        (
            "",
            "owner = 'clinic', region = 'us'".to_owned(),
            "must stay in eu,eu-west",
        ),
        ("region = ['eu', 'us']", eu.to_owned(), "it would run in us"),
        ("pool = 'asia'", eu.to_owned(), "it would run in asia"),
        ("owner = 'clinic'", String::new(), "its owner is confined"),
    ] {
        site.write(
            "bad.star",
            &format!(
                "a = command(run = 'true', {step})\nworkflow(name = 'bad', flow = a, {workflow})"
            ),
        );
        site.refuses("mesonctl run bad.star", reason);
        site.refuses("mesonctl deploy bad.star", reason);
    }
    site.write(
        "bad.star",
        &format!("a = noop()\nworkflow(name = 'bad', flow = a, {eu})"),
    );
    site.write(
        "caller.star",
        "call = run_workflow('bad.star')\nworkflow(name = 'caller', flow = call)",
    );
    site.refuses("mesonctl run caller.star", "its workflow is confined");
    site.refuses(
        "mesonctl owner set clinic --residency europe",
        "no region \"europe\"",
    );

    site.write(
        "reader.star",
        "best = alias('model@champion')\nread = command(argv = ['cat', best.artifact], retries = 0)\n\
         workflow(name = 'reader', region = 'eu', flow = read)",
    );
    site.prints(
        "! mesonctl run reader.star --wait",
        "confined to eu,eu-west",
    );
}

/// Returns the command that plans the retirement of a region.
fn retire(site: &Site, region: &str) -> String {
    let is_member =
        |it: &&str| it.contains("[[cluster.member]]") && it.contains(&format!("\"{region}\""));
    let rest = Vec::from_iter(site.config.split("\n\n").filter(|it| !is_member(it))).join("\n\n");
    site.write(
        "next.toml",
        &rest.replace(&format!("home = \"{region}\""), "home = \"asia\""),
    );
    "mesonctl cluster apply next.toml --dry-run".to_owned()
}

#[test]
fn confined_data_stays_in_its_regions() {
    let mut site = Site::prepare("three-regions.toml");
    let west = format!(
        "[store.eu-west]\nurl = \"file://{}/store-eu-west\"\n\n[store.us]\n",
        site.stores().folder.display()
    );
    site.replace("\n[store.us]\n", &format!("\n{west}"));
    site.start_all();
    site.run("mesonctl owner set clinic --residency eu,eu-west");
    site.succeeds(&marked(&site, "MARKFREE", "region = 'us'"));
    // The users send their requests to a coordinator elsewhere.
    site.variables = vec![("MESON_URL", site.urls[&3].clone())];
    site.succeeds(&marked(
        &site,
        "MARKOWNER",
        "region = 'eu', owner = 'clinic'",
    ));
    let arguments = marked(&site, "MARKFLOW", "residency = ['eu', 'eu-west']");
    let first = site.succeeds(&arguments);
    site.until(&format!("mesonctl logs {first}"), "MARKFLOW-log");
    site.run("mesonctl deploy w.star");
    // The promoted models and the deployed code have their second copy in the other allowed store.
    site.stores().run("grep -r MARKOWNER-artifact store-eu-west/blobs; grep -r MARKFLOW-artifact store-eu-west/blobs");
    site.host().until(
        &search(&site, "stores/store-eu-west/blobs"),
        "MARKFLOW-bundle",
    );
    let second = site.succeeds(&arguments.replace("w.star", "w"));
    assert!(
        site.json(&format!("status {second}"))
            .to_string()
            .contains(&first),
        "the result was not reused"
    );
    refuses_what_it_cannot_keep(&site);

    site.refuses(
        &retire(&site, "eu"),
        "group 2 has data that is confined to eu,eu-west",
    );
    site.prints(&retire(&site, "us"), "[store.us] has the only copy");
    let copy = |from: &str| {
        format!("mesond copy-store --config cluster.toml --node 1 --from {from} --to asia")
    };
    let plan = retire(&site, "us") + " > plan 2>&1; ! grep 'only copy' plan";
    wait_for("[store.us] has no only copy", DEADLINE, || {
        let is_copied = site.node(1).output(&copy("us")).status.success();
        (is_copied && site.laptop().output(&plan).status.success()).then_some(())
    });
    site.node(1)
        .prints(&copy("eu"), "confined to other regions");
    site.node(1).refuses(&copy("europe"), "no [store.europe]");
    site.stores().run("rm store-asia/cluster.json");
    site.node(1)
        .refuses(&copy("us"), "[store.asia] has no file cluster.json");
    site.until("mesonctl cluster status", "asia (down)");

    site.kill_nodes(1..=7);
    (1..=7).for_each(|node| decode(&site, node));
    let found = |paths: &str| site.host().run(&search(&site, paths));
    let others = of_machines("node-[3-6] agent-[12] master-[12]");
    let outside = found(&format!(
        "{others} node-[3-6].log stores/store stores/store-us stores/store-asia"
    ));
    let inside = found("node-[127]/data stores/store-eu");
    let kinds = |found: &str, mark: &str| {
        BTreeSet::from_iter(
            KINDS
                .into_iter()
                .filter(|it| found.contains(&format!("{mark}-{it}"))),
        )
    };
    for mark in ["MARKFLOW", "MARKOWNER"] {
        assert_eq!(
            (kinds(&outside, mark), kinds(&inside, mark)),
            ([].into(), KINDS.into()),
            "{mark}"
        );
    }
    // Without a residency, each kind has left `us`.
    let elsewhere = found("node-[12567]/data stores/store-asia");
    assert_eq!(kinds(&elsewhere, "MARKFREE"), KINDS.into());
}

#[test]
fn other_runs_cannot_take_confined_code_elsewhere() {
    let site = start_small_regions();
    let api = format!("{}/v1", site.urls[&1]);
    let definition = |step: &str, workflow: &str| -> Value {
        let text = format!(
            "a = command(run = 'true', {step})\nworkflow(name = 'open', flow = a, {workflow})"
        );
        site.write("open.star", &text);
        let run = site.succeeds("open.star");
        serde_json::from_str(&site.run(&format!("curl -sf {api}/runs/{run}/definition"))).unwrap()
    };
    let others = [
        definition("", "region = 'us'"),
        definition("", "region = 'us', residency = 'us'"),
        definition("", "region = 'us', replication = 'global'"),
        // The shards of this run have the code already.
        definition("region = 'us'", "region = 'eu'"),
    ];
    site.write("bundled", "MARKFLOW-bundle");
    site.write(
        "w.star",
        "a = command(run = 'cat bundled', files = ['bundled'])\nworkflow(name = 'w', flow = a, residency = 'eu')",
    );
    let first = site.submit("w.star");
    let confined = site.json(&format!("status {first}"));
    let bundle = confined["bundle"].as_str().unwrap();
    let send = |request: &str, definition: &Value| -> Value {
        let body = json!({"definition": definition, "bundle": bundle});
        site.write("body", &body.to_string());
        let curl = format!("curl -s -H 'content-type: application/json' -d @body {request}");
        serde_json::from_str(&site.run(&curl)).unwrap()
    };
    let (submit, deploy) = (
        format!("{api}/runs"),
        format!("-X PUT {api}/workflows/open"),
    );
    // These nodes have learned only just now that the group of `eu` is confined.
    for node in [3, 5] {
        let answer = send(&format!("{}/v1/runs", site.urls[&node]), &others[0]);
        assert!(answer.to_string().contains("upload them again"), "{answer}");
    }
    site.run(&format!("mesonctl status {first} --watch"));
    let others_have =
        of_machines("node-[35] agent-[12]") + " stores/store stores/store-us stores/store-asia";
    let search = &search(&site, &others_have);
    // The second round has lost the upload.
    for round in [
        ":",
        &format!(
            "rm $(find store-eu -type f | grep {})",
            &bundle[bundle.len() - 40..]
        ),
    ] {
        site.stores().run(round);
        let runs = others.iter().map(|it| send(&submit, it));
        for answer in runs.chain([send(&deploy, &others[0])]) {
            assert!(
                answer.to_string().contains("upload them again"),
                "{round}: {answer}"
            );
        }
        assert_eq!(site.host().run(search), "");
    }

    // This upload names no region, like one of release 0.4. So it goes to the confined group.
    site.run(&format!(
        "curl -sf {api}/bundles/{bundle} > packed; curl -sf -X PUT --data-binary @packed {api}/bundles/{bundle}"
    ));
    for other in others.iter().rev() {
        let answer = send(&submit, other);
        let run = answer["id"].as_str().unwrap_or_else(|| panic!("{answer}"));
        site.run(&format!("mesonctl status {run} --watch"));
    }
    site.host().prints(search, "MARKFLOW-bundle");
}
