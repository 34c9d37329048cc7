"""A value is the same in each step, at each entrance and in each client. Plain Python is the referee."""

import datetime
import json
import os
import subprocess
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
import typed_values
from conftest import program
from samples import describe
from typed_values import Mode, values_of

import meson
from meson._values.encoding import decode
from meson._values.uploads import Uploads


@pytest.fixture(autouse=True)
def url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)
    return cluster.url


def ask(url, path, body=None):
    data = None if body is None else json.dumps(body).encode()
    with urlopen(Request(url + path, data, {"Content-Type": "application/json"})) as response:
        return json.load(response)


def mesonctl(*arguments):
    return subprocess.run([program("mesonctl"), *arguments], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("seed", range(20))
def test_generated_values_keep_their_types(seed):
    files = Uploads()
    for value in [*values_of(seed, 100), values_of(seed, 100)]:
        text = json.dumps(files.encode("value", value, ""), allow_nan=False)
        assert describe(decode(json.loads(text))) == describe(value)


# The second value is a file, and so are its types.
@pytest.mark.parametrize(("seed", "count"), [(1, 4), (2, 1_500)])
@pytest.mark.parametrize("how", ["local", "submit"])
@pytest.mark.parametrize("flow", [typed_values.graph, typed_values.dynamic])
def test_each_way_gives_the_value_of_plain_python(flow, how, seed, count):
    made, given, constant = values_of(seed, count), values_of(-seed, 12), values_of(0, 5)
    expected = {
        "whole": describe(made),
        "part": describe(made[2]),
        "combined": describe((made[0], {7: made[1]})),
        "constant": describe(tuple(constant)),
        "parameter": describe(given),
        "items": [*map(describe, given)],
        "after map": describe(given),
        "literal items": [*map(describe, constant)],
        "artifact": describe(made),
        "inner": describe(given),
        "returned": describe(made),
    }
    run = getattr(flow, how)(seed=seed, count=count, given=given)
    found = {**run.result, "returned": describe(run.result["returned"])}
    assert [name for name in expected if found[name] != expected[name]] == []
    if how == "submit":
        assert describe(run.params["given"]) == describe(given)


@pytest.mark.parametrize("count", [5, 3_000])
def test_programs_and_the_api_get_plain_json(url, count):
    run = typed_values.to_program.submit(seed=3, count=count).wait(show=False)
    expected = json.loads(json.dumps(values_of(3, count, False)))
    assert json.loads(run.logs("cat")) == expected
    assert describe(run["make"].result) == describe(values_of(3, count, False))
    if count == 5:
        assert ask(url, f"/v1/runs/{run.id}")["steps"][0]["outputs"]["result"] == expected


TEXTS = {
    "mode": "TRIAL",
    "day": "2026-12-01",
    "out": "/no/such",
    "shape": "28,28",
    "ids": "9,10,200",
    "rates": '{"lr": 1}',
    "version": "3.10",
    "share": "1.0",
    "seed": "1234567890123456789",
}
OBJECTS = {
    "mode": Mode.TRIAL,
    "day": datetime.date(2026, 12, 1),
    "out": Path("/no/such"),
    "shape": (28, 28),
    "ids": [9, 10, 200],
    "rates": {"lr": 1.0},
    "version": "3.10",
    "share": 1.0,
    "seed": 1234567890123456789,
}


def start(entrance, url, folder, texts):
    """Returns the run, or the error."""
    if entrance in ("terminal", "files"):
        given = dict(texts)
        for name in ("ids", "rates", "day", "seed", "mode") if entrance == "files" else ():
            # As an editor on Windows saves it.
            text = texts[name].replace(",", "\r\n") if name == "ids" else texts[name]
            (folder / name).write_bytes(f"\ufeff{text}\r\n".encode())
            given[name] = f"@{folder / name}"
        flags = [f"--param={name}={text}" for name, text in given.items()]
        done = mesonctl("run", f"{typed_values.__file__}:annotated", *flags)
        return meson.Run(done.stdout.split()[0]) if done.returncode == 0 else done.stderr
    try:
        if entrance == "submit":
            return typed_values.annotated.submit(**texts)
        typed_values.annotated.deploy()
        return meson.Run(ask(url, "/v1/workflows/annotated/runs", {"params": texts})["id"])
    except meson.MesonError as error:
        return str(error)
    except OSError as error:
        return error.read().decode()


@pytest.mark.parametrize("entrance", ["terminal", "files", "submit", "api"])
def test_each_entrance_converts_parameters_alike(entrance, url, tmp_path):
    run = start(entrance, url, tmp_path, TEXTS)
    assert run.result == describe([*OBJECTS.values()])
    assert run.logs("echo").split() == ["trial", "2026-12-01", "/no/such"]
    for name, wrong, advice in [("mode", "trail", "one of trial, live"), ("ids", "9,ten", "item 2")]:
        error = start(entrance, url, tmp_path, {**TEXTS, name: wrong})
        assert "cannot set the parameter" in error and name in error and advice in error, error


def test_objects_are_parameters_too():
    run = typed_values.annotated.submit(**OBJECTS)
    assert run.result == describe([*OBJECTS.values()])
    assert run.logs("echo").split() == ["trial", "2026-12-01", "/no/such"]


def test_values_of_a_deployment_are_converted_or_refused(url):
    deployed = typed_values.annotated.with_options(name="with_defaults")
    deployed.deploy(params=TEXTS)
    run = meson.Run(ask(url, "/v1/workflows/with_defaults/runs", {})["id"])
    assert run.result == describe([*OBJECTS.values()])
    for name, wrong in [("day", "banana"), ("shape", (1, 2, 3))]:
        with pytest.raises(meson.MesonError, match=f'cannot set the parameter "{name}"'):
            deployed.deploy(params={**TEXTS, name: wrong})


def test_long_file_is_a_list_of_its_type(url, tmp_path):
    ids = range(10**6, 10**6 + 50_000)
    run = start("files", url, tmp_path, {**TEXTS, "ids": ",".join(map(str, ids))})
    assert run.result == describe([*{**OBJECTS, "ids": [*ids]}.values()])


def test_huge_value_in_a_workflow_file_names_its_line(tmp_path):
    for expression in ['",".join([text] * 100000)', 'text.replace("x", text)']:
        (tmp_path / "a.star").write_text(f'text = "x" * 1000000\nhuge = {expression}\n')
        done = mesonctl("check", os.fspath(tmp_path / "a.star"))
        assert done.returncode == 2 and "a.star:2" in done.stderr, done.stderr
