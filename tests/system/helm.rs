//! The Helm chart, rendered by Helm. The long tests in `tests/clusters` install it.

use std::process::Command;

use meson_tests::{needs, root, text};

#[test]
fn chart_renders_the_manifest_and_refuses_bad_values() {
    let Some(helm) = needs::from_conda("MESON_HELM", "helm") else {
        return;
    };
    let run = |script: &str| {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", script])
            .current_dir(root().join("cluster-config/kubernetes"))
            .env("PATH", format!("{}:/usr/bin:/bin", helm.display()));
        text(&shell.output().unwrap())
    };
    let difference = run("sh render.sh | diff meson.yaml -");
    assert_eq!(difference.trim(), "", "run `sh render.sh > meson.yaml`");
    for (values, expected) in [
        ("coordinators=1", "node-1.key"),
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
