"""Records what the programs of a release store, and what they answer about it.

    python3 record.py PROGRAMS TARGET

PROGRAMS is the folder with mesond, mesonctl, meson-executor and minimesos of the release. The program writes
`coordinator.tar.gz` and `answers.json` into TARGET. `../recorded/README.md` describes them.
"""

import getpass
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

WORKFLOWS = Path(__file__).parent / "workflows"

CONFIG = """
[node]
id = 1
cluster = "pool"
data = "coordinator"
[http]
listen = "127.0.0.1:{http}"
{tokens}
[store]
url = "file://{folder}/store"
[[pool]]
user = "{user}"
masters = ["http://127.0.0.1:{master}"]
executor = {{ command = "{programs}/meson-executor", memory = "measure" }}
{notify}
"""


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])


def wait_until(what: str, is_reached: Callable[[], object]) -> None:
    deadline = time.monotonic() + 300
    while not is_reached():
        if time.monotonic() > deadline:
            sys.exit(f"cannot record the release: this has not happened after five minutes: {what}")
        time.sleep(0.2)


class Release:
    """A coordinator of the release with one agent, and the answers that were recorded so far."""

    def __init__(self, programs: Path, folder: Path) -> None:
        self.programs, self.folder = programs, folder
        self.processes: list[subprocess.Popen[bytes]] = []
        self.env = dict(os.environ)
        self.runs: dict[str, str] = {}
        self.tokens: dict[str, str] = {}
        self.answers: list[dict[str, Any]] = []
        self.has_automation = "deploy" in self.mesonctl("--help")

    def start(self) -> None:
        http, master = free_port(), free_port()
        (self.folder / "store").mkdir()
        shutil.copytree(WORKFLOWS, self.folder, dirs_exist_ok=True)
        config = CONFIG.format(
            http=http,
            master=master,
            folder=self.folder,
            programs=self.programs,
            user=getpass.getuser(),
            tokens="tokens = true" if self.has_automation else "",
            notify='[notify.team]\ncommand = ["false"]' if self.has_automation else "",
        )
        (self.folder / "node.toml").write_text(config)
        self.spawn("minimesos", "master", f"--port={master}", f"--work_dir={self.folder}/master")
        self.spawn(
            "minimesos",
            "agent",
            f"--master=http://127.0.0.1:{master}",
            f"--work_dir={self.folder}/agent",
            "--hostname=recorder",
            "--resources=cpus:16;mem:100000;disk:100000",
        )
        self.spawn("mesond", "start", "--config", "node.toml")
        self.env["MESON_URL"] = f"http://127.0.0.1:{http}"
        wait_until("the coordinator has data", (self.folder / "coordinator/shards/node").exists)
        if self.has_automation:
            token = self.mesonctl("token", "create", "--role", "admin", "--secret", "coordinator/secret")
            self.env["MESON_TOKEN"] = token.strip()

    def spawn(self, program: str, *arguments: str) -> None:
        command = [str(self.programs / program), *arguments]
        self.processes.append(subprocess.Popen(command, cwd=self.folder, stdout=sys.stderr))

    def kill_coordinator(self) -> None:
        self.processes[-1].kill()
        self.processes[-1].wait()

    def stop(self) -> None:
        """Ends all processes. On SIGUSR1, an agent ends its executors too."""
        for process in reversed(self.processes):
            process.send_signal(signal.SIGUSR1)
            process.wait()

    def mesonctl(self, *arguments: str, text: str = "") -> str:
        command = [str(self.programs / "mesonctl"), *arguments]
        return subprocess.check_output(command, cwd=self.folder, env=self.env, input=text, text=True)

    def json(self, *arguments: str) -> Any:
        return json.loads(self.mesonctl(*arguments, "--json"))

    def run(self, label: str, *arguments: str) -> str:
        self.runs[label] = self.mesonctl("run", *arguments).split()[0]
        return self.runs[label]

    def wait_for_run(self, run: str, state: str) -> None:
        wait_until(f"{run} is {state}", lambda: self.json("status", run)["state"] == state)

    def wait_for_step(self, run: str, name: str, state: str) -> None:
        def is_reached() -> bool:
            steps = self.json("status", run)["steps"]
            return any(step["name"] == name and step["state"] == state for step in steps)

        wait_until(f"{name} of {run} is {state}", is_reached)

    def record(self, *arguments: str) -> None:
        """Records an answer that every later release must give for the same data."""
        if arguments[0] == "logs":
            self.answers.append({"command": arguments, "text": self.mesonctl(*arguments)})
        else:
            self.answers.append({"command": arguments, "json": self.json(*arguments)})


