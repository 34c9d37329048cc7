"""The Helm chart in restricted namespaces with quotas, on a node with a foreign Pod."""

import contextlib
import json
import os
import re
import time
import uuid
from collections import Counter

import pytest
import yaml
from machine import HERE, ROOT, Shell, check_broken_node, check_gang, until

CHART = ROOT / "cluster-config/kubernetes/chart"
GUIDE = ROOT / "docs/operations/helm-growth.md"
# The number of coordinators in regions.yaml.
REGIONS = {"eu": 3, "us": 3, "asia": 1}
VALUES = "image=localhost/meson:1,stepImage=localhost/python:1,resources.requests.cpu=50m"
BUCKET = (
    "store.url=s3://meson/test,store.secret=bucket,store.options.region=us-east-1,"
    "store.options.endpoint=http://10.87.0.1:8333,store.options.allow_http=true"
)
KEYS = "--from-literal AWS_ACCESS_KEY_ID=testkey --from-literal AWS_SECRET_ACCESS_KEY=testsecret"
CHECK = "kubectl exec meson-1 -- /mesond check --config /config/cluster.toml --node 1 --trial"


@pytest.fixture(scope="module")
def admin(shared):
    shell = Shell(shared)
    for name in ("MESON_KUBERNETES", "MESON_HELM", "MESON_SEAWEEDFS"):
        shell.variables["PATH"] += ":" + os.environ[name]
    shell.variables["KUBECONFIG"] = str(shell.home / "admin.kubeconfig")
    shell(f"sh {HERE}/services.sh {shared} {os.environ.get('PYTHONPATH', '').replace(':', ' ')}")
    shell(f"kubectl apply -f {ROOT}/tests/system/shared.yaml")
    return shell


