"""Python that means something else with placeholders gives the right result or a refusal.

Each example is the body of a workflow. `# here` marks the line that the message must name.
"""

import re
import runpy
import sys
import textwrap
import warnings

import pytest

from meson import MesonError

MODULE = """
import argparse, contextlib, copy, functools, itertools, json, logging, os, pathlib, random, shutil, subprocess, sys
import tempfile, time, typing, uuid, zipfile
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

log = logging.getLogger("meaning.file")
log.addHandler(logging.FileHandler(__file__ + ".log", delay=True))
os.makedirs(__file__ + ".out", exist_ok=True)
with for_each(item=[1, random.choice([2])]) as item:
    import colorsys
    start = time.time()
    own, numbers = random.Random(1), itertools.count(3)
    total = add(item, add(own.choice([4]), next(numbers)))
    same([pathlib.Path(__file__), b"x" * 500_000, open(__file__).readline()])
    seconds = round(time.time() - start, 1)
    log.error("recorded in %s", seconds)
    sys.stderr.write("recorded")
return total
=> [8, 9]

class Timer:
    def __enter__(self):
        self.start = time.perf_counter()
    def __exit__(self, *error):
        self.seconds = time.perf_counter() - self.start
        print(self.seconds)
try:
    with Timer(), zipfile.ZipFile(__file__ + ".zip", "w"), contextlib.redirect_stdout(sys.stderr):
        return same(1)
except Exception:
    logging.exception("failed")
    raise
=> 1

@workflow
def inner(item):
    os.makedirs(__file__ + ".out", exist_ok=True)
    return same(item)
file = open(__file__)
try:
    with for_each(item=[1, 2]) as item:
        results = inner(item)
finally:
    file.close()
return results
=> [1, 2]

with contextlib.ExitStack() as stack:
    total = 0
    loop = stack.enter_context(repeat())
    total = add(total, 1)
    loop.until(total > 1)
return same(2)
=> 2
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
    SETTINGS["train"]["epochs"] = 2
same(SETTINGS["train"]["epochs"] * 2)  # here
=> cannot calculate

args = argparse.Namespace(epochs=9)
with when(yes):
    args.epochs = 2
with otherwise():
    args.epochs = 3
epochs_of(args)  # here
=> create the object in a step

try:
    crash()
except ValueError:  # here
    same(2)
=> cannot use `except`

@contextlib.contextmanager
def rented():
    try:
        yield
    finally:
        same(2)  # here
with rented():
    crash()
=> cannot use `finally`

state = State()
with repeat() as loop:
    state.weight = add(state.weight, 1)  # here
    loop.until(loop.round >= 3)
=> the change of `state`

bad = 0
with repeat() as loop:
    bad += 1  # here
    loop.until(bad >= 2)
=> the change of `bad`

with repeat() as loop:  # here
    loop.until(False)
=> cannot end the loop

with repeat() as loop:
    with for_each(item=[1, 2]) as item:
        loop.until(same(item) > 1)  # here
=> after that loop

with repeat() as loop:
    state = loop.carry(1)
    with when(yes):
        loop.next(state, 2)  # here
=> also if the branch is skipped

with contextlib.suppress(ValueError):
    with when(no):
        raise ValueError("bad")  # here
=> raise it in a step

with open(os.devnull, "w") as file, when(no):
    file.write("done")  # here
=> once before the run

numbers = itertools.count()
with repeat() as loop:
    same(next(numbers))  # here
=> the same item

with for_each(item=[1, 2]) as item:
    label = str(uuid.uuid4())  # here
    print(label)
    same(label)
=> the same random value

with for_each(item=[1, 2]):
    workflow(name="inner")(lambda: same(time.time()))()  # here
=> the same time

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

same(2 if no is True else 1)  # here
=> no is True

with when(no):
    same(1 if yes is True else 2)  # here
=> yes is True

same(next(it for it in [same(1)] if it is not None))  # here
=> it is not None

try:
    same(1)
except ValueError:  # here
    same(2)
=> does not run when a step fails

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
=> cannot leave the block

with for_each(item=[1, 2]) as item:
    add(item, random.random())  # here
=> the same random value

with when(no):
    time.sleep(0)  # here
=> once before the run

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
    REFUSED += "\nmatch same([1]):  # here\n    case [first]:\n        same(first)\n=> `match`\n"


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


@pytest.mark.parametrize("block", ["when(no)", "for_each(item=same([]))", "repeat()"])
@pytest.mark.parametrize(
    "line",
    [
        "shutil.rmtree(model.parent)",
        "ignored = shutil.rmtree(model.parent, ignore_errors=True)",
        "model.rename(model.with_name('old'))",
        "code = subprocess.run(['rm', model]).returncode",
        "with open(model, 'w'): pass",
        "print('lost', file=model.open('w'))",
        "list(map(os.remove, [model]))",
    ],
)
@pytest.mark.parametrize("is_called", [False, True])
def test_effect_in_a_block_is_refused_before_it_happens(block, line, is_called, tmp_path):
    model = tmp_path / "models/best"
    model.parent.mkdir()
    model.write_text("weights")
    body = f"model = pathlib.Path({str(model)!r})\n"
    if is_called:
        body += f"@workflow\ndef inner():\n    {line}  # here\nwith {block}:\n    inner()"
    else:
        body += f"with {block}:\n    {line}  # here"
    with pytest.raises(MesonError, match=rf"flow.py:{marked_line(body)},.*move it into a step"):
        load(tmp_path, body).compile()
    assert model.read_text() == "weights"


@pytest.mark.parametrize(
    "body",
    [
        "try:\n    same(1)\nexcept OSError:\n    pass\nfinally:\n    os.remove(__file__)",
        "try:\n    return same(1)\nfinally:\n    os.remove(__file__)",
        "@contextlib.contextmanager\ndef rented():\n    try:\n        yield\n    finally:\n"
        "        os.remove(__file__)\nwith rented():\n    same(1)",
    ],
)
def test_refused_finally_does_not_run(body, tmp_path):
    with pytest.raises(MesonError, match=r"cannot use `(except|finally)`"):
        load(tmp_path, body).local()
    assert (tmp_path / "flow.py").exists()


@pytest.mark.parametrize("is_dynamic", [False, True])
@pytest.mark.parametrize("how", ["local", "compile"])
def test_decorator_above_step_is_refused(how, is_dynamic, tmp_path):
    text = "import functools, meson\n@functools.cache\n@meson.step\ndef rate(): return 1\n"
    (tmp_path / "flow.py").write_text(f"{text}@meson.workflow(dynamic={is_dynamic})\ndef flow(): return rate()\n")
    with pytest.raises(MesonError, match=r"above @step of rate\(\) in flow.py:2: .*put @step on top"):
        getattr(runpy.run_path(str(tmp_path / "flow.py"))["flow"], how)()


@examples(NEEDS_THE_VALUE)
@pytest.mark.parametrize("condition", ["yes", "same(True)"])
def test_item_that_python_needs_is_right_or_refused(condition, body, expected, tmp_path):
    start = "args = argparse.Namespace(epochs=9)\ndoubled = lambda: args.epochs * 2\n"
    flow = load(tmp_path, f"{start}with when({condition}):\n    SETTINGS['train']['epochs'] = args.epochs = 2\n{body}")
    try:
        result = flow.local().result
    except MesonError as error:
        assert re.search(r"flow.py:\d+,.*dynamic=True", str(error))
    else:
        assert result == eval(expected)


def test_mesonctl_check_refuses_an_effect_before_it_happens(project):
    project.write({"flow.py": module("with when(no):\n    shutil.rmtree('models')"), "models/best": ""})
    assert "shutil.rmtree('models')" in project.error("mesonctl", "check", "flow.py")
    assert (project.folder / "models/best").exists()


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
    assert "cannot use `dry_run is not True`" in project.error("mesonctl", "deploy", "flow.py")


@pytest.mark.parametrize(
    ("body", "remedy"),
    [
        ("same(str(TODAY))", "scheduled_at()"),
        ("same(uuid.uuid4())", "run_id()"),
        ("now = datetime.now()\nprint(now)\nsame(f'{now:%F}')", "scheduled_at()"),
        ("start = time.time()\nsame(random.Random(1).random())\nprint(time.time() - start, TODAY)", ""),
    ],
)
def test_only_a_deployment_refuses_clock_and_chance(project, body, remedy):
    main = "TODAY = date.today()\nif __name__ == '__main__':\n    flow.with_options(name='frozen').deploy()"
    project.write({"flow.py": module(body) + main})
    for command in [("python", "flow.py"), ("mesonctl", "check", "flow.py")]:
        done = project.start(*command)
        assert bool(done.returncode) == bool(remedy) and remedy in done.stderr, done.stderr
    project.run("mesonctl", "run", "flow.py", "--wait")


@pytest.mark.parametrize("options", ["", "(dynamic=True)"])
def test_deployment_refuses_a_clock_in_a_default(project, options):
    head = "import datetime, meson\n@meson.step\ndef tell(day): ...\n"
    project.write({"flow.py": f"{head}@meson.workflow{options}\ndef flow(day=str(datetime.date.today())): tell(day)"})
    error = project.error("mesonctl", "deploy", "flow.py")
    assert "scheduled_at()" in error and "dynamic=True" not in error


def test_seed_of_a_graph_is_refused_if_a_step_needs_it(project):
    head = "import meson, random\n@meson.step\ndef draw(): return random.random()\n@meson.step\ndef same(it): ...\n"
    flow = head + "@meson.workflow\ndef flow():\n    random.seed(0)\n    "
    project.write({"needs.py": flow + "draw()", "own.py": flow + "same(random.random())"})
    assert "needs.py:8" in project.error("mesonctl", "check", "needs.py")
    project.run("mesonctl", "check", "own.py")


@pytest.mark.parametrize("line", ["os.remove(rows)", "shutil.rmtree(os.path.dirname(rows))"])
def test_deletion_after_a_step_is_refused_before_it_happens(line, tmp_path):
    rows = tmp_path / "data/rows"
    rows.parent.mkdir()
    rows.write_text("1")
    body = f"rows = {str(rows)!r}\nsame(rows)\n{line}  # here"
    with pytest.raises(MesonError, match=rf"flow.py:{marked_line(body)},.*move it into a step"):
        load(tmp_path, body).compile()
    assert rows.exists()
    load(tmp_path, f"rows = {str(rows)!r}\n{line}\nsame(rows)").compile()


def test_function_without_source_is_checked():
    def run(body):
        names = {"__name__": "typed"}
        exec(compile(module(body), "<typed>", "exec"), names)
        return names["flow"].local().result

    loop = "a, n = 0, 2\nwith repeat() as loop:\n    a = add(a, n + 1)\n    loop.until(a > 5)\nn = same(a)\nreturn n"
    assert run("return add(1, 2)") == 3
    with pytest.raises(MesonError, match="cannot read the source of flow"):
        run(loop)
    with pytest.raises(MesonError, match="nothing is None"):
        run("same(1 if nothing is None else 2)")
    with pytest.raises(MesonError, match="`try` in flow"):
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
