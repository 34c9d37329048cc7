//! A coordinator that must not start names the reason and the remedy, and changes no data.

use std::path::{Path, PathBuf};
use std::process::Command;

use meson_launcher::{Process, run};
use meson_tests::{DEADLINE, free_port, programs, text, wait_for};
use nix::sys::signal::Signal;

/// A cluster of one member with certificates, in a folder of its own.
struct Node {
    folder: tempfile::TempDir,
    http: u16,
    quic: u16,
}

impl Node {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("the test's own files and processes work");
        let node = Self {
            http: free_port(),
            quic: free_port(),
            folder,
        };
        std::fs::write(node.path("secret"), "0123456789abcdef0123")
            .expect("the test's own files and processes work");
        node.certificates("certs", "one", "1-2");
        node.configure(|text| text);
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn certificates(&self, folder: &str, cluster: &str, nodes: &str) {
        let made = programs().certificates(&self.path(folder), cluster, &["--nodes", nodes]);
        made.expect("certificates");
    }

    /// Writes the configuration after `change` was applied to its text.
    fn configure(&self, change: impl FnOnce(String) -> String) {
        let Self { http, quic, .. } = self;
        let store = self.path("store");
        std::fs::create_dir_all(&store).expect("the test's own files and processes work");
        let text = format!(
            r#"
[node]
id = 1
cluster = "one"
data = "data"
secret = "secret"
shards = 2
[http]
listen = "127.0.0.1:{http}"
[cluster]
certificates = "certs/node-1"
[[cluster.member]]
id = 1
addr = "127.0.0.1:{quic}"
[store]
url = "file://{}"
[[pool]]
user = "nobody"
masters = ["http://127.0.0.1:9"]
executor = {{ command = "/bin/false" }}
"#,
            store.display()
        );
        std::fs::write(self.path("node.toml"), change(text))
            .expect("the test's own files and processes work");
    }

    fn start(&self) -> Process {
        let log = self.path(&format!("{}.log", uuid::Uuid::new_v4()));
        let mut start = programs().mesond("start", self.path("node.toml"));
        Process::serve(&mut start, &log).expect("mesond is built: cargo build --workspace --bins")
    }

    /// Starts the coordinator, waits until it serves, and stops it in an orderly way.
    fn live_once(&self) {
        let mut process = self.start();
        process.wait_ready(DEADLINE).expect("it serves");
        assert!(process.end(Signal::SIGTERM).expect("it ends").success());
    }

    /// Checks that the coordinator ends by itself with this exit code and an error that contains these words.
    fn is_refused(&self, code: i32, words: &[&str]) {
        let mut process = self.start();
        let status = wait_for("it ends by itself", DEADLINE, || process.status());
        let log = process.log();
        for word in words {
            assert!(log.contains(word), "{word:?} is missing in:\n{log}");
        }
        assert_eq!(status.code(), Some(code), "{log}");
        assert!(!log.contains("panicked"), "{log}");
    }
}

fn copy(from: &Path, to: &Path) {
    run(Command::new("cp").arg("-a").arg(from).arg(to)).expect("a copy");
}

#[test]
fn certificate_of_other_node_or_cluster_is_refused() {
    let node = Node::new();
    node.configure(|text| text.replace("certs/node-1", "certs/node-2"));
    node.is_refused(2, &["that of node 2", "not of node 1"]);

    node.certificates("others", "two", "1");
    node.configure(|text| text.replace("certs/node-1", "others/node-1"));
    node.is_refused(2, &["cluster \"two\"", "not of \"one\""]);

    node.configure(|text| text.replace("certs/node-1", "nowhere"));
    node.is_refused(2, &["nowhere", "mesonctl certs"]);

    // The certificate comes from one authority, and the configuration trusts another.
    node.certificates("again", "one", "1");
    std::fs::copy(node.path("again/ca.pem"), node.path("certs/node-1/ca.pem")).unwrap();
    node.configure(|text| text);
    node.is_refused(2, &["ca.pem"]);
}

#[test]
fn missing_cluster_secret_is_refused() {
    let node = Node::new();
    std::fs::remove_file(node.path("secret")).unwrap();
    node.is_refused(2, &["/secret is missing", "mesonctl certs init"]);
    assert!(!node.path("secret").exists() && !node.path("data").exists());

    std::fs::write(node.path("secret"), "short").unwrap();
    node.is_refused(2, &["/secret: it is shorter than 16 bytes"]);
}

