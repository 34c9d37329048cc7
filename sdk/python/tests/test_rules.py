"""Rules that Rust has too, with the examples in tests/rules at the top of the repository."""

import datetime
import inspect
import json
import math
import os
import re
import typing
from contextlib import nullcontext
from importlib import import_module
from pathlib import Path

import pytest
from unreliable import fail_with

import meson
from meson import MesonError, parallel, sequence, step, workflow
from meson._graph import edges, templates
from meson._graph.options import step_fields
from meson._graph.placeholders import KEYWORDS, RESERVED
from meson._values.encoding import decode

_TOP = Path(__file__).parents[3]
pytestmark = pytest.mark.filterwarnings("error:local:UserWarning", "error:the parameter:UserWarning")


def rule(name):
    return json.loads((_TOP / "tests" / "rules" / f"{name}.json").read_bytes())


def examples(name, group):
    return pytest.mark.parametrize("it", rule(name)[group])


def refused_if(condition, error=MesonError):
    return pytest.raises(error) if condition else nullcontext()


def first(flow, kind):
    return next(node["kind"][kind] for node in flow.definition()["nodes"] if kind in node["kind"])


@examples("units", "durations")
def test_durations_match_the_examples(it):
    expected = it.get("python", it["value"])
    with refused_if(expected is None):
        assert step_fields({"timeout": it["text"]})["timeout"] == expected


@examples("units", "sizes")
def test_sizes_match_the_examples(it):
    with refused_if(it["value"] is None):
        assert step_fields({"resources": {"mem": it["text"]}})["resources"]["mem"] == it["value"]


@step
def variable():
    return os.environ["VALUE"]


@examples("expressions", "templates")
def test_templates_match_the_examples(it):
    def flow(**params):
        return variable.with_options(env={"VALUE": it["text"]})()

    params = decode(rule("expressions")["params"])
    flow.__signature__ = inspect.Signature([inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in params])
    if it.get("only_rust"):
        with pytest.raises(meson.MesonError, match="cannot evaluate.*use submit"):
            workflow(flow).local(**params)
    else:
        with refused_if(it["value"] is None):
            assert workflow(flow).local(**params).result == it["value"]


@examples("parameters", "conversions")
def test_parameters_match_the_examples(it):
    def flow(x):
        return [x]

    if "hint" in it:
        names = {**vars(typing), **vars(datetime), "Path": Path}
        flow.__annotations__ = {"x": eval(it["hint"], names)}
        assert workflow(flow).definition()["params"][0]["declared"]["form"] == it["form"]
        with refused_if(it["value"] is None, MesonError):
            assert repr(workflow(flow).local(x=it["given"]).result) == repr([decode(it["value"])])
        return
    types = {"string": str, "int": int, "float": float, "bool": bool, "list": list, "any": object}
    flow.__annotations__ = {"x": types[it["type"]]}
    flow.__defaults__ = (it["default"],) if "default" in it else None
    with refused_if(it["value"] is None, MesonError):
        assert repr(workflow(flow).local(x=it["given"]).result) == repr([it["value"]])


@pytest.mark.parametrize("how", ["local", "submit"])
def test_retries_match_the_examples(how, cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("MESON_URL", cluster.url)
    steps = {tmp_path / str(number): it for number, it in enumerate(rule("retries")["steps"])}

    @workflow
    def flow():
        with parallel():
            return [
                fail_with.with_options(retries=it["retries"]).map([it["errors"]], [str(file)], max_failures=1)
                for file, it in steps.items()
            ]

    for (file, it), result in zip(steps.items(), getattr(flow, how)().result):
        assert (int(file.read_text()), result == [True]) == (it["attempts"], it["succeeds"]), it


@step(retries=0)
def invert(number):
    return 1 / number


@examples("retries", "loops")
def test_allowed_failures_match_the_examples(it):
    numbers = [int(index >= it["failures"]) for index in range(it["iterations"])]
    flow = workflow(name="loop")(lambda: invert.map(numbers, max_failures=it["max_failures"]))
    with refused_if(not it["succeeds"], ZeroDivisionError):
        assert flow.local().result.count(None) == it["failures"]


@step(retries=0)
def follow(trial, curves, saves, file):
    for epoch in range(len(os.listdir(meson.checkpoint_dir())), len(curves[trial])):
        with open(file, "a") as order:
            print(trial, file=order)
        meson.log(step=epoch + 1, score=math.nan if curves[trial][epoch] is None else curves[trial][epoch])
        if saves:
            (meson.checkpoint_dir() / str(epoch)).touch()
            meson.checkpoint()


@examples("halving", "searches")
def test_halving_matches_the_examples(it, tmp_path):
    options, file = dict(it["settings"]), tmp_path / "order"
    options["maximize" if options.pop("maximize") else "minimize"] = options.pop("metric")
    train = follow.partial(curves=it["curves"], saves=not options.get("without_checkpoints"), file=str(file))

    @workflow
    def flow(trials: list):
        train.search({"trial": trials}, max_parallel=1, **options)

    flow.local(trials=range(len(it["curves"])))
    assert list(map(int, file.read_text().split())) == it["order"]


@step
def fit(a=0, b=0, c=0):
    return a


@pytest.mark.filterwarnings("ignore:the .* trials have only")
@examples("sampling", "searches")
def test_samples_match_the_examples(it):
    space = eval(it["space"], {name: getattr(meson, name) for name in ("uniform", "log_uniform", "integers")})
    flow = workflow(name="search")(lambda: fit.search(space, minimize="loss", **it["options"]).score)
    assert {name: values["literal"] for name, values in first(flow, "for_each")["over"]} == it["values"]


@examples("edges", "graphs")
def test_edges_match_the_examples(it):
    results = {}

    def add(names):
        with sequence():
            for name in names:
                argv = ["echo", *(results[used] for used in it["uses"].get(name, ""))]
                results[name] = meson.command(argv=argv, name=name, outputs=["x"], cleanup=name == it.get("cleanup"))

    blocks = []

    @workflow
    def flow():
        blocks.append(parallel())
        with blocks[0]:
            for names in it["sequences"]:
                add(names)

    flow.compile()
    names = "".join(it["sequences"])
    waits = ["".join(names[position] for position in after) for after in edges.graph(blocks[0]).after]
    assert dict(zip(names, waits)) == it["after"]


def in_rust(place):
    """Returns the value of a constant, or of a field in a default."""
    file, name = place.split(":")
    pattern = rf"const {name}: [^=]+= ([^;]+);" if name.isupper() else rf" {name}: (\d[^,]*),"
    return eval(re.search(pattern, (_TOP / "crates" / file).read_text(encoding="utf-8"))[1], {"Bytes": int})


@examples("constants", "constants")
def test_constants_match_the_examples(it):
    module, name = it["python"].split(":")
    value = getattr(import_module(f"meson.{module}"), name)
    assert (value + it["margin"] if "margin" in it else value) == it["value"] == in_rust(it["rust"])


def test_reserved_words_and_brackets_match_the_examples():
    words = rule("constants")["words"]
    assert sorted(KEYWORDS) == words["keywords"] == sorted(in_rust("core/src/validate/nodes.rs:RESERVED"))
    assert words["types"] == sorted(in_rust("core/src/expression/mod.rs:BUILT_IN"))
    assert RESERVED.issuperset(words["types"])
    assert rule("constants")["expressions"]["brackets"] == templates._MAX_BRACKETS
