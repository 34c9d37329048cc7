//! The shipped file for three regions, with one SeaweedFS in each.

use meson_tests::s3::S3;

use super::site::Site;

/// The data has two pieces. The first attempt stops after its third epoch. Without Meson, the script prints the right weights.
const TRAIN: &str = r#"
import hashlib, os, pathlib, random, sys, time

data = random.Random(1).randbytes(9_000_000)
learn = lambda weights, data: hashlib.sha256(weights.encode() + data).hexdigest()
if sys.argv[1] == "plain":
    weights = ""
    for epoch in range(6):
        weights = learn(weights, data)
    sys.exit(print(weights))

import meson
if sys.argv[1] == "prepare":
    sys.exit(pathlib.Path(os.environ["MESON_ARTIFACT_DATA"]).write_bytes(data) == 0)
state = meson.checkpoint_dir() / "state"
done, weights = state.read_text().split() if state.exists() else (0, pathlib.Path(sys.argv[2]).read_text().strip("-"))
for epoch in range(int(done) + 1, 7):
    weights = learn(weights, pathlib.Path(sys.argv[1]).read_bytes())
    state.write_text(f"{epoch} {weights}")
    meson.log(step=epoch, loss=1 / epoch)
    meson.checkpoint()
    print("epoch", epoch, flush=True)
    while epoch == 3 and done == 0:
        time.sleep(1)
pathlib.Path(os.environ["MESON_ARTIFACT_MODEL"]).write_text(weights + "\n")
"#;

const WORKFLOW: &str = r#"
seed    = param(type = "any")
prepare = python(script = "train.py", args = ["prepare"], produces = artifact("data", id = "1"))
train   = python(script = "train.py", args = [prepare.data, seed], produces = artifact("model", id = "1"),
                 region = ["eu", "asia"], unreachable = "1s")
workflow(name = "training", params = [seed], region = "eu", replication = "global", flow = train)
"#;

const RESULT: &str = r#"
write = command(run = "echo $MESON_RUN > $MESON_ARTIFACT_NOTE", produces = artifact("note", id = "${{ run.id }}"))
workflow(name = "note", region = "asia", replication = "global", flow = write)
"#;

/// Prepares the site, and returns it with the stores of `eu`, `us` and `asia`. `None`: SeaweedFS is not installed.
pub(super) fn with_seaweedfs() -> Option<(Site, [S3; 3])> {
    let mut site = Site::prepare("three-regions.toml");
    let (host, stores) = (site.host_address(), site.stores().folder);
    let servers = std::thread::scope(|scope| {
        [(); 3]
            .map(|()| scope.spawn(|| S3::start_at(host, &stores)))
            .map(|it| it.join().unwrap())
    });
    let [Some(eu), Some(us), Some(asia)] = servers else {
        return None;
    };
    for (folder, server) in [
        ("store", &eu),
        ("store-eu", &eu),
        ("store-us", &us),
        ("store-asia", &asia),
    ] {
        site.replace(
            &format!("url = \"file://{}/{folder}\"", stores.display()),
            &server.https_store(),
        );
    }
    Some((site, [eu, us, asia]))
}

#[test]
fn global_training_survives_its_region_and_its_store() {
    let Some((mut site, [eu, us, _asia])) = with_seaweedfs() else {
        return;
    };
    site.replace("after_ms = 30000", "after_ms = 5000");
    site.start_all();
    for (name, text) in [
        ("train.py", TRAIN),
        ("train.star", WORKFLOW),
        ("note.star", RESULT),
        ("seed", "-"),
    ] {
        site.write(name, text);
    }
    let run = site.submit("train.star --param seed=@seed");
    site.until(&format!("mesonctl logs {run}"), "epoch 3");

    drop(eu);
    site.kill_nodes([1, 2]);
    site.destroy_pool(0);
    site.until(&format!("mesonctl status {run} --watch"), "succeeded");
    site.run("mesonctl artifacts fetch model 1 --to model; python3 train.py plain | cmp - model");
    site.until(&format!("mesonctl logs {run}"), "epoch 6");
    let logs = site.run(&format!("mesonctl logs {run}"));
    assert!(
        logs.contains("continuing from checkpoint 3") && !logs.contains("epoch 1"),
        "{logs}"
    );
    assert!(
        logs.contains("the log is missing: the store [store.eu] does not respond"),
        "{logs}"
    );
    site.prints(&format!("mesonctl metrics {run}"), "are missing");

    // New code needs no answer of the lost store.
    site.write("train.py", &format!("{TRAIN}\n# changed"));
    site.run("mesonctl deploy train.star");

    // The region of this store lives, so a result waits for it. The wait is visible, and a cancel ends it.
    us.freeze(true);
    let [waiting, cancelled] = [(); 2].map(|()| site.submit("note.star"));
    for run in [&waiting, &cancelled] {
        site.until(
            &format!("mesonctl --json explain {run}"),
            "need a copy in a second region",
        );
    }
    site.run(&format!("mesonctl cancel {cancelled}"));
    site.until(
        &format!("mesonctl status {cancelled} --json"),
        r#""state": "cancelled""#,
    );
    // The input of the training has stayed in the region that read it.
    site.run("mesonctl artifacts fetch data 1 --to fetched");
    us.freeze(false);
    site.until(&format!("mesonctl status {waiting} --watch"), "succeeded");
}
