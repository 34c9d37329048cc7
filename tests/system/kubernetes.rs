//! A pool on a real Kubernetes cluster.

use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use meson_tests::kubernetes::{Kubernetes, Spark};
use meson_tests::{DEADLINE, Dev, find_step, text, wait_for};
use nix::sys::signal::Signal;

use crate::support::{assert_prints, cancel_run, wait_for_words};

/// Starts a shared cluster: it has a foreign Pod, a quota and the restricted standard, and Meson is no administrator.
fn start() -> Option<(Kubernetes, Dev)> {
    let cluster = Kubernetes::start()?;
    let rules = concat!(env!("CARGO_MANIFEST_DIR"), "/system/shared.yaml");
    cluster.kubectl(&["apply", "--filename", rules]);
    let pool = cluster.pool("default", "default", "guest");
    let dev = Dev::with_pools_at(&cluster.host(), &pool);
    Some((cluster, dev))
}

/// Waits until all objects of attempts are removed.
pub(crate) fn leaves_nothing(cluster: &Kubernetes) {
    wait_for("no Pods and Secrets are left", DEADLINE, || {
        let left = cluster.kubectl(&["get", "pods,secrets", "-o", "name"]);
        left.trim().is_empty().then_some(())
    });
}

/// Accepts connections, and closes them at once.
fn open(gate: SocketAddr) {
    let listener = TcpListener::bind(gate).expect("the port is free");
    std::thread::spawn(move || listener.incoming().for_each(drop));
}

const FLOW: &str = r#"
numbers = command(run = "echo 'items=[1,2,3]' >> $MESON_OUTPUT; echo hello from a Pod", outputs = ["items"])
square = command(run = "echo n=$((MESON_ITEM_N * MESON_ITEM_N)) >> $MESON_OUTPUT", outputs = ["n"])
model = command(run = "echo weights > $MESON_ARTIFACT_MODEL", produces = artifact("model", id = "m-1"))
# Too large for the termination message of a container.
large = command(run = "echo text=\\\"$(seq 5000)\\\" | tr '\\n' ' ' >> $MESON_OUTPUT", outputs = ["text"])
image = docker(
    image = "localhost/steps:1", entrypoint = ["/bin/sh", "-c"], outputs = ["sum", "size"],
    args = ["echo sum=${{ square.n[0] + square.n[1] + square.n[2] }} >> $MESON_OUTPUT; echo size=${{ size(large.text) }} >> $MESON_OUTPUT; cat $MESON_INPUT_MODEL"],
    inputs = {"model": model.model},
)
workflow(name = "flow", flow = numbers >> for_each({"n": numbers.items}, square) >> (model | large) >> image)
"#;

#[test]
fn pod_checks_more_files_than_its_message_can_hold() {
    let Some((cluster, dev)) = start() else {
        return;
    };
    let names = Vec::from_iter((1..60).map(|it| format!("{}/bin/sh", "/.".repeat(it))));
    let step = format!(
        "command(name = 'sum', run = ': {}', cache = True)",
        names.join(" ")
    );
    let file = dev.file("reads", &format!("workflow(name = 'reads', flow = {step})"));
    let [_, run] = [(); 2].map(|()| dev.succeeds(&dev.submit(&file, &[])));
    assert_eq!(
        find_step(&run, "sum").unwrap()["state"],
        "memoized",
        "{run:#}"
    );
    assert!(!run["warnings"].to_string().contains("bin/sh"), "{run:#}");
    leaves_nothing(&cluster);
}

#[test]
fn pipeline_runs_in_pods_and_leaves_none() {
    let Some((cluster, dev)) = start() else {
        return;
    };
    let run = dev.submit(&dev.file("flow", FLOW), &[]);
    let ended = dev.succeeds(&run);
    let image = find_step(&ended, "image").expect("it has run");
    assert_eq!(image["outputs"]["sum"], 14);
    assert!(image["outputs"]["size"].as_u64() > Some(20_000), "{image}");
    let logs = text(&dev.mesonctl(&["logs", &run]));
    for line in ["hello from a Pod", "weights"] {
        assert!(logs.contains(line), "{logs}");
    }
    leaves_nothing(&cluster);

    let file = r#"workflow(name = "bad", flow = docker(name = "d", image = "localhost/steps:1"))"#;
    let run = dev.submit(&dev.file("bad", file), &[]);
    let ended = dev.ended(&run, DEADLINE);
    assert_eq!(ended["state"], "failed");
    assert!(ended.to_string().contains("entrypoint = ["), "{ended:#}");
}

