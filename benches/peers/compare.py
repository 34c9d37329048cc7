"""Compares Meson with other engines on this machine. `cargo xtask bench --only peers` prepares everything and calls it.

Arguments: folder of Meson's programs, and optionally the names of the engines to compare.

Each engine runs the same workloads in turn:

* chain: one run whose steps do nothing, one after the other
* many: many runs at the same time, with ten such steps each
* wide: one run whose steps do nothing and may all run at the same time
* process: one run whose steps start the program `true`, one after the other
* crash: the engine, or a coordinator of Meson, is killed in the middle of a run, and started again
"""

import concurrent.futures
import getpass
import http.client
import itertools
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse

from worker import STEPS

HERE = pathlib.Path(__file__).parent
ROOT = HERE.parent.parent
WORK = float(os.environ.get("MESON_BENCH_WORK", 1))
# A workload is repeated with four times the size until it takes this long.
LEAST_SECONDS = 2 * WORK
# A workflow file cannot have a much longer list.
MOST_SIZE = 100_000
# An engine that has not continued a run by then does not continue it by itself.
GIVE_UP_SECONDS = 30
CRASH_STEPS = 400


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def until(condition, seconds, what):
    """Waits for a condition, and returns its value."""
    end = time.monotonic() + seconds
    while not (value := condition()):
        if time.monotonic() > end:
            raise TimeoutError(f"{what}: nothing after {seconds} s")
        time.sleep(0.01)
    return value


connections = threading.local()


def request(url, body=None):
    """Sends a GET or POST request. Returns the answer, or None if there is no success."""
    address = urllib.parse.urlsplit(url)
    known = vars(connections).setdefault("known", {})
    connection = known.setdefault(
        address.netloc, http.client.HTTPConnection(address.netloc, timeout=60)
    )
    method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
    try:
        connection.request(method, address.path, data, {"content-type": "application/json"})
        answer = connection.getresponse()
        content = answer.read()
        return (content or b"{}") if answer.status < 300 else None
    except (http.client.HTTPException, OSError):
        # The next request connects again.
        connection.close()
        return None


class Engine:
    """Starts programs in a folder of its own, and kills them."""

    def __init__(self, folder):
        self.folder = folder
        self.processes = []

    def spawn(self, *command, **options):
        log = open(self.folder / f"{pathlib.Path(command[0]).name}.log", "ab")
        options = {"stdout": log, "stderr": log, "cwd": self.folder, **options}
        process = subprocess.Popen([str(part) for part in command], **options)
        self.processes.append(process)
        return process

    def kill(self):
        for process in reversed(self.processes):
            process.kill()
            process.wait()
        self.processes = []

    def interrupt(self):
        """Kills all processes, and starts them again."""
        self.kill()
        self.start()


def lines(file):
    return len(file.read_text().splitlines()) if file.exists() else 0


class Worker(Engine):
    """An engine whose workloads run in a worker of ours."""

    def start_worker(self, *command, **environment):
        environment = {**os.environ, **environment}
        self.worker = self.spawn(
            *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment
        )
        self.read("ready")

    def read(self, word):
        for line in self.worker.stdout:
            if line.startswith(word):
                return line
        logs = [it.read_text(errors="replace")[-3000:] for it in self.folder.glob("*.log")]
        raise RuntimeError("\n".join(["the worker has ended; its logs end with:", *logs]))

    def run(self, workload, size):
        self.worker.stdin.write(f"{workload} {size}\n")
        self.worker.stdin.flush()
        return float(self.read("took").split()[1])

    def begin_marks(self, marks):
        self.run("crash", f"{CRASH_STEPS} {marks}")


class Dbos(Worker):
    """DBOS with PostgreSQL, as its makers recommend for production."""

    name = "DBOS 3.9"

    def start(self):
        programs = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"))
        data, port = self.folder / "postgres", getattr(self, "port", None) or free_port()
        self.port = port
        # PostgreSQL refuses to run as root.
        user = ["runuser", "-u", "postgres", "--"] if os.geteuid() == 0 else []
        if not data.exists():
            data.mkdir()
            if user:
                self.folder.chmod(0o755)
                shutil.chown(data, "postgres")
            create = [programs / "initdb", "-D", data, "-U", "postgres", "-A", "trust"]
            subprocess.run(user + [str(part) for part in create], check=True, capture_output=True)
        options = ["-D", data, "-p", port, "-k", "", "-c", "listen_addresses=127.0.0.1"]
        self.spawn(*user, programs / "postgres", *options)
        ready = [programs / "pg_isready", "-h", "127.0.0.1", "-p", str(port)]
        until(lambda: subprocess.run(ready, capture_output=True).returncode == 0, 60, "PostgreSQL")
        url = f"postgresql://postgres@127.0.0.1:{port}/compared"
        self.start_worker(sys.executable, HERE / "dbos_worker.py", url)

    def kill(self):
        if self.processes:
            self.processes.pop().kill()
            # Its children would keep the data directory, and `runuser` does not pass on SIGKILL.
            main = int((self.folder / "postgres/postmaster.pid").read_text().split()[0])
            os.kill(main, signal.SIGQUIT)
            self.processes.pop().wait()