def add_volume(admin, **more):
    """Returns the folder of a new volume. The cluster has no provisioner."""
    folder = admin.home / f"volume-{uuid.uuid4()}"
    spec = {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": str(folder)}}
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": folder.name}, "spec": spec | more}
    admin(f"mkdir -m 777 {folder}; echo '{json.dumps(volume)}' | kubectl apply -f -")
    return folder


@contextlib.contextmanager
def namespace(admin, name, volumes):
    for _ in range(volumes):
        add_volume(admin)
    admin(f"""
        kubectl create namespace {name}
        kubectl config set-context --current --namespace {name}
        kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted
        kubectl create quota team --hard=requests.cpu=1500m,pods=8
    """)
    yield
    admin(f"kubectl delete namespace {name} --wait=false --ignore-not-found")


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
        with namespace(admin, "trial", volumes=1):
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


def prepare_load(admin):
    # `port-forward` would end with its Pod, so the client uses the Service.
    admin(r"""
        ip route replace 10.88.0.0/24 dev pods
        hosts=$(mktemp -p .)
        sed '/ meson$/d' /etc/hosts >$hosts
        kubectl get service meson -o jsonpath='{.spec.clusterIP} meson{"\n"}' >>$hosts
        chmod 644 $hosts
        mount --bind $hosts /etc/hosts
        sed -i s/localhost/meson/ .config/meson/contexts.toml
    """)
    flow = """
        first = command(run = "sleep 2; echo 7 > $MESON_ARTIFACT_N", produces = artifact("n", id = "${{ run.id }}"))
        second = command(run = "grep 7 $MESON_INPUT_N", inputs = {"n": first.n})
        workflow(name = "load", flow = first >> second)
    """
    admin.write("load.star", flow)


def check_load(admin, runs):
    steps = [step for run in runs for step in admin.steps(run).values()]
    print(len(runs), "runs,", sum(it["attempts"] for it in steps), "attempts")
    print(sum((it["retries_used"] or {}).get("platform", 0) for it in steps), "infrastructure failures")
    assert [it["state"] for it in steps] == ["succeeded"] * 2 * len(runs)


def test_upgrade_of_three_coordinators_loses_no_run(admin):
    with namespace(admin, "three", volumes=3):
        install = f"helm install meson {CHART} --wait --set {VALUES},{BUCKET}"
        assert "has no Secret bucket" in admin.error(install)
        admin(f"kubectl create secret generic bucket {KEYS}; {install}; helm test meson")
        with connected(admin):
            admin.write("flow.py", MODEL)
            assert admin("python3 flow.py").endswith("1.0")
        secrets = "kubectl get secret meson-secret meson-certificates -o jsonpath={..data}"
        pods = "kubectl get pods -l app=meson -o jsonpath={.items[*].metadata.uid}"
        old_secrets, old_pods = admin(secrets), admin(pods).split()

        prepare_load(admin)
        upgrade = admin.start(f"helm upgrade meson {CHART} --wait --timeout 10m --reuse-values --set config='# new'")
        runs = []
        while upgrade.poll() is None:
            runs.append(admin("mesonctl run load.star; sleep 3"))
        assert upgrade.returncode == 0
        assert admin(secrets) == old_secrets
        assert set(admin(pods).split()).isdisjoint(old_pods)
        check_load(admin, runs)
        assert "ok       step in pool default" in admin(CHECK)


@contextlib.contextmanager
def three_coordinators(admin, name, volumes):
    with namespace(admin, name, volumes):
        admin(f"kubectl create secret generic bucket {KEYS}")
        admin(f"helm install meson {CHART} --wait --set {VALUES},{BUCKET},store.url=s3://meson/{name}")
        with connected(admin):
            prepare_load(admin)
        yield


def nodes(admin):
    until(lambda: admin.attempt("mesonctl cluster status").returncode == 0)
    status = admin("mesonctl cluster status --json")
    return {it["id"]: it for it in json.loads(status)["nodes"]}


def test_each_deleted_volume_is_repaired_and_loses_no_run(admin):
    with three_coordinators(admin, "repair", volumes=6):
        runs = [admin("mesonctl run load.star")]
        for node in (1, 2, 3):
            began = time.monotonic()
            loss = admin.start(f"""
                kubectl delete pvc data-meson-{node} --wait=false
                kubectl delete pod meson-{node}
                kubectl wait --for=create pod/meson-{node}
                kubectl wait --for=condition=Ready pod/meson-{node} --timeout=5m
            """)
            while loss.poll() is None:
                runs.append(admin("mesonctl run load.star; sleep 3"))
            assert loss.returncode == 0, admin.attempt(f"kubectl get pods,pvc; kubectl logs meson-{node}").stdout
            repaired = {number for number, it in nodes(admin).items() if "last_repair" in it}
            assert repaired == set(range(1, node + 1))
            print(f"node {node} was repaired after {time.monotonic() - began:.0f} s")
        check_load(admin, runs)
        assert admin("kubectl get pods -l app=meson -o jsonpath={..restartCount}") == "0 0 0"
        admin("mesonctl cluster verify")


BACKUPS = """
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: backups}
    spec: {storageClassName: backups, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""


def test_recovery_and_restore_get_new_node_numbers(admin):
    change, offline = f"helm upgrade meson {CHART} --reuse-values --set", f"sh {CHART.parent}/offline.sh"
    with three_coordinators(admin, "numbers", volumes=8):
        run = admin("mesonctl run load.star")
        check_load(admin, [run])
        admin(f"""
            {change} running=none
            {offline} 1 'recover --lost 2,3'
            kubectl delete pvc data-meson-2 data-meson-3
            {change} 'running=all,join=true,nodes={{1,4,5}}'
        """)
        assert set(nodes(admin)) == {1}
        for pod, node in ((2, 4), (3, 5)):
            host = f"meson-{pod}.coordinators.numbers.svc"
            join = f"mesonctl cluster join {node} --addr {host}:7071 --http https://{host}:7070"
            until(lambda join=join: admin.attempt(join).returncode == 0)
        assert set(nodes(admin)) == {1, 4, 5}
        check_load(admin, [run, admin("mesonctl run load.star")])

        backups = add_volume(admin, storageClassName="backups")
        admin.write("backups.yaml", BACKUPS)
        admin(f"""
            mesonctl backup {backups}/last
            chown -R 65534 {backups}
            kubectl apply -f backups.yaml
            {change} 'running=none,join=false,nodes={{6,7,8}}'
            kubectl delete pvc data-meson-1 data-meson-2 data-meson-3
            for pod in 1 2 3; do {offline} $pod 'restore /backups/last' backups; done
            {change} running=all --wait
        """)
        assert set(nodes(admin)) == {6, 7, 8}
        check_load(admin, [run, admin("mesonctl run load.star")])


def follow(shell, heading, values=""):
    """Runs the commands in a section of the guide, with further values for its upgrades."""
    section = GUIDE.read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    commands = "".join(re.findall("```sh\n(.*?)```", section, re.DOTALL))
    assert commands, heading
    print(shell(with_test_names(commands).replace("--reuse-values", f"--reuse-values {values}")))


def with_test_names(text):
    text = text.replace("s3://example-", "s3://meson/").replace("python:3.13", "localhost/python:1")
    return re.sub(r"registry\.example/meson:\S+", "localhost/meson:1", text)


# Gives the store of each region an address of its own, so that it can be lost alone.
STORE = """
    apiVersion: v1
    kind: Service
    metadata: {name: store}
    spec: {ports: [{name: s3, port: 8333}]}
    ---
    apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
    metadata: {name: store, labels: {kubernetes.io/service-name: store}}
    addressType: IPv4
    ports: [{name: s3, port: 8333}]
    endpoints: [{addresses: [10.87.0.1]}]
"""


def store_options(region):
    return {"region": "us-east-1", "endpoint": f"http://store.{region}.svc:8333", "allow_http": True}


@pytest.fixture
def regions(admin):
    """Creates a namespace, a context and a store for each region. The client gets the DNS of the Pods."""
    admin.write("store.yaml", STORE)
    admin.write("resolv.conf", "nameserver 10.87.0.1\nsearch cluster.local\n")
    with contextlib.ExitStack() as stack:
        for region, count in REGIONS.items():
            stack.enter_context(namespace(admin, region, count))
            admin(f"""
                kubectl create secret generic bucket {KEYS}
                kubectl apply -f store.yaml
                kubectl config set-context {region} --cluster test --user admin --namespace {region}
            """)
        admin("ip route replace 10.88.0.0/24 dev pods; mount --bind resolv.conf /etc/resolv.conf")
        # The API server has the folder `certs` in the home of `admin`.
        operator = Shell(admin.home.parent, PATH=admin.variables["PATH"])
        operator(f"mkdir .kube; cp {admin.variables['KUBECONFIG']} .kube/config; kubectl config use-context eu")
        operator(f"cp -r {CHART.parent}/. .")
        yield operator
        admin("umount /etc/resolv.conf")


def start_in(shell, region, options=""):
    """Starts a run whose steps pass a file, and fail outside of the namespace of `region`."""
    here = f"grep 'search {region}.svc' /etc/resolv.conf"
    flow = f"""
        n, small = artifact("n", id = "${{{{ run.id }}}}"), {{"cpus": 0.1}}
        first = command(run = "{here} && echo 7 > $MESON_ARTIFACT_N", produces = n, resources = small)
        second = command(run = "{here} && grep 7 $MESON_INPUT_N", inputs = {{"n": first.n}}, resources = small)
        workflow(name = "load", flow = first >> second, {options})
    """
    shell.write("load.star", flow)
    return shell("mesonctl run load.star")


def check_refusals(shell, refusals):
    for values, remedy in refusals.items():
        assert remedy in shell.error(f"helm upgrade meson chart --reuse-values --set {values}")


def grow_to_three(shell, first_run):
    refusals = {
        "cluster=other": "keep cluster=meson",
        "store.url=s3://b": "set store.beganOnVolume=true",
        "store.url=s3://b,coordinators=3": "set join=true",
        "groups[0].replication=global,groups[0].shards=4": "shards: 8",
        "ownSecrets=true": "needs your authority",
    }
    check_refusals(shell, refusals)
    shell.write("bucket.json", json.dumps({"store": {"secret": "bucket", "options": store_options("eu")}}))
    follow(shell, "Move the files to a bucket", "-f bucket.json")
    follow(shell, "Add coordinators")
    assert set(nodes(shell)) == {1, 2, 3}
    check_refusals(shell, {"coordinators=1": "keep 3", "store.url=s3://b": "keep store.url="})

    resize = """kubectl patch statefulset meson -p '{"spec": {"ordinals": {"start": %d}, "replicas": %d}}'"""
    shell(resize % (2, 2))
    shell("kubectl wait --for=delete pod/meson-1 --timeout=10m")
    check_load(shell, [first_run, start_in(shell, "eu")])
    assert "search eu.svc" in shell(f"mesonctl logs {first_run} first")
    assert shell(f"mesonctl artifacts fetch n {first_run} >&2; cat n") == "7"
    shell(resize % (1, 3))
    shell("kubectl wait --for=create pod/meson-1; kubectl wait --for=condition=Ready pod/meson-1 --timeout=10m")


def start_regions(shell):
    follow(shell, "Create a shared authority")
    values = yaml.safe_load(with_test_names(shell("cat regions.yaml")))
    values |= {"expose": {"type": "ClusterIP"}, "resources": {"requests": {"cpu": "50m"}}}
    values["store"] |= {"secret": "bucket", "options": store_options("eu")}
    for region in ("us", "asia"):
        values["stores"][region]["options"] = store_options(region)
    shell.write("regions.yaml", json.dumps(values))
    check_refusals(shell, {"region=eu -f regions.yaml": 'addr: "meson-1.coordinators.eu.svc:7071"'})
    for member in values["members"][:3]:
        member["addr"] = f"meson-{member['id']}.coordinators.eu.svc:7071"
    shell.write("regions.yaml", json.dumps(values))
    check_refusals(shell, {"region=us -f regions.yaml": "set region=eu"})
    follow(shell, "Start the releases")


def publish_hosts(admin):
    for region, count in REGIONS.items():
        for pod in range(1, count + 1):
            address = admin(f"kubectl -n {region} get service coordinator-{pod} -o jsonpath={{.spec.clusterIP}}")
            admin(f"echo {address} {region}-{pod}.meson.example >>hosts/regions")
    until(lambda: admin.attempt("getent hosts asia-1.meson.example").returncode == 0)


def lose_eu(shell):
    # Open connections outlive a Service.
    store = shell("kubectl get service store -o jsonpath={.spec.clusterIP}")
    shell(f"iptables -t raw -A PREROUTING -d {store} -p tcp --dport 8333 -j DROP")
    shell("kubectl delete namespace eu --wait=false; kubectl wait --for=delete pod/meson-{1,2,3} --timeout=10m")
    until(lambda: "eu (down)" in shell.attempt("mesonctl cluster status").stdout)
    runs = [start_in(shell, it, f'region = "{it}"') for it in ("us", "asia")]
    check_load(shell, [*runs, start_in(shell, "us", 'region = "us", replication = "global"')])


def test_one_coordinator_grows_to_three_regions(admin, regions):
    shell = regions
    shell(f"helm install meson chart --wait --set {VALUES},coordinators=1")
    with connected(shell):
        shell("sed -i s/localhost/meson.eu.svc/ .config/meson/contexts.toml")
    first_run = start_in(shell, "eu")
    check_load(shell, [first_run])

    grow_to_three(shell, first_run)
    start_regions(shell)
    publish_hosts(admin)
    follow(shell, "Apply the shape")
    assert Counter(it["region"] for it in nodes(shell).values()) == REGIONS
    check_load(shell, [start_in(shell, "eu"), *(start_in(shell, it, f'region = "{it}"') for it in REGIONS)])
    checked = shell.attempt("kubectl --context us exec meson-1 -- /mesond check --config /config/meson-1.toml")

    lose_eu(shell)
    check_load(shell, [first_run])
    assert (checked.returncode, re.findall(r"skipped +pool (\w+)", checked.stdout)) == (0, ["default", "asia"]), checked


@contextlib.contextmanager
def preferred_second_node(admin):
    kubelet = admin.start(f"exec sh {HERE}/second_node.sh")
    try:
        until(lambda: admin.attempt("kubectl wait --for=condition=Ready node/node-2").returncode == 0)
        until(lambda: not admin("kubectl get node node-2 -o jsonpath={.spec.taints}"))
        admin("kubectl taint node node-1 last:PreferNoSchedule")
        yield
    finally:
        kubelet.terminate()
        kubelet.wait()
        admin("kubectl delete node node-2; kubectl taint node node-1 last-")


def test_broken_node_is_set_aside_until_a_probe_succeeds(admin):
    images = "ctr -a node-2/containerd.sock -n k8s.io images"
    exclusions = "kubectl get pods --field-selector status.phase=Running -o jsonpath={..matchFields[*].values[*]}"
    with namespace(admin, "broken", volumes=1):
        admin.write("pool.toml", 'nodes.general = { count = 2, cpus = 0.6, mem = "4g" }')
        admin(f"helm install meson {CHART} --wait --set {VALUES},coordinators=1 --set-file pool=pool.toml")
        with connected(admin), preferred_second_node(admin):
            # On this node, the image lacks the executor.
            admin(f"{images} tag --force localhost/steps:1 localhost/meson:1")
            check_broken_node(admin, "node-2", 0.5, exclusions, lambda: admin(f"{images} import image.tar"))