#[test]
fn attempt_outlives_coordinator_and_api_server() {
    let Some((cluster, mut dev)) = start() else {
        return;
    };
    // Each step ends when the test opens its gate. It prints nothing, because a Pod waits until its log is stored.
    let gates = [0, 1].map(|_| {
        let port = TcpListener::bind((cluster.host(), 0)).expect("a port is free");
        port.local_addr().expect("it is bound")
    });
    let wait = |port: u16| {
        format!(
            "command(run = \"echo 40 waiting >> $MESON_PROGRESS; until nc {} {port} </dev/null 2>/dev/null; do sleep 0.2; done; echo n=7 >> $MESON_OUTPUT\", outputs = [\"n\"], retries = 0)",
            cluster.host()
        )
    };
    let file = format!(
        "first = {}\nsecond = {}\nworkflow(name = \"patient\", flow = first >> second)\n",
        wait(gates[0].port()),
        wait(gates[1].port()),
    );
    let run = dev.submit(&dev.file("patient", &file), &[]);
    wait_for("the step reports its progress", DEADLINE, || {
        (dev.run(&run)["live"][0]["percent"] == 40).then_some(())
    });

    dev.kill();
    cluster.signal("kube-apiserver", Signal::SIGKILL);
    open(gates[0]);
    wait_for("the step ends without a coordinator", DEADLINE, || {
        let pods = cluster.try_kubectl(&["get", "pods", "-o", "jsonpath={..terminated.message}"]);
        text(&pods).contains("finished").then_some(())
    });
    dev.restart();

    // The step is repeated although it has no retries.
    dev.step_is(&run, "second", "running", DEADLINE);
    cluster.kubectl(&[
        "drain",
        "node-1",
        "--delete-emptydir-data",
        "--grace-period=1",
    ]);
    cluster.kubectl(&["uncordon", "node-1"]);
    open(gates[1]);
    dev.succeeds(&run);
    leaves_nothing(&cluster);
}

#[test]
fn problems_of_kubernetes_are_explained() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let pools = [
        cluster.pool("default", "default", "admin"),
        cluster.pool("rights", "default", "guest"),
        cluster.pool("namespace", "nowhere", "admin"),
    ];
    let dev = Dev::with_pools_at(&cluster.host(), &pools.concat());
    let remark = |name: &str, words: &str| {
        wait_for(&format!("pool {name} reports {words:?}"), DEADLINE, || {
            let pools = dev.try_json(&["pool"]).ok()?;
            let pool = pools.as_array()?.iter().find(|pool| pool["name"] == name)?;
            pool["remarks"].to_string().contains(words).then_some(())
        });
    };
    remark("rights", "may not create pods");
    remark("namespace", "kubectl create namespace nowhere");

    let quota = ["create", "quota", "none", "--hard=pods=0"];
    cluster.kubectl(&quota);
    let file = r#"workflow(name = "w", flow = command(name = "c", run = "true"))"#;
    let run = dev.submit(&dev.file("w", file), &[]);
    remark("default", "exceeded quota");
    cluster.kubectl(&["delete", "quota", "none"]);
    dev.succeeds(&run);

    let file = r#"workflow(name = "i", flow = docker(name = "d", image = "localhost/none:1", entrypoint = ["/bin/true"]))"#;
    let run = dev.submit(&dev.file("i", file), &[]);
    remark("default", "localhost/none:1");
    cancel_run(&dev, &run);
    leaves_nothing(&cluster);
}

#[test]
fn fault_of_kubernetes_config_repeats_no_step_elsewhere() {
    let Some((own, other)) = Kubernetes::start().zip(Kubernetes::start()) else {
        return;
    };
    let mut dev = Dev::with_pools_at(&own.host(), &own.pool("default", "default", "admin"));
    let file = r#"workflow(name = "w", flow = command(name = "c", run = "sleep 600"))"#;
    let run = dev.submit(&dev.file("w", file), &[]);
    dev.step_is(&run, "c", "running", DEADLINE);
    let pods = || other.kubectl(&["get", "pods", "-o", "name"]);
    wait_for("the namespace has its authority", DEADLINE, || {
        let found = other.try_kubectl(&["get", "configmap", "kube-root-ca.crt"]);
        found.status.success().then_some(())
    });

    dev.kill();
    let config = std::fs::read_to_string(other.kubeconfig("admin")).unwrap();
    std::fs::write(own.kubeconfig("admin"), config).unwrap();
    dev.restart();
    wait_for("the pool names the other cluster", DEADLINE, || {
        assert_eq!(pods(), "");
        let pools = dev.try_json(&["pool"]).ok()?.to_string();
        pools.contains("mesonctl pool reset default").then_some(())
    });

    dev.json(&["pool", "reset", "default", "--yes"]);
    wait_for("the step starts in the other cluster", DEADLINE, || {
        (!pods().is_empty()).then_some(())
    });
}