class Prefect(Worker):
    """Prefect with its own server."""

    name = "Prefect 3.9"

    def start(self):
        port = free_port()
        url = f"http://127.0.0.1:{port}/api"
        environment = {
            "PREFECT_API_URL": url,
            "PREFECT_HOME": str(self.folder / "prefect"),
            "PREFECT_LOGGING_LEVEL": "ERROR",
            "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
        }
        server = [sys.executable, "-m", "prefect", "server", "start", "--port", port]
        self.spawn(*server, env={**os.environ, **environment})
        until(lambda: request(f"{url}/health"), 120, "Prefect's server")
        self.start_worker(sys.executable, HERE / "prefect_worker.py", **environment)


class Restate(Worker):
    """Restate with a service in TypeScript."""

    name = "Restate 1.8"

    def start(self):
        self.ports = getattr(self, "ports", None) or [free_port() for _ in range(4)]
        fabric, admin, ingress, service = self.ports
        server = next((HERE / "node_modules/@restatedev").glob("restate-server-*/bin/restate-server"))
        options = ["--no-logo", "--listen-mode", "tcp", "--bind-port", fabric, "--node-name", "one"]
        environment = {
            "RESTATE_ADMIN__BIND_PORT": str(admin),
            "RESTATE_INGRESS__BIND_PORT": str(ingress),
            "RESTATE_BASE_DIR": str(self.folder / "restate"),
            "RESTATE_DISABLE_TELEMETRY": "true",
        }
        self.spawn(server, *options, env={**os.environ, **environment})
        until(lambda: request(f"http://127.0.0.1:{admin}/health"), 60, "Restate's server")
        until(lambda: request(f"http://127.0.0.1:{ingress}/restate/health"), 60, "Restate's ingress")
        urls = [f"http://127.0.0.1:{port}" for port in (admin, ingress)]
        self.start_worker("node", HERE / "restate_worker.mjs", service, *urls)


