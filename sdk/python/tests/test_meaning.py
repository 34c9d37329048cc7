"""Python that means something else with placeholders gives the right result, a refusal or a warning.

Each example is the body of a workflow. `# here` marks the line that the message must name.
"""

import runpy
import sys
import textwrap
import warnings

import pytest

from meson import MesonError

MODULE = """
import argparse, contextlib, copy, functools, json, logging, os, pathlib, random, tempfile, time, typing, uuid
from datetime import date, datetime
import meson
from meson import for_each, otherwise, repeat, step, when, workflow

Split = typing.NamedTuple("Split", [("train", list), ("test", list)])
SETTINGS = {"train": {"epochs": 9}}

class State:
    weight = 8

    @functools.cached_property
    def name(self):
        return "state"

@step
def same(value):
    return value

@step
def add(a, b) -> int:
    return a + b

@step
def split():
    return Split([1, 2], [3])

@step
def epochs_of(args):
    return args.epochs

@step(retries=0)
def crash():
    raise ValueError("diverged")

@step(cleanup=True)
def release(what=None): ...

@workflow
def flow(yes: bool = True, no: bool = False, mode=uuid.SafeUUID.safe, name="eu", nothing=None):
"""

RIGHT = """
with when(same(None) is None):
    text = "none"
with otherwise():
    text = "some"
with when(meson.alias("meaning@unset") is not None):
    text = "set"
return text
=> "none"

args = argparse.Namespace(rate=1)
with when(no):
    SETTINGS["train"]["epochs"] = args.rate = 2
return SETTINGS, args.rate
=> ({"train": {"epochs": 9}}, 1)

with for_each(item=[1, 2]) as item:
    config = {"train": {"a": 9, "b": 1}, "name": "x"}
    with when(item == 1):
        config["train"]["a"] = 2
    total = add(add(**config["train"]), len(config["name"]))
return total
=> [4, 11]

options = {}
with when(no):
    options["rows"], options["kind"] = 1, "a"
with otherwise():
    options["rows"], options["kind"] = 2, "a"
return copy.deepcopy(options)
=> {"rows": 2, "kind": "a"}

best = 0.0
with repeat() as loop:
    score = add(loop.round, 0.0)
    with when((score > best) & (score < 3)):
        best = score
    loop.until(loop.round >= 3)
return best
=> 2.0

seen = []
with repeat() as outer:
    with repeat() as inner:
        seen = add(seen, [outer.round])
        inner.until(inner.round >= 2)
        inner.until(inner.round >= 5)
    with when(outer.round > 1):
        outer.until(same(1) > 0)
return seen, outer.round
=> ([1, 1, 2, 2], 2)

total, found = 1, {}
with repeat() as loop:
    total = loop.carry(total)
    found["last"] = add(total, 1)
    loop.next(total, found["last"])
    loop.until(same(found)["last"] > 2)
return found
=> {"last": 3}

count = 0
for _ in range(2):
    with repeat() as loop:
        count = add(add(count, 0), 1)
        loop.until(loop.round >= 2)
return count
=> 4

return split().train, split()["test"]
=> ([1, 2], [3])

old, new, text = same(date(2026, 9, 30)), same(date(2026, 10, 1)), "old"
with when((new > old) & yes):
    text = "new"
return text
=> "new"

@contextlib.contextmanager
def rarely():
    with when(no):
        yield
rate = 1
with rarely():
    rate = 2
return rate
=> 1

state, path, log = State(), pathlib.Path("a") / "b", logging.getLogger("meaning")
try:
    with open(os.devnull), when(yes):
        log.debug("%s %s %s", state.name, str(path), type(name))
        same(time.time())
finally:
    release(meson.pickle({1: 2}))
try:
    import not_installed
except ImportError:
    return add(1, 1) is None, name is None, isinstance(name, list), same(1) is state
=> (False, False, False, False)
"""

