"""A chain of scripts prints the lines and leaves the files that it does with `sh` in the folder of the project.

The chains are the same in each run. MESON_EXAMPLES=3 tries 300 of them in each test.
"""

import os
import random
import shutil
import signal
import subprocess
import time
from contextlib import suppress
from glob import glob
from pathlib import Path

import pytest
from conftest import Cluster
from project import Project

import meson
from meson._client.client import Client

# Each run has this many chains, one in each folder.
CHAINS = 10
SEEDS = 10 * int(os.environ.get("MESON_EXAMPLES", "0"))
PATHS = ["a", "b", "'two words'", ".hidden", "d", "d/a", "d/e", "d/e/a", "out", "out/a", "data/a", "data/new"]
ACTIONS = [
    *["echo {n} > {p}", "mkdir -p $(dirname {p}); echo {n} > {p}", "echo {n} >> {p}", ": > {p}", "sed -i s/^/x/ {p}"],
    *["mv {p} {q}", "gzip -n {p}", "ln -s {p} {q}", "test -f {p} && chmod +x {p}", "mkdir -p {p}"],
    *["rm {p}", "rm -r {p}", "rm -rf {p}; echo {n} > {p}", "rm -f {p}; mkdir -p {p}/e", "rm -f {p}/*", "rmdir {p}"],
    # A direct copy of a folder into itself would stop at a point that depends on the numbers of the inodes.
    "cp -r {p} copy && mv copy {q}; rm -rf copy",
    *["cat {p}", "ls -A {p}", "cp -p {p} {q}", "touch -r {p} time && echo {n} > {p} && touch -r time {p}"],
]
STATE = r"""
find [0-9]* -printf '%p %y %l\n' | sort
find [0-9]* -type f -perm -u+x | sort
find [0-9]* -type f -exec cksum {} + | sort
"""
FLOW = """
import os, time, meson

@meson.step(retries=0)
def pause():
    if os.environ["MESON_ATTEMPT"] == "1":
        print("waiting for the kill", flush=True)
        time.sleep(900)

@meson.workflow(dynamic={dynamic})
def chain():
    for number in range({count}):
        if number == {pause}:
            pause()
        meson.Script(["sh", f"s{{number}}.sh"], data={data}, retries=0)()
"""


def script(choose):
    lines = ["export LC_ALL=C; exec 2>/dev/null"]
    for chain in range(CHAINS):
        for action in choose.choices(ACTIONS, k=choose.randint(0, 6)):
            action = action.format(n=choose.randrange(10), p=choose.choice(PATHS), q=choose.choice(PATHS))
            lines.append(f"(cd {chain}; {action}; echo {chain}: $?)")
    return "\n".join(lines) + STATE


def descendants(pid):
    for file in glob("/proc/[0-9]*/stat"):
        with suppress(OSError):
            text = Path(file).read_bytes()
            if int(text.rpartition(b")")[2].split()[1]) == pid:
                child = int(text.split()[0])
                yield from (child, *descendants(child))


class Fragile(Cluster):
    def kill_agent(self):
        """Kills the agent with its executors and steps, and deletes its cache. `mesond dev` starts it again."""
        for pid in descendants(self._process.pid):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        folder = self._log.parent
        shutil.rmtree((folder / "data/cache").rename(folder / "lost"))


@pytest.fixture(scope="module")
def fragile(tmp_path_factory):
    options = "--http=ADDRESS", "--data=data", "--agents=1", "--resources=cpus:4;mem:4096"
    cluster = Fragile(tmp_path_factory.mktemp("fragile"), "dev", *options)
    try:
        cluster.wait()
        yield cluster
    finally:
        cluster.stop()


@pytest.mark.parametrize("seed", range(SEEDS or 3))
def test_chain_equals_the_shell(seed, cluster, bytecode, tmp_path, monkeypatch):
    compare(seed, cluster, tmp_path, monkeypatch, kills=False)


@pytest.mark.parametrize("seed", range(SEEDS) or [1])
def test_chain_equals_the_shell_despite_a_killed_agent(seed, fragile, bytecode, tmp_path, monkeypatch):
    compare(seed, fragile, tmp_path, monkeypatch, kills=True)


@pytest.mark.parametrize("seed", range(SEEDS) or [2])
def test_chain_equals_the_shell_on_machines_that_lose_their_power(seed, machines, bytecode, tmp_path, monkeypatch):
    compare(seed, machines, tmp_path, monkeypatch, kills=True)


def compare(seed, cluster, tmp_path, monkeypatch, kills):
    monkeypatch.setenv("MESON_URL", cluster.url)
    choose, project = random.Random(seed), Project(tmp_path, cluster.url)
    scripts = [*(script(choose) for _ in range(choose.randint(2, 5))), f"export LC_ALL=C{STATE}"]
    data = [f"{chain}/data" for chain in range(CHAINS)] if seed % 3 == 1 else []
    project.write({f"s{number}.sh": text for number, text in enumerate(scripts)})
    for number, name in enumerate(["a", "d/a", "d/e/a", "data/a"]):
        project.write({f"{chain}/{name}": f"{number}\n" for chain in range(CHAINS)})
    pause = choose.randrange(1, len(scripts)) if kills else None
    project.write({"flow.py": FLOW.format(dynamic=seed % 3 == 2, count=len(scripts), data=data, pause=pause)})
    project.write({".gitignore": "data" if data else ""})

    run = meson.Run(project.run("mesonctl", "run", "flow.py"), Client())
    if kills:
        while "waiting for the kill" not in project.start("mesonctl", "logs", run.id, "pause").stdout:
            assert run.state in ("queued", "running")
            time.sleep(0.1)
        logs = [project.start("mesonctl", "logs", run.id, f"s{it}").stdout for it in (pause - 1, pause)]
        assert logs[0] and not logs[1], "the kill must come between two scripts"
        cluster.kill_agent()
    run.wait(show=False, timeout=300)

    for number in range(len(scripts)):
        shell = subprocess.check_output(["sh", f"s{number}.sh"], cwd=tmp_path, text=True)
        log = project.start("mesonctl", "logs", run.id, f"s{number}").stdout.splitlines()
        assert [it for it in log if not it.startswith(("meson: ", "==> "))] == shell.splitlines(), f"s{number}.sh"
