"""The script of `hive()`, with a stand-in for Spark."""

import os
import subprocess
from pathlib import Path

import pytest
from project import PACKAGE


@pytest.mark.parametrize(("rows", "code"), [("a\tb\n1\t2\n", 0), ("a\tb\n1\t2\t3\n", 78), ("a\tb\n1\n2\t3\n", 78)])
def test_shifted_columns_fail_the_query(tmp_path: Path, rows: str, code: int) -> None:
    (tmp_path / "spark-sql").write_text('#!/bin/sh\nprintf %s "$ROWS"\n')
    (tmp_path / "spark-sql").chmod(0o755)
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "ROWS": rows, "MESON_OUTPUT": "output"}
    env.update(MESON_STEP="query", MESON_SANDBOX=".")
    command = "sh", str(PACKAGE / "meson/hive.sh"), "rows", "-e", "SELECT 1"
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, check=False)
    assert (done.returncode, (tmp_path / "output").exists()) == (code, code == 0), done.stderr
