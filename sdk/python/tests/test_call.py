"""Calls functions like the executor does: in a new process, with values in a file."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[1] / "src"
R = Path(__file__).parents[2] / "r"
COMMANDS = {
    "steps.py": [sys.executable, "-m", "meson.call", "steps.py:f"],
    # As `r(call = …)` in crates/dsl/src/prelude/steps.star.
    "steps.R": ["Rscript", "--vanilla", "-e", f"source('{R}/meson.R'); meson_call(commandArgs(TRUE))", "steps.R:f"],
}


class Step:
    """A folder with the files of a step."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.file = "steps.py"
        (folder / "work").mkdir()
        self.stderr = ""

    def call(self, code: str, outputs: str = "result", artifacts: str = "", **values: dict) -> dict:
        """Calls the function `f` in `code`, and returns the outputs of the step."""
        (self.folder / "work" / self.file).write_text(code)
        paths = {name: str(self.folder / name) for name in artifacts.split()}
        content = {"outputs": outputs.split(), "artifacts": paths, **values}
        (self.folder / "values").write_text(json.dumps(content))
        (self.folder / "output").write_text("")
        env = {
            "PYTHONPATH": str(PACKAGE),
            "PYTHONDONTWRITEBYTECODE": "1",
            "MESON_VALUES": str(self.folder / "values"),
            "MESON_OUTPUT": str(self.folder / "output"),
            "MESON_SANDBOX": str(self.folder),
        }
        # `os.environ` has the paths of coverage tools and of shared libraries.
        done = subprocess.run(
            COMMANDS[self.file], cwd=self.folder / "work", env={**os.environ, **env}, stderr=subprocess.PIPE, text=True
        )
        self.stderr = done.stderr
        self.code = done.returncode
        lines = (self.folder / "output").read_text().splitlines()
        return {name: json.loads(value) for name, value in (line.split("=", 1) for line in lines)}

    def error(self, code: str, **values) -> str:
        """Returns the last line, which `mesonctl` shows as the reason of the failure."""
        self.call(code, **values)
        assert self.code != 0
        return self.stderr.splitlines()[-1]


@pytest.fixture
def step(tmp_path: Path) -> Step:
    return Step(tmp_path)


def test_arguments_are_found_by_name(step: Step) -> None:
    code = "def f(a, b, top_k, *, d, e=5, **others): return [a, b, top_k, d, e, others]"
    values = {"inputs": {"a": 1, "x": 8}, "items": {"a": 0, "b": 2}, "params": {"b": 0, "top-k": 3, "d": 4, "z": 9}}
    assert step.call(code, **values) == {"result": [1, 2, 3, 4, 5, {"x": 8}]}


def test_a_dict_contains_several_outputs(step: Step) -> None:
    assert step.call("def f(): return {'a': 1, 'b': None}", outputs="a b") == {"a": 1, "b": None}
    # With one output, a dict with its name is the same as the value.
    assert step.call("def f(): return {'a': 1}", outputs="a") == {"a": 1}
    assert step.call("def f(): return {'x': 1}", outputs="a") == {"a": {"x": 1}}
    assert step.call("def f(): return object()", outputs="") == {}


def test_decorated_functions_are_called(step: Step) -> None:
    code = "import functools\n@functools.lru_cache\ndef f(a): return a"
    assert step.call(code, inputs={"a": 3}) == {"result": 3}


def test_functions_can_write_outputs_with_the_helpers(step: Step) -> None:
    code = "import meson\ndef f(): meson.output(a=meson.params['n'], b='x' * 70_000); return {'c': 'x' * 70_000}"
    stored = step.call(code, outputs="a b c", params={"n": 1})
    assert stored["a"] == 1
    assert stored["b"] != stored["c"]


def test_values_survive_the_way_from_step_to_step(step: Step) -> None:
    for package in ("numpy", "pandas", "pyarrow"):
        pytest.importorskip(package)
    code = (
        "import meson, numpy, pandas, pathlib\n"
        "def f():\n"
        "  pathlib.Path('m.bin').write_text('x')\n"
        "  table = pandas.DataFrame({'a': [1, 2]})\n"
        "  return {'file': pathlib.Path('m.bin'), 'table': table, 'list': [table, numpy.float32(0.5)],\n"
        "          'array': numpy.eye(2), 'object': meson.pickle({1, 2}), 'long': list(range(100_000))}\n"
    )
    stored = step.call(code, outputs="file table list array object long")
    names = [Path(stored[name]["$file"]).name for name in ("file", "table", "array", "object", "long")]
    assert names == ["m.bin", "table.table.parquet", "array.array.npy", "object.value.pickle", "long.value.json"]
    code = (
        "import pathlib\n"
        "def f(file, table, list, array, object, long):\n"
        "  assert isinstance(file, pathlib.Path) and file.read_text() == 'x'\n"
        "  return [table['a'].sum(), list[0]['a'].sum(), list[1], array.sum(), sorted(object), len(long)]\n"
    )
    assert step.call(code, inputs=stored) == {"result": [3, 3, 0.5, 2, [1, 2], 100_000]}, step.stderr


