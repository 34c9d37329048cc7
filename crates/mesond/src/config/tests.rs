//! Tests of whole configuration files.

use super::*;

pub(super) const GOOD: &str = r#"
        [node]
        id = 1
        cluster = "test"
        data = "data"
        [http]
        listen = "127.0.0.1:7070"
        [store]
        url = "file:///tmp/store"
        [[pool]]
        user = "meson"
        masters = ["http://127.0.0.1:5050"]
        executor = { command = "/usr/bin/meson-executor" }
    "#;

pub(super) fn read(text: &str) -> Result<Config, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    Config::read(&path, None).map_err(|error| error.to_string())
}

#[test]
fn minimal_file_uses_defaults() {
    let config = read(GOOD).unwrap();
    assert_eq!(
        (config.layout().unwrap().shards(), config.pools[0].name()),
        (8, "default")
    );
    assert!(config.node.data.is_absolute(), "relative to the file");
}

#[test]
fn errors_name_the_key() {
    for (from, to, expected) in [
        (
            "[store]",
            "[cluster]\nlisten = \"x\"\n[store]",
            "certificates",
        ),
        ("id = 1", "id = 1\ncolour = 3", "colour"),
        ("id = 1", "id = \"one\"", "an integer from 0 on"),
        ("id = 1", "id = 1\nshards = 70000", "from 0 to 65535"),
        ("\"test\"", "\"exa mple\"", "node.cluster"),
        ("id = 1", "id = 0", "node.id"),
        ("id = 1", "id = 1\nshards = 0", "node.shards"),
        (
            "[http]",
            "[snapshots]\nevery_mb = 0\n[http]",
            "snapshots.every_mb",
        ),
        ("127.0.0.1:7070", "here", "http.listen"),
        (
            "[http]",
            "[retention]\nruns = \"90\"\n[http]",
            "retention.runs",
        ),
        ("[http]", "[runs]\nattempts = 0\n[http]", "runs.attempts"),
        ("[http]", "[runs]\nmax_load = 0\n[http]", "runs.max_load"),
        ("[http]", "[http]\nrun_page = \"/runs\"", "http.run_page"),
        ("[http]", "[notify.ml]\n[http]", "target \"ml\" needs"),
        (
            "[http]",
            "[failover]\nafter_ms = 5\n[http]",
            "failover.after_ms",
        ),
        ("http://127.0.0.1:5050", "127.0.0.1:5050", "http://"),
        ("[http]", "[htpp]", "htpp"),
        ("[[pool]]", "[[pool]]\nrole = \"-x\"", "pool.role"),
        (
            "[[pool]]",
            "[[pool]]\nowner_roles = { ada = \"a//b\" }",
            "pool.owner_roles",
        ),
        (
            "[[pool]]",
            "[[pool]]\npacing = { per_second = 0 }",
            "pool.pacing",
        ),
        (
            "[[pool]]",
            "[[pool]]\ncircuit_breaker = { percentage = 1 }",
            "percentage",
        ),
        (
            "[[pool]]",
            "[[pool]]\ncircuit_breaker = { percent = -1 }",
            "from 0 to 4294967295 in `circuit_breaker.percent`",
        ),
        (
            "[[pool]]",
            "[[pool]]\ncircuit_breaker = { window_s = 99999999999 }",
            "pool.circuit_breaker.window_s",
        ),
        (
            "[[pool]]",
            "[[pool]]\ncircuit_breaker = { cooldown_s = 0 }",
            "pool.circuit_breaker.cooldown_s",
        ),
        (
            "[[pool]]",
            "[[pool]]\nvacate_before_s = 99999999999",
            "pool.vacate_before_s",
        ),
        ("[[pool]]", "[[pool]]\nname = \"a b\"", "pool.name"),
        ("[[pool]]", "[[pool]]\nname = \"\"", "pool.name"),
        ("\"meson\"", "\"\"", "pool.user"),
        ("[[pool]]", "[[pool]]\nmounts = [\"data\"]", "pool.mounts"),
        (
            "[[pool]]",
            "[[pool]]\nspark.master = 'spark-1:7077'",
            "pool.spark.master",
        ),
        (
            "[[pool]]",
            "[[pool]]\nspark.shared = 'spark'",
            "pool.spark.shared",
        ),
        (
            "[[pool]]",
            "[[pool]]\nspark = { shared = '/s', claim = 's' }",
            "pool.spark.claim",
        ),
        ("/usr/bin/meson-executor", "", "pool.executor.command"),
    ] {
        let error = read(&GOOD.replace(from, to)).unwrap_err();
        assert!(error.contains(expected), "{to}: {error}");
    }
}

#[test]
fn user_is_required_if_the_coordinator_runs_as_root() {
    let without_user = read(&GOOD.replace("user = \"meson\"", ""));
    if !crate::system::is_root() {
        let AnyPool::Mesos(pool) = &without_user.unwrap().pools[0] else {
            panic!("another kind")
        };
        assert_eq!(pool.step_user().unwrap(), crate::system::user_name());
        return;
    }
    let error = without_user.unwrap_err();
    assert!(error.contains("pool.user: it is missing"), "{error}");
    assert!(read(&GOOD.replace("\"meson\"", "\"root\"")).is_ok());
}

#[test]
fn deleted_key_is_refused_with_its_line_and_the_present_keys() {
    for (keys, old, new) in [
        ("[spill]", "spill", "failover"),
        ("brake = {}", "brake", "circuit_breaker"),
        ("circuit_breaker = { calm_s = 1 }", "calm_s", "cooldown_s"),
        (
            "circuit_breaker = { least_agents = 1 }",
            "least_agents",
            "min_agents",
        ),
    ] {
        let error = read(&format!("{GOOD}{keys}")).unwrap_err();
        for part in ["line ", old, new] {
            assert!(error.contains(part), "{error}");
        }
    }
}

