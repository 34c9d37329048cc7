"""Checks the recorded examples of a release: `python3 check_guides.py VERSION/guides`.

It uses the `mesonctl` in PATH, the package `meson` in PYTHONPATH, and a coordinator without data at MESON_URL.
"""

from __future__ import annotations

import ast
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Literal, TypedDict

# Replaces a third-party package. Its attributes are sufficient for annotations like `pd.DataFrame`.
STUB = """
def __getattr__(name):
    if name.startswith("_"):
        raise AttributeError(name)
    return type(name, (), {})
"""


class Check(TypedDict, total=False):
    """A line of `checks.jsonl`. README.md describes the checks."""

    file: str
    check: Literal["run", "compile", "refuse", "parse"]
    # The last line that the program prints. `…` stands for any text.
    result: str
    # The workflow function in a Python file.
    workflow: str
    # The packages that `STUB` replaces.
    stubs: list[str]


class CheckFailed(Exception):
    pass


def execute(folder: Path, *command: str, exit_code: int = 0) -> str:
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode != exit_code:
        raise CheckFailed(f"the exit code is {done.returncode} instead of {exit_code}\n{done.stdout}{done.stderr}")
    return done.stdout


def check_result(file: Path, recorded: str) -> None:
    printed = execute(file.parent, sys.executable, file.name).strip().rpartition("\n")[2]
    if recorded and not re.fullmatch(".*".join(map(re.escape, recorded.split("…"))), printed):
        raise CheckFailed(f"the result is {printed!r} instead of {recorded!r}")


def check_names(file: Path) -> None:
    """Fails if a Python file uses a name that the package does not have."""
    import meson

    names: set[str] = set()
    for node in ast.walk(ast.parse(file.read_text(), file)):
        if isinstance(node, ast.ImportFrom) and node.module == "meson":
            names.update(it.name for it in node.names if it.name != "*")
        elif isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "meson":
            names.add(node.attr)
    if missing := sorted(name for name in names if not hasattr(meson, name)):
        raise CheckFailed(f"the package meson lacks {', '.join(missing)}")


def check_example(file: Path, check: Check) -> None:
    if file.suffix == ".py":
        check_names(file)
    for package in check.get("stubs", []):
        file.with_name(f"{package}.py").write_text(STUB)
    if check["check"] == "run":
        check_result(file, check["result"])
    elif check["check"] != "parse":
        target = f"{file.name}:{check['workflow']}" if "workflow" in check else file.name
        execute(file.parent, "mesonctl", "check", target, exit_code=2 if check["check"] == "refuse" else 0)


def main() -> None:
    guides = Path(sys.argv[1])
    checks: list[Check] = [json.loads(line) for line in (guides / "checks.jsonl").read_text().splitlines()]
    failures = []
    for check in checks:
        file = guides / check["file"]
        with tempfile.TemporaryDirectory() as copy:
            shutil.copytree(file.parent, copy, dirs_exist_ok=True)
            try:
                check_example(Path(copy, file.name), check)
            except CheckFailed as error:
                failures.append(f"cannot {check['check']} {file} as recorded: {error}")
    if failures:
        sys.exit("\n".join(failures))
    print(f"{len(checks)} checks passed")


if __name__ == "__main__":
    main()