def store_runs(release: Release) -> None:
    """Starts runs that end, run and wait."""
    everything = release.run("succeeded", "everything.star")
    release.wait_for_run(everything, "succeeded")
    failing = release.run("failed", "failing.star")
    release.wait_for_run(failing, "failed")
    release.mesonctl("retry", failing)
    release.wait_for_run(failing, "failed")
    cancelled = release.run("cancelled", "waiting.star")
    release.mesonctl("cancel", cancelled, "--reason", "not needed")
    release.wait_for_run(cancelled, "cancelled")
    release.wait_for_step(release.run("waiting", "waiting.star"), "elsewhere", "requested")
    active = release.run("active", "active.star")
    wait_until("the second iteration runs", lambda: any(release.folder.glob("agent/**/holding")))
    release.wait_for_step(active, "hold", "running")
    for run in (everything, failing, cancelled):
        release.record("status", run)
        release.record("history", run)
    for workflow in ("everything", "child", "failing"):
        release.record("runs", "--workflow", workflow)
    for name in ("model", "tables"):
        release.record("artifacts", "list", name)
    release.record("profile", "everything")
    release.record("logs", everything, "split", "--stream", "stdout")
    release.record("logs", everything, "split", "--stream", "stderr")
    release.record("logs", everything, "fit", "--iteration", "2")
    release.record("logs", failing, "third", "--attempt", "1")


def store_automation(release: Release) -> None:
    """Stores tokens, secrets, limits, registered workflows and their runs."""
    for name in ("author", "revoked"):
        create = ["token", "create", "--role", "author", "--owner", "ml", "--expires", "never", "--name", name]
        release.tokens[name] = release.mesonctl(*create).strip()
    release.mesonctl("token", "revoke", "revoked")
    release.mesonctl("secret", "set", "password", "--owner", "ml", text="made-up password")
    release.mesonctl("limit", "set", "warehouse", "0")
    for name in ("report", "summary", "tick", "gated"):
        release.mesonctl("deploy", f"{name}.star", "--note", "first version")
    report = release.folder / "report.star"
    report.write_text(report.read_text().replace("0 6 * * *", "0 7 29 2 *"))
    release.mesonctl("deploy", "report.star", "--note", "leap days only")
    release.mesonctl("backfill", "report", "--from", "2024-02-29", "--to", "2024-02-29")
    release.wait_for_run("report-20240229t060000z", "succeeded")
    release.wait_for_run(release.run("registered", "report", "--key", "once", "--tag", "team=ads"), "succeeded")
    release.mesonctl("schedule", "pause", "report", "--note", "the database moves")
    release.mesonctl("signal", "go", "rows=3")
    # Two runs of `report`, their artifacts, and the signal.
    wait_until("five triggers", lambda: release.mesonctl("runs", "--workflow", "summary").count("succeeded") == 5)
    wait_until("a scheduled run", lambda: "succeeded" in release.mesonctl("runs", "--workflow", "tick"))
    gated = release.run("gated", "gated")
    wait_until("an approval", lambda: gated in release.mesonctl("approvals"))
    release.wait_for_run(release.run("queued", "gated"), "queued")
    limited = release.run("limited", "limited.star")
    wait_until("a waiter", lambda: "waiting for limit" in release.mesonctl("explain", limited))
    release.wait_for_run(release.run("paused", "child.star", "--pause-before", "say"), "paused")
    deleted = release.run("deleted", "child.star")
    release.wait_for_run(deleted, "succeeded")
    release.mesonctl("delete", deleted)
    release.record("status", release.runs["registered"])
    release.record("history", release.runs["registered"])
    release.record("logs", release.runs["registered"], "write")
    release.record("runs", "--workflow", "summary")
    release.record("workflow", "versions", "report")
    release.record("workflow", "diff", "report")
    for subject in ("secret", "token", "limit"):
        release.record(subject, "list")


def main() -> None:
    programs, target = (Path(argument).resolve() for argument in sys.argv[1:])
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        release = Release(programs, folder)
        try:
            release.start()
            if release.has_automation:
                store_automation(release)
            store_runs(release)
            if release.has_automation:
                release.mesonctl("backup", "backup")
            release.kill_coordinator()
        finally:
            release.stop()
        target.mkdir(exist_ok=True)
        with tarfile.open(target / "coordinator.tar.gz", "w:gz") as archive:
            for part in ("coordinator", "store", "backup"):
                if (folder / part).exists():
                    archive.add(folder / part, part)
    answers = {"runs": release.runs, "tokens": release.tokens, "answers": release.answers}
    (target / "answers.json").write_text(json.dumps(answers, indent=1, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    main()
