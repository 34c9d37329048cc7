"""A researcher without root on the login node of the Slurm in `slurm.sh`."""

import json
import re
import time

import pytest
from machine import HERE, Shell, check_broken_node, check_gang, until


@pytest.fixture(scope="module")
def configuration(shared):
    admin = Shell(shared)
    admin(f"sh {HERE}/slurm.sh")
    return str(admin.home / "slurm.conf")


@pytest.fixture
def user(shared, configuration):
    shell = Shell(shared, "games", SLURM_CONF=configuration)
    yield shell
    shell("mesonctl local stop; scancel --user games")


@pytest.fixture
def other(shared, configuration):
    shell = Shell(shared, "nobody", SLURM_CONF=configuration)
    yield shell
    shell("scancel --user nobody")


def test_bad_input_fails_at_once(user):
    assert "Partition nope not found" in user.error("mesonctl local start --slurm nope")
    user("mesonctl local start --slurm main")
    for option, cause in [
        ("--time=5\n--uid=0", "one line"),
        ("--uid=0", "cannot use --uid"),
        ("--ui=0", "cannot use --uid"),
        ("--constraint=nope", "Invalid feature"),
        ("--time=soon", "Invalid --time"),
        ("--account=nope", "Invalid account"),
    ]:
        step = f'command(name = "s", run = "true", env = {json.dumps({"MESON_SBATCH": option})})'
        user.write("w.star", f'workflow(name = "w", flow = {step})')
        step = user.steps(user("mesonctl run w.star"))["s"]
        assert (cause in step["error"], step["attempts"]) == (True, 1), step


def test_network_needs_tls_and_a_token_also_after_a_restart(user, other):
    user("mesonctl local start --slurm main")
    data = user.home / ".local/share/meson/local/slurm"
    port = (data / "port").read_text()
    user.error("curl http://10.87.0.1:7070/v1/runs")
    user.error(f"curl -f http://10.87.0.1:{port}/v1/runs")
    assert "403" in user.error(
        f"curl -f --cacert {data}/coordinator/certificates/ca.pem https://localhost:{port}/v1/runs"
    )
    assert "403" in other.error("curl -f http://127.0.0.1:7070/v1/runs")

    script = f"cd {user.home}; touch started; until [ -e gate ]; do sleep 1; done; echo $LOADED"
    user.write("w.star", f'workflow(name = "w", flow = command(name = "s", run = "{script}"))')
    run = user("LOADED=module mesonctl run w.star")
    until((user.home / "started").exists)
    user("mesonctl local stop; mesonctl local start --slurm main; touch gate")
    assert user.steps(run)["s"]["attempts"] == 1
    assert user(f"mesonctl logs {run} s") == "module"


@pytest.mark.parametrize("executor", ["meson-executor", "absent"])
def test_trial_step_finds_a_wrong_executor(shared, user, executor):
    node = f"""
        node = {{ id = 1, cluster = "test", data = "data", shards = 1 }}
        http = {{ listen = "127.0.0.1:7171", tls = true, tokens = true }}
        store = {{ url = "file://{user.home}/store" }}
        [[pool]]
        kind = "slurm"
        partition = "main"
        spool = "{user.home}/spool"
        executor = {{ command = "{shared}/bin/{executor}", cache = "" }}
    """
    user.write("node.toml", node)
    check = "mesond check --config node.toml --trial"
    assert "needs a running coordinator" in user.error(check)
    coordinator = user.start("exec mesond start --config node.toml")
    try:
        until(lambda: user.attempt("curl -fk https://127.0.0.1:7171/readyz").returncode == 0)
        if executor == "absent":
            assert re.search("problem  step in pool default: .*executor", user.error(check))
        else:
            assert "ok       step in pool default" in user(check)
    finally:
        coordinator.terminate()
        coordinator.wait()


def test_sweep_waits_at_the_limit_of_jobs_with_few_requests(user, other):
    other("for n in 1 2; do sbatch --exclusive --wrap 'sleep 3000'; done")
    user("mesonctl local start --slurm main")
    step = 'command(name = "s", run = "test $MESON_ATTEMPT = 1", retries = 0)'
    user.write("w.star", f'workflow(name = "w", flow = for_each({{"n": range(40)}}, {step}))')
    run = user("mesonctl run w.star")
    until(lambda: len(other("squeue -h -u games").splitlines()) == 2)
    # Eight minutes: a step actor gives up an unanswered launch after seven and a half.
    counts = []
    for _ in range(8):
        time.sleep(60)
        counts.append(int(re.search(r"games .* count:(\d+)", other("sdiag"))[1]))
    rates = [after - before for before, after in zip(counts, counts[1:])]
    print("requests in each minute:", rates)
    other("scancel --user nobody")
    assert user.steps(run)["s"]["iterations"]["succeeded"] == 40
    assert max(rates) <= 20


