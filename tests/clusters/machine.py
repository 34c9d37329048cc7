"""The folders, users and programs of these tests."""

import json
import os
import pwd
import subprocess
import tempfile
import textwrap
import time
from pathlib import Path

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
DEADLINE = 900


def until(probe):
    """Returns the first true result."""
    end = time.monotonic() + DEADLINE
    while not (found := probe()):
        assert time.monotonic() < end
        time.sleep(1)
    return found


class Shell:
    """Runs commands as a user, in a new home folder."""

    def __init__(self, shared, user="root", **variables):
        self.user = pwd.getpwnam(user)
        self.home = Path(tempfile.mkdtemp(prefix=user, dir=shared))
        self.home.chmod(0o755)
        os.chown(self.home, self.user.pw_uid, self.user.pw_gid)
        self.variables = {
            "HOME": str(self.home),
            "USER": user,
            "PATH": f"{shared}/bin:{shared}/python/bin:/usr/sbin:/usr/bin:/bin",
            "PYTHONPATH": f"{shared}/package:{os.environ.get('PYTHONPATH', '')}".rstrip(":"),
            **variables,
        }

    def write(self, name, text):
        (self.home / name).write_text(textwrap.dedent(text))

    def start(self, command, **options):
        ids = {"user": self.user.pw_uid, "group": self.user.pw_gid, "extra_groups": []}
        return subprocess.Popen(["bash", "-ec", command], cwd=self.home, env=self.variables, **ids, **options)

    def attempt(self, command):
        process = self.start(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        output, errors = process.communicate(timeout=DEADLINE)
        return subprocess.CompletedProcess(command, process.returncode, output.strip(), errors)

    def __call__(self, command):
        done = self.attempt(command)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def error(self, command):
        done = self.attempt(command)
        assert done.returncode != 0, done.stdout
        return done.stdout + done.stderr

    def steps(self, run):
        """Waits for the end of a run, and returns its steps by name."""
        self.attempt(f"mesonctl status {run} --watch")
        return {it["name"]: it for it in json.loads(self.attempt(f"mesonctl status {run} --json").stdout)["steps"]}


def check_gang(shell, library):
    """Kills a rank in the third epoch. The gang must continue there, and end like an undisturbed one."""
    shell.write("model.py", (ROOT / f"sdk/python/tests/with_{library}.py").read_text())
    flow = """
        import os, signal, meson

        @meson.step(gang=meson.gang(tasks=2), retries=1, resources=dict(cpus=0.4, mem="2500m"))
        def train():
            import model
            seen = []
            def on_step(step):
                seen.append(step)
                if (step, os.environ["MESON_ATTEMPT"], os.environ["RANK"]) == (9, "1", "1"):
                    os.kill(os.getpid(), signal.SIGKILL)
            return [model.fit(0.05, on_step, True, "epochs") == model.fit(0.05, id, False, "epochs"), seen[0]]

        @meson.workflow
        def flow():
            return train()

        if __name__ == "__main__":
            print(flow.submit().result)
    """
    shell.write("gang.py", flow)
    assert shell("python3 gang.py").endswith("[True, 8]")


def check_broken_node(shell, node, cpus, exclusions, repair):
    """The manager prefers `node`, where launches fail until `repair()`. A step with `cpus` fills the only other node.

    `exclusions` is a command that prints the nodes which running tasks exclude.
    """

    def start(script):
        step = f'command(name = "s", run = "{script}", retries = 0, resources = {{"cpus": {cpus}}})'
        shell.write("w.star", f'workflow(name = "w", flow = {step})')
        return shell("mesonctl run w.star")

    def is_set_aside():
        return f"agent {node} is set aside" in shell("mesonctl pool 2>&1")

    moved = start("true")
    assert shell.steps(moved)["s"]["state"] == "succeeded"
    assert f"the launch failed on {node}" in shell(f"mesonctl history {moved}")

    filler = start("echo started; sleep 3000")
    until(lambda: "started" in shell.attempt(f"mesonctl logs {filler} s").stdout)
    assert shell(exclusions) == node

    probe = start("true")
    until(is_set_aside)
    until(lambda: f"launches fail on {node}" in shell(f"mesonctl explain {probe} s"))
    repair()
    assert shell.steps(probe)["s"]["state"] == "succeeded"
    repaired = time.monotonic()
    until(lambda: not is_set_aside())
    assert time.monotonic() - repaired < 120, "the record has expired, but the probe must end it"
    shell(f"mesonctl cancel {filler}")
    for run in (moved, filler, probe):
        assert not any((shell.steps(run)["s"]["retries_used"] or {}).values()), shell(f"mesonctl history {run}")