REFUSED = """
same(1 if yes is True else 2)  # here
=> yes is True

def is_test(settings):
    return settings["mode"] is uuid.SafeUUID.safe  # here
is_test({"mode": mode})
=> the parameter `mode`

same([name] if isinstance(name, (str, bytes)) else name)  # here
=> isinstance

with for_each(depth=[1, None]) as depth:
    same(9 if depth is None else depth)  # here
=> the loop variable `depth`

try:
    same(1) + 1  # here
except BaseException:
    same(2)
=> cannot calculate

with contextlib.suppress(TypeError):
    json.dumps(name)  # here
=> do this in a step

columns = ["a", "b"]
with when(name == "us"):
    same(1)
    columns.remove("b")  # here
same(columns)
=> the change of `columns`

with when(no):
    SETTINGS["train"]["epochs"] = 2  # here
same(SETTINGS["train"]["epochs"] * 2)
=> the change of `SETTINGS`

args = argparse.Namespace(epochs=9)
with when(yes):
    args.epochs = 2
with otherwise():
    args.epochs = 3  # here
epochs_of(args)
=> the change of `args`

try:
    crash()
except ValueError:  # here
    same(2)
=> always fails

@contextlib.contextmanager
def rented():
    try:
        yield
    finally:
        same(2)  # here
with rented():
    crash()
=> always fails

state = State()
with repeat() as loop:
    state.weight = add(state.weight, 1)  # here
    loop.until(loop.round >= 3)
=> the change of `state`

bad = 0
with repeat() as loop:  # here
    bad += 1
    loop.until(bad >= 2)
=> cannot end the loop

done = 0
with repeat() as loop:
    done = add(done + 1, 0)  # here
=> the carried value `done`

same.map([1], max_parallel=name)  # here
=> max_parallel

same.with_options(retries=name)  # here
=> retries

with for_each(item=[1, 2]) as item:
    is_one = same(item) == 1
return is_one  # here
=> its loop has ended

repeat(max_rounds=name)  # here
=> max_rounds

add(**same.search({"value": [1]}, minimize="loss", trials=1).params)  # here
=> pass the whole dict

when(meson.scheduled_at() > same(1))  # here
=> compare in a step
"""

WARNED = """
same(2 if no is True else 1)  # here
=> the same answer

with when(no):
    same(1 if yes is True else 2)  # here
=> the same answer

same(next(it for it in [same(1)] if it is not None))  # here
=> the same answer

try:
    same(1)
except ValueError:  # here
    same(2)
=> `except` does not run

try:
    with when(no):
        crash()
finally:
    same(2)  # here
=> cleanup=True

warnings = __import__("warnings")
with warnings.catch_warnings():
    warnings.simplefilter("ignore")
    try:
        same(1)
    finally:
        same(2)  # here
=> cleanup=True

with tempfile.TemporaryDirectory() as folder:  # here
    same(folder)
=> the context manager

with contextlib.ExitStack() as stack:  # here
    stack.callback(same, 2)
    same(1)
=> the context manager

options = {}
with when(same(True)):
    options["rows"] = 10  # here
same(options)
=> also if the branch is skipped

import pandas
table = pandas.DataFrame({"a": [1]})
with when(yes):
    table["a"] = 2  # here
=> the change of `table`

with when(yes):
    return 1  # here
=> leaves the block

with for_each(item=[1, 2]) as item:
    add(item, random.random())  # here
=> the same random value

with when(no):
    time.sleep(0)  # here
=> runs once before the run

found = False
with for_each(item=same([])):
    found = True  # here
return found
=> if the list is empty

same(f"{name!r}")  # here
=> instead of the value
"""

# Each follows a `when` that sets `args.epochs` and an item of SETTINGS to 2, and needs the value before the run.
NEEDS_THE_VALUE = """
return same(SETTINGS["train"]["epochs"] * 2), same(f"e{args.epochs}")
=> (4, "e2")

return epochs_of(args)
=> 2

train = SETTINGS["train"]
return json.dumps(train), [same(it) for it in range(vars(args)["epochs"])]
=> ('{"epochs": 2}', [0, 1])

return same.with_options(retries=SETTINGS.get("train")["epochs"])(doubled())
=> 4

for _ in range(2):
    with when(yes):
        args.epochs += 1
return args.epochs
=> 4

with when(no):
    args.epochs = 3
with otherwise():
    args.epochs = 4
return epochs_of(args)
=> 4

with when(no):
    args.epochs = 3
with when(no):
    same(args.epochs + 1)
args.epochs = 5
return epochs_of(args)
=> 5

def tuned(options):
    with when(yes):
        options.epochs = 3
    return options.epochs
return tuned(args) + 1
=> 4

with when(yes):
    args.epochs = {3}
return args.epochs
=> {3}

with repeat() as loop:
    with when(yes):
        args.epochs = 3
    loop.until(same(args.epochs) > 0)
with for_each(item=[1, 2]):
    with when(yes):
        args.epochs = 4
    same(1)
return args.epochs
=> 4
"""

if sys.version_info >= (3, 10):
    REFUSED += "\nmatch yes:  # here\n    case True:\n        same(1)\n=> `match`\n"
    WARNED += "\nmatch same([1]):  # here\n    case [first]:\n        same(first)\n=> `match`\n"


def examples(text):
    found = [it.split("\n=> ") for it in text.strip().split("\n\n")]
    return pytest.mark.parametrize(("body", "expected"), found, ids=range(len(found)))


def module(body):
    return MODULE + textwrap.indent(body, "    ") + "\n"


def load(folder, body):
    (folder / "flow.py").write_text(module(body))
    return runpy.run_path(str(folder / "flow.py"))["flow"]


def marked_line(body):
    return module(body).partition("# here")[0].count("\n") + 1


@examples(RIGHT)
def test_result_is_that_of_python_without_a_warning(body, expected, tmp_path):
    flow = load(tmp_path, body)
    with warnings.catch_warnings():
        warnings.simplefilter("error", UserWarning)
        assert flow.local().result == flow.local().result == eval(expected)


