"""The key of a cached step covers the code that it can reach, and no other."""

import json
import textwrap

import pytest

_FILES = {
    "steps.py": '''
        """Steps."""
        import importlib
        from shop import prices
        from tools import *

        RATE, OTHER = 2, [5]
        NAMED = 1
        registry = {}

        def register(function):
            registry[function.__name__] = function

        @register
        def plugin():
            return "plugin"

        class Plugin:
            def __init_subclass__(cls):
                registry[cls.__name__] = cls

        class Found(Plugin):
            size = "found"

        class Model:
            def predict(self):
                return "model"

        def load():
            return Model()

        def fit(model, report=None):
            # A comment.
            loaded = importlib.import_module(f"shop.kinds.{report}")
            return prices.net(RATE) + helper() + len(registry) + model.predict() + loaded.query("a < @NAMED")

        def report():
            return prices.gross(1) + unused()
    ''',
    "tools.py": "'Usage: a'\ndef helper():\n    return 'helper' + __doc__\n\ndef unused():\n    return 'unused'\n",
    "src/shop/__init__.py": "",
    "src/shop/prices.py": "def net(price):\n    return price - 10\n\ndef gross(price):\n    return price + 20\n",
    "src/shop/kinds/__init__.py": "",
    "src/shop/kinds/a.py": "KIND = 'a'",
    "src/shop/rates.csv": "0.19",
    "flow.star": """
        load_it = python(call = "steps.py:load", outputs = ["model"])
        fit = python(call = "steps.py:fit", inputs = {"model": load_it.model}, cache = True)
        workflow(name = "flow", flow = fit >> python(call = "steps.py:report", name = "report"))
    """,
    "flow.py": """
        import steps
        from meson import step, workflow

        @workflow
        def flow():
            step(steps.fit, cache=True)(step(steps.load)())
            step(steps.report)()
    """,
}

# The file, an edit, and whether it repeats `fit`.
_EDITS = [
    ("steps.py", "# A comment.", "# Another one.\n", False),
    ("steps.py", '"""Steps."""', '"""All steps."""', False),
    ("steps.py", "gross(1)", "gross(2)", False),
    ("tools.py", "'unused'", "'changed'", False),
    ("src/shop/prices.py", "+ 20", "+ 21", False),
    ("steps.py", "= 2,", "= 3,", True),
    ("steps.py", "NAMED = 1", "NAMED = 2", True),
    ("steps.py", '"plugin"', '"changed"', True),
    ("steps.py", '"found"', '"changed"', True),
    ("tools.py", "Usage: a", "Usage: b", True),
    ("steps.py", '"model"', '"changed"', True),
    ("tools.py", "'helper'", "'changed'", True),
    ("src/shop/prices.py", "- 10", "- 11", True),
    ("src/shop/kinds/a.py", "'a'", "'b'", True),
    ("src/shop/rates.csv", "0.19", "0.07", True),
]


@pytest.mark.parametrize("file", ["flow.py", "flow.star"])
def test_only_edits_of_reached_code_change_the_key(project, file):
    def key():
        definition = json.loads(project.start("mesonctl", "check", file, "--json", path=["src"]).stdout)["definition"]
        steps = [node["kind"]["step"] for node in definition["nodes"] if "step" in node["kind"]]
        return next(step["cache"] for step in steps if step["name"] == "fit")

    project.write(_FILES)
    first = key()
    for path, old, new, repeats in _EDITS:
        assert old in _FILES[path]
        project.write({**_FILES, path: textwrap.dedent(_FILES[path]).replace(old, new)})
        assert (key() != first) == repeats, (path, old)


def test_edit_in_a_notebook_repeats_only_its_step(project):
    cell = """
        # %%
        @step(cache=True)
        def fit(rows):
            return rows * {}
        run = flow.submit().wait(show=False)
        states.append([run["load"].state, run["fit"].state, run["fit"].result])
    """
    start = f"""
        states, SIZE = [], 2
        @step(cache=True)
        def load():
            return SIZE
        @workflow(name="{project.folder.name}")
        def flow():
            fit(load())
    """
    end = "\n        # %%\n        print(states[1:])"
    printed = project.run(*project.notebook(start + "".join(map(cell.format, ["1", "1  # same", "5"])) + end))
    assert printed == str([["memoized", "memoized", 2], ["memoized", "succeeded", 10]])


def test_package_that_was_installed_from_a_folder_counts(project):
    installed = "env/site-packages"
    project.write(
        {
            f"{installed}/shop-1.dist-info/direct_url.json": '{"url": "file:///shop", "dir_info": {}}',
            f"{installed}/shop-1.dist-info/INSTALLER": "pip",
            f"{installed}/shop-1.dist-info/RECORD": "shop/__init__.py,,",
            f"{installed}/library.py": "",
            "flow.py": """
            import library, shop
            from meson import step, workflow

            @step(cache=True)
            def fit():
                return shop.RATE

            @workflow(name="installed")
            def flow():
                return fit()

            if __name__ == "__main__":
                print(flow.submit().result, sorted(flow.compile().bundle.files))
        """,
        }
    )
    for rate in (1, 2):
        project.write({f"{installed}/shop/__init__.py": f"RATE = {rate}"})
        files = [".meson-modules/shop/__init__.py", ".meson-path", "flow.py"]
        assert project.run("python", "flow.py", path=[installed]) == f"{rate} {files}"


@pytest.mark.parametrize("dynamic", [False, True])
def test_own_key_has_its_version_and_counted_arguments(project, dynamic):
    text = """
        import meson

        @meson.step(cache=meson.cache_key(version={}, ignore="label"))
        def scale(n, label):
            return n * {}

        @meson.workflow(name="own_key_{dynamic}", dynamic={dynamic})
        def flow(label: str = "{}"):
            return scale({}, label)

        if __name__ == "__main__":
            print(flow.submit().result)
    """
    for *values, expected in [(1, 2, "a", 1, "2"), (1, 3, "b", 1, "2"), (1, 3, "b", 2, "6"), (2, 4, "b", 2, "8")]:
        project.write({"flow.py": text.format(*values, dynamic=dynamic)})
        assert project.run("python", "flow.py") == expected


def test_earlier_dynamic_calls_do_not_change_a_key(project):
    code = """
        import uuid, meson

        @meson.step(cache=meson.cache_key(ignore=["verbose"]))
        def draw(x, scale=1, verbose=False):
            return uuid.uuid4().hex

        @meson.workflow(dynamic=True)
        def draws():
            drawn = [draw(1, scale=2), draw(1), draw(1, verbose=True), draw(2)]
            return [drawn.index(it) for it in drawn]

        if __name__ == "__main__":
            print(draws.submit().result)
    """
    project.write({"flow.py": code})
    assert project.run("python", "flow.py") == "[0, 1, 1, 3]"