def test_artifacts_are_written_to_their_paths(step: Step) -> None:
    code = (
        "import pathlib\n"
        "def f():\n"
        "  pathlib.Path('m').mkdir(); pathlib.Path('m/a').write_text('x')\n"
        "  return {'folder': pathlib.Path('m'), 'value': {'a': 1}}\n"
    )
    step.call(code, outputs="", artifacts="folder value")
    assert (step.folder / "folder/a").read_text() == "x"
    inputs = {name: {"$file": str(step.folder / name)} for name in ("folder", "value")}
    result = step.call("def f(folder, value): return [folder.name, value]", inputs=inputs)
    assert result == {"result": ["folder", {"a": 1}]}


def test_an_exception_ends_with_its_place(step: Step) -> None:
    code = "import json\ndef f():\n  return g()\ndef g():\n  return json.loads('{')\n"
    assert step.error(code).startswith("steps.py:5: json.decoder.JSONDecodeError: Expecting property name")
    assert "call.py" not in step.stderr
    assert 'File "steps.py", line 3, in f' in step.stderr


@pytest.mark.parametrize(
    ("code", "message"),
    [
        ("def f(regoin): pass", "steps.py:1: f() needs the argument `regoin`, but .* did you mean `region`"),
        ("def f(x): pass", 'steps.py:1: f() needs the argument `x`; add inputs = {"x": …}'),
        ("def g(): pass", "steps.py has no function `f`"),
        ("f = 3", "steps.py: `f` must be a function, but its type is int"),
        ("def f(): pass", "steps.py:1: f() returned nothing, but the step has the output `result`"),
        ("\ndef f(): return [open(__file__)]", "steps.py:2: f() returned .* TextIOWrapper cannot leave its process"),
        ("def f(): return [(x for x in 'a')]", "steps.py:1: f() returned .* convert it with list()"),
        ("def f():\n  a = []\n  a.append(a)\n  return a", "steps.py:1: f() returned .* contains itself"),
        ("def f():\n  a = []\n  for _ in range(1000): a = [a]\n  return a", "steps.py:1: .* 200 levels deep"),
        ("import pathlib\ndef f(): return pathlib.Path('x')", "there is no file x"),
        ("import meson\ndef f(): return meson.pickle(lambda: 3)", "steps.py:2: f() returned .* pickle"),
        ("def f():\n  import lightgbm", "steps.py:2: ModuleNotFoundError: .* add the package of lightgbm to the `requirements`"),
        ("def f(:", "steps.py:1: SyntaxError: invalid syntax"),
        ("import meson\ndef f():\n  meson.output(a=lambda: 1)", "steps.py:3: cannot store `a`: a value of type function"),
    ],
)
def test_mistakes_are_reported_with_a_remedy(step: Step, code: str, message: str) -> None:
    error = step.error(code, inputs={"region": "emea"})
    for part in message.split(" .* "):
        assert part in error
    assert step.code == 78, "the executor must not try again"


def test_pickles_of_another_python_are_refused(step: Step) -> None:
    stored = step.call("import meson\ndef f(): return meson.pickle(3)")["result"]
    path = Path(stored["$file"])
    path.write_bytes(path.read_bytes().replace(b"3.%d" % sys.version_info[1], b"3.%d" % (sys.version_info[1] - 1)))
    error = step.error("def f(a): return a", inputs={"a": stored})
    assert f"wrote it, but this is Python 3.{sys.version_info[1]}" in error


def test_a_large_value_needs_twice_its_size_in_memory(step: Step) -> None:
    code = (
        "import resource\n"
        "resource.setrlimit(resource.RLIMIT_AS, (640 << 20, 640 << 20))\n"
        "def f(): return 'x' * (256 << 20)\n"
    )
    stored = step.call(code)["result"]
    assert Path(stored["$file"]).stat().st_size == (256 << 20) + 2


@pytest.mark.skipif(not shutil.which("Rscript"), reason="R is not installed")
def test_functions_in_r_get_and_return_the_same_values(step: Step) -> None:
    step.file = "steps.R"
    code = r"""
        f <- function(text, numbers, top_k, missing = NULL, ...) {
          stopifnot(text == "\u00fc\"\n", numbers[2] == 0.1, is.na(numbers[3]), top_k$a == "b", is.null(missing))
          list(text = text, numbers = numbers, one = I(1L), rest = names(list(...)), flag = c(a = TRUE))
        }"""
    inputs = {"text": 'ü"\n', "numbers": [1, 0.1, None], "top-k": {"a": "b"}, "other": 3}
    result = {"text": 'ü"\n', "numbers": [1, 0.1, None], "one": [1], "rest": "other", "flag": True}
    assert step.call(code, inputs=inputs) == {"result": result}, step.stderr
    special = [{"$float": "nan"}, {"$float": "-inf"}, 1]
    assert step.call("f <- function(x) x * 1", inputs={"x": special}) == {"result": special}, step.stderr
    step.call("f <- function() {\n  x <- 1\n  log('a')\n}")
    assert step.stderr.splitlines()[-1] == "steps.R:3: non-numeric argument to mathematical function"
    assert "steps.R:1: f() needs the argument `x`" in step.error("f <- function(x) x")
    assert "a value of class lm is not JSON" in step.error("f <- function() lm(dist ~ speed, cars)")
