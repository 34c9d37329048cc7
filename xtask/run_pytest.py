"""Runs pytest, and reports each skipped test to `cargo xtask test`, as `tests/src/needs.rs` does for Rust."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest


class LeftOut:
    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        file = os.environ.get("MESON_TEST_LEFT_OUT")
        # pytest also reports an expected failure as skipped, but without a place and a reason.
        if file and report.skipped and isinstance(report.longrepr, tuple):
            reason = " ".join(report.longrepr[2].removeprefix("Skipped:").split())
            with Path(file).open("a") as lines:
                lines.write(f"{report.nodeid}\tsomething else ({reason})\n")

    pytest_collectreport = pytest_runtest_logreport


if __name__ == "__main__":
    sys.exit(pytest.main(["-q", "-p", "no:cacheprovider", *sys.argv[1:]], plugins=[LeftOut()]))
