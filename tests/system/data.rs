//! Large files: pieces, the cache, external data, and the commands for artifacts.

use std::fs;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use meson_artifacts::Digest;
use meson_tests::needs::{as_root, python_packages};
use meson_tests::pool::Pool;
use meson_tests::s3::S3;
use meson_tests::{DEADLINE, Dev, find_step, text};
use serde_json::Value;

use crate::support::{assert_error, submit};

fn random_file(path: &Path, bytes: u64) -> Vec<u8> {
    let mut content = Vec::new();
    let random = fs::File::open("/dev/urandom").expect("Linux has it");
    random
        .take(bytes)
        .read_to_end(&mut content)
        .expect("it has no end");
    fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
    fs::write(path, &content).expect("a file");
    content
}

/// Runs a workflow to its end.
fn run(dev: &Dev, flow: &str) -> Value {
    let file = dev.file("flow", flow);
    dev.ended(&dev.submit(&file, &[]), DEADLINE)
}

fn succeeds(dev: &Dev, flow: &str) -> Value {
    dev.succeeds(&dev.submit(&dev.file("flow", flow), &[]))
}

/// Returns the megabytes below a folder. A file with several names counts once.
fn megabytes(folder: &Path) -> u64 {
    let printed = text(
        &Command::new("du")
            .arg("-sm")
            .arg(folder)
            .output()
            .expect("du is installed"),
    );
    let line = printed.lines().find(|it| !it.starts_with("du:"));
    line.and_then(|it| it.split('\t').next()?.parse().ok())
        .expect(&printed)
}

fn stored(dev: &Dev, content: &[u8]) -> PathBuf {
    let hex = Digest::of(content).to_hex();
    dev.data()
        .join(format!("store/blobs/sha256/{}/{}", &hex[..2], &hex[2..]))
}

#[test]
fn array_is_on_the_disk_of_a_laptop_once_and_stays_unchanged() {
    if !python_packages() {
        return;
    }
    let dev = Dev::start(&[]);
    let flow = r#"
import mmap, numpy, meson

@meson.step
def make():
    return numpy.ones(10_000_000)

@meson.step
def change(array, n):
    assert type(array) is numpy.ndarray and ".array.npy" in open("/proc/self/maps").read()
    # joblib follows `base`, and lets its workers read the unchanged file of a map.
    base = array
    while (base := getattr(base, "base", None)) is not None:
        assert not isinstance(base, (numpy.memmap, mmap.mmap))
    array += n
    return float(array.sum())

@meson.workflow
def arrays():
    array = make()
    return [change(array, 1), change(array, 2)]
"#;
    let file = dev.workflow("arrays", &[("arrays.py", flow)]);
    for _ in 0..2 {
        let run = dev.succeeds(&dev.submit(&file, &[]));
        assert!(run.to_string().contains("30000000.0"), "{run:#}");
    }
    let names = Command::new("find")
        .arg(dev.data())
        .args(["-size", "+70M", "-name", "*.npy"])
        .output();
    let names = text(&names.expect("find is installed"));
    let files: Vec<_> = names
        .lines()
        .map(|it| fs::metadata(it).expect(it))
        .collect();
    // The other name is in the store.
    assert!(files.len() == 1 && files[0].nlink() == 2, "{names}");
}

#[test]
fn step_that_changes_its_input_harms_no_other_step() {
    let dev = Dev::start(&["--agents", "1"]);
    succeeds(
        &dev,
        r#"
make = command(
    run = "mkdir $MESON_ARTIFACT_DIR; head -c 9000000 /dev/zero | tee $MESON_ARTIFACT_DIR/a > $MESON_ARTIFACT_FILE",
    produces = [artifact("dir", id = "1"), artifact("file", id = "1")],
)
both = {"dir": make.dir, "file": make.file}
change = command(run = "set -e; for f in $MESON_INPUT_DIR/a $MESON_INPUT_FILE; do chmod u+w $f; echo x >> $f; done", inputs = both)
shared = command(
    run = """
    set -e
    test $(find $MESON_INPUT_DIR $MESON_INPUT_FILE -type f | wc -l) = 2
    for f in $MESON_INPUT_DIR/a $MESON_INPUT_FILE; do
        realpath $f | grep meson-cache
        if (echo x >> $f); then exit 1; fi
    done
    """,
    inputs = both,
    read_only_inputs = True,
)
check = command(run = "test $(cat $MESON_INPUT_DIR/a $MESON_INPUT_FILE | wc -c) = 18000000", inputs = both)
workflow(name = "inputs", flow = make >> change >> shared >> check)"#,
    );
}

