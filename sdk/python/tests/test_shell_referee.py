"""A chain of scripts prints the lines and leaves the files that it does with `sh` in the folder of the project.

The chains are the same in each run. MESON_EXAMPLES=3 tries 300 of them.
"""

import os
import random
import subprocess

import pytest
from project import Project

import meson
from meson.client import Client

# Each run has this many chains, one in each folder.
CHAINS = 10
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
import pathlib, meson

@meson.workflow(dynamic={dynamic})
def chain():
    for number in range({count}):
        meson.Script(["sh", f"s{{number}}.sh"], data={data}, retries=0)()
"""


def script(choose):
    lines = ["export LC_ALL=C; exec 2>/dev/null"]
    for chain in range(CHAINS):
        for action in choose.choices(ACTIONS, k=choose.randint(0, 6)):
            action = action.format(n=choose.randrange(10), p=choose.choice(PATHS), q=choose.choice(PATHS))
            lines.append(f"(cd {chain}; {action}; echo {chain}: $?)")
    return "\n".join(lines) + STATE


@pytest.mark.parametrize("seed", range(10 * int(os.environ.get("MESON_EXAMPLES", "0")) or 3))
def test_chain_equals_the_shell(seed, cluster, bytecode, tmp_path, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)
    choose, project = random.Random(seed), Project(tmp_path, cluster.url)
    scripts = [*(script(choose) for _ in range(choose.randint(2, 5))), f"export LC_ALL=C{STATE}"]
    data = [f"{chain}/data" for chain in range(CHAINS)] if seed % 3 == 1 else []
    project.write({f"s{number}.sh": text for number, text in enumerate(scripts)})
    for number, name in enumerate(["a", "d/a", "d/e/a", "data/a"]):
        project.write({f"{chain}/{name}": f"{number}\n" for chain in range(CHAINS)})
    project.write({"flow.py": FLOW.format(dynamic=seed % 3 == 2, count=len(scripts), data=data)})
    project.write({".gitignore": "data" if data else ""})

    run = meson.Run(project.run("mesonctl", "run", "flow.py"), Client()).wait(show=False)

    for number in range(len(scripts)):
        shell = subprocess.check_output(["sh", f"s{number}.sh"], cwd=tmp_path, text=True)
        log = project.start("mesonctl", "logs", run.id, f"s{number}").stdout.splitlines()
        assert [it for it in log if not it.startswith(("meson: ", "==> "))] == shell.splitlines(), f"s{number}.sh"