#[test]
fn shipped_configurations_are_valid() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cluster-config");
    for file in [
        "one-node",
        "three-nodes",
        "five-nodes",
        "three-regions",
        "slurm",
        "kubernetes",
    ] {
        // The user of a Slurm pool must exist on this machine.
        if file == "slurm" {
            let text = std::fs::read_to_string(folder.join("slurm.toml")).unwrap();
            read(&text.replace("user = \"meson-step\"", "user = \"nobody\"")).unwrap();
            continue;
        }
        let read = Config::read(&folder.join(format!("{file}.toml")), Some(1));
        assert!(read.is_ok(), "{file}: {read:?}");
    }
}

const MEMBERS: &str = r#"
        [cluster]
        listen = "127.0.0.1:7071"
        certificates = "certs/node-1"
        [cluster.timing]
        heartbeat_ms = 50
        [cluster.routes]
        2 = "127.0.0.1:9002"
        [[cluster.member]]
        id = 1
        addr = "10.0.0.1:7071"
        [[cluster.member]]
        id = 2
        addr = "10.0.0.2:7071"
        region = "eu"
        [store]
    "#;

#[test]
fn cluster_section_sets_members_routes_and_timing() {
    let config = read(&GOOD.replace("[store]", MEMBERS)).unwrap();
    let cluster = config.cluster.unwrap();
    assert!(cluster.certificates.is_absolute(), "relative to the file");
    assert_eq!(cluster.members().len(), 2);
    assert_eq!(cluster.routes()[&2], "127.0.0.1:9002");
    assert_eq!(cluster.timing(), meson_consensus::Timing::lan());
}

#[test]
fn errors_in_the_cluster_section_name_the_key() {
    let good = GOOD.replace("[store]", MEMBERS);
    for (from, to, expected) in [
        ("certificates", "colour = 3\ncertificates", "colour"),
        (
            "127.0.0.1:7071\"\n        cert",
            "here\"\n        cert",
            "cluster.listen",
        ),
        ("id = 2", "id = 1", "two members"),
        ("10.0.0.2:7071", "10.0.0.1:7071", "cluster.member.addr"),
        (
            "region = \"eu\"",
            "http = \"10.0.0.2:7070\"",
            "cluster.member.http",
        ),
        ("10.0.0.2:7071", "10.0.0.2", "cluster.member.addr"),
        (
            "id = 1\n        addr",
            "id = 3\n        addr",
            "not among them",
        ),
        ("heartbeat_ms = 50", "heartbeat_ms = 100", "heartbeat_ms"),
        ("2 = \"127", "two = \"127", "cluster.routes"),
        (
            "[[cluster.member]]",
            "[[cluster.group]]\nreplication = 'global'\nshards = 1\nreplicas = 9\n[[cluster.member]]",
            "cluster.group.replicas",
        ),
    ] {
        assert!(good.contains(from), "{from}");
        let error = read(&good.replacen(from, to, 1)).unwrap_err();
        assert!(error.contains(expected), "{to}: {error}");
    }
}

#[test]
fn all_members_can_share_one_file() {
    let shared = GOOD
        .replace("id = 1\n", "")
        .replace("listen = \"127.0.0.1:7070\"", "tls = true")
        .replace("data = \"data\"", "data = \"data/{node}\"")
        .replace(
            "[store]",
            r#"[cluster]
        certificates = "certs/node-{node}"
        [[cluster.member]]
        id = 1
        addr = "10.0.0.1:7071"
        http = "https://10.0.0.1:7070"
        [[cluster.member]]
        id = 2
        addr = "b.example:7071"
        http = "https://b.example:7070"
        region = "eu"
        [store]"#,
        );
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("nodes.toml");
    std::fs::write(&path, &shared).unwrap();
    let second = Config::read(&path, Some(2)).unwrap();
    assert_eq!(second.node.region, "eu");
    assert!(second.node.data.ends_with("data/2"));
    assert_eq!(second.http.listen, "0.0.0.0:7070");
    assert_eq!(second.http.advertise.len(), 2);
    let cluster = second.cluster.unwrap();
    assert!(cluster.certificates.ends_with("certs/node-2"));
    assert_eq!(cluster.listen, "0.0.0.0:7071");
    let first = Config::read(&path, Some(1)).unwrap();
    assert_eq!(first.cluster.unwrap().listen, "10.0.0.1:7071");
    let error = Config::read(&path, None).unwrap_err().to_string();
    assert!(error.contains("--node"), "{error}");
    let error = Config::read(&path, Some(3)).unwrap_err().to_string();
    assert!(error.contains("not among them"), "{error}");
}

#[test]
fn error_near_a_secret_has_its_place_but_not_the_secret() {
    let with =
        |options: &str| read(&GOOD.replace("[store]", &format!("[store]\noptions = {options}")));
    for options in [
        r#"{ secret_access_key = "hunter2", timeout = [1] }"#,
        r#"{ secret_access_key = "hunter2 }"#,
        r#"{ secret_access_key = hunter2 }"#,
        r#"{ secret_access_key = "hunter2", secret_access_key = "hunter2" }"#,
        r#""secret_access_key=hunter2""#,
    ] {
        let error = with(options).unwrap_err().to_string();
        assert!(
            error.contains("line ") && !error.contains("hunter2"),
            "{error}"
        );
    }
    let options = with("{ allow_http = true }").unwrap().store.default.options;
    assert_eq!(options["allow_http"], "true");
}