#[test]
fn unusable_store_or_data_folder_gives_exit_code_2() {
    let node = Node::new();
    node.configure(|text| text.replace("file://", "floppy://"));
    node.is_refused(2, &["floppy://"]);
    // A file stands where the folder should be.
    node.configure(|text| text.replace("\"data\"", "\"secret/data\""));
    node.is_refused(2, &["secret/data"]);
}

#[test]
fn typo_in_configuration_is_named_with_exit_code_2() {
    let node = Node::new();
    node.configure(|text| text.replace("[cluster]\n", "[cluster]\nsertificates = \"x\"\n"));
    node.is_refused(2, &["sertificates", "node.toml"]);
    node.configure(|text| text.replace("id = 1\ncluster", "id = 7\ncluster"));
    node.is_refused(2, &["not among them", "join = true"]);
    assert!(!node.path("data").exists(), "nothing was touched");
}

#[test]
fn data_of_another_cluster_or_node_is_refused() {
    let node = Node::new();
    node.live_once();
    let elsewhere = node.path("kept");
    copy(&node.path("data"), &elsewhere);

    node.certificates("others", "two", "1");
    node.configure(|text| {
        text.replace("certs/node-1", "others/node-1")
            .replace("cluster = \"one\"", "cluster = \"two\"")
    });
    node.is_refused(2, &["belongs to cluster \"one\", not to \"two\""]);

    node.configure(|text| {
        text.replace("certs/node-1", "certs/node-2")
            .replace("id = 1", "id = 2")
    });
    node.is_refused(2, &["belongs to node 1, not to 2"]);

    node.configure(|text| text.replace("shards = 2", "shards = 3"));
    node.is_refused(2, &["has 2 shards, not 3"]);

    // The refused starts have not damaged the data.
    node.configure(|text| text);
    node.live_once();
}

#[test]
fn incomplete_data_is_refused_and_the_gap_named() {
    let node = Node::new();
    node.live_once();
    let whole = node.path("whole");
    copy(&node.path("data"), &whole);
    let again = |node: &Node| {
        std::fs::remove_dir_all(node.path("data")).unwrap();
        copy(&whole, &node.path("data"));
    };

    std::fs::remove_file(node.path("data/shards/node/identity")).unwrap();
    node.is_refused(
        2,
        &["identity is missing", "a cluster repairs", "from a backup"],
    );

    again(&node);
    std::fs::write(node.path("data/shards/node/identity"), b"{\"form").unwrap();
    node.is_refused(2, &["identity cannot be read"]);

    again(&node);
    std::fs::remove_dir_all(node.path("data/shards/node/db")).unwrap();
    node.is_refused(2, &["db is missing"]);

    again(&node);
    std::fs::write(node.path("data/birth.json"), b"{").unwrap();
    node.is_refused(2, &["birth.json is damaged"]);

    again(&node);
    node.live_once();
}

#[test]
fn second_process_on_the_same_data_is_refused() {
    let node = Node::new();
    let mut first = node.start();
    first.wait_ready(DEADLINE).unwrap();
    // With other ports, so that only the data is the same.
    node.configure(|text| {
        text.replace(&node.http.to_string(), &free_port().to_string())
            .replace(&node.quic.to_string(), &free_port().to_string())
    });
    node.is_refused(1, &["in use by another process"]);
    assert!(!first.has_ended(), "the first goes on");
    assert!(first.end(Signal::SIGTERM).unwrap().success());
}

