"""Generated values, project layouts and flows give equal results with `local()` and on a coordinator.

The examples are the same in each run. MESON_EXAMPLES=20 tries 20 times as many. Without this variable, only the
layouts have cold starts.
"""

import os
import pickle
import tempfile
from itertools import count

import pytest
import samples
from hypothesis import HealthCheck, Phase, example, given, settings
from hypothesis import strategies as st
from project import COMPARE, Project

from meson import checkpoint, checkpoint_dir, for_each, otherwise, parallel, repeat, sequence, step, when, workflow
from meson._client.client import Client
from meson._shipping.project import command_of


def examples(number):
    return settings(
        max_examples=number * int(os.environ.get("MESON_EXAMPLES", "1")),
        derandomize=True,
        database=None,
        deadline=None,
        phases=[Phase.explicit, Phase.generate],
        suppress_health_check=list(HealthCheck),
    )


@pytest.fixture(autouse=True)
def address(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


@pytest.fixture(params=["cold", "forked", "warm"] if "MESON_EXAMPLES" in os.environ else ["forked", "warm"])
def start(request, monkeypatch):
    """Gives all functions of the submitted workflows this option."""
    post = Client.post

    def with_option(client, path, body, *more):
        for node in body["definition"]["nodes"] if path == "/v1/runs" and request.param != "forked" else []:
            fields = node["kind"].get("step", {})
            if fields and "function" in command_of(fields):
                fields["options"] = {**fields.get("options", {}), request.param: True}
        return post(client, path, body, *more)

    monkeypatch.setattr(Client, "post", with_option)
    assert workflow(name="start")(lambda: how()).submit().result == request.param


@step(resources=samples.SMALL)
def how():
    return os.environ["MESON_START"]


# These keep their types everywhere.
hashable = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.sampled_from([2**63, -(2**63), 2**64, 10**40, "${{ a }}", "$${{", "\0", samples.Color.RED, samples.Level.HIGH]),
    st.floats(),
    st.text(st.characters(exclude_categories=())),
    st.binary(),
    st.dates(),
    st.datetimes(timezones=st.none() | st.timezones()),
    st.times(),
    st.timedeltas(),
    st.decimals(allow_nan=False),
    st.uuids(),
)
keys = st.text() | st.sampled_from(["$python", "$float", "result", "a/b~", "z", "a"])
values = st.recursive(
    hashable | st.sampled_from(["long" * 20_000, list(range(20_000))]),
    lambda inner: st.one_of(
        st.lists(inner, max_size=4),
        st.dictionaries(keys, inner, max_size=4),
        st.frozensets(hashable.filter(lambda it: it == it), max_size=3),
        st.builds(samples.Settings, st.tuples(inner), st.dictionaries(st.integers(), inner, max_size=2)),
        st.builds(samples.Model, inner),
    ),
    max_leaves=12,
)


@pytest.mark.usefixtures("start")
@examples(3)
@given(st.lists(values, min_size=4, max_size=4))
def test_values_arrive_as_they_left(items):
    arguments = {"pickled": pickle.dumps(items), "argument": items}
    expected = [samples.describe(items), [samples.describe(item) for item in items], samples.describe(items)]
    assert samples.travel.local(**arguments).result == expected
    assert samples.travel.submit(**arguments).result == expected
    literal = workflow(name="literal")(lambda: [samples.inspect(items), samples.inspect.map(items)])
    assert literal.local().result == literal.submit().result == expected[:2]


@step(resources=samples.SMALL, retries=0)
def mix(seen, salt):
    """Returns a number that depends on everything that it gets."""
    return sum(index * ord(character) for index, character in enumerate(repr(seen), salt)) % 7


@step(resources=samples.SMALL, retries=0)
def spread(seen):
    return {"z": list(range(mix(seen, 1) % 3)), "a": 1}


@step(resources=samples.SMALL, env={"START": "${{ params.start * 2 }}"})
def shaky(seen, failures):
    """Fails in its first attempts, and commits one of two files in each."""
    found = os.listdir(checkpoint_dir())
    if int(os.environ["MESON_ATTEMPT"]) > failures:
        return mix([seen, found, os.environ["START"]], 1)
    (checkpoint_dir() / "committed").touch()
    checkpoint()
    (checkpoint_dir() / "discarded").touch()
    raise ConnectionError("on purpose")


flows = st.recursive(
    st.sampled_from([("step",), ("map",), ("cleanup",), ("failure",), ("retry",)]),
    lambda inner: st.one_of(
        st.tuples(st.sampled_from(["sequence", "parallel", "when"]), inner, inner),
        st.tuples(st.just("graph"), inner, inner),
        st.tuples(st.sampled_from(["for_each", "repeat"]), inner),
    ),
    max_leaves=5,
).filter(lambda shape: str(shape).count("for_each") + str(shape).count("repeat") < 3)


