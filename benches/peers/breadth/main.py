"""Measures each command, call, route and page at a usual size and at ten times that. Prints figures, values and goals.

MESON_BENCH_SEED repeats the inputs of an earlier run. An argument is a regular expression that selects probes by name.
"""

import contextlib
import os
import random
import re
import signal
import sys
import tempfile
import time
from pathlib import Path

import calls
import commands
import pages
import routes
from probe import PATIENCE, Finding, measure, measure_idle
from world import MESONCTL, World

PUBLISHED = 15


def pair(finding: Finding, field: str) -> str:
    usual, large = getattr(finding.usual, field), getattr(finding.large, field)
    if field == "received":
        return f"{usual / 1000:.0f} kB, then {large / 1000:.0f} kB"
    return f"{usual * 1000:.1f} ms, then {large * 1000:.1f} ms"


def line(finding: Finding) -> str:
    name, field = finding.probe.name, finding.worst()[1]
    if field == "clock":
        slow = max(finding.usual, finding.large, key=lambda it: it.clock / (2 * it.processor + PATIENCE))
        value = f"{slow.clock:.2f} s, with {slow.processor:.2f} s of processor time"
        return f"{name}: time on the clock\t{value}\t{2 * slow.processor + PATIENCE:.2f} s"
    ratio = getattr(finding.large, field) / max(getattr(finding.usual, field), 1e-5)
    what = {"processor": "processor time", "coordinator": "processor time of the coordinator", "received": "bytes"}
    return f"{name}: {what[field]}\t{ratio:.1f} ({pair(finding, field)})\t{finding.probe.limit}"


def report(findings: list[Finding], seed: int) -> None:
    findings.sort(key=Finding.worst, reverse=True)
    for finding in findings:
        fields = [f"{it} {pair(finding, it)}" for it in finding.usual._fields]
        print(f"{finding.worst()[0]:5.2f}", *line(finding).split("\t"), *fields, sep=" | ", file=sys.stderr)
    missed = sum(it.worst()[0] > 1 for it in findings)
    print(f"probes that miss their goal, with the seed {seed}\t{missed} of {len(findings)}\t0")
    for finding in findings[:PUBLISHED]:
        # The line becomes a row of a Markdown table.
        print(line(finding).replace("|", "\\|"))


def main(stack: contextlib.ExitStack, selection: str = "") -> None:
    seed = int(os.environ.get("MESON_BENCH_SEED") or random.randrange(10**6))
    print(f"MESON_BENCH_SEED={seed}", file=sys.stderr)
    os.environ["PATH"] = os.pathsep.join([str(MESONCTL.parent), str(Path(sys.executable).parent), os.environ["PATH"]])
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="breadth-")))
    # Changes add the same amount to both worlds, which lowers their ratio. So reads and pages come first.
    others = sorted(commands.probes() + calls.probes() + routes.probes(), key=lambda it: it.is_active)
    reads = sum(not it.is_active for it in others)
    probes = others[:reads] + pages.probes(stack) + others[reads:]
    worlds = [World(folder / name, seed, factor, stack) for name, factor in [("usual", 1), ("large", 10)]]
    start = time.monotonic()
    for world in worlds:
        with world.selected():
            world.build()
    measure_idle(worlds)
    findings = []
    for probe in filter(lambda it: re.search(selection, it.name), probes):
        print(f"{time.monotonic() - start:4.0f} s: {probe.name}", file=sys.stderr)
        findings.append(measure(probe, worlds))
    report(findings, seed)


if __name__ == "__main__":
    # The coordinators must stop in this case too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with contextlib.ExitStack() as stack:
        main(stack, *sys.argv[1:])
