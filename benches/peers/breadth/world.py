"""A coordinator with a state that comes from a seed."""

from __future__ import annotations

import contextlib
import datetime
import hashlib
import itertools
import json
import os
import random
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import flows

import meson

MESONCTL = Path(os.environ["MESON_BENCH_CLIENT"]).absolute()
WORK = float(os.environ.get("MESON_BENCH_WORK", 1))
# The usual amounts. The seed changes each by up to a tenth. `batch` is the size of the work that probes start.
# Each of the `names` has an alias, and an owner can have only 500 aliases.
AMOUNTS = {"runs": 300, "days": 40, "rows": 30, "steps": 20, "calls": 30, "lines": 20_000, "points": 2_000}
AMOUNTS |= {"files": 100, "ids": 2_000, "versions": 20, "artifacts": 200, "names": 30, "batch": 10}
FIRST_DAY = datetime.date(2015, 1, 1)
ENDS = ("succeeded", "failed", "cancelled", "stuck")
DEADLINE = 600
STAR = """
steps = [command(name = "s" + str(it), run = "echo " + str(it)) for it in range(%d)]
workflow(name = "star", flow = sequence(*steps))
"""


def digest(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def until(is_done: Callable[[], object], what: str, pause: float = 0.02) -> None:
    end = time.monotonic() + DEADLINE
    while not is_done():
        if time.monotonic() > end:
            raise TimeoutError(f"cannot wait for {what}: {DEADLINE} seconds have passed")
        time.sleep(pause)


class World:
    """`world[name]` is an amount, a fact about the state, or an item of `FRESH`, which is new in each sample."""

    def __init__(self, folder: Path, seed: int, factor: int, stack: contextlib.ExitStack) -> None:
        self.folder, self.chance, self.idle = folder, random.Random(seed), 0.0
        sizes = {it: factor * max(2, round(n * WORK * self.chance.uniform(0.9, 1.1))) for it, n in AMOUNTS.items()}
        self.facts: dict[str, Any] = {**sizes, "seed": seed, "word": "w" + self.chance.randbytes(3).hex()}
        self.fresh: dict[str, Any] = {}
        self.numbers = itertools.count()
        (folder / "work").mkdir(parents=True)
        command = [str(MESONCTL.with_name("mesond")), "dev", "--http", "127.0.0.1:0", "--data", str(folder / "data")]
        with open(folder / "mesond.log", "w") as log:
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True))
        stack.callback(process.terminate)
        if not process.stdout or not (line := process.stdout.readline()).startswith("ready "):
            raise SystemExit(f"cannot start mesond: {(folder / 'mesond.log').read_text()}")
        self.pid, self.url = process.pid, line.split()[1]

    def __getitem__(self, name: str) -> Any:
        if name not in self.facts and name not in self.fresh:
            self.fresh[name] = FRESH[name](self)
        return self.facts[name] if name in self.facts else self.fresh[name]

    @contextlib.contextmanager
    def selected(self) -> Iterator[None]:
        """Directs all clients to this coordinator. Then ends the runs of the sample, so that they disturb no other."""
        os.environ.update(MESON_URL=self.url, XDG_CONFIG_HOME=str(self.folder / "config"))
        yield
        for run in filter(None, map(self.fresh.get, ("waiting", "paused", "sleeping", "noisy", "failed"))):
            if not self.json("GET", f"/v1/runs/{run}")["finished_at"]:
                self.request("POST", f"/v1/runs/{run}/cancel", {})
                self.wait(run, *ENDS)
        self.fresh.clear()

    def request(self, method: str, path: str, body: object = None) -> bytes:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        kind = "application/octet-stream" if isinstance(body, bytes) else "application/json"
        with contextlib.closing(HTTPConnection(self.url.removeprefix("http://"), timeout=DEADLINE)) as connection:
            connection.request(method, path, data, {} if body is None else {"Content-Type": kind})
            response = connection.getresponse()
            content = b"" if response.getheader("Content-Type") == "text/event-stream" else response.read()
        if response.status >= 300:
            raise RuntimeError(f"cannot {method} {path}: status {response.status}: {content[:500]!r}")
        return content

    def json(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(self.request(method, path, body))

    def shell(self, line: str) -> None:
        command = ["bash", "-o", "pipefail", "-c", line]
        quiet, errors = subprocess.DEVNULL, subprocess.PIPE
        done = subprocess.run(
            command, cwd=self.folder / "work", stdin=quiet, stdout=quiet, stderr=errors, timeout=DEADLINE
        )
        if done.returncode:
            raise RuntimeError(f"cannot run {line}: exit code {done.returncode}: {done.stderr[-1000:].decode()}")

    def wait(self, run: str, *states: str) -> str:
        until(lambda: self.json("GET", f"/v1/runs/{run}")["state"] in ENDS, run)
        if (view := self.json("GET", f"/v1/runs/{run}"))["state"] not in (states or ["succeeded"]):
            raise RuntimeError(f"cannot use run {run}: it has the state {view['state']}: {view.get('error')}")
        return run

    def start(self, workflow: str, **params: object) -> str:
        return str(self.json("POST", f"/v1/workflows/{workflow}/runs", {"params": params})["id"])

    def task(self, run: str) -> str:
        """Returns the task of one of the logs of a run."""
        return str(self.chance.choice(self.json("GET", f"/v1/runs/{run}/logs"))["task"])

    def register(self, name: str, like: str, doc: str = "") -> str:
        version = self.json("GET", f"/v1/workflows/{like}/versions/1?format=2")
        body = {it: version[it] for it in ("bundle", "code") if it in version}
        self.put(f"workflows/{name}", {**body, "definition": {**version["definition"], "name": name, "doc": doc}})
        return name

    def put(self, path: str, body: object) -> str:
        """Creates an item, and returns the last part of its path."""
        self.request("PUT", f"/v1/{path}", body)
        return path.rpartition("/")[2]

    def backfill(self, workflow: str, days: int, parallel: int) -> None:
        last = FIRST_DAY + datetime.timedelta(days - 1)
        self.shell(f"mesonctl backfill {workflow} --from {FIRST_DAY} --to {last} --max-parallel {parallel}")
        until(lambda: not self.json("GET", f"/v1/workflows/{workflow}").get("backfills"), "a backfill", 0.05)

    def write_files(self, name: str, count: int) -> str:
        (folder := self.folder / "work" / name).mkdir()
        for file in range(count):
            (folder / f"{file}.txt").write_text(self.chance.randbytes(1000).hex())
        return name

    def add_names(self, name: str) -> None:
        """Creates one of each kind of item that has only a name."""
        self.register(name, "empty")
        self.put(f"secrets/{name}", {"value": name})
        self.put(f"limits/{name}", {"slots": 1})
        self.put(f"owners/{name}", {"closed": True})
        self.put(f"tokens/{name}", {"role": "viewer", "sha256": digest(name.encode()).removeprefix("sha256:")})
        self.put(f"artifacts/{name}/first", {"digest": self["file"]})
        self.put(f"artifacts/{name}/second", {"digest": self["file"]})
        for version in ("first", "second"):
            self.put(f"aliases/{name}@best", {"id": version})

    def build(self) -> None:
        facts, word = self.facts, self["word"]
        shutil.copy(flows.__file__, project := self.folder / "work" / self.write_files("project", self["files"]))
        (project / "wide.star").write_text(STAR % self["steps"])
        (project.parent / self.write_files("tiny", 1) / "one.star").write_text(STAR % 1)
        facts["content"] = self.chance.randbytes(1000)
        facts["file"] = self.put(f"files/{digest(self['content'])}?bytes=1000", self["content"]).partition("?")[0]
        for workflow in (flows.small, flows.empty, flows.gated, flows.training, flows.loop):
            workflow.deploy()
        flows.nightly.deploy(params={"data": str(project / "0.txt")})
        facts["many"], facts["single"] = self.register(f"{word}-many", "small"), self.register(f"{word}-one", "small")
        for version in range(self["versions"]):
            self.register(self["many"], "small", f"version {version}")
        self.register(self["single"], "small", "version 2")
        facts["one"], facts["other"] = (self.wait(self.start(self["single"], x=x)) for x in (1, 2))
        facts["short"] = self["one"].rpartition("-")[2][:6]
        ids = [self.chance.randrange(10**6) for _ in range(self["ids"])]
        with ThreadPoolExecutor(32) as pool:
            given = [{"x": x, "ids": ids[x % 20 :][:20], "fails": x % 50 == 0} for x in range(self["runs"])]
            list(pool.map(lambda it: self.wait(self.start(self["many"], **it), "succeeded", "failed"), given))
            list(pool.map(self.add_names, [f"{word}{it}" for it in range(self["names"])]))
            paths = [f"artifacts/{word}/v{it}" for it in range(self["artifacts"])]
            list(pool.map(lambda it: self.put(it, {"digest": self["file"]}), paths))
            list(pool.map(self.start, ["gated"] * self["names"]))
        facts["name"] = f"{word}{self.chance.randrange(self['names'])}"
        facts["last_day"], facts["first_day"] = FIRST_DAY + datetime.timedelta(self["days"] - 1), FIRST_DAY
        self.backfill("nightly", self["days"], 32)
        facts["heavy"] = self.wait(self.start("small", ids=ids))
        facts["loop"] = self.wait(self.start("loop", xs=list(range(self["rows"])), fails=True))
        facts["iteration"] = self.chance.randrange(self["rows"]) * 10 + 1
        facts["wide"] = self.wait(flows.chain(self["steps"]).submit().id)
        facts["dynamic"] = self.wait(flows.futures.submit(count=self["calls"]).id)
        large = {it: self[it] for it in ("seed", "lines", "points", "files")}
        facts["big"], facts["big2"] = (self.wait(self.start("training", **large | {"seed": it})) for it in (1, 2))
        facts["crashed"] = self.wait(self.start("training", **large, then="fail"), "failed")
        facts["little"] = self.wait(self.start("training"))
        facts["version"], facts["big_version"] = (
            meson.Run(self[run]).promote(f"{name}@best") for run, name in [("little", "little"), ("big", "big")]
        )
        facts["task"], facts["big_task"] = self.task(self["little"]), self.task(self["big"])
        facts["bundle"] = self.json("GET", "/v1/workflows/small/versions/1")["bundle"]
        facts["big_file"] = self.json("GET", "/v1/artifacts/big/@best")["digest"]
        facts["pool"] = self.json("GET", "/v1/pools")[0]["name"]


def _waiting(world: World) -> str:
    run = world.start("gated")
    until(lambda: world.json("GET", f"/v1/runs/{run}")["steps"][0]["state"] == "running", "an approval")
    return run


def _paused(world: World) -> str:
    world.request("POST", f"/v1/runs/{world['waiting']}/pause", {})
    return str(world["waiting"])


def _sleeping(world: World, lines: int) -> str:
    run = world.start("training", lines=lines, then="sleep")
    until(lambda: meson.Run(run).logs().endswith("trained\n"), "a log", 0.1)
    return run


def _named(world: World) -> str:
    world.add_names(world["new"])
    return str(world["new"])


FRESH: dict[str, Callable[[World], Any]] = {
    "count": lambda world: next(world.numbers),
    "new": lambda world: f"{world['word']}-new{world['count']}",
    "definition": lambda world: {
        **world.json("GET", "/v1/workflows/empty/versions/1?format=2")["definition"],
        "name": world["new"],
    },
    "named": _named,
    "finished": lambda world: world.wait(world.start("small")),
    "finished_loop": lambda world: world.wait(world.start("loop", xs=list(range(world["batch"])))),
    "failed": lambda world: world.wait(world.start("small", fails=True), "failed"),
    "waiting": _waiting,
    "paused": _paused,
    "sleeping": lambda world: _sleeping(world, 1),
    "noisy": lambda world: _sleeping(world, world["lines"]),
    "folder": lambda world: world.write_files(world["new"], world["files"]),
    "bytes": lambda world: world.chance.randbytes(1000),
    "digest": lambda world: digest(world["bytes"]),
    "sha256": lambda world: world["digest"].removeprefix("sha256:"),
    "packed": lambda world: world.request("GET", f"/v1/bundles/{world['bundle']}"),
}