def build(shape, seen, salts):
    """Adds the steps for a shape. Returns what later steps get."""
    kind, *inner = shape
    if kind == "step":
        return mix(seen, salts())
    if kind == "map":
        return mix.partial(salt=salts()).map(spread(seen)["z"])
    if kind in ("failure", "retry"):
        retries = int(kind == "retry")
        tried = shaky.with_options(retries=retries).partial(seen=seen)
        return tried.map(failures=[retries, retries + 1], max_failures=0.5)
    if kind == "cleanup":
        with sequence():
            return mix.with_options(cleanup=True)(mix(seen, salts()), 1)
    if kind == "sequence":
        return build(inner[1], build(inner[0], seen, salts), salts)
    if kind == "parallel":
        with parallel():
            with sequence():
                left = build(inner[0], seen, salts)
            with sequence():
                right = build(inner[1], seen, salts)
        return mix({"z": left, "a": right}, salts())
    if kind == "graph":
        with parallel():
            with sequence():
                left = build(inner[0], seen, salts)
            other = mix(seen, salts())
            with sequence():
                right = build(inner[1], mix([left, other], salts()), salts)
            alone = mix(left, salts())
        return mix([right, alone], salts())
    if kind == "when":
        with when(mix(seen, salts()) > 3):
            left = build(inner[0], seen, salts)
        with otherwise():
            right = build(inner[1], seen, salts)
        return mix([left, right], salts())
    if kind == "for_each":
        with for_each(item=spread(seen)["z"]) as item:
            return build(inner[0], item, salts)
    with repeat() as loop:
        seen = build(inner[0], seen, salts)
        loop.until(loop.round >= 2)
    return seen


@pytest.mark.usefixtures("start")
def test_flows_give_the_results_of_a_local_run():
    started = []

    @examples(3)
    @example(("parallel", ("retry",), ("failure",)))
    @given(flows)
    def submit(shape):
        flow = workflow(name="generated")(lambda start=1: build(shape, mix(start, 0), count().__next__))
        started.append((flow.submit(), flow.local(), shape))

    # The runs overlap, because each retry follows a pause.
    submit()
    for there, here, shape in started:
        assert there.result == here.result, shape


_LAYOUTS = {
    # The folder of the modules, their package, and the folders for PYTHONPATH.
    "flat": ("", "", []),
    "package": ("shop/", "shop.", []),
    "namespace": ("shop/", "shop.", []),
    "nested": ("shop/inner/", "shop.inner.", []),
    "src": ("src/shop/", "shop.", ["src"]),
    "outside": ("../elsewhere/shop/", "shop.", ["../elsewhere"]),
}
_STARTS = ["", "cold=True", "warm=True"]
_IMPORTS = ["import {0} as helper", "from {0} import *\nimport {0} as helper", "helper = import_module({0!r})"]


@examples(12)
@given(
    layout=st.sampled_from(list(_LAYOUTS)),
    helper=st.sampled_from(["helper", "statistics", "logging", "meson"]),
    line=st.sampled_from(_IMPORTS),
    encoding=st.sampled_from(["utf-8", "utf-8-sig", "latin-1"]),
    is_linked=st.booleans(),
    options=st.sampled_from([f"cache={cache}, {start}" for cache in (False, True) for start in _STARTS]),
)
def test_layouts_give_the_results_of_a_local_run(cluster, layout, helper, line, encoding, is_linked, options):
    folder, package, path = _LAYOUTS[layout]
    helper = helper if package else "helper"
    code = f"# coding: {encoding.removesuffix('-sig')}\r\nclass Model:\r\n    word = 'café'\r\n".encode(encoding)
    steps = [
        "import statistics\nfrom importlib import import_module\nfrom meson import step",
        line.format(package + helper),
        f"@step({options})\ndef fit():\n    return helper.Model(), statistics.mean([1, 3]), __name__\n",
    ]
    flow = [
        f"from meson import step, workflow\nfrom {package}steps import fit",
        f"@step({options})\ndef use(fitted):\n    return fitted[0].word, type(fitted[0]).__module__, fitted[1:]",
        "@workflow\ndef flow():\n    return use(fit())",
    ]
    with tempfile.TemporaryDirectory() as top:
        project = Project(f"{top}/project", cluster.url)
        project.write({"flow.py": "\n".join(flow) + COMPARE, f"{folder}steps.py": "\n".join(steps)})
        project.write({"../shared.py" if is_linked else f"{folder}{helper}.py": code})
        if is_linked:
            (project.folder / f"{folder}{helper}.py").symlink_to(f"{top}/shared.py")
        if package and layout != "namespace":
            project.write({f"{folder}__init__.py": "", folder.replace("inner/", "") + "__init__.py": ""})
        expected = ("café", package + helper, (2, f"{package}steps"))
        assert project.run("python", "flow.py", path=path) == str(expected)
