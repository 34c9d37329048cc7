"""The test takes the place of the executor, which cannot know whether it sees an answer or an exit first."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import meson


def test_outdated_process_waits_and_never_exits_as_a_success(tmp_path):
    sandbox, library = tmp_path / "sandbox", tmp_path / "library"
    sandbox.mkdir()
    library.mkdir()
    (library / "work.py").write_text("def fit():\n    open('calls', 'a').write('x')\n")
    path = os.pathsep.join([str(library), str(Path(meson.__file__).parents[1])])
    variables = {"MESON_SANDBOX": str(sandbox), "PYTHONPATH": path, "PYTHONDONTWRITEBYTECODE": "1"}
    (sandbox / "values").write_text("{}")
    (sandbox / "output").touch()
    ours, theirs = socket.socketpair()
    command = [sys.executable, "-m", "meson._agent.warm", "../library/work.py:fit"]
    with theirs:
        process = subprocess.Popen(command, stdin=theirs, cwd=sandbox, env=variables)

    with ours, ours.makefile() as answers:

        def ask(run):
            own = {"MESON_RUN": run, "MESON_VALUES": str(sandbox / "values"), "MESON_OUTPUT": str(sandbox / "output")}
            ours.sendall(json.dumps({"variables": own, "protects": False, "read_only": []}).encode() + b"\n")
            return json.loads(answers.readline())

        assert ask("first") == "done"
        (library / "work.py").write_text("")
        assert ask("second") == "outdated"
        assert ask("second") == "outdated"

    assert process.wait() != 0
    assert (sandbox / "calls").read_text() == "x"
