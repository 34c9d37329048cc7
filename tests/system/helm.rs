//! The Helm chart, rendered by Helm. The long tests in `tests/clusters` install it.

use std::path::Path;
use std::process::Command;

use meson_tests::{kubernetes::Kubernetes, needs, root, text};

/// Runs a script next to the chart. `helm` is the folder of that program.
fn shell(helm: &Path, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script])
        .current_dir(root().join("cluster-config/kubernetes"))
        .env("PATH", format!("{}:/usr/bin:/bin", helm.display()));
    text(&shell.output().unwrap())
}

#[test]
fn chart_renders_the_manifest_and_refuses_bad_values() {
    let Some(helm) = needs::from_conda("MESON_HELM", "helm") else {
        return;
    };
    let run = |script: &str| shell(&helm, script);
    let difference = run("sh render.sh | diff meson.yaml -");
    assert_eq!(difference.trim(), "", "run `sh render.sh > meson.yaml`");
    for (values, expected) in [
        ("coordinators=1", "node-1.key"),
        ("coordinators=1,repair=false", "repair = false"),
        ("'coordinators=1,nodes={4}'", "node-4.key, path: node-1/"),
        ("'store.url=s,nodes={4,4,5}'", "3 different numbers"),
        ("coordinators=1,running=2", "running must be"),
        ("store.url=s,store.beganOnVolume=true", "subPath: data"),
        ("coordinators=1,region=eu", "need members"),
        ("coordinators=2", "must be 1, 3 or 5"),
        ("coordinators=3", "need a bucket"),
        ("coordinators=1,image=", "cargo xtask image"),
    ] {
        let output = run(&format!(
            "helm template chart --set image=a,stepImage=b --set {values}"
        ));
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn trial_and_mistyped_bucket_are_no_dead_end() {
    let Some((helm, cluster)) = needs::from_conda("MESON_HELM", "helm").zip(Kubernetes::start())
    else {
        return;
    };
    let (config, programs) = (cluster.kubeconfig("admin"), Kubernetes::programs().unwrap());
    let run = |script: &str| {
        let (config, programs) = (config.display(), programs.display());
        shell(
            &helm,
            &format!("export KUBECONFIG={config} PATH=$PATH:{programs}; {script}"),
        )
    };
    let expect = |command: &str, values: &str, expected: &str| {
        let chart = "meson chart -n default --set image=a,stepImage=b,running=none";
        let output = run(&format!("helm {command} {chart} --set '{values}'"));
        assert!(output.contains(expected), "{output}");
        output
    };
    expect("install", "coordinators=1", "STATUS: deployed");
    run("helm uninstall meson -n default");
    let refusal = expect("install", "store.url=s3://tpyo", "has left its data");
    let remedy = refusal.split_once("To discard it: ").unwrap().1;
    run(remedy.lines().next().unwrap());
    expect("install", "store.url=s3://tpyo", "STATUS: deployed");
    expect(
        "upgrade",
        "store.url=s3://typo",
        "set store.mistyped=s3://tpyo",
    );
    let values = "store.url=s3://typo,store.mistyped=s3://tpyo,zones={eu-1a,eu-1b},\
                  tolerations[0].key=reserved,serviceAccount.annotations.role=writer";
    expect("upgrade", values, "STATUS: deployed");
    let stored = run("kubectl -n default get statefulset/meson serviceaccount/meson -o yaml");
    for expected in ["- eu-1b", "maxSkew: 1", "key: reserved", "role: writer"] {
        assert!(stored.contains(expected), "{expected}: {stored}");
    }

    let spark = format!(r#"{values},pool=spark_account = "spark""#);
    expect("upgrade", &spark, "set stepNamespace");
    let guide = std::fs::read_to_string(root().join("docs/operations/kubernetes.md")).unwrap();
    let (_, commands) = guide
        .split_once("## Spark\n")
        .unwrap()
        .1
        .split_once("```sh\n")
        .unwrap();
    run(commands.split("```").next().unwrap());
    expect(
        "upgrade",
        &format!("{spark},stepNamespace=meson-steps"),
        "STATUS: deployed",
    );
    let config = run("kubectl -n default get configmap/meson-config -o yaml");
    assert!(config.contains(r#"namespace = "meson-steps""#), "{config}");
    for (account, request, answer) in [
        ("default:meson", "-n meson-steps create pods", "yes"),
        (
            "meson-steps:spark",
            "-n default get secret/meson-secret",
            "no",
        ),
        ("meson-steps:spark", "-n default create pods", "no"),
        (
            "meson-steps:spark",
            "-n meson-steps create serviceaccounts --subresource token",
            "no",
        ),
        ("meson-steps:spark", "-n meson-steps create pods", "yes"),
    ] {
        let output = run(&format!(
            "kubectl auth can-i --as system:serviceaccount:{account} {request}"
        ));
        assert_eq!(output.trim(), answer, "{account} {request}");
    }
}

const REGION_US: &str = "helm template chart -n ml -f regions.yaml --set region=us";

#[test]
fn release_has_only_the_pods_and_pools_of_its_region() {
    let Some(helm) = needs::from_conda("MESON_HELM", "helm") else {
        return;
    };
    let script = format!("{REGION_US} --set 'members[0].addr=old:7071'");
    let output = shell(&helm, &script);
    for expected in [
        "replicas: 3",
        "meson-2.toml: |\n    [node]\n    id = 5\n",
        "id = 1\n    addr = \"old:7071\"",
        "routes.1 = \"eu-1.meson.example:7071\"",
        "routes.5 = \"meson-2.coordinators.ml.svc:7071\"",
        "timing.election_min_ms = 1500\n",
        "[store.asia]\n    url = \"s3://example-asia/meson\"",
        "kubeconfig = \"/only-in-region-eu\"",
    ] {
        assert!(output.contains(expected), "{expected}: {output}");
    }
    for unexpected in ["only-in-region-us", "advertise", "kind: Secret"] {
        assert!(!output.contains(unexpected), "{unexpected}: {output}");
    }
    assert_eq!(output.matches("type: LoadBalancer").count(), 3);
}

#[test]
fn bad_values_of_regions_get_a_remedy() {
    let Some(helm) = needs::from_conda("MESON_HELM", "helm") else {
        return;
    };
    for (values, remedy) in [
        ("region=", "use one of: eu, us, asia"),
        ("ownSecrets=false", "set ownSecrets=true"),
        ("nodes={1,2,3}", "set nodes=null"),
        ("members=3", "members must be a list"),
        ("members[1].id=1", "give each its own"),
        ("members[1].host=a:7071", "without a port"),
        ("members[1].hots=a", "members[1] has the unknown key hots"),
        ("groups[0].replication=regional", "must be global"),
        ("groups[1].witnesses={9}", "use the ids of members"),
        ("groups[2].home=eu", "add { home: us,"),
        ("pools[0].name=eu", "a pool named default"),
        ("pools[1].name=default", "a unique name"),
        ("config=kind = \"kubernetes\"", "move it to pools"),
        ("stores.us.url=file:///store", "a bucket of its own"),
        ("stores.mars.url=s3://b", "stores.mars must be the region"),
        ("timing.heartbeat_ms=1000", "at least twice"),
    ] {
        let output = shell(&helm, &format!("{REGION_US} --set '{values}'"));
        assert!(output.contains(remedy), "{values}: {output}");
    }
}
