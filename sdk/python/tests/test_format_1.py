"""Work that the Python package of release 0.6 has submitted in format 1. That package comes from git."""

import json
import subprocess
import uuid
from pathlib import Path

import pytest
from project import PACKAGE

_RELEASE = "5c6730c7"

_STEPS = """
import pathlib
import meson
from meson import Script, cache_key, for_each, parallel, secret, step, workflow

@step(cache=True)
def fit(part, depth=2, verbose=False):
    return [part] * depth

@step(cache=True)
def pair(*values):
    return values[0], len(values)

@step(cache=True)
def count(rows, scale):
    return len(rows) * scale

train = Script("train.py", ["--tag", "é"], cache=True, keep=["out"])
placed = Script(["sh", "-c", "echo {lr} > out", "{--fast}"], placeholders=True, cache=True, data=["z", "data"])
"""

_GRAPH = """
@workflow(name=NAME)
def flow(scale: int = 2):
    rows = [1, 2]
    count.with_options(warm=True, env={"A": "1"})(rows, 1)
    count.with_options(cache=cache_key(version=3, ignore="scale"), one_log=True)(rows, scale=3)
    with parallel():
        first, number = pair("a", "b")
        count(meson.concat(fit.map([first, "c"])), scale)
    train.with_options(inherit=False)(lr=scale)
    placed.with_options(inherit=False)(lr=0.1, fast=False)
    meson.python("train.py", cache=True, keep=["out"], cold=True)
    meson.command("true", cache=True, observe=True)

if __name__ == "__main__":
    run = flow.submit().wait()
    view = run._client.get(f"/v1/runs/{run.id}")
    print(__import__("json").dumps({it["name"]: it["attempts"] for it in view["steps"]}))
"""

# Prints the key of each call. The first run also writes the bundle, as an executor does.
_CALLS = """
import json, os, sys
from meson._dynamic import fingerprints, sites
from meson._dynamic.fragments import Fragment
from meson._values.uploads import Uploads

@workflow(dynamic=True, defaults={"requirements": "requirements.txt"}, files=["q.sql", "fit.R"])
def flow(depth: int = 1):
    fit, pair, train, placed, inner, "train.py"

@workflow
def inner():
    fit(1)

CALLS = [
    (fit, [1], {}),
    (pair, [1, 2], {}),
    (fit.with_options(warm=True, retries=0), [1], {}),
    (fit.with_options(timeout="1m", env={"A": "1", "B": secret("b")}, one_log=True, pool=None), [1], {}),
    (fit.with_options(observe=False, image="python:3", read_only_inputs=True, priority=3), [1], {}),
    (fit.with_options(cache=cache_key(version=3, ignore="verbose")), [1], {}),
    (fit.with_options(cold=True).map, [[1, 2]], {"max_parallel": 2}),
    (fit.search, [{"part": [1, 2]}], {"minimize": "loss", "trials": 2}),
    (train, [], {"lr": 0.1}),
    (train.with_options(resume=True, checkpoint="state", env={"A": "1"}, retries=1, kind="own"), [], {}),
    (train.with_options(in_place=True, cache=False), [], {}),
    (placed.with_options(data={"z": pathlib.Path("z")}, resume=True), [], {"lr": 1, "fast": True}),
    (meson.command, ["echo"], {"keep": [], "cold": True}),
    (meson.command, [], {"argv": ["echo", "a"], "image": "alpine"}),
    (meson.python, ["train.py"], {"cache": True}),
    (meson.r, [], {"call": "fit.R:fit"}),
    (meson.hive, ["q.sql"], {"vars": {"a": 1}, "database": "d"}),
    (meson.external, ["s3://a/b"], {"download": False}),
    (meson.batches, [pathlib.Path("q.sql"), 5], {"format": "lines"}),
    (meson.concat, [[[1], [2]]], {}),
    (meson.promote, [pathlib.Path("z"), "model@best"], {}),
    (meson.wait_for, ["go"], {}),
    (meson.docker, ["alpine", ["true"]], {"env": {"A": "1"}}),
]

if __name__ == "__main__":
    os.environ["MESON_SANDBOX"] = os.path.abspath("../sandbox")
    if is_old := not sys.argv[1:]:
        compiled = flow.compile()
        for path, file in compiled.bundle.files.items():
            (place := pathlib.Path("../sandbox/work", path)).parent.mkdir(parents=True, exist_ok=True)
            place.write_bytes(file.content)
    (catalog,) = pathlib.Path("../sandbox/work/.meson-calls").iterdir()
    os.environ["MESON_CATALOG" if is_old else "MESON_RUNTIME_CATALOG"] = f".meson-calls/{catalog.name}"
    if is_old:
        from meson._dynamic.callees import Callees as read_callees
    else:
        from meson._dynamic.format_1 import read_callees
    files, found = Uploads(), []
    callees = read_callees(["depth"], files)
    for function, positional, named in CALLS:
        fragment = Fragment(files, callees.defaults, callees.folder, sites.current(), False)
        fragment.record(function, tuple(positional), named, False)
        nodes = callees.nodes(fragment, set())
        key = fingerprints.of_json(nodes) if is_old else callees.key(nodes, sys.argv[1:])
        found.append([key, nodes if is_old else callees.sent(nodes)["nodes"], list(fragment.arguments)])
    print(json.dumps(found))
"""

_FILES = {"train.py": "open('out', 'w').write('1')", "z": "z", "data/a": "a", "q.sql": "select 1", "fit.R": ""}


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    folder, top = tmp_path_factory.mktemp("released"), Path(__file__).parents[3]
    archive = subprocess.run(["git", "archive", f"{_RELEASE}:sdk/python/src"], cwd=top, capture_output=True, check=True)
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    return folder


def test_results_from_the_released_client_are_reused(project, released, tmp_path_factory):
    graph = _GRAPH.replace("NAME", repr(f"cached_{uuid.uuid4().hex}"))
    project.write({**_FILES, "flow.py": _STEPS + graph})

    def run_with(package):
        # Steps depend on the value of PYTHONPATH.
        link.unlink(missing_ok=True)
        link.symlink_to(package)
        return json.loads(project.run("python", "flow.py", PYTHONPATH=str(link)))

    link = tmp_path_factory.mktemp("package") / "link"
    first, second, third = run_with(released), run_with(PACKAGE), run_with(PACKAGE)
    assert first.keys() == second.keys()
    assert all(first.values())
    # The release has stored a tuple and a list alike, and its shell has ignored failures, so these results miss once.
    assert [name for name, attempts in second.items() if attempts] == ["pair", "fit", "concat", "command_2"]
    assert [name for name, attempts in third.items() if attempts] == ["concat"]


def test_dynamic_function_recognizes_the_calls_of_the_release(project, released):
    project.folder /= "project"
    project.write({**_FILES, "requirements.txt": "six", "flow.py": _STEPS + _CALLS})
    old = json.loads(project.run("python", "flow.py", PYTHONPATH=str(released)))
    new = json.loads(project.run("python", "flow.py", *(key for key, *_ in old)))
    assert len({key for key, *_ in old}) == len(old)
    for expected, found in zip(old, new):
        assert found == expected
