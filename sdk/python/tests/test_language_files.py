"""Python completes what the compiler of the workflow language leaves to it."""

from __future__ import annotations

import json
from typing import Any

_FLOW = """
fit = python("steps/fit.py")
again = command(run = "python3 root.py", cache = True)
workflow(name = "w", flow = fit >> again)
"""


def test_modules_of_a_script_are_sent_and_compared(project: Any) -> None:
    modules = {
        "steps/fit.py": "import os, common as c  # import unused\nfrom lib.data import (\n  read,\n  split)\n",
        "steps/common.py": "def f():\n    import late, root\n",
        "steps/late.py": "import fit",
        "steps/lib/__init__.py": "from . import tables",
        "steps/lib/data.py": "from .text import \\\n  words",
        "steps/lib/tables.py": "",
        "steps/lib/text.py": "",
        "root.py": "print(1)",
    }
    project.write({**modules, "flow.star": _FLOW, "steps/unused.py": "", "common.py": ""})
    found = json.loads(project.start("mesonctl", "check", "--json", "flow.star").stdout)
    assert [it for it in found["files"] if it.endswith(".py")] == sorted(modules)
    assert "root.py" in found["definition"]["nodes"][-1]["kind"]["step"]["cache"]["files"]


def test_script_needs_a_python_that_parses_it(project: Any) -> None:
    project.write({"flow.star": _FLOW, "steps/fit.py": "print 1"})
    assert "cannot find the imports of steps/fit.py" in project.start("mesonctl", "check", "flow.star").stderr
    assert "there is no python3" in project.error("mesonctl", "check", "flow.star", PATH="")


def test_language_in_a_python_file_is_refused(project: Any) -> None:
    project.write({"flow.py": _FLOW, "steps/fit.py": ""})
    assert "rename it to flow.star" in project.error("mesonctl", "check", "flow.py")