const WITHOUT_RETRIES: &str =
    r#"workflow(name = "w", flow = command(name = "c", run = "true", retries = 0))"#;

#[test]
#[expect(clippy::disallowed_methods, reason = "the fault lasts a real minute")]
fn fault_of_kubernetes_fails_no_run_while_the_token_is_invalid() {
    let Some((cluster, dev)) = start() else {
        return;
    };
    let file = dev.file("w", WITHOUT_RETRIES);
    dev.succeeds(&dev.submit(&file, &[]));
    // A worker would run the steps without a new Pod.
    leaves_nothing(&cluster);
    cluster.set_token_of_guest("rotated");
    let invalid_since = Instant::now();
    let mut runs = Vec::new();
    for second in [0, 20, 40, 60] {
        wait_for("the time for the next run", DEADLINE, || {
            (invalid_since.elapsed().as_secs() >= second).then_some(())
        });
        runs.push(dev.submit(&file, &[]));
    }
    wait_for("the pool names the credentials", DEADLINE, || {
        let pools = dev.try_json(&["pool"]).ok()?;
        pools
            .to_string()
            .contains("does not accept the credentials")
            .then_some(())
    });
    cluster.set_token_of_guest("guest");
    for run in runs {
        dev.succeeds(&run);
    }

    // The same for a right that is taken away.
    wait_for("no Pod is left", DEADLINE, || {
        cluster
            .kubectl(&["get", "pods", "-o", "name"])
            .is_empty()
            .then_some(())
    });
    cluster.kubectl(&["delete", "rolebinding", "meson"]);
    wait_for("the right is gone", DEADLINE, || {
        let asked = cluster.try_kubectl(&["auth", "can-i", "create", "pods", "--as=guest"]);
        (!asked.status.success()).then_some(())
    });
    let run = dev.submit(&file, &[]);
    wait_for("the pool names the right", DEADLINE, || {
        let pools = dev.try_json(&["pool"]).ok()?;
        pools
            .to_string()
            .contains("cannot create resource")
            .then_some(())
    });
    cluster.kubectl(&[
        "create",
        "rolebinding",
        "meson",
        "--role=meson",
        "--user=guest",
    ]);
    dev.succeeds(&run);
}

#[test]
fn fault_of_kubernetes_fails_no_run_while_pods_get_no_network() {
    let Some((cluster, dev)) = start() else {
        return;
    };
    let reader = [
        "create",
        "role",
        "events",
        "--verb=list",
        "--resource=events",
    ];
    cluster.kubectl(&reader);
    cluster.kubectl(&[
        "create",
        "rolebinding",
        "events",
        "--role=events",
        "--user=guest",
    ]);
    let network = std::fs::read_to_string(cluster.pod_network()).unwrap();
    // The plugin that assigns addresses is missing.
    std::fs::write(
        cluster.pod_network(),
        network.replace("host-local", "absent"),
    )
    .unwrap();
    let run = dev.submit(&dev.file("w", WITHOUT_RETRIES), &[]);
    wait_for(
        "a second attempt",
        Duration::from_secs(300) + DEADLINE,
        || (find_step(&dev.run(&run), "c")?["attempts"].as_u64() > Some(1)).then_some(()),
    );
    let history = dev.try_json(&["history", &run]).unwrap().to_string();
    assert!(
        history.contains("got no sandbox") && history.contains("absent"),
        "{history}"
    );
    std::fs::write(cluster.pod_network(), network).unwrap();
    dev.succeeds(&run);
}

#[test]
fn gang_members_find_each_other() {
    let Some((cluster, dev)) = start() else {
        return;
    };
    let file = r#"
team = command(
    gang = gang(tasks = 2), outputs = ["heard"],
    run = """
if [ $MESON_GANG_RANK = 0 ]; then
    nc -l -p 5000 -e sh -c 'read line; echo heard=$line >> $MESON_OUTPUT'
else
    until echo $MESON_GANG_RANK | nc ${MESON_GANG_HOSTS%%,*} 5000; do sleep 0.2; done
fi""",
)
workflow(name = "gang", flow = team)
"#;
    let run = dev.submit(&dev.file("gang", file), &[]);
    let ended = dev.succeeds(&run);
    let team = find_step(&ended, "team").expect("it has run");
    assert_eq!(team["outputs"]["heard"], 1);
    leaves_nothing(&cluster);
}

