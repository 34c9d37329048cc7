"""Runs the programs of a release, and saves their data and their answers."""

import getpass
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

WORKFLOWS = Path(__file__).parent / "workflows"
SECRET = "coordinator/secret"

POOL = """
[[pool]]
user = "{user}"
masters = ["http://127.0.0.1:{master}"]
executor = {{ command = "{programs}/meson-executor", memory = "measure" }}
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
    """Coordinators of the release with one agent, and the answers that were recorded so far."""

    def __init__(self, programs: Path, folder: Path) -> None:
        self.programs, self.folder = programs, folder
        self.processes: list[subprocess.Popen[bytes]] = []
        self.coordinators: dict[int, subprocess.Popen[bytes]] = {}
        self.urls: dict[int, str] = {}
        self.env = dict(os.environ, PYTHONDONTWRITEBYTECODE="1")
        self.runs: dict[str, str] = {}
        self.tokens: dict[str, str] = {}
        self.answers: list[dict[str, Any]] = []
        (folder / "store").mkdir()
        shutil.copytree(WORKFLOWS, folder, dirs_exist_ok=True)

    def start_pool(self) -> str:
        """Starts a master and an agent. Returns their section of the configuration."""
        master = free_port()
        self.spawn("minimesos", "master", f"--port={master}", f"--work_dir={self.folder}/master")
        self.spawn(
            "minimesos",
            "agent",
            f"--master=http://127.0.0.1:{master}",
            f"--work_dir={self.folder}/agent",
            "--hostname=recorder",
            "--resources=cpus:16;mem:100000;disk:100000",
        )
        return POOL.format(user=getpass.getuser(), master=master, programs=self.programs)

    def start_coordinators(self, config: str, urls: dict[int, str]) -> None:
        """Starts the nodes with these numbers and URLs."""
        (self.folder / "node.toml").write_text(f'{config}\n[store]\nurl = "file://{self.folder}/store"\n')
        self.urls = urls
        for node in urls:
            self.start_node(node)
        wait_until("the nodes have data", lambda: len(list(self.folder.glob("*/shards/node"))) == len(urls))
        self.env["MESON_TOKEN"] = self.mesonctl("token", "create", "--role", "admin", "--secret", SECRET).strip()

    def start_node(self, node: int) -> None:
        self.coordinators[node] = self.spawn("mesond", "start", "--config", "node.toml", "--node", str(node))

    def is_ready(self, node: int) -> bool:
        try:
            with build_opener(ProxyHandler({})).open(f"{self.urls[node]}/readyz", timeout=10):
                return True
        except OSError:
            return False

    def lose_node(self, node: int) -> None:
        """Kills a member of the cluster, and deletes its data folder."""
        process = self.coordinators.pop(node)
        process.kill()
        process.wait()
        shutil.rmtree(self.folder / f"data-{node}")

    def spawn(self, program: str, *arguments: str) -> subprocess.Popen[bytes]:
        command = [str(self.programs / program), *arguments]
        self.processes.append(subprocess.Popen(command, cwd=self.folder, stdout=sys.stderr))
        return self.processes[-1]

    def save_data(self, target: Path, projects: tuple[str, ...]) -> None:
        """Makes a backup, kills the coordinators, and writes the archive, which includes these folders of workflows."""
        self.mesonctl("backup", "backup")
        for process in self.coordinators.values():
            process.kill()
        for process in self.coordinators.values():
            process.wait()
        with tarfile.open(target, "w:gz") as archive:
            for pattern in ("coordinator", "data-*", "store*", "backup", *projects):
                for part in sorted(self.folder.glob(pattern)):
                    archive.add(part, part.name)

    def save_answers(self, target: Path, **more: object) -> None:
        answers = {"runs": self.runs, "tokens": self.tokens, **more, "answers": self.answers}
        target.write_text(json.dumps(answers, indent=1, ensure_ascii=False) + "\n")

    def close(self) -> None:
        """Ends all processes. On SIGUSR1, an agent ends its executors too."""
        for process in reversed(self.processes):
            process.send_signal(signal.SIGUSR1)
            process.wait()

    def mesonctl(self, *arguments: str, text: str = "", folder: str = ".") -> str:
        command = [str(self.programs / "mesonctl"), *arguments]
        env = dict(self.env, MESON_URL=",".join(self.urls[node] for node in sorted(self.coordinators)))
        return subprocess.check_output(command, cwd=self.folder / folder, env=env, input=text, text=True)

    def json(self, *arguments: str) -> Any:
        return json.loads(self.mesonctl(*arguments, "--json"))

    def run(self, label: str, *arguments: str, folder: str = ".") -> str:
        self.runs[label] = self.mesonctl("run", *arguments, folder=folder).split()[0]
        return self.runs[label]

    def wait_for_run(self, run: str, state: str) -> None:
        def is_reached() -> bool:
            status = self.json("status", run)
            if status["finished_at"] and status["state"] != state:
                sys.exit(f"cannot record the release: {run} should be {state}:\n{self.mesonctl('status', run)}")
            return bool(status["state"] == state)

        wait_until(f"{run} is {state}", is_reached)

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
