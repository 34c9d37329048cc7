"""The Helm chart in restricted namespaces with quotas, on a node with a foreign Pod."""

import contextlib
import json
import os
import re
import time

import pytest
from machine import HERE, ROOT, Shell, check_gang, until

CHART = ROOT / "cluster-config/kubernetes/chart"
VALUES = "image=localhost/meson:1,stepImage=localhost/python:1,resources.requests.cpu=50m"
BUCKET = (
    "store.url=s3://meson/test,store.secret=bucket,store.options.region=us-east-1,"
    "store.options.endpoint=http://10.87.0.1:8333,store.options.allow_http=true"
)
CHECK = "kubectl exec meson-1 -- /mesond check --config /config/cluster.toml --node 1 --trial"


@pytest.fixture(scope="module")
def admin(shared):
    shell = Shell(shared)
    for name in ("MESON_KUBERNETES", "MESON_HELM", "MESON_SEAWEEDFS"):
        shell.variables["PATH"] += ":" + os.environ[name]
    shell.variables["KUBECONFIG"] = str(shell.home / "admin.kubeconfig")
    shell(f"sh {HERE}/services.sh {shared} {os.environ.get('PYTHONPATH', '').replace(':', ' ')}")
    shell(f"kubectl apply -f {ROOT}/tests/system/shared.yaml")
    for number in range(4):
        folder = shell.home / f"volume-{number}"
        spec = {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": str(folder)}}
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": folder.name}, "spec": spec}
        shell(f"mkdir -m 777 {folder}; echo '{json.dumps(volume)}' | kubectl apply -f -")
    return shell


@contextlib.contextmanager
def namespace(admin, name):
    admin(f"""
        kubectl create namespace {name}
        kubectl config set-context --current --namespace {name}
        kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted
        kubectl create quota team --hard=requests.cpu=1500m,pods=8
    """)
    yield
    admin(f"kubectl delete namespace {name} --wait=false")


@contextlib.contextmanager
def connected(admin):
    """Runs the two commands that `helm install` prints."""
    forward, add = admin("helm get notes meson").split("\n\n")[1].split("&\n")
    process = admin.start(f"exec {forward}")
    try:
        admin(add)
        until(lambda: admin.attempt("mesonctl cluster status").returncode == 0)
        yield
    finally:
        process.terminate()
        process.wait()


MODEL = """
    import meson
    from sklearn.datasets import load_iris
    from sklearn.tree import DecisionTreeClassifier

    @meson.step(resources=dict(cpus=0.5, mem="1g"))
    def train():
        return DecisionTreeClassifier().fit(*load_iris(return_X_y=True))

    @meson.workflow
    def flow():
        return train()

    if __name__ == "__main__":
        print(flow.submit().result.score(*load_iris(return_X_y=True)))
"""


class TestOneCoordinator:
    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def release(admin):
        with namespace(admin, "trial"):
            admin.write(
                "pod.yaml", "podTemplate: {spec: {containers: [{name: step, envFrom: [{secretRef: {name: hub}}]}]}}"
            )
            admin.write("plain.toml", PLAIN)
            admin("kubectl create secret generic hub")
            more = "-f pod.yaml --set-file config=plain.toml"
            admin(f"helm install meson {CHART} --wait --set {VALUES},coordinators=1 {more}")
            with connected(admin):
                yield

    def test_model_loads_on_the_laptop(self, admin):
        admin.write("flow.py", MODEL)
        assert admin("python3 flow.py").endswith("1.0")

    def test_image_without_python_fails_at_once(self, admin):
        admin.write("flow.py", MODEL.replace("step(", 'step(pool="plain", '))
        step = admin.steps(admin("mesonctl run flow.py"))["train"]
        print(step["error"])
        assert ("python3" in step["error"], step["attempts"]) == (True, 1), step

    def test_missing_secret_fails_at_once(self, admin):
        # A worker would take the step without a new Pod.
        until(lambda: not admin("kubectl get pods -l meson-workflows/pool -o name"))
        admin("kubectl delete secret hub")
        found = admin.attempt(CHECK).stdout
        admin("kubectl create secret generic hub")
        assert re.findall("problem  (.*?): .*no Secret hub", found) == ["pool default", "step in pool default"], found
        assert "ok       step in pool plain" in found

    def test_urgent_step_displaces_under_the_quota(self, admin):
        def start(more):
            admin.write(
                "w.star", f'workflow(name = "w", flow = command(name = "s", resources = {{"cpus": 1}}, {more}))'
            )
            return admin("mesonctl run w.star")

        patient = start('run = "echo started; sleep 3000", preemptible = True')
        until(lambda: "started" in admin.attempt(f"mesonctl logs {patient} s").stdout)
        urgent = admin.steps(start('run = "true", priority = 90'))["s"]
        assert (urgent["state"], urgent["host"]) == ("succeeded", "node-1")
        admin(f"mesonctl cancel {patient}")

    def test_gang_with_a_waiting_pod_uses_no_budget(self, admin):
        flow = 'workflow(name = "w", flow = command(name = "s", resources = {"cpus": 0.6}, %s))'
        admin.write("other.star", flow % 'run = "echo started; sleep 3000"')
        admin.write("gang.star", flow % 'run = "true", gang = gang(tasks = 2)')
        other = admin("mesonctl run other.star")
        until(lambda: "started" in admin.attempt(f"mesonctl logs {other} s").stdout)
        run = admin("mesonctl run gang.star")
        until(lambda: "waits for a quota" in admin(f"mesonctl explain {run} s"))
        # The first Pod gives up its room after this time.
        time.sleep(15 * 60)
        until(lambda: f"{run}.s.2" in admin("kubectl get pods"))
        admin(f"mesonctl cancel {other}")
        step = admin.steps(run)["s"]
        assert (step["state"], sum((step["retries_used"] or {}).values())) == ("succeeded", 0), step

    @pytest.mark.parametrize("library", ["lightning", "transformers"])
    def test_gang_resumes_after_a_kill(self, admin, library):
        check_gang(admin, library)


PLAIN = """
    [[pool]]
    name = "plain"
    kind = "kubernetes"
    namespace = "trial"
    image = "localhost/steps:1"
    executor.image = "localhost/meson:1"
    nodes.general = { count = 1, cpus = 2, mem = "4g" }
"""


def test_upgrade_of_three_coordinators_loses_no_run(admin):
    with namespace(admin, "three"):
        install = f"helm install meson {CHART} --wait --set {VALUES},{BUCKET}"
        assert "has no Secret bucket" in admin.error(install)
        keys = "--from-literal AWS_ACCESS_KEY_ID=testkey --from-literal AWS_SECRET_ACCESS_KEY=testsecret"
        admin(f"kubectl create secret generic bucket {keys}; {install}; helm test meson")
        with connected(admin):
            admin.write("flow.py", MODEL)
            assert admin("python3 flow.py").endswith("1.0")
        secrets = "kubectl get secret meson-secret meson-certificates -o jsonpath={..data}"
        pods = "kubectl get pods -l app=meson -o jsonpath={.items[*].metadata.uid}"
        old_secrets, old_pods = admin(secrets), admin(pods).split()

        # `port-forward` would end with its Pod, so the client uses the Service.
        admin(r"""
            ip route add 10.88.0.0/24 dev pods
            kubectl get service meson -o jsonpath='{.spec.clusterIP} meson{"\n"}' | cat /etc/hosts - >hosts.txt
            mount --bind hosts.txt /etc/hosts
            sed -i s/localhost/meson/ .config/meson/contexts.toml
        """)
        flow = """
            first = command(run = "sleep 2; echo 7 > $MESON_ARTIFACT_N", produces = artifact("n", id = "${{ run.id }}"))
            second = command(run = "grep 7 $MESON_INPUT_N", inputs = {"n": first.n})
            workflow(name = "load", flow = first >> second)
        """
        admin.write("load.star", flow)
        upgrade = admin.start(f"helm upgrade meson {CHART} --wait --timeout 10m --reuse-values --set config='# new'")
        runs = []
        while upgrade.poll() is None:
            runs.append(admin("mesonctl run load.star; sleep 3"))
        assert upgrade.returncode == 0
        assert admin(secrets) == old_secrets
        assert set(admin(pods).split()).isdisjoint(old_pods)
        steps = [step for run in runs for step in admin.steps(run).values()]
        print(len(runs), "runs,", sum(it["attempts"] for it in steps), "attempts")
        print(sum((it["retries_used"] or {}).get("platform", 0) for it in steps), "infrastructure failures")
        assert [it["state"] for it in steps] == ["succeeded"] * 2 * len(runs)
        assert "ok       step in pool default" in admin(CHECK)