#[test]
fn damaged_piece_fails_its_reader_until_it_is_stored_again() {
    let dev = Dev::start(&["--agents", "1"]);
    let file = dev.data().with_file_name("file");
    let content = random_file(&file, 20 << 20);
    let put = || dev.json(&["artifacts", "put", "file", "1", &file.display().to_string()]);
    let artifact = serde_json::json!({"$artifact": {"name": "file", "digest": put()["digest"], "bytes": content.len()}});
    let flow = format!(
        r#"data = param(type = "any", default = {artifact})
workflow(name = "read", params = [data], flow = command(run = "cmp $MESON_PARAM_DATA {}", name = "read"))"#,
        file.display()
    );
    let piece = &content[..8 << 20];
    fs::write(stored(&dev, piece), vec![0; piece.len()]).expect("a file");
    let error = run(&dev, &flow)["error"].to_string();
    assert!(
        error.contains(&Digest::of(piece).to_string()) && error.contains("damaged"),
        "{error}"
    );
    put();
    succeeds(&dev, &flow);
}

#[test]
fn put_and_fetch_continue_and_select_a_file() {
    let dev = Dev::start(&["--agents", "1"]);
    let folder = dev.data().with_file_name("user");
    let at = |name: &str| folder.join(name).display().to_string();
    let large = random_file(&folder.join("data/large"), 30 << 20);
    let small = random_file(&folder.join("data/sub/small"), 100);
    let first = dev.json(&["artifacts", "put", "data", "v 1", &at("data")]);
    assert_eq!(first["directory"], true);
    let before = megabytes(&dev.data().join("store"));
    random_file(&folder.join("data/new"), 100);
    dev.json(&["artifacts", "put", "data", "v2", &at("data")]);
    assert!(megabytes(&dev.data().join("store")) < before + 3);

    let fetch = |arguments: &[&str]| dev.mesonctl(&[&["artifacts", "fetch"], arguments].concat());
    let printed = text(&fetch(&[
        "data",
        "v 1",
        "--file",
        "./sub/small",
        "--to",
        &at("one"),
    ]));
    assert_eq!(fs::read(at("one")).expect(&printed), small);
    let printed = text(&fetch(&[
        "data",
        "v 1",
        "--file",
        "new",
        "--to",
        &at("none"),
    ]));
    assert!(
        printed.contains("no file \"new\"") && printed.contains("large, sub"),
        "{printed}"
    );

    // The download ends at a piece that is away, and needs the earlier pieces only once.
    dev.json(&["artifacts", "put", "file", "1", &at("data/large")]);
    let pieces: Vec<_> = large.chunks(8 << 20).map(|it| stored(&dev, it)).collect();
    fs::rename(&pieces[3], at("away")).expect("a piece");
    let failed = fetch(&["file", "1", "--to", &at("whole")]);
    assert!(
        !failed.status.success() && text(&failed).contains("again"),
        "{}",
        text(&failed)
    );
    assert!(text(&failed).contains(".part has the first"));
    fs::rename(at("away"), &pieces[3]).expect("a piece");
    fs::remove_file(&pieces[0]).expect("a piece");
    let printed = text(&fetch(&["file", "1", "--to", &at("whole")]));
    assert!(fs::read(at("whole")).expect(&printed) == large);
    let names = fs::read_dir(&folder).expect("our own folder").count();
    assert_eq!(names, 3, "no part is left");

    fs::write(at("tool"), "#!/bin/sh\necho works\n").expect("our own folder");
    dev.json(&["artifacts", "put", "tool", "1", &at("tool")]);
    fetch(&["tool", "1", "--to", &at("fetched")]);
    let is_executable = |name| {
        let permissions = fs::metadata(at(name)).expect("a download").permissions();
        std::os::unix::fs::PermissionsExt::mode(&permissions) & 0o100 != 0
    };
    assert!(is_executable("fetched") && !is_executable("whole"));
}

struct SmallDisk(PathBuf);

impl SmallDisk {
    fn at(folder: PathBuf, size: &str) -> Self {
        fs::create_dir_all(&folder).expect("a folder");
        let mount = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "none"])
            .arg(&folder)
            .status();
        assert!(mount.expect("mount is installed").success());
        Self(folder)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

#[test]
fn checkpoint_above_the_disk_leaves_the_previous_one() {
    if !as_root() {
        return;
    }
    let mut dev = Dev::start(&["--agents", "1"]);
    dev.stop();
    let _disk = SmallDisk::at(dev.data().join("mesos/agents"), "50m");
    dev.restart();
    let flow = r#"
train = command(retries = 1, outputs = ["kept"], run = """
cd $MESON_CHECKPOINT
save() { touch $MESON_SAVE; while [ -e $MESON_SAVE ]; do sleep 0.02; done; }
if [ $MESON_ATTEMPT = 1 ]; then
  echo 7 > weights; save
  head -c 30000000 /dev/zero > weights; save
  grep 'no room for a copy' $MESON_SAVE.error && exit 1
fi
echo kept=$(wc -c < weights) >> $MESON_OUTPUT""")
workflow(name = "full", flow = train)"#;
    assert_eq!(succeeds(&dev, flow)["steps"][0]["outputs"]["kept"], 2);
}