class Meson(Engine):
    """Coordinators of Meson, with a Mesos master and an agent."""

    programs = None
    nodes = 1
    name = "Meson"

    def start(self):
        self.coordinators, master = {}, free_port()
        # Each member of the shipped configuration begins with this line.
        head, *members = (ROOT / "cluster-config/three-nodes.toml").read_text().split("[[cluster.member]]")
        members[-1], rest = members[-1].split("[store]")
        config = "[[cluster.member]]".join([head, *members[: self.nodes]]) + "[store]" + rest
        self.urls = {n: f"http://127.0.0.1:{free_port()}" for n in range(1, self.nodes + 1)}
        for old, new in [
            *((f"127.0.0.1:717{n}", f"127.0.0.1:{free_port()}") for n in self.urls),
            *((f"http://127.0.0.1:707{n}", url) for n, url in self.urls.items()),
            ("127.0.0.1:5050", f"127.0.0.1:{master}"),
            ("/var/lib/meson/store", str(self.folder / "store")),
            ("/usr/local/bin/meson-executor", str(self.programs / "meson-executor")),
            ('user = "meson-step"', f'worker_life_s = 900\nuser = "{getpass.getuser()}"'),
        ]:
            config = config.replace(old, new)
        (self.folder / "store").mkdir()
        (self.folder / "meson.toml").write_text(config)
        self.control("certs", "init", "certs", "--cluster", "example")
        mesos, master = self.programs / "minimesos", f"http://127.0.0.1:{master}"
        self.spawn(mesos, "master", "--port", master.split(":")[2], "--work_dir", "master")
        self.spawn(mesos, "agent", "--master", master, "--work-dir", self.folder / "agent")
        self.start_coordinators(self.urls)
        self.run("process", 1)

    def start_coordinators(self, nodes):
        for n in nodes:
            options = ["start", "--config", "meson.toml", "--node", n]
            self.coordinators[n] = self.spawn(self.programs / "mesond", *options)
        for n in nodes:
            until(lambda: request(f"{self.urls[n]}/v1/runs"), 60, "a coordinator")

    def control(self, *command):
        command = [self.programs / "mesonctl", *command]
        done = subprocess.run(command, cwd=self.folder, capture_output=True, text=True)
        if done.returncode:
            raise RuntimeError(done.stderr)
        return done.stdout

    def submit(self, step, size, together=False):
        limit = "" if together else ", max_parallel = 1"
        loop = f"for_each(over = {{\"n\": range({size})}}, do = each{limit})"
        file = self.folder / "compared.star"
        file.write_text(f'each = {step}\nworkflow(name = "compared", flow = {loop})\n')
        return json.loads(self.control("--url", self.urls[1], "--json", "run", file))["id"]

    def ended(self, run):
        answer = request(f"{self.urls[1]}/v1/runs/{run}")
        state = json.loads(answer)["state"] if answer else ""
        if state == "failed":
            raise RuntimeError(f"{run} failed; see {self.folder}")
        return state == "succeeded"

    def run(self, workload, size):
        step = 'command(run = "true")' if workload == "process" else "noop()"
        runs, size = (size, STEPS) if workload == "many" else (1, size)
        # The first run also shows that the workflow works. It is not measured.
        first = self.submit(step, size, workload == "wide")
        until(lambda: self.ended(first), 300, first)
        definition = json.loads(request(f"{self.urls[1]}/v1/runs/{first}/definition"))
        urls = itertools.islice(itertools.cycle(self.urls.values()), runs)
        post = lambda url: request(f"{url}/v1/runs", {"definition": definition})
        start = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            made = [json.loads(answer)["id"] for answer in pool.map(post, urls)]
        for run in made:
            until(lambda: self.ended(run), 300, run)
        return time.monotonic() - start

    def begin_marks(self, marks):
        self.submit(f'command(run = "date +%s.%N >> {marks}; sleep 0.02")', CRASH_STEPS)

    def interrupt(self):
        self.coordinators[1].kill()
        self.coordinators[1].wait()
        self.start_coordinators([1])


class MesonCluster(Meson):
    """Three coordinators. Each is killed in turn, and stays away while the others continue."""

    nodes = 3
    name = "Meson, 3 nodes"

    def interrupt(self):
        # Only one of them leads the run, so each one is killed in turn.
        for n in self.urls:
            self.coordinators[n].kill()
            self.coordinators[n].wait()
            time.sleep(1.5)
            self.start_coordinators([n])


WORKLOADS = {
    # The first size, and whether the figure is a time per step or steps per second.
    "chain": (50, "ms"),
    "process": (50, "ms"),
    "many": (20, "/s"),
    "wide": (200, "/s"),
}
ENGINES = {"meson": Meson, "meson3": MesonCluster, "restate": Restate, "dbos": Dbos, "prefect": Prefect}


def measure(engine, workload):
    """Repeats a workload with a larger size until it takes long enough."""
    size, unit = WORKLOADS[workload]
    size = max(1, round(size * WORK))
    while (seconds := engine.run(workload, size)) < LEAST_SECONDS and 4 * size <= MOST_SIZE:
        size *= 4
    steps = size * (STEPS if workload == "many" else 1)
    return f"{seconds / steps * 1000:.2f} ms" if unit == "ms" else f"{steps / seconds:,.0f}/s"


def crash(engine):
    """Returns the longest pause between two steps while the engine is interrupted."""
    marks = engine.folder / "marks"
    engine.begin_marks(marks)
    until(lambda: lines(marks) > 20, 60, "the first steps")
    engine.interrupt()
    before = lines(marks)
    try:
        until(lambda: lines(marks) > before + 20, GIVE_UP_SECONDS, "the next steps")
    except TimeoutError:
        return "does not continue"
    times = [float(line) for line in marks.read_text().splitlines()]
    return f"{max(after - before for before, after in itertools.pairwise(times)):.2f} s"


def main(programs, *names):
    Meson.programs = pathlib.Path(programs).resolve()
    for name in names or ENGINES:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            engine = ENGINES[name](pathlib.Path(folder))
            try:
                engine.start()
                # The first run of an engine loads code, which is not the cost of a step.
                engine.run("chain", 1)
                for workload in WORKLOADS:
                    print(f"{workload}\t{engine.name}\t{measure(engine, workload)}", flush=True)
                print(f"crash\t{engine.name}\t{crash(engine)}", flush=True)
            finally:
                engine.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
