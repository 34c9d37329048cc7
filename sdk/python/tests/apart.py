"""A coordinator and two agents on separate machines. The tests share one folder with the agents."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.request import urlopen

import pytest
from conftest import program
from dynamic import until


class Machines:
    def __init__(self, folder):
        if os.geteuid() != 0 or not shutil.which("ip"):
            pytest.skip("separate machines need root and the program ip")
        self._shared = folder / "shared"
        self._shared.mkdir()
        programs = Path(program("mesond")).parent
        command = [program("machines"), folder, "--programs", programs, "--python", sys.prefix, "--mount", self._shared]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        _, self.url = self._process.stdout.readline().split()
        self.wait()

    def shared_folder(self):
        """Returns a new folder that the agents see."""
        return Path(tempfile.mkdtemp(dir=self._shared))

    def wait(self):
        def is_ready():
            try:
                return urlopen(f"{self.url}/readyz", timeout=5).close() is None
            except OSError:
                return False

        until(is_ready)

    def restart(self, *names):
        """Cuts the power of machines, and starts them again."""
        for line in [f"{action} {name}" for action in ("cut", "start") for name in names]:
            print(line, file=self._process.stdin, flush=True)
            assert self._process.stdout.readline() == "done\n"
        self.wait()

    def kill_and_restart(self):
        self.restart("node-1")

    def kill_agent(self):
        self.restart("agent-1", "agent-2")

    def stop(self):
        self._process.communicate()