#[test]
fn full_disk_of_the_cache_fails_no_step() {
    if !as_root() {
        return;
    }
    let mut pool = Pool::start(0, "");
    let cache = SmallDisk::at(pool.shared("cache"), "5m");
    pool.start_agent(1);
    pool.restart_coordinator_with_cache(&cache.0, "1g");
    let flow = r#"
make = command(run = "head -c 9000000 /dev/urandom > $MESON_ARTIFACT_BIG", produces = artifact("big", id = "1"))
workflow(name = "full", flow = make >> command(run = "test $(wc -c < ${{ make.big }}) = 9000000", retries = 0, name = "read"))"#;
    submit(&pool, flow, &["--wait"]);
    assert!(megabytes(&cache.0) <= 1);
}

/// Returns the state of the step `read`, which is cached, and the lines that it has counted.
fn count_lines(dev: &Dev, url: &str, env: &str) -> (String, Value) {
    let run = succeeds(
        dev,
        &format!(
            r#"
raw = external("{url}", env = {env})
read = command(run = "echo lines=$(find ${{{{ raw.data }}}} -type f -exec cat {{}} + | wc -l) >> $MESON_OUTPUT", outputs = ["lines"], cache = True, env = {env})
workflow(name = "count", flow = raw >> read)"#
        ),
    );
    let read = find_step(&run, "read").expect("the step");
    (
        read["state"].as_str().expect("a state").to_owned(),
        read["outputs"]["lines"].clone(),
    )
}

#[test]
fn version_of_a_shared_folder_is_a_part_of_the_cache_key() {
    let dev = Dev::start(&["--agents", "1"]);
    let folder = dev.data().with_file_name("shared");
    fs::create_dir(&folder).expect("a folder");
    let count = || count_lines(&dev, &folder.display().to_string(), "{}");
    fs::write(folder.join("a"), "1\n").expect("a file");
    assert_eq!(count(), ("succeeded".into(), 1.into()));
    assert_eq!(count(), ("memoized".into(), 1.into()));
    fs::write(folder.join("a"), "\n\n").expect("a file");
    assert_eq!(count(), ("succeeded".into(), 2.into()));

    let folder = folder.display();
    let changed = run(
        &dev,
        &format!(
            r#"
raw = external("{folder}")
change = command(run = "touch {folder}/b")
workflow(name = "late", flow = raw >> change >> command(run = "ls ${{{{ raw.data }}}}", name = "read"))"#
        ),
    );
    assert_error(&changed, "has changed since");
}

#[test]
fn objects_of_a_bucket_become_files_of_a_step() {
    let Some(server) = S3::start() else { return };
    let dev = Dev::start(&["--agents", "1"]);
    let env = serde_json::to_string(&server.variables()).expect("texts");
    server.put("raw/a.csv", "1\n");
    server.put("raw/deep/b.csv", &"1\n".repeat(5_000_000));
    server.put("raw-other", "1\n");
    let count = |url: &str| count_lines(&dev, url, &env);
    assert_eq!(
        count("s3://meson/raw"),
        ("succeeded".into(), 5_000_001.into())
    );
    assert_eq!(count("s3://meson/raw").0, "memoized");
    server.put("raw/a.csv", "\n\n");
    assert_eq!(
        count("s3://meson/raw"),
        ("succeeded".into(), 5_000_002.into())
    );
    assert_eq!(count("s3://meson/raw/a.csv").1, 2);
    let flow = format!(
        r#"
raw = external("s3a://meson/raw/", download = False, env = {env})
in_text = command(run = "test ${{{{ raw.data }}}} = $MESON_INPUT_RAW", inputs = {{"raw": raw.data}}, env = {env})
in_function = python(call = "steps.py:same", inputs = {{"url": raw.data}}, outputs = ["url"], cache = True, env = {env})
workflow(name = "by_url", flow = raw >> in_text >> in_function)"#
    );
    let files = [
        ("by_url.star", &*flow),
        ("steps.py", "def same(url): return url"),
    ];
    let by_url = dev.workflow("by_url", &files);
    for content in ["1", "2"] {
        server.put("raw/a.csv", content);
        let run = dev.succeeds(&dev.submit(&by_url, &[]));
        let step = find_step(&run, "in_function").expect("the step");
        assert_eq!(
            [&step["state"], &step["outputs"]["url"]],
            ["succeeded", "s3a://meson/raw/"]
        );
    }
    let missing = run(
        &dev,
        &format!(
            r#"workflow(name = "no", flow = external("s3://meson/no", name = "no", env = {env}))"#
        ),
    );
    assert_error(&missing, "no object or folder has this name");
    let env = env.replace("testsecret", "wrong");
    let flow = format!(
        r#"workflow(name = "key", flow = external("s3://meson/raw/", name = "key", env = {env}))"#
    );
    let refused = run(&dev, &flow);
    assert_error(&refused, "SignatureDoesNotMatch; check");
    assert_eq!(find_step(&refused, "key").expect("the step")["attempts"], 1);
}