#[test]
fn spark_starts_executors_in_pods() {
    let Some(spark) = Spark::find() else { return };
    let Some(cluster) = Kubernetes::start_with(&spark.files) else {
        return;
    };
    for arguments in [
        "label namespace default pod-security.kubernetes.io/enforce=restricted",
        "create serviceaccount spark",
        "create role spark --verb=get,list,watch,create,patch,delete,deletecollection --resource=pods,configmaps,services,persistentvolumeclaims",
        "create rolebinding spark --role=spark --serviceaccount=default:spark",
    ] {
        cluster.kubectl(&arguments.split(' ').collect::<Vec<_>>());
    }
    let folder = tempfile::tempdir().expect("a folder");
    let (shared, claim) = (
        folder.path().join("shared"),
        folder.path().join("claim.yaml"),
    );
    std::fs::create_dir(&shared).expect("our own folder");
    std::fs::set_permissions(&shared, PermissionsExt::from_mode(0o1777)).expect("our own folder");
    let size = "accessModes: [ReadWriteMany], storageClassName: ''";
    let objects = format!(
        "{{apiVersion: v1, kind: PersistentVolume, metadata: {{name: rows}}, \
         spec: {{{size}, capacity: {{storage: 1Gi}}, hostPath: {{path: {shared:?}}}}}}}\n---\n\
         {{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: rows}}, \
         spec: {{{size}, resources: {{requests: {{storage: 1Gi}}}}}}}}"
    );
    std::fs::write(&claim, format!("---\n{objects}")).expect("our own folder");
    cluster.kubectl(&["apply", "-f", &claim.display().to_string()]);
    let pool = cluster.pool("default", "default", "admin") + &Kubernetes::path(&spark.files);
    let pool = format!(
        "{pool}spark_account = 'spark'\nspark = {{ master = 'k8s://{}', shared = '/mnt/spark', claim = 'rows' }}\n",
        cluster.api()
    );
    let dev = Dev::with_pools_at(&cluster.host(), &pool);
    let home = spark.ratings.ancestors().find(|it| it.ends_with("pyspark"));
    let file = format!(
        r#"
write = spark(
    app = "write.py", produces = artifact("rows"), cache = True, resources = {{"cpus": 0.5, "mem": "1g"}}, retries = 0,
    conf = {{"spark.executor.instances": "2", "spark.executor.memory": "512m", "spark.executorEnv.SPARK_HOME": "{}",
            "spark.kubernetes.executor.request.cores": "0.1", "spark.scheduler.minRegisteredResourcesRatio": "1",
            "spark.scheduler.maxRegisteredResourcesWaitingTime": "300s"}},
)
count = command(run = "cat $MESON_INPUT_ROWS/part-* | cut -d, -f2 | sort | uniq -c", inputs = {{"rows": write.rows}})
workflow(name = "count", flow = write >> count)
"#,
        home.expect("Spark is a Python package").display()
    );
    // The tasks of a barrier run at the same time, so each needs an executor.
    let app = r#"
import os
from pyspark.sql import SparkSession
numbers = SparkSession.builder.getOrCreate().sparkContext.range(1000, numSlices=2)
rows = numbers.barrier().mapPartitions(lambda all: [f"{it},{os.environ['SPARK_EXECUTOR_POD_NAME']}" for it in all])
rows.saveAsTextFile("file://" + os.environ["MESON_ARTIFACT_ROWS"])
"#;
    let files = [("count.star", file.as_str()), ("write.py", app)];
    let run = dev.submit(&dev.workflow("count", &files), &[]);
    let ended = dev.ended(&run, DEADLINE);
    let logs = text(&dev.mesonctl(&["logs", &run]));
    assert_eq!(ended["state"], "succeeded", "{logs}");
    let counts = text(&dev.mesonctl(&["logs", &run, "count"]));
    let is_half = |line: &&str| line.trim().starts_with("500 ") && line.contains("-exec-");
    assert_eq!(counts.lines().filter(is_half).count(), 2, "{counts}");
    let owners = std::fs::read_dir(&shared)
        .expect("our own folder")
        .flatten();
    let left = owners.map(|it| std::fs::read_dir(it.path()).expect("a folder").count());
    assert_eq!(Vec::from_iter(left), [0]);
    leaves_nothing(&cluster);
}

