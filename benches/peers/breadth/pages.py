"""Probes for the pages of the web interface, in Chromium. The browser has the files of the interface in its cache."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import time
from collections.abc import Callable
from functools import cache, partial
from importlib import import_module
from pathlib import Path
from typing import Any

from probe import ONE, WHOLE, Probe, check_coverage
from world import DEADLINE, World

ROUTER = Path(__file__).parents[3] / "web/src/routes.tsx"
PAGES = {
    ONE: """
        /workflows/{single} /runs/{one} /runs/{one}/steps/fit /runs/{loop}/steps/fit?iteration={iteration}
        /runs/{one}/code /compare?runs={one},{other} /artifacts/little /artifacts/little/code?version={version}
        /pools /cluster
    """,
    WHOLE: """
        /workflows /workflows/{many} /runs /runs/{wide} /runs/{dynamic} /runs/{big}/steps/train /runs/{loop}/loops/fit
        /compare?runs={big},{big2} /attention /artifacts /artifacts/{word}
    """,
}
# A page has loaded if it shows no "Loading…", and has had no request for these seconds.
QUIET = 0.15
# The requests to the API, except those that wait for changes.
AWAITED = re.compile(r"/v1/(?!stream|.*[?&]wait=)")


def _launch(stack: contextlib.ExitStack) -> Any:
    if not (program := os.environ.get("CHROMIUM") or shutil.which("chromium")):
        raise SystemExit("cannot find chromium: install it, or set CHROMIUM")
    playwright = stack.enter_context(import_module("playwright.sync_api").sync_playwright())
    return stack.enter_context(playwright.chromium.launch(executable_path=program)).new_page()


def _load(page: Any, url: str) -> int:
    """Opens a page, and returns the bytes that it has received from the API."""
    pending: set[Any] = set()
    changed = start = time.monotonic()

    def note(change: Callable[[Any], None], request: Any) -> None:
        nonlocal changed
        if AWAITED.search(request.url):
            change(request)
            changed = time.monotonic()

    changes = {"request": pending.add, "requestfinished": pending.discard, "requestfailed": pending.discard}
    with contextlib.ExitStack() as listeners:
        for event, change in changes.items():
            page.on(event, listener := partial(note, change))
            listeners.callback(page.remove_listener, event, listener)
        page.goto(url)
        page.locator("main h1").first.wait_for()
        while pending or time.monotonic() < changed + QUIET or page.locator(".loading").count():
            if time.monotonic() > start + DEADLINE:
                raise TimeoutError(f"cannot load {url}: it still waits for {pending}")
            page.wait_for_timeout(20)
    if problems := page.get_by_role("alert").all_inner_texts():
        raise RuntimeError(f"cannot load {url}: {problems}")
    sizes = "performance.getEntriesByType('resource').filter(it => it.name.includes('/v1/')).map(it => it.transferSize)"
    return sum(page.evaluate(sizes))


def probes(stack: contextlib.ExitStack) -> list[Probe]:
    browser = cache(partial(_launch, stack))

    def prepare(path: str, world: World) -> Callable[[], int]:
        browser().goto("about:blank")
        return partial(_load, browser(), world.url + path.format_map(world))

    known = re.findall(r'path: "(/[^"]*)"', ROUTER.read_text())
    found = []
    for limit, paths in PAGES.items():
        for path in paths.split():
            covers = [it for it in known if re.fullmatch(re.sub(r":\w+", "[^/]+", it), path.partition("?")[0])]
            found.append(Probe(f"page `{path}`", covers, limit, partial(prepare, path), True, QUIET))
    check_coverage("pages", known, found, {})
    return found