WAIT = """
    import time, meson

    @meson.step(resources=dict(cpus=2))
    def now():
        return time.time()

    @meson.workflow
    def flow():
        return now()

    if __name__ == "__main__":
        print(flow.submit().result)
"""


def test_step_starts_in_a_partition_that_is_always_full(user, other):
    user("mesonctl local start --slurm busy")
    user.write("wait.py", WAIT)
    job = "sbatch -Q -p busy --wrap 'sleep 30'"
    other(f"for n in 1 2 3 4; do {job}; done")
    later = other.start(f"while sleep 15; do {job}; done")
    try:
        submitted = time.time()
        assert float(user("python3 wait.py").split()[-1]) > submitted
        assert later.poll() is None, "foreign jobs must still arrive"
    finally:
        later.kill()
        later.wait()


# It saves only at a notice, so each stop without one would be missing in `stops`.
TRAINING = """
    import os, pickle, time, meson, numpy

    def begin():
        return numpy.zeros(8), numpy.random.default_rng(1)

    def learn(weights, random):
        rows = random.normal(size=(16, 8))
        weights -= 0.001 * rows.T @ (rows @ weights - rows.sum(1) + random.normal(size=16))

    @meson.step(preemptible=True, retries=0)
    def train():
        file = meson.checkpoint_dir() / "state"
        state, done, stops = pickle.loads(file.read_bytes()) if file.exists() else (begin(), 0, 0)
        print("training")
        while int(os.environ["MESON_ATTEMPT"]) < 5:
            learn(*state)
            done += 1
            time.sleep(0.2)
            if meson.must_stop():
                file.write_bytes(pickle.dumps((state, done, stops + 1)))
                meson.checkpoint()
        plain = begin()
        for _ in range(done):
            learn(*plain)
        assert (stops, state[0].tobytes()) == (4, plain[0].tobytes()), stops

    @meson.workflow
    def flow():
        train()
"""


def test_training_outlasts_a_preemption_and_three_time_limits(user, other):
    user("mesonctl local start --slurm short")
    user.write("flow.py", TRAINING)
    run = user("mesonctl run flow.py")
    until(lambda: "training" in user.attempt(f"mesonctl logs {run} train").stdout)
    other("sbatch -p urgent --exclusive --wrap true")
    step = user.steps(run)["train"]
    jobs = user("sacct -X -r short -o state,elapsed")
    print(jobs)
    assert (step["state"], step["attempts"], jobs.count("PREEMPTED")) == ("succeeded", 5, 1), step


RESUMING = """
    import os, time
    jobs = open("jobs").read().split() if os.path.exists("jobs") else []
    print(os.environ["SLURM_JOB_ID"], file=open("jobs", "a"), flush=True)
    if len(jobs) < 2:
        time.sleep(900)
    print("earlier jobs:", len(set(jobs)))
"""


def test_script_that_resumes_outlasts_two_time_limits(user):
    user("mesonctl local start --slurm short")
    user("mkdir resuming")
    user.write("resuming/train.py", RESUMING)
    done = user.attempt("cd resuming && mesonctl run --resume --option retries=0 -- python3 train.py")
    assert "earlier jobs: 2" in done.stdout and "warning" not in done.stderr, done


@pytest.mark.parametrize("library", ["lightning", "transformers"])
def test_gang_resumes_after_a_kill(user, other, library):
    other("sbatch --nodes 2 --wrap 'sleep 3000'")
    user("mesonctl local start --slurm main")
    check_gang(user, library)


def test_broken_node_is_set_aside_until_a_probe_succeeds(shared, configuration, user):
    root, executor = Shell(shared), shared / "bin/meson-executor"
    on_node = f"nsenter --mount --target $(cat $(dirname {configuration})/n1.pid)"
    until(lambda: user("sinfo -h -p main -o %T") == "idle")
    user("mesonctl local start --slurm main")
    root(f"{on_node} mount --bind /dev/null {executor}")
    repair = f"{on_node} umount {executor}"
    try:
        check_broken_node(user, "n1", 2, "squeue -h -t running -o %x", lambda: root(repair))
    finally:
        root.attempt(repair)