#[test]
fn later_pod_finds_its_input_in_the_cache_of_the_node() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let cache = tempfile::tempdir().expect("a folder");
    std::fs::set_permissions(&cache, PermissionsExt::from_mode(0o1777)).expect("our own folder");
    let executor = format!("executor = {{ cache = {:?},", cache.path());
    let pool = cluster
        .pool("default", "default", "admin")
        .replace("executor = {", &executor);
    crate::store::assert_cache_outlasts_restart(Dev::with_pools_at(&cluster.host(), &pool));
}

#[test]
fn steps_run_on_a_tainted_gpu_node_within_quotas() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let node = cluster.kubectl(&["get", "nodes", "-o", "name"]);
    let gpus =
        r#"{"status":{"capacity":{"nvidia.com/gpu":"2"},"allocatable":{"nvidia.com/gpu":"2"}}}"#;
    cluster.kubectl(&[
        "patch",
        node.trim(),
        "--subresource=status",
        "--type=merge",
        "--patch",
        gpus,
    ]);
    for arguments in [
        "taint nodes --all nvidia.com/gpu=present:NoSchedule",
        "create quota q --hard=requests.cpu=100,requests.memory=100Gi,requests.nvidia.com/gpu=1",
    ] {
        cluster.kubectl(&arguments.split(' ').collect::<Vec<_>>());
    }
    let pool = cluster.pool("gpu_pool", "default", "admin") + "keep_gpus = false\n";
    let dev = Dev::with_pools_at(&cluster.host(), &pool);
    let submit = |gpus: u32| {
        let flow = format!(
            r#"fill = command(run = "test -n $USER && head -c 100000000 /dev/zero > /dev/shm/batch", pool = "gpu_pool", resources = {{"cpus": 0.1, "mem": "512m", "gpus": {gpus}}})
workflow(name = "load", flow = fill)"#
        );
        dev.submit(&dev.file("load", &flow), &[])
    };
    dev.succeeds(&submit(1));
    let refused = dev.ended(&submit(2), DEADLINE).to_string();
    assert!(refused.contains("more than the whole quota"), "{refused}");
    let none = r#"{"spec":{"hard":{"requests.nvidia.com/gpu":"0"}}}"#;
    cluster.kubectl(&["patch", "quota", "q", "--patch", none]);
    wait_for("the new quota", DEADLINE, || {
        let hard = cluster.kubectl(&["get", "quota", "q", "-o", "jsonpath={.status.hard}"]);
        hard.contains(r#"gpu":"0""#).then_some(())
    });
    let above = submit(2);
    wait_for_words(&dev, &["pool"], "exceeded");
    dev.succeeds(&submit(0));
    let why = dev.json(&["explain", &above, "fill"])["summary"].to_string();
    assert!(why.contains("waits for a quota: "), "{why}");
    cancel_run(&dev, &above);

    // A worker would take the next step without a new Pod, and so without a look at the quota.
    wait_for("the end of the worker", DEADLINE, || {
        let pods = cluster.kubectl(&["get", "pods", "-o", "name"]);
        pods.trim().is_empty().then_some(())
    });
    cluster.kubectl(&["create", "quota", "limits", "--hard=limits.cpu=100"]);
    // It satisfies the first quota.
    let pod = r#"--overrides={"spec":{"containers":[{"name":"a","image":"none","resources":{"requests":{"cpu":"1m","memory":"1Mi"}}}]}}"#;
    let trial = ["run", "trial", "--image=none", "--dry-run=server", pod];
    wait_for("the quota for limits", DEADLINE, || {
        let refusal = text(&cluster.try_kubectl(&trial));
        refusal.contains("limits.cpu").then_some(())
    });
    let ended = dev.ended(&submit(0), DEADLINE).to_string();
    assert!(ended.contains("must specify limits.cpu"), "{ended}");
}