def test_cluster_has_the_same_conditions_and_rounds(project):
    chosen = [it.split("\n=> ") for it in RIGHT.strip().split("\n\n") if "outer" in it or "date(" in it]
    for body, expected in chosen:
        project.write({"flow.py": module(body) + "if __name__ == '__main__':\n    print(repr(flow.submit().result))"})
        assert project.run("python", "flow.py") == repr(eval(expected))


@examples(REFUSED)
def test_wrong_result_is_refused_with_its_line(body, expected, tmp_path):
    with pytest.raises(MesonError, match=rf"flow.py:{marked_line(body)},.*dynamic=True") as refusal:
        load(tmp_path, body).local()
    assert expected in str(refusal.value)


@examples(WARNED)
def test_doubtful_result_has_a_warning_with_its_line(body, expected, tmp_path):
    with pytest.warns(UserWarning, match=f"{expected}.*dynamic=True") as caught:
        load(tmp_path, body).local()
    assert [it.lineno for it in caught if it.category is UserWarning] == [marked_line(body)]


@examples(NEEDS_THE_VALUE)
@pytest.mark.parametrize("condition", ["yes", "same(True)"])
def test_item_that_python_needs_keeps_its_value(condition, body, expected, tmp_path):
    start = "args = argparse.Namespace(epochs=9)\ndoubled = lambda: args.epochs * 2\n"
    flow = load(tmp_path, f"{start}with when({condition}):\n    SETTINGS['train']['epochs'] = args.epochs = 2\n{body}")
    with pytest.warns(UserWarning, match="dynamic=True") as caught:
        assert flow.local().result == eval(expected)
    assert any("also if the branch is skipped" in str(it.message) for it in caught)


def test_mesonctl_warns_if_only_a_default_skips_a_change(project):
    body = "args = argparse.Namespace(epochs=9)\nwith when(no):\n    args.epochs = 2\nepochs_of(args)"
    project.write({"flow.py": module(body)})
    done = project.start("mesonctl", "check", "flow.py")
    assert (done.returncode, done.stderr.count("also if the branch is skipped")) == (0, 1)


def test_mesonctl_judges_by_the_parameters_of_the_run(project):
    source = """
        from typing import Optional
        from meson import step, workflow

        @step(retries=0)
        def work(rows):
            assert rows == 3, repr(rows)

        @workflow
        def judged(dry_run: bool = True, rows: Optional[int] = None):
            if dry_run is not True:
                work(rows)
    """
    project.write({"flow.py": source})
    for params in [(), ("--param", "dry_run=true")]:
        assert "cannot use `dry_run is not True`" in project.error("mesonctl", "run", "flow.py", *params)
    project.run("mesonctl", "run", "flow.py", "--param", "dry_run=false", "--param", "rows=3", "--wait")
    done = project.start("mesonctl", "deploy", "flow.py")
    assert done.returncode == 0 and "has the same answer in each run" in done.stderr, done.stderr


def test_deployment_warns_about_clock_and_chance(project):
    body = "same([random.Random(1).random(), TODAY])\nsame(uuid.uuid4())\nsame(datetime.now())\nprint(time.time())"
    main = "TODAY = date.today()\nif __name__ == '__main__':\n    flow.with_options(name='frozen').deploy()"
    project.write({"flow.py": module(body) + main})
    for command in [("python", "flow.py"), ("mesonctl", "check", "flow.py")]:
        done = project.start(*command)
        assert (done.returncode, done.stderr.count("scheduled_at()"), done.stderr.count("run_id()")) == (0, 2, 1)


def test_function_without_source_is_carried_and_checked():
    def run(body):
        names = {"__name__": "typed"}
        exec(compile(module(body), "<typed>", "exec"), names)
        return names["flow"].local().result

    loop = "a, n = 0, 2\nwith repeat() as loop:\n    a = add(a, n + 1)\n    loop.until(a > 5)\nn = same(a)\nreturn n"
    with pytest.warns(UserWarning, match="cannot read its source"):
        assert run(loop) == 6
    with pytest.raises(MesonError, match="nothing is None"):
        run("same(1 if nothing is None else 2)")
    with pytest.warns(UserWarning, match="the `try` in flow"):
        run("try:\n    same(1)\nfinally:\n    same(2)")


def test_debugger_gets_its_events_and_keeps_its_hook(tmp_path):
    def trace(frame, event, argument):
        events.append((frame.f_code.co_name, event))
        return trace

    flow, events, before = load(tmp_path, "same(1)\nsame(yes is True)"), [], sys.gettrace()
    sys.settrace(trace)
    try:
        with pytest.raises(MesonError, match="yes is True"):
            flow.local()
        assert sys.gettrace() is trace
    finally:
        sys.settrace(before)
    assert events.count(("flow", "line")) == 2