#[test]
fn node_waiting_for_others_reports_it_over_http() {
    let founders = |text: String| {
        let others = [(2, 1), (3, 2)].map(|(id, port)| {
            format!("[[cluster.member]]\nid = {id}\naddr = \"127.0.0.1:{port}\"\n")
        });
        text.replace("[store]", &format!("{}[store]", others.concat()))
    };
    let joins = |text: String| {
        let other = "join = true\n[[cluster.member]]\nid = 2\naddr = \"127.0.0.1:1\"\n";
        let (before, rest) = text.split_once("[[cluster.member]]").expect("a member");
        let (_, after) = rest.split_once("[store]").expect("a store");
        let listen = rest.lines().find_map(|line| line.strip_prefix("addr = "));
        let listen = listen.expect("an address");
        format!("{before}listen = {listen}\n{other}[store]{after}")
    };
    let cases: [(&dyn Fn(String) -> String, &str); 2] = [
        (
            &founders,
            "waits for other coordinators before a new cluster begins (cannot reach node 2: ",
        ),
        (
            &joins,
            "mesonctl cluster join 1 --addr HOST:PORT (cannot reach node 2: ",
        ),
    ];
    for (configure, expected) in cases {
        let node = Node::new();
        node.configure(configure);
        let mut process = node.start();
        let url = format!("http://127.0.0.1:{}", node.http);
        wait_for(expected, DEADLINE, || {
            assert!(!process.has_ended(), "it waits");
            let asked = programs()
                .mesonctl(&url, &["cluster", "status"])
                .output()
                .expect("mesonctl runs");
            assert!(!asked.status.success(), "{}", text(&asked));
            text(&asked).contains(expected).then_some(())
        });
        process.end(Signal::SIGTERM).expect("it ends");
    }
}

#[test]
fn slurm_pool_without_slurm_commands_is_refused() {
    let node = Node::new();
    node.configure(|text| {
        format!(
            "{text}\n[[pool]]\nkind = \"slurm\"\nuser = {:?}\nname = \"hpc\"\npartition = \"main\"\nspool = \"spool\"\ncommands = \"nowhere\"\nexecutor = {{ command = \"/usr/bin/meson-executor\" }}\n",
            meson_tests::slurm::user()
        )
    });
    node.is_refused(2, &["pool \"hpc\"", "nowhere/sbatch", "slurm-client"]);
}

/// Returns the exit code and the output of `mesond check`. The store is `share` in `folder`.
fn check(folder: &std::path::Path, pool: &str) -> (Option<i32>, String) {
    let (data, config) = (folder.join("data"), folder.join("node.toml"));
    let content = format!(
        "[node]\nid = 1\ncluster = 'example'\ndata = {data:?}\n[http]\nlisten = '127.0.0.1:0'\n\
         [store]\nurl = 'file://{}/share'\n{pool}",
        folder.display()
    );
    std::fs::write(&config, content).expect("our own folder");
    let output = programs().mesond("check", &config).output();
    let output = output.expect("mesond is built");
    (output.status.code(), meson_tests::text(&output))
}

fn check_refuses(folder: &std::path::Path, pool: &str, words: &str) {
    let (code, text) = check(folder, pool);
    assert!(code == Some(2) && text.contains(words), "{code:?}: {text}");
}

#[test]
fn check_refuses_a_missing_store_and_a_server_that_is_no_master() {
    let (dev, folder) = (meson_tests::Dev::start(&[]), tempfile::tempdir().unwrap());
    let pool = format!(
        "[[pool]]\nname = 'default'\nmasters = [{:?}]\nuser = 'nobody'\nexecutor = {{ command = '/bin/true' }}\n",
        dev.url()
    );
    check_refuses(folder.path(), &pool, "there is no folder");
    std::fs::create_dir(folder.path().join("share")).unwrap();
    check_refuses(folder.path(), &pool, "another kind of server");
}

#[test]
fn check_ends_silently_if_its_reader_has_ended() {
    let (node, (_, closed)) = (Node::new(), std::io::pipe().unwrap());
    let mut check = Command::new(meson_tests::binaries().join("mesond"));
    check
        .args(["check", "--config"])
        .arg(node.path("node.toml"));
    let output = check.stdout(closed).output().unwrap();
    assert_eq!(output.status.code(), Some(141), "{}", text(&output));
    assert!(!text(&output).contains("panicked"), "{}", text(&output));
}

#[test]
fn check_tries_a_job_on_slurm_and_starts_none() {
    // The job runs as another user.
    if !meson_tests::needs::as_root() {
        return;
    }
    let Some(slurm) = meson_tests::slurm::Slurm::start(&[("n1", 1, 1000)]) else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("share")).unwrap();
    let pool = slurm.pool("user = 'nobody'");
    let (code, text) = check(folder.path(), &pool);
    assert_eq!((code, slurm.live_jobs()), (Some(0), Vec::new()), "{text}");
    slurm.run(
        "scontrol",
        &["update", "PartitionName=main", "AllowGroups=root"],
    );
    check_refuses(folder.path(), &pool, "Slurm refuses a job of nobody");
}
