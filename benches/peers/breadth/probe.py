"""A probe, and how it is measured and judged."""

from __future__ import annotations

import contextlib
import os
import resource
import statistics
import time
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from world import World

ROUNDS = int(os.environ.get("MESON_BENCH_ROUNDS", 3))
# The allowed growth of work on the whole state, and of work on an item that has the same size in both worlds.
WHOLE, ONE = 12, 2
# Smaller differences are noise. The unit is seconds, except for the bytes.
NOISE = {"processor": 0.01, "coordinator": 0.002, "received": 20_000}
# A probe sleeps or polls if the clock shows more than twice its processor time, plus these seconds.
PATIENCE = 0.2


@dataclass
class Probe:
    name: str
    # The commands, calls, routes or pages that it measures.
    covers: Collection[str]
    limit: int
    # Creates what the work needs, which is not measured. The returned work can return its received bytes.
    prepare: Callable[[World], Callable[[], int | None]]
    # Whether it changes the state or uses other processes, so that work can continue after its end.
    is_active: bool = False
    # The seconds for which the work waits only to be sure that it has ended.
    pause: float = 0


class Sample(NamedTuple):
    # The sum of the coordinator, the client, and the executors with their steps.
    processor: float
    coordinator: float
    client: float
    clock: float
    received: float


def check_coverage(kind: str, known: Iterable[str], probes: list[Probe], left_out: dict[str, list[str]]) -> None:
    """Fails unless the probes and `left_out`, which has names by their reason, have exactly the known names."""
    named = {it for probe in probes for it in probe.covers} | {it for names in left_out.values() for it in names}
    if different := named ^ set(known):
        raise SystemExit(f"cannot cover the {kind}: {sorted(different)} lack a probe or do not exist; edit {kind}.py")


def _used(pid: int) -> float:
    """Returns the processor seconds of a process. The id of the clock is that of `clock_getcpuclockid`."""
    return time.clock_gettime(~pid << 3 | 2)


def _used_here() -> float:
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + ended.ru_utime + ended.ru_stime


def _used_below(world: World, worlds: list[World]) -> tuple[float, float]:
    """Returns the processor seconds of the descendants of the coordinator, and those of the browser."""
    children: dict[int, list[int]] = {}
    own, reaped = {}, {}
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        # The process can have ended.
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
            own[pid], reaped[pid] = _used(pid), (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
            children.setdefault(int(fields[1]), []).append(pid)

    def below(pid: int) -> float:
        return reaped[pid] + sum(own[it] + below(it) for it in children.get(pid, []))

    browser = set(children[os.getpid()]) - {it.pid for it in worlds}
    return below(world.pid), sum(own[it] + below(it) for it in browser)


def _settle(world: World) -> None:
    """Waits for up to a second, until the coordinator is almost idle."""
    for _ in range(100):
        before = _used(world.pid)
        time.sleep(0.01)
        if _used(world.pid) - before < 0.001:
            return


def measure_idle(worlds: list[World]) -> None:
    """Finds the share of a core that each coordinator uses without requests."""
    for world in worlds:
        shares = []
        for _ in range(5):
            before = _used(world.pid)
            time.sleep(0.2)
            shares.append((_used(world.pid) - before) / 0.2)
        world.idle = statistics.median(shares)


def _sample(probe: Probe, world: World, worlds: list[World]) -> Sample:
    with world.selected():
        work = probe.prepare(world)
        below = after = (0.0, 0.0)
        if probe.is_active:
            _settle(world)
            below = _used_below(world, worlds)
        coordinator, client, start = _used(world.pid), _used_here(), time.perf_counter()
        received = work() or 0
        clock, client = time.perf_counter() - start - probe.pause, _used_here() - client
        if probe.is_active:
            _settle(world)
        coordinator = max(0, _used(world.pid) - coordinator - world.idle * (time.perf_counter() - start))
        if probe.is_active:
            after = _used_below(world, worlds)
    steps, browser = (max(0, new - old) for new, old in zip(after, below))
    return Sample(coordinator + client + browser + steps, coordinator, client + browser, clock, received)


@dataclass
class Finding:
    probe: Probe
    usual: Sample
    large: Sample

    def worst(self) -> tuple[float, str]:
        """Returns the largest share of an allowed amount, and its name. A share above 1 misses the goal."""
        allowed = {it: self.probe.limit * getattr(self.usual, it) + noise for it, noise in NOISE.items()}
        shares = [(getattr(self.large, it) / amount, it) for it, amount in allowed.items()]
        return max(shares + [(it.clock / (2 * it.processor + PATIENCE), "clock") for it in (self.usual, self.large)])


def measure(probe: Probe, worlds: list[World]) -> Finding:
    """Returns the medians of turns in both worlds. A cheap probe that only reads gets more turns."""
    turns: list[list[Sample]] = []
    end = time.monotonic() + (0 if probe.is_active else 0.1)
    while len(turns) < ROUNDS or time.monotonic() < end:
        turns.append([_sample(probe, it, worlds) for it in worlds])
    usual, large = (Sample(*map(statistics.median, zip(*samples))) for samples in zip(*turns))
    return Finding(probe, usual, large)
