"""A project of a user in a temporary folder, whose programs run against the coordinator of the tests."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

from conftest import program

PACKAGE = Path(__file__).parents[1] / "src"

# Prints the result of the workflow `flow`, if `local()` and `submit()` agree.
COMPARE = """
if __name__ == "__main__":
    here, there = flow.local().result, flow.submit().result
    assert repr(here) == repr(there), (here, there)
    print(there)
"""

# Runs the cells in the file `cells`, which are separated by `# %%`.
_KERNEL = """
from IPython.core.interactiveshell import InteractiveShell
shell = InteractiveShell.instance()
for cell in open("cells").read().split("# %%"):
    shell.run_cell(cell, store_history=True).raise_error()
"""


class Project:
    def __init__(self, folder, url):
        self.folder = Path(folder)
        self.url = url

    def write(self, files):
        for name, text in files.items():
            path = self.folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(text if isinstance(text, bytes) else textwrap.dedent(text).encode())

    def start(self, *command, path=(), **variables):
        """Runs `python`, `mesonctl` or another program. `path` has more folders for PYTHONPATH."""
        search = os.pathsep.join([str(PACKAGE), *(str(self.folder / folder) for folder in path)])
        programs = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
        own = {"MESON_URL": self.url, "PYTHONPATH": search, "PATH": programs, "PYTHONDONTWRITEBYTECODE": "1"}
        first = {"python": sys.executable, "mesonctl": program("mesonctl")}.get(command[0], command[0])
        environment = {**os.environ, **own, **variables}
        return subprocess.run([first, *command[1:]], cwd=self.folder, env=environment, capture_output=True, text=True)

    def run(self, *command, **options):
        """Returns the last line of the output."""
        done = self.start(*command, **options)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip().rpartition("\n")[2]

    def error(self, *command, **options):
        done = self.start(*command, **options)
        assert done.returncode != 0, done.stdout
        return done.stdout + done.stderr

    def compare(self, code):
        """Returns the result of the workflow `flow` in a script."""
        self.write({"flow.py": f"import meson\nfrom meson import {_NAMES}\n{textwrap.dedent(code)}{COMPARE}"})
        return self.run("python", "flow.py")

    def notebook(self, cells):
        """Returns the command that runs these cells."""
        self.write({"cells": f"import meson\nfrom meson import {_NAMES}\n{textwrap.dedent(cells)}"})
        return "python", "-c", _KERNEL


_NAMES = "for_each, otherwise, parallel, repeat, step, when, workflow"