#[test]
fn step_on_a_frozen_node_is_replaced_or_continues_later() {
    let Some((cluster, dev)) = start() else {
        return;
    };
    let [hasty, patient] = ["1s", "1h"].map(|time| {
        let flow = format!(r#"workflow(name = "long", flow = command(name = "train", run = "sleep 9999", unreachable = "{time}"))"#);
        dev.submit(&dev.file("long", &flow), &[])
    });
    for run in [&hasty, &patient] {
        dev.step_is(run, "train", "running", DEADLINE);
    }
    cluster.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "pods",
        "--all",
        "--timeout=120s",
    ]);
    let stays = r"jsonpath={.items[*].metadata.annotations.karpenter\.sh/do-not-disrupt}";
    assert_eq!(cluster.kubectl(&["get", "pods", "-o", stays]), "true true");
    cluster.signal("kubelet", Signal::SIGSTOP);
    wait_for("a second attempt", DEADLINE, || {
        (find_step(&dev.run(&hasty), "train")?["attempts"].as_u64() > Some(1)).then_some(())
    });
    dev.step_is(&patient, "train", "unreachable", DEADLINE);
    cluster.signal("kubelet", Signal::SIGCONT);
    dev.step_is(&patient, "train", "running", DEADLINE);
}

/// Returns when Kubernetes adds a container to each new Pod.
fn inject_sidecars(cluster: &Kubernetes) {
    let policy = concat!(env!("CARGO_MANIFEST_DIR"), "/system/sidecar.yaml");
    cluster.kubectl(&["create", "--filename", policy]);
    let trial =
        "run trial --image=none --dry-run=server --output=jsonpath={.spec.containers[*].name}";
    wait_for("an injected container", DEADLINE, || {
        let names = cluster.try_kubectl(&trial.split(' ').collect::<Vec<_>>());
        (names.stdout == b"mesh trial").then_some(())
    });
}

#[test]
fn steps_run_with_a_pod_template_and_an_injected_sidecar() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    inject_sidecars(&cluster);
    for arguments in [
        "label namespace default pod-security.kubernetes.io/enforce=restricted",
        "create configmap datasets --from-literal=rows=42",
    ] {
        cluster.kubectl(&arguments.split(' ').collect::<Vec<_>>());
    }
    let folder = tempfile::tempdir().unwrap();
    let template = folder.path().join("pod.yaml");
    let safe = "securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}";
    let write = |more: &str| {
        let text = format!(
            "
metadata: {{annotations: {{team: ml}}}}
spec:
  volumes: [{{name: datasets, configMap: {{name: datasets}}}}]
  terminationGracePeriodSeconds: 1
  initContainers: [{{name: prepare, image: 'localhost/steps:1', command: ['true'], {safe}}}]
  containers:
    - {{name: proxy, image: 'localhost/steps:1', command: [sleep, '1000'], {safe}}}
    - name: step
      env: [{{name: TEAM, valueFrom: {{fieldRef: {{fieldPath: \"metadata.annotations['team']\"}}}}}}]
{more}"
        );
        std::fs::write(&template, text).unwrap();
    };
    let pool =
        cluster.pool("default", "default", "admin") + &format!("pod_template = {template:?}\n");
    write("");
    let dev = Dev::with_pools_at(&cluster.host(), &pool);
    let file = r#"
read = docker(
    image = "localhost/steps:1", entrypoint = ["/bin/sh", "-c"], outputs = ["rows", "team", "text"], mounts = ["datasets:/data:ro"],
    args = ["echo rows=$(cat /data/rows) >> $MESON_OUTPUT; echo team=\\\"$TEAM\\\" >> $MESON_OUTPUT; echo text=\\\"$(seq -s x 700)\\\" >> $MESON_OUTPUT"],
)
workflow(name = "read", flow = read)
"#;
    let run = dev.submit(&dev.file("read", file), &[]);
    let ended = dev.succeeds(&run);
    let read = find_step(&ended, "read").expect("it has run");
    let outputs = &read["outputs"];
    assert_eq!(
        (&outputs["rows"], &outputs["team"], &read["attempts"]),
        (&42.into(), &"ml".into(), &1.into())
    );
    leaves_nothing(&cluster);

    let checked = dev.check_configuration();
    assert!(checked.status.success(), "{}", text(&checked));
    for (more, problem) in [
        (
            "      securityContext: {capabilities: {add: [SYS_ADMIN]}}",
            "violates PodSecurity",
        ),
        (
            "      envFrom: [{secretRef: {name: absent}}]",
            "has no Secret absent",
        ),
        (
            "      image: other",
            "Meson sets image of the container step",
        ),
    ] {
        write(more);
        let checked = dev.check_configuration();
        assert_eq!(checked.status.code(), Some(2));
        assert_prints(&checked, problem);
    }
}
